//! Defines the status messages of a task from which managers and clients learn what the task is doing.

use std::fmt;

const RELOADING: &str = "reloading";
const AWAITING_JOB: &str = "the restart waits for the job ";
const RELOADED: &str = "reloaded";
const SYNCING: &str = "syncing";

const REVOKED: &str = " was revoked; grant another secret with target=";
const NO_VERSION: &str = " has no version to deliver; rotate it, or use --secret-rm if the service does not need it";

/// Why a new task gets no node although there may be one. `Display` writes the task's status message.
#[derive(Clone, Copy, Debug)]
pub enum MissingFile<'a> {
    Revoked { target: &'a str },
    NoVersion { secret: &'a str },
}

impl MissingFile<'_> {
    pub fn is_named_in(message: &str) -> bool {
        message.contains(REVOKED) || message.ends_with(NO_VERSION)
    }
}

impl fmt::Display for MissingFile<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revoked { target } => {
                write!(f, "its file {target}{REVOKED}{target}, or start without it with `service update --force`")
            }
            Self::NoVersion { secret } => write!(f, "secret {secret}{NO_VERSION}"),
        }
    }
}

/// The progress of a running task in applying a change of its files. Workers report it as the task's status message,
/// which `Display` writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskActivity<'a> {
    /// The task's secret files are about to change, or its reload hook is running. The task does not count as healthy
    /// during this time, because the hook may still fail.
    Reloading,
    /// The task keeps its old files for now, because its reload hook would interrupt this running job.
    AwaitingJob { unit: &'a str },
    /// A task of `wardroom run` has confirmed that its program works with the task's current files.
    Reloaded,
    /// The task is copying its secrets into a Docker Swarm, and the Swarm's containers do not use the new versions yet.
    /// `waits_for` explains the delay to people, and may be empty.
    Syncing { waits_for: &'a str },
}

impl<'a> TaskActivity<'a> {
    /// Parses a task's status message. Returns `None` if it is free text for people, and not one of these activities.
    pub fn parse(message: &'a str) -> Option<Self> {
        match message {
            RELOADING => Some(Self::Reloading),
            RELOADED => Some(Self::Reloaded),
            _ => {
                if let Some(unit) = message.strip_prefix(AWAITING_JOB) {
                    return Some(Self::AwaitingJob { unit });
                }
                let waits_for = message.strip_prefix(SYNCING)?.trim_start_matches(": ");
                Some(Self::Syncing { waits_for })
            }
        }
    }
}

impl fmt::Display for TaskActivity<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reloading => f.write_str(RELOADING),
            Self::AwaitingJob { unit } => write!(f, "{AWAITING_JOB}{unit}"),
            Self::Reloaded => f.write_str(RELOADED),
            Self::Syncing { waits_for: "" } => f.write_str(SYNCING),
            Self::Syncing { waits_for } => write!(f, "{SYNCING}: {waits_for}"),
        }
    }
}

/// What a worker knows about the host programs that use the files of a task. It reports this as the task's health,
/// which `Display` writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProgramHealth {
    NotWatched,
    /// The files have changed, and the programs have not yet run for the service's monitor time.
    Monitored,
    Running,
    /// An operator or a revocation has stopped the programs.
    Stopped,
    Failed(String),
}

impl ProgramHealth {
    pub fn parse(health: &str) -> Self {
        match health {
            "" => Self::NotWatched,
            "starting" => Self::Monitored,
            "healthy" => Self::Running,
            "stopped" => Self::Stopped,
            reason => Self::Failed(reason.to_owned()),
        }
    }

    pub fn may_serve(&self) -> bool {
        !matches!(self, Self::Stopped | Self::Failed(_))
    }

    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Failed(_))
    }
}

impl fmt::Display for ProgramHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotWatched => "",
            Self::Monitored => "starting",
            Self::Running => "healthy",
            Self::Stopped => "stopped",
            Self::Failed(reason) => reason,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::TaskActivity::{self, Reloaded, Reloading, Syncing};

    #[test]
    fn activities_are_written_and_read_as_released() {
        for (activity, stored) in [
            (Reloading, "reloading"),
            (Reloaded, "reloaded"),
            (Syncing { waits_for: "" }, "syncing"),
            (Syncing { waits_for: "db: web is restarting" }, "syncing: db: web is restarting"),
        ] {
            assert_eq!(activity.to_string(), stored);
            assert_eq!(TaskActivity::parse(stored), Some(activity));
        }
        assert_eq!(TaskActivity::parse("not in sync"), None);
    }
}
