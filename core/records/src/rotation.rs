//! Defines the messages of a rotation from which clients take more than the text.

use std::fmt;

/// Why a rotation waits, or has failed. `Display` writes the stored message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationMessage<'a> {
    /// Tasks of the service cannot get the new version, because its update is paused.
    UpdatePaused {
        service: &'a str,
    },
    /// Tasks of the service have not read the new version, and cannot be replaced, because its update is paused.
    ReadersPaused {
        service: &'a str,
    },
    /// The service that syncs a Docker Swarm has no running task.
    SwarmNotSynced {
        service: &'a str,
    },
    /// A service of a Docker Swarm is being deployed or restarted.
    SwarmBusy {
        cause: &'a str,
    },
    /// A service of a Docker Swarm cannot get the version until somebody acts.
    SwarmBlocked {
        cause: &'a str,
    },
    RolledBack {
        cause: &'a str,
    },
    Failed {
        cause: &'a str,
    },
}

const WAITS: [&str; 2] = ["waits for the update of service ", ", which is paused"];
const STILL_USES: [&str; 2] =
    ["service ", " still uses the previous version; its tasks are replaced once its paused update is resumed"];
const NOT_SYNCED: [&str; 2] = ["waits for the Docker Swarm: service ", " has no running task"];
const SWARM_BUSY: [&str; 2] = ["waits for the Docker Swarm: ", ""];
const SWARM_BLOCKED: [&str; 2] = ["waits for an operator of the Docker Swarm: ", ""];
const ROLLED_BACK: [&str; 2] = ["rolled back due to ", ""];
const FAILED: [&str; 2] = ["failed due to ", ""];

impl<'a> RotationMessage<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        if let Some(service) = between(text, WAITS) {
            Some(Self::UpdatePaused { service })
        } else if let Some(service) = between(text, STILL_USES) {
            Some(Self::ReadersPaused { service })
        } else if let Some(service) = between(text, NOT_SYNCED) {
            Some(Self::SwarmNotSynced { service })
        } else if let Some(cause) = between(text, SWARM_BUSY) {
            Some(Self::SwarmBusy { cause })
        } else if let Some(cause) = between(text, SWARM_BLOCKED) {
            Some(Self::SwarmBlocked { cause })
        } else if let Some(cause) = between(text, ROLLED_BACK) {
            Some(Self::RolledBack { cause })
        } else {
            between(text, FAILED).map(|cause| Self::Failed { cause })
        }
    }
}

fn between<'a>(text: &'a str, [prefix, suffix]: [&str; 2]) -> Option<&'a str> {
    text.strip_prefix(prefix)?.strip_suffix(suffix)
}

impl fmt::Display for RotationMessage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ([prefix, suffix], field) = match self {
            Self::UpdatePaused { service } => (WAITS, service),
            Self::ReadersPaused { service } => (STILL_USES, service),
            Self::SwarmNotSynced { service } => (NOT_SYNCED, service),
            Self::SwarmBusy { cause } => (SWARM_BUSY, cause),
            Self::SwarmBlocked { cause } => (SWARM_BLOCKED, cause),
            Self::RolledBack { cause } => (ROLLED_BACK, cause),
            Self::Failed { cause } => (FAILED, cause),
        };
        write!(f, "{prefix}{field}{suffix}")
    }
}

#[cfg(test)]
mod tests {
    use super::RotationMessage::{self, Failed, ReadersPaused, RolledBack, UpdatePaused};

    #[test]
    fn messages_are_written_and_read_as_released() {
        for (message, stored) in [
            (UpdatePaused { service: "web" }, "waits for the update of service web, which is paused"),
            (
                ReadersPaused { service: "web" },
                "service web still uses the previous version; its tasks are replaced once its paused update is resumed",
            ),
            (RolledBack { cause: "failure of task web.1" }, "rolled back due to failure of task web.1"),
            (Failed { cause: "failure of task web.1" }, "failed due to failure of task web.1"),
        ] {
            assert_eq!(message.to_string(), stored);
            assert_eq!(RotationMessage::parse(stored), Some(message));
        }
        assert_eq!(RotationMessage::parse("waits for the rollback of service paused"), None);
    }
}
