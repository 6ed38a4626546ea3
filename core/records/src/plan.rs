//! Defines the warnings that clients need to recognize in the plan (the preview) of a rotation.

use std::fmt;

const USED_BEFORE: &str = "the value was used before, in version ";
const DEPLOYED_BEFORE: &str = "the value was deployed before, in version ";
const NOT_COMPARABLE: &str = "the value cannot be compared with the deleted version ";
/// Follows the name of the service in each warning that all its tasks stop at once.
pub const OUTAGE: &str = " is down while ";
/// Follows [`OUTAGE`] if the outage lasts until an operator acts.
pub const NO_READY_NODE: &str = "no active node meets its constraints; see `wardroom node ls`";
/// Follows the name of the service in each warning that the rotation can break its program unnoticed.
pub const MAY_FAIL: &str = " can fail ";
/// Ends each warning that a program starts without a revoked file.
pub const WITHOUT_FILE: &str = "a server that starts without its file may ask for no password";
const NEW_VALUE: &str = "the new value ";
const NEXT_STACK_DEPLOY: &str = ": the next `docker stack deploy` ";

/// A problem with the new value of a secret, found while a rotation was being planned. `Display` writes the text that
/// appears in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueCheck<'a> {
    /// The earlier version with this number had the same value.
    UsedBefore { version: u32 },
    /// On a Docker Swarm: the file that a stack reads the secret from contains an old value, which was already deployed
    /// as `version`.
    DeployedBefore { version: u32 },
    /// On a Docker Swarm: it is unknown whether the stack's file has changed since it was last deployed as `version`,
    /// because that version was deleted.
    NotComparable { version: u32 },
    /// Anything else that is wrong with the value. The text continues a sentence that begins with "the new value".
    Problem(&'a str),
}

impl<'a> ValueCheck<'a> {
    /// Parses a warning from the plan (the preview) of a rotation. Returns `None` if it is not about the new value.
    pub fn parse(text: &'a str) -> Option<Self> {
        if let Some(number) = text.strip_prefix(USED_BEFORE) {
            Some(Self::UsedBefore { version: number.parse().ok()? })
        } else if let Some(number) = text.strip_prefix(DEPLOYED_BEFORE) {
            Some(Self::DeployedBefore { version: number.parse().ok()? })
        } else if let Some(number) = text.strip_prefix(NOT_COMPARABLE) {
            Some(Self::NotComparable { version: number.parse().ok()? })
        } else {
            text.strip_prefix(NEW_VALUE).map(Self::Problem)
        }
    }
}

impl fmt::Display for ValueCheck<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UsedBefore { version } => write!(f, "{USED_BEFORE}{version}"),
            Self::DeployedBefore { version } => write!(f, "{DEPLOYED_BEFORE}{version}"),
            Self::NotComparable { version } => write!(f, "{NOT_COMPARABLE}{version}"),
            Self::Problem(problem) => write!(f, "{NEW_VALUE}{problem}"),
        }
    }
}

/// On a Docker Swarm: the warning that the next deployment of some stacks may undo the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StackWarning<'a> {
    /// The names of the stacks, separated by commas.
    pub stacks: &'a str,
    /// What the deployment does, such as "restores the old version".
    pub effect: &'a str,
}

impl<'a> StackWarning<'a> {
    /// Parses a warning from a plan. Returns `None` if it is about something else.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (stacks, effect) = text.split_once(NEXT_STACK_DEPLOY)?;
        Some(Self { stacks, effect })
    }
}

impl fmt::Display for StackWarning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{NEXT_STACK_DEPLOY}{}", self.stacks, self.effect)
    }
}

#[cfg(test)]
mod tests {
    use super::StackWarning;
    use super::ValueCheck::{self, DeployedBefore, NotComparable, Problem, UsedBefore};

    #[test]
    fn checks_are_written_and_read_as_released() {
        for (check, text) in [
            (UsedBefore { version: 1 }, "the value was used before, in version 1"),
            (DeployedBefore { version: 2 }, "the value was deployed before, in version 2"),
            (NotComparable { version: 3 }, "the value cannot be compared with the deleted version 3"),
            (Problem("has no private key"), "the new value has no private key"),
        ] {
            assert_eq!(check.to_string(), text);
            assert_eq!(ValueCheck::parse(text), Some(check));
        }
        assert_eq!(ValueCheck::parse("no health check"), None);
    }

    #[test]
    fn the_warning_about_stacks_is_told_from_other_warnings() {
        let warning = StackWarning { stacks: "blog, shop", effect: "restores the old version" };
        let text = "blog, shop: the next `docker stack deploy` restores the old version";
        assert_eq!(warning.to_string(), text);
        assert_eq!(StackWarning::parse(text), Some(warning));
        assert_eq!(StackWarning::parse("web: no health check"), None);
    }
}
