//! Defines the results that commands report to the front end, beside the answers that they print.

use wardroom_api::v1::{Confidential, LockStatus};

#[derive(Debug)]
pub enum Outcome {
    /// The change is complete, and this sentence says so.
    Done(String),
    /// The same for a new object.
    Created(Created, String),
    /// The cluster has accepted a change at this Raft index, and still works on it.
    Accepted(u64, Change),
    /// The token of a runner, which is stored nowhere.
    RunnerToken(Confidential),
    /// The versions that a search has found, by the names of their secrets.
    Leaks(Vec<(String, u32)>),
    Locked(LockStatus),
}

/// A change whose progress can be followed. Objects are named by id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Rotation {
        id: String,
        secret_id: String,
        /// Whether the way back is the expected end.
        is_cancelled: bool,
    },
    Erasure {
        secret_id: String,
        secret_name: String,
        /// 0 for all versions.
        version: u32,
        /// The number of the DEK rotation that shreds the value; 0 for none.
        order: u64,
    },
    Service {
        id: String,
    },
    Node {
        id: String,
    },
    Leader {
        id: String,
        gap_ms: u64,
    },
    Root,
    UnlockKey,
    DiskKeys {
        order: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    pub kind: CreatedKind,
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreatedKind {
    Secret,
    Config,
    Source,
    Operator,
    Team,
    Stack,
    Receiver,
}
