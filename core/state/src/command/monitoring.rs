//! Defines the changes of [`crate::model::monitoring::Monitoring`].

use serde::{Deserialize, Serialize};

use crate::model::monitoring::{
    Backup, BackupFile, BackupSchedule, Delivery, Destination, Finding, FormerOperator, Message, MonitoringSettings,
};

/// A change of the monitoring data. Variants are encoded by their position, so new ones go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MonitoringChange {
    Configure(MonitoringSettings),
    /// Stores the leader's findings, together with the messages about them.
    RecordFindings(FindingChanges),
    Mute {
        name: String,
        reason: String,
        until_ms: i64,
    },
    Unmute {
        name: String,
    },
    /// Adds a receiver, which is then notified of the open findings.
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
    /// The findings that are new or have changed.
    pub open: Vec<Finding>,
    /// The names of the findings (detected problems) that are now resolved.
    pub ended: Vec<String>,
    pub messages: Vec<Message>,
}
