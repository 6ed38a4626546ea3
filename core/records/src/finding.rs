//! Defines how serious a finding is, and the recorded findings from which clients take more than the text.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Ordered from worst to least. The state stores the position of a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Something does not work now.
    Failure,
    /// Something will fail or is unsafe unless an operator acts.
    Warning,
    /// Useful to know, and harmless.
    Notice,
    /// Nothing is broken, but good practice is different.
    Advice,
}

impl Severity {
    pub fn word(self) -> &'static str {
        match self {
            Self::Failure => "failure",
            Self::Warning => "warning",
            Self::Notice => "notice",
            Self::Advice => "advice",
        }
    }

    /// Whether something is broken, or will be.
    pub fn is_problem(self) -> bool {
        self <= Self::Warning
    }
}

/// The finding about a removed operator who could read values that are still current. `Display` writes the stored text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormerAccess<'a> {
    pub operator: &'a str,
    pub readable_values: usize,
}

impl<'a> FormerAccess<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        let (operator, values) = text.strip_prefix("the removed operator ")?.split_once(" could read ")?;
        // Earlier releases separate thousands.
        let readable_values = values.split(' ').next()?.replace(',', "").parse().ok()?;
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
