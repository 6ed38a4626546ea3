//! Defines the results that commands report to the front end in addition to their printed output.

use wardroom_api::v1::{Confidential, LockStatus};
use wardroom_api::{VersionScope, v1};

#[derive(Debug)]
pub enum Outcome {
    /// The change is complete. The text describes it for the user.
    Done(String),
    /// An object was created. The text describes it for the user.
    Created(Created, String),
    /// The cluster has accepted a change at this Raft index, and is still carrying it out.
    Accepted(u64, Change),
    /// The token with which a runner, such as a CI job, logs in to fetch secrets. The token isn't stored anywhere, so
    /// this is the only chance to show it.
    RunnerToken(Confidential),
    /// The secret name and version number of each value that a scan has found.
    Leaks(Vec<(String, u32)>),
    Locked(LockStatus),
}

/// A change that the cluster carries out over time, so that a front end can show its progress. The `id` fields hold the
/// id of the affected object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Rotation {
        id: String,
        secret_id: String,
        /// Whether the user has cancelled the rotation, so that a rollback counts as success.
        is_cancelled: bool,
    },
    Erasure {
        secret_id: String,
        secret_name: String,
        version: VersionScope,
        /// With `--shred`, the number of the rotation of the managers' disk keys that makes old copies of the value on
        /// their disks unreadable. 0 without `--shred`.
        order: u64,
    },
    Service {
        id: String,
        /// The service's update status from before this change, so that the result of an earlier update is not mistaken
        /// for the result of this one.
        earlier_update: Option<v1::UpdateStatus>,
    },
    Node {
        id: String,
    },
    Leader {
        id: String,
        /// How long the cluster could not accept changes while the leader changed.
        gap_ms: u64,
    },
    Root,
    /// A new unlock key, which the user still has to activate.
    UnlockKey,
    /// The managers switch to an activated unlock key, or stop requiring one.
    Lock(KeyTarget),
    DiskKeys {
        /// The sequence number of this rotation of the managers' disk encryption keys (DEKs).
        order: u64,
    },
}

/// The keys that every manager should have after a change of the unlock key or of the disk encryption keys (DEKs).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyTarget {
    /// The sequence number of the disk key (DEK) rotation that each manager must finish, or 0 if there is none.
    pub dek_order: u64,
    /// The lowest epoch (sequence number) of the unlock key that a manager may be using. 0 accepts any key.
    pub unlock_key_epoch: u32,
    /// Whether each manager must require the unlock key to open its disk. `None` accepts either setting.
    pub locks: Option<bool>,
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
