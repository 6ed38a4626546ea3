//! Defines the status messages of a rotation that clients need to parse.

use std::fmt;

/// Why a rotation is waiting or has failed. `Display` writes the stored message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationMessage<'a> {
    /// The service's tasks cannot get the new version, because a rolling update of the service is paused.
    UpdatePaused {
        service: &'a str,
    },
    /// The service's tasks have not read the new version, so they would have to be replaced. That cannot happen while
    /// the service's rolling update is paused.
    ReadersPaused {
        service: &'a str,
    },
    /// The new version cannot reach a Docker Swarm, because the service that copies secrets into it has no running
    /// task.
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

/// The format of a message: one variable field between two fixed texts.
#[derive(Clone, Copy)]
struct MessageFormat {
    prefix: &'static str,
    suffix: &'static str,
}

impl MessageFormat {
    /// Returns the variable field of the message, or `None` if the message has another format.
    fn extract_field(self, message: &str) -> Option<&str> {
        message.strip_prefix(self.prefix)?.strip_suffix(self.suffix)
    }
}

const UPDATE_PAUSED: MessageFormat =
    MessageFormat { prefix: "waits for the update of service ", suffix: ", which is paused" };
const READERS_PAUSED: MessageFormat = MessageFormat {
    prefix: "service ",
    suffix: " still uses the previous version; its tasks are replaced once its paused update is resumed",
};
const SWARM_NOT_SYNCED: MessageFormat =
    MessageFormat { prefix: "waits for the Docker Swarm: service ", suffix: " has no running task" };
const SWARM_BUSY: MessageFormat = MessageFormat { prefix: "waits for the Docker Swarm: ", suffix: "" };
const SWARM_BLOCKED: MessageFormat =
    MessageFormat { prefix: "waits for an operator of the Docker Swarm: ", suffix: "" };
const ROLLED_BACK: MessageFormat = MessageFormat { prefix: "rolled back due to ", suffix: "" };
const FAILED: MessageFormat = MessageFormat { prefix: "failed due to ", suffix: "" };

impl<'a> RotationMessage<'a> {
    /// Parses a rotation's status message, which says why it is waiting or has failed. Returns `None` if the message
    /// has none of the known formats, and is just free text for people.
    pub fn parse(text: &'a str) -> Option<Self> {
        // `SWARM_NOT_SYNCED` must be tried before `SWARM_BUSY`, which matches the same messages and more.
        if let Some(service) = UPDATE_PAUSED.extract_field(text) {
            Some(Self::UpdatePaused { service })
        } else if let Some(service) = READERS_PAUSED.extract_field(text) {
            Some(Self::ReadersPaused { service })
        } else if let Some(service) = SWARM_NOT_SYNCED.extract_field(text) {
            Some(Self::SwarmNotSynced { service })
        } else if let Some(cause) = SWARM_BUSY.extract_field(text) {
            Some(Self::SwarmBusy { cause })
        } else if let Some(cause) = SWARM_BLOCKED.extract_field(text) {
            Some(Self::SwarmBlocked { cause })
        } else if let Some(cause) = ROLLED_BACK.extract_field(text) {
            Some(Self::RolledBack { cause })
        } else {
            FAILED.extract_field(text).map(|cause| Self::Failed { cause })
        }
    }
}

impl fmt::Display for RotationMessage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (format, field) = match self {
            Self::UpdatePaused { service } => (UPDATE_PAUSED, service),
            Self::ReadersPaused { service } => (READERS_PAUSED, service),
            Self::SwarmNotSynced { service } => (SWARM_NOT_SYNCED, service),
            Self::SwarmBusy { cause } => (SWARM_BUSY, cause),
            Self::SwarmBlocked { cause } => (SWARM_BLOCKED, cause),
            Self::RolledBack { cause } => (ROLLED_BACK, cause),
            Self::Failed { cause } => (FAILED, cause),
        };
        let MessageFormat { prefix, suffix } = format;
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
