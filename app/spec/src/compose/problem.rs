//! Collects errors and warnings about compose files, with file, line and column. They are sorted by location and
//! reported together. A message never contains a part of a value.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_report::{Exit, Report, sanitize};

use super::yaml_tree::SourceLocation;

/// The maximum number of reported errors. The others are only counted.
const SHOWN: usize = 20;

/// An error with its location and what to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub place: SourceLocation,
    pub text: String,
}

#[derive(Debug, Default)]
pub struct Problems {
    // A set, because the value of an anchor is read wherever it is used, but has each error only once.
    refusals: BTreeSet<Problem>,
    // Each warning is reported once, at its first location.
    warnings: BTreeMap<String, SourceLocation>,
    warnings_of_lines: BTreeSet<Problem>,
}

impl Problems {
    /// Adds an error, which prevents the deployment.
    pub fn refuse(&mut self, place: &SourceLocation, text: impl Into<String>) {
        self.refusals.insert(Problem { place: place.clone(), text: text.into() });
    }

    /// Adds a warning.
    pub fn warn(&mut self, place: &SourceLocation, text: impl Into<String>) {
        let first = self.warnings.entry(text.into()).or_insert_with(|| place.clone());
        if place < first {
            first.clone_from(place);
        }
    }

    /// Adds a warning that is reported at each of its locations, because its text does not say what it is about.
    pub fn warn_each(&mut self, place: &SourceLocation, text: impl Into<String>) {
        self.warnings_of_lines.insert(Problem { place: place.clone(), text: text.into() });
    }

    pub fn is_empty(&self) -> bool {
        self.refusals.is_empty()
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let problem = |(text, place): (&String, &SourceLocation)| Problem { place: place.clone(), text: text.clone() };
        let sorted: BTreeSet<Problem> =
            self.warnings.iter().map(problem).chain(self.warnings_of_lines.iter().cloned()).collect();
        sorted.into_iter().map(|problem| line(&problem))
    }

    /// A line for each error, up to a limit.
    pub fn errors(&self) -> Vec<String> {
        let more = self.refusals.len().saturating_sub(SHOWN);
        let more = (more > 0).then(|| format!("and {more} more"));
        self.refusals.iter().take(SHOWN).map(line).chain(more).collect()
    }

    /// All errors as one, if there are any.
    pub fn check(&self) -> Result<(), Report> {
        self.check_as("the compose file cannot be deployed")
    }

    pub fn check_as(&self, what: &str) -> Result<(), Report> {
        if self.is_empty() {
            return Ok(());
        }
        let head = match self.refusals.len() {
            1 => what.to_owned(),
            count => format!("{what}, for {count} reasons"),
        };
        Err(Report::new(Exit::Usage, format!("{head}:\n{}", self.errors().join("\n")))
            .hint("nothing was changed; correct the lines above, then run the command again"))
    }

    /// A line for each error, without a limit.
    pub fn lines(&self) -> Vec<String> {
        self.refusals.iter().map(line).collect()
    }
}

fn line(problem: &Problem) -> String {
    sanitize(&format!("{}: {}", problem.place, problem.text)).into_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn place(line: usize, column: usize) -> SourceLocation {
        SourceLocation { file: "compose.yml".into(), line, column }
    }

    #[test]
    fn problems_are_reported_in_order_and_once() {
        let mut problems = Problems::default();
        assert!(problems.check().is_ok());
        problems.refuse(&place(10, 1), "b");
        problems.refuse(&place(9, 3), "a\u{1b}");
        problems.refuse(&place(10, 1), "b");
        problems.warn(&place(1, 1), "only a remark");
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
            problems.refuse(&place(line, 1), "no");
        }
        let message = problems.check().unwrap_err().message;
        let lines: Vec<&str> = message.lines().collect();
        assert_eq!(lines.len(), 22);
        assert_eq!(lines[1], "compose.yml:1:1: no");
        assert_eq!(lines[20], "compose.yml:20:1: no");
        assert_eq!(lines[21], "and 980 more");
    }
}
