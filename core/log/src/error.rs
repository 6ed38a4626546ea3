//! Defines the errors of the log, of its recovery and of snapshots.

use std::io;
use std::sync::Arc;

use thiserror::Error;

/// Why the log could not write or read records. If a write fails, no record of its batch was acknowledged.
#[derive(Clone, Debug, Error)]
pub enum LogError {
    /// The disk is full. The log is unchanged, and the write may be tried again.
    #[error(
        "no space left on the device for log segment {segment}: nothing was written; free up space on the manager's \
         disk and try again"
    )]
    NoSpace { segment: u64 },
    #[error("{doing} log segment {segment} failed, so the manager stops writing; check its disk and restart it")]
    Io {
        doing: &'static str,
        segment: u64,
        #[source]
        source: Arc<io::Error>,
    },
    /// An earlier write or sync failed, so the log can no longer guarantee that records are durable.
    #[error("the log was closed after an earlier failure ({cause}); check the disk and restart the manager")]
    Poisoned { cause: String },
    #[error("entry {index} does not follow entry {last}; truncate the log first")]
    OutOfOrder { index: u64, last: u64 },
    #[error("a log record of {bytes} bytes is larger than the limit of 16 MiB")]
    TooLarge { bytes: usize },
    #[error("entry {index} of log segment {segment} failed its integrity check; {RECOVERY_HINT}")]
    Damaged { segment: u64, index: u64 },
    #[error("the log's writer has been shut down")]
    Closed,
}

/// The advice at the end of every error about damaged data. It only points to the manual, because the right steps
/// depend on whether other managers still have the data.
pub(crate) const RECOVERY_HINT: &str = "keep the state directory, and follow `wardroom help recovery`";

/// What is wrong at one offset of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Damage {
    #[error("this is not a log segment")]
    NotASegment,
    #[error("no release of wardroom has written its format")]
    UnknownFormat,
    #[error("its size is invalid")]
    FileSize,
    #[error("the file was truncated or extended")]
    ChangedSize,
    #[error("its header is missing")]
    NoHeader,
    #[error("its header has no identity")]
    NoIdentity,
    #[error("its header belongs to another segment")]
    HeaderOfAnotherSegment,
    #[error("its header failed the integrity check")]
    HeaderNotAuthentic,
    #[error("the record is incomplete")]
    RecordIncomplete,
    #[error("the record's length is invalid")]
    RecordLength,
    #[error("the record belongs to another position")]
    RecordPosition,
    #[error("the record failed the integrity check")]
    RecordNotAuthentic,
    #[error("the record has an unknown kind")]
    RecordKind,
    #[error("the entry does not follow the entries before it")]
    EntryOutOfOrder,
    #[error("records are missing before the next segment")]
    RecordsMissing,
}

/// Why a manager's log or snapshot cannot be used. Nothing on disk was changed.
#[derive(Debug, Error)]
pub enum RecoverError {
    #[error("log segment {segment} is damaged at offset {offset}: {why}; {RECOVERY_HINT}")]
    Damaged { segment: u64, offset: u64, why: Damage },
    #[error("log segment {segment} is missing; {RECOVERY_HINT}")]
    Missing { segment: u64 },
    #[error(
        "log segment {segment} has format {format}, but this version of wardroom reads up to {}; \
         start the manager with the version that wrote it, or a newer one",
        crate::LOG_FORMAT
    )]
    Newer { segment: u64, format: u16 },
    #[error(
        "the data directory's log segment {segment} belongs to cluster {found}, not to {expected}; \
         use another directory, or remove this one if its cluster no longer exists"
    )]
    OtherCluster { segment: u64, found: String, expected: String },
    #[error(
        "the data directory's log segment {segment} belongs to node {found}, not to {expected}; \
         a data directory cannot be shared or copied"
    )]
    OtherNode { segment: u64, found: String, expected: String },
    #[error(
        "log segment {segment} needs the data key of epoch {epoch}, which the keyring does not hold; {RECOVERY_HINT}"
    )]
    KeyGone { segment: u64, epoch: u32 },
    #[error("the cluster id and the node id must be 1 to 190 bytes long")]
    BadIdentity,
    #[error("{doing} the log in the data directory failed; check the directory's disk and permissions")]
    Io {
        doing: &'static str,
        #[source]
        source: io::Error,
    },
}

/// Why a snapshot could not be saved or read.
#[derive(Debug, Error)]
pub enum SnapshotError {
    #[error("snapshot {number} is damaged in chunk {chunk}; {RECOVERY_HINT}")]
    Damaged { number: u64, chunk: u32 },
    #[error(
        "snapshot {number} has format {format}, but this version of wardroom reads up to {}; \
         start the manager with the version that wrote it, or a newer one",
        crate::SNAPSHOT_FORMAT
    )]
    Newer { number: u64, format: u16 },
    #[error("snapshot {number} belongs to cluster {cluster}, node {node}; use that manager's own data directory")]
    Foreign { number: u64, cluster: String, node: String },
    #[error("snapshot {number} needs the data key of epoch {epoch}, which the keyring does not hold; {RECOVERY_HINT}")]
    KeyGone { number: u64, epoch: u32 },
    #[error(
        "no space left on the device for a snapshot; free up space on the manager's disk; the manager will try again"
    )]
    NoSpace,
    #[error("the cluster id and the node id must be 1 to 190 bytes long")]
    BadIdentity,
    #[error("{doing} snapshot {number} failed; check the manager's disk")]
    Io {
        doing: &'static str,
        number: u64,
        #[source]
        source: io::Error,
    },
}

impl LogError {
    /// Returns the error that all later writes get after this failure.
    pub(crate) fn to_poisoned(&self) -> Self {
        match self {
            Self::Poisoned { .. } => self.clone(),
            Self::Io { source, .. } => Self::Poisoned { cause: format!("{self}: {source}") },
            other => Self::Poisoned { cause: other.to_string() },
        }
    }
}

/// Returns whether the error means that the disk is full, or that the user's quota is exceeded.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
