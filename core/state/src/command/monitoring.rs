//! Defines the changes of [`crate::model::monitoring::Monitoring`]. Since format 6.

use serde::{Deserialize, Serialize};

use crate::model::monitoring::{
    Backup, BackupFile, BackupSchedule, Delivery, Destination, Finding, FormerOperator, Message, MonitoringSettings,
};

/// As with commands, a new meaning is a new variant at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MonitoringChange {
    Configure(MonitoringSettings),
    /// Stores what the leader has found, together with the messages about it.
    RecordFindings(FindingChanges),
    Mute {
        name: String,
        reason: String,
        until_ms: i64,
    },
    Unmute {
        name: String,
    },
    /// Adds a receiver, which is then told of the open findings.
    AddReceiver {
        name: String,
        destination: Destination,
        replace: bool,
    },
    RemoveReceiver {
        name: String,
    },
    NoteDelivery {
        receiver: String,
        delivery: Delivery,
    },
    NoteForwarding {
        name: String,
        sequence: u64,
    },
    RemoveForwarder {
        name: String,
    },
    ScheduleBackups(Option<BackupSchedule>),
    RecordBackup(Backup),
    /// Drops the records of scheduled backups whose files were removed.
    ForgetBackups(Vec<BackupFile>),
    NoteBackupFailure {
        reason: String,
    },
    NoteBackupVerified {
        index: u64,
    },
    NoteFormerOperator(FormerOperator),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingChanges {
    /// New or changed.
    pub open: Vec<Finding>,
    /// By name.
    pub ended: Vec<String>,
    pub messages: Vec<Message>,
}
