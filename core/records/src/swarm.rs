//! Defines the entries in the list of a Docker Swarm's nodes that may still have a value.

use std::fmt;

const REMOVED: &str = " (removed)";

/// A node that had a container with a value when it went down or was removed. `Display` writes the stored entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostSwarmNode<'a> {
    pub hostname: &'a str,
    /// A removed node never returns. A node with the same hostname is another one.
    pub is_removed: bool,
}

impl<'a> LostSwarmNode<'a> {
    pub fn parse(text: &'a str) -> Self {
        match text.strip_suffix(REMOVED) {
            Some(hostname) => Self { hostname, is_removed: true },
            None => Self { hostname: text, is_removed: false },
        }
    }
}

impl fmt::Display for LostSwarmNode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.hostname, if self.is_removed { REMOVED } else { "" })
    }
}
