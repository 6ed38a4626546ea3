//! Defines why Raft no longer works on this manager.

use std::error::Error;
use std::sync::Arc;

use openraft::AnyError;
use openraft::error::{ChangeMembershipError, Fatal};
use openraft::metrics::WaitError;
use tokio::task::JoinError;

/// Why Raft has stopped. Cheap to clone, because every waiting caller gets the same reason.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StopReason {
    /// The storage has failed, or Raft's task has panicked or was stopped.
    #[error("{}", root_cause_message(.0))]
    Fatal(Arc<Fatal<u64>>),
    /// Raft stopped while a caller was waiting for entries to be applied.
    #[error(transparent)]
    Wait(Arc<WaitError>),
    /// The task that waited for a write was cancelled, or has panicked.
    #[error(transparent)]
    Task(Arc<JoinError>),
    /// Raft answered an ordinary write with an error that is meant for membership changes. This is not expected to
    /// happen.
    #[error(transparent)]
    Membership(Arc<ChangeMembershipError<u64>>),
    #[error("raft ended")]
    Ended,
    #[error("it is shutting down")]
    ShuttingDown,
}

impl From<Fatal<u64>> for StopReason {
    fn from(fatal: Fatal<u64>) -> Self {
        Self::Fatal(Arc::new(fatal))
    }
}

/// Returns the message of the storage error behind `fatal`, without the debug text and the type name that openraft puts
/// before it. Other fatal errors keep openraft's message.
fn root_cause_message(fatal: &Fatal<u64>) -> String {
    let mut sources = std::iter::successors(fatal.source(), |error| (*error).source());
    match sources.find_map(|error| error.downcast_ref::<AnyError>()) {
        Some(cause) => cause.clone().with_type(None::<&str>).to_string(),
        None => fatal.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use openraft::{StorageError, StorageIOError};

    use super::*;

    #[test]
    fn a_failure_of_the_storage_is_told_in_its_own_words() {
        let damaged = AnyError::new(&std::io::Error::other("snapshot 3 is damaged"));
        let error = StorageError::from(StorageIOError::read_snapshot(None, damaged));
        assert_eq!(StopReason::from(Fatal::from(error)).to_string(), "snapshot 3 is damaged");
        assert_eq!(StopReason::from(Fatal::Panicked).to_string(), "panicked");
    }
}
