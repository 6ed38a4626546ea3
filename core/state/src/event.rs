//! Defines events, which name the objects that a command has changed. An event does not contain the object: subscribers
//! read it from the state that the command has produced.

use crate::model::file_record::FileRecordKey;
use crate::model::ids::{NodeId, OperatorId, RotationId, SecretId, ServiceId, TaskId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Put(ObjectKey),
    Removed(ObjectKey),
}

impl Event {
    /// The object that was changed or removed.
    pub fn key(&self) -> &ObjectKey {
        let (Self::Put(key) | Self::Removed(key)) = self;
        key
    }
}

/// Identifies an object that clients can watch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectKey {
    Cluster,
    Node(NodeId),
    Operator(OperatorId),
    Secret(SecretId),
    Service(ServiceId),
    Task(TaskId),
    Rotation(RotationId),
    FileRecord(FileRecordKey),
    Monitoring,
    Teams,
    /// The audit record with this sequence number.
    Audit(u64),
}
