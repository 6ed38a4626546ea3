//! Defines the texts that are stored about a Docker Swarm: its nodes that may still have a value, and a stuck rollback.

use std::fmt;

const REMOVED: &str = " (removed)";
const STUCK: &str = "the way back is stuck";

/// A Docker Swarm node that may still hold a secret value, because it ran a container with that value when it went down
/// or was removed. `Display` writes the stored text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostSwarmNode<'a> {
    pub hostname: &'a str,
    /// Whether the node was removed from the Swarm, as opposed to being down. A removed node never returns: a new node
    /// with the same hostname is a different machine.
    pub is_removed: bool,
}

impl<'a> LostSwarmNode<'a> {
    /// Parses `HOSTNAME` for a node that is down, or `HOSTNAME (removed)` for one that was removed from the Swarm.
    pub fn parse(text: &'a str) -> Self {
        match text.strip_suffix(REMOVED) {
            Some(hostname) => Self { hostname, is_removed: true },
            None => Self { hostname: text, is_removed: false },
        }
    }
}

impl fmt::Display for LostSwarmNode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.is_removed { REMOVED } else { "" };
        write!(f, "{}{suffix}", self.hostname)
    }
}

/// Says that a rotation on a Docker Swarm can neither continue nor roll back, because the previous version no longer
/// exists. `Display` writes the reason that is stored in the rotation's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StuckRollback<'a> {
    pub cause: &'a str,
}

impl<'a> StuckRollback<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        let cause = text.strip_prefix(STUCK)?.trim_start_matches(": ");
        Some(Self { cause })
    }
}

impl fmt::Display for StuckRollback<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{STUCK}: {}", self.cause)
    }
}

#[cfg(test)]
mod tests {
    use super::StuckRollback;

    #[test]
    fn a_stuck_rollback_is_written_and_read_as_released() {
        let stuck = StuckRollback { cause: "web fails" };
        assert_eq!(stuck.to_string(), "the way back is stuck: web fails");
        assert_eq!(StuckRollback::parse("the way back is stuck: web fails"), Some(stuck));
        assert_eq!(StuckRollback::parse("web fails"), None);
    }
}
