//! Collects errors and warnings about compose files, with file, line and column. They are sorted by location and
//! reported together. A message never contains any part of a secret value.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_report::{Exit, Report, sanitize};

use super::yaml_tree::SourceLocation;

/// The maximum number of errors that are listed. Further errors are only counted.
const LISTED_ERRORS_MAX: usize = 20;

/// An error or a warning about one location in a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Problem {
    location: SourceLocation,
    message: String,
}

impl Problem {
    /// Formats the problem as `FILE:LINE:COLUMN: MESSAGE`, without characters that would be unsafe in a terminal.
    fn to_line(&self) -> String {
        sanitize(&format!("{}: {}", self.location, self.message)).into_owned()
    }
}

/// The errors and warnings that have been found so far.
#[derive(Debug, Default)]
pub struct Problems {
    /// The errors. They are kept in a set to drop duplicates: a value with a YAML anchor is read once for each of its
    /// aliases, and would report the same error each time.
    errors: BTreeSet<Problem>,
    /// Maps each message from [`Self::warn`] to the first location that has caused it.
    unique_warnings: BTreeMap<String, SourceLocation>,
    /// The warnings from [`Self::warn_at_every_location`].
    repeated_warnings: BTreeSet<Problem>,
}

impl Problems {
    /// Adds an error, which prevents the file from being used.
    pub fn refuse(&mut self, location: &SourceLocation, message: impl Into<String>) {
        self.errors.insert(Problem { location: location.clone(), message: message.into() });
    }

    /// Adds a warning. If the same message is added for several locations, only the first location is reported.
    pub fn warn(&mut self, location: &SourceLocation, message: impl Into<String>) {
        let first_location = self.unique_warnings.entry(message.into()).or_insert_with(|| location.clone());
        if location < first_location {
            first_location.clone_from(location);
        }
    }

    /// Adds a warning that, unlike with `warn`, is repeated for every location that causes it. Use this if the message
    /// does not name the value, so that the user needs the location to find it.
    pub fn warn_at_every_location(&mut self, location: &SourceLocation, message: impl Into<String>) {
        self.repeated_warnings.insert(Problem { location: location.clone(), message: message.into() });
    }

    /// Whether there are no errors. There may still be warnings.
    pub fn has_no_errors(&self) -> bool {
        self.errors.is_empty()
    }

    /// Returns one line for each warning, sorted by location.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let mut warnings = self.repeated_warnings.clone();
        for (message, location) in &self.unique_warnings {
            warnings.insert(Problem { location: location.clone(), message: message.clone() });
        }
        warnings.into_iter().map(|warning| warning.to_line())
    }

    /// Returns one line for each error, sorted by location. If there are too many, a last line counts the others.
    pub fn error_lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.errors.iter().take(LISTED_ERRORS_MAX).map(Problem::to_line).collect();
        let unlisted = self.errors.len().saturating_sub(LISTED_ERRORS_MAX);
        if unlisted > 0 {
            lines.push(format!("and {unlisted} more"));
        }
        lines
    }

    /// If there are errors, fails with a report that lists them as reasons why the compose file cannot be deployed.
    pub fn check(&self) -> Result<(), Report> {
        self.check_with_heading("the compose file cannot be deployed")
    }

    /// If there are errors, fails with a report that lists them below the `heading`.
    pub fn check_with_heading(&self, heading: &str) -> Result<(), Report> {
        let heading = match self.errors.len() {
            0 => return Ok(()),
            1 => heading.to_owned(),
            count => format!("{heading}, for {count} reasons"),
        };
        Err(Report::new(Exit::Usage, format!("{heading}:\n{}", self.error_lines().join("\n")))
            .hint("nothing was changed; correct the lines above, then run the command again"))
    }

    /// Returns one line for each error, however many there are.
    pub fn all_error_lines(&self) -> Vec<String> {
        self.errors.iter().map(Problem::to_line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(line: usize, column: usize) -> SourceLocation {
        SourceLocation { file: "compose.yml".into(), line, column }
    }

    #[test]
    fn problems_are_reported_in_order_and_once() {
        let mut problems = Problems::default();
        assert!(problems.check().is_ok());
        problems.refuse(&location(10, 1), "b");
        problems.refuse(&location(9, 3), "a\u{1b}");
        problems.refuse(&location(10, 1), "b");
        problems.warn(&location(1, 1), "only a remark");
        let report = problems.check().unwrap_err();
        assert_eq!(report.exit, Exit::Usage);
        assert_eq!(
            report.message,
            "the compose file cannot be deployed, for 2 reasons:\ncompose.yml:9:3: a\u{fffd}\ncompose.yml:10:1: b"
        );
        assert_eq!(problems.warnings().collect::<Vec<_>>(), ["compose.yml:1:1: only a remark"]);
    }

    #[test]
    fn only_twenty_errors_are_listed_and_the_others_counted() {
        let mut problems = Problems::default();
        for line in 1..=1000 {
            problems.refuse(&location(line, 1), "no");
        }
        let message = problems.check().unwrap_err().message;
        let lines: Vec<&str> = message.lines().collect();
        assert_eq!(lines.len(), 22);
        assert_eq!(lines[1], "compose.yml:1:1: no");
        assert_eq!(lines[20], "compose.yml:20:1: no");
        assert_eq!(lines[21], "and 980 more");
    }
}
