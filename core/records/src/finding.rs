//! Defines the severity of findings, and the findings whose stored text clients need to parse.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How serious a finding is. The variants are ordered from most to least serious. Do not reorder them, because the
/// replicated state stores the position of a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Something does not work now.
    Failure,
    /// Something will fail or is unsafe unless an operator acts.
    Warning,
    /// Useful to know, and harmless.
    Notice,
    /// Nothing is broken, but the setup does not follow good practice.
    Advice,
}

impl Severity {
    pub fn label(self) -> &'static str {
        match self {
            Self::Failure => "failure",
            Self::Warning => "warning",
            Self::Notice => "notice",
            Self::Advice => "advice",
        }
    }

    /// Returns whether the finding is a failure or a warning, which means that something is broken or will break.
    pub fn is_problem(self) -> bool {
        self <= Self::Warning
    }
}

/// A warning that a removed operator was able to read secret values that have not been rotated since. `Display` writes
/// the stored text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormerAccess<'a> {
    pub operator: &'a str,
    pub readable_values: usize,
}

impl<'a> FormerAccess<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        let (operator, values) = text.strip_prefix("the removed operator ")?.split_once(" could read ")?;
        let count = values.split(' ').next()?;
        // Earlier releases wrote the count with thousands separators, as in `1,200`.
        let readable_values = count.replace(',', "").parse().ok()?;
        Some(Self { operator, readable_values })
    }
}

impl fmt::Display for FormerAccess<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { operator, readable_values } = self;
        let noun = if *readable_values == 1 { "value" } else { "values" };
        write!(f, "the removed operator {operator} could read {readable_values} current {noun}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_access_is_read_as_written_by_any_release() {
        let access = |readable_values| FormerAccess { operator: "ada", readable_values };
        assert_eq!(access(1).to_string(), "the removed operator ada could read 1 current value");
        assert_eq!(FormerAccess::parse(&access(3).to_string()), Some(access(3)));
        assert_eq!(FormerAccess::parse("the removed operator ada could read 1,200 current values"), Some(access(1200)));
    }
}
