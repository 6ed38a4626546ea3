//! Defines the status messages and hostnames of nodes that managers and clients need to parse.

use std::fmt;

const LEFT: &str = "left the swarm";
const DISCONNECTED: &str = "it has stopped or lost its connection";
const NOT_REPORTED: &str = "it has not reported to the new leader yet";

/// Why a node is not ready. It is stored as the node's status message, which `Display` writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeMessage {
    /// The node has left the cluster by itself.
    Left,
    /// The worker has not registered since the leader changed.
    NotReported,
    /// The worker's connection to the leader was closed, and it has not registered again.
    Disconnected,
}

impl NodeMessage {
    /// Parses a node's status message. Returns `None` if it is free text for people, and not one of these variants.
    pub fn parse(message: &str) -> Option<Self> {
        match message {
            LEFT => Some(Self::Left),
            NOT_REPORTED => Some(Self::NotReported),
            DISCONNECTED => Some(Self::Disconnected),
            _ => None,
        }
    }
}

impl fmt::Display for NodeMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Left => LEFT,
            Self::NotReported => NOT_REPORTED,
            Self::Disconnected => DISCONNECTED,
        })
    }
}

/// The hostname that clients see for a runner, which is a short-lived worker such as a CI job. `Display` writes it as
/// `OPERATOR on MACHINE`, for example `deploy on build-1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunnerHostname<'a> {
    pub operator: &'a str,
    pub machine: &'a str,
}

impl<'a> RunnerHostname<'a> {
    /// Parses `OPERATOR on MACHINE`. Returns `None` for any other hostname, such as that of an ordinary node.
    pub fn parse(hostname: &'a str) -> Option<Self> {
        let (operator, machine) = hostname.split_once(" on ")?;
        Some(Self { operator, machine })
    }
}

impl fmt::Display for RunnerHostname<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.operator, self.machine)
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeMessage, RunnerHostname};

    #[test]
    fn messages_are_written_and_read_as_released() {
        for (message, stored) in [
            (NodeMessage::Left, "left the swarm"),
            (NodeMessage::NotReported, "it has not reported to the new leader yet"),
        ] {
            assert_eq!(message.to_string(), stored);
            assert_eq!(NodeMessage::parse(stored), Some(message));
        }
        assert_eq!(NodeMessage::parse("3 heartbeats missed"), None);
    }

    #[test]
    fn the_hostname_of_a_runner_is_written_and_read_as_released() {
        let hostname = RunnerHostname { operator: "ci", machine: "build-1" };
        assert_eq!(hostname.to_string(), "ci on build-1");
        assert_eq!(RunnerHostname::parse("ci on build-1"), Some(hostname));
        assert_eq!(RunnerHostname::parse("worker-1"), None);
    }
}
