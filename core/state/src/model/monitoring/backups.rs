//! Defines the schedule of backups, and the record of each backup that was written completely.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    pub every_ms: u64,
    pub recipients: Vec<String>,
    /// The directory for the backups, on whichever manager is the leader.
    pub directory: String,
    /// How many backups to keep.
    pub keep: u32,
    pub since_ms: i64,
    /// The Raft index at which this schedule was set. A backup of the state at an earlier index does not count as a run
    /// of this schedule.
    pub index: u64,
    /// When and why the last backup failed.
    pub failure: Option<(i64, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFile {
    pub hostname: String,
    /// The path of the backup file. Empty if the backup was written to standard output.
    pub path: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The Raft index of the state that the backup contains.
    pub index: u64,
    pub file: BackupFile,
    pub bytes: u64,
    pub is_scheduled: bool,
    pub at_ms: i64,
    pub by: String,
    /// When somebody last verified the backup by decrypting it.
    pub verified_at_ms: Option<i64>,
}
