//! Defines the schedule of backups, and the record of each backup that was written completely.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    pub every_ms: u64,
    pub recipients: Vec<String>,
    /// On whichever manager leads.
    pub folder: String,
    pub keep: u32,
    pub since_ms: i64,
    /// The Raft index at which it was set. A backup of an earlier state does not count for it.
    pub index: u64,
    /// When and why the last backup failed.
    pub failure: Option<(i64, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFile {
    pub hostname: String,
    /// Empty for a backup that was written to standard output.
    pub path: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The Raft index of the state in it.
    pub index: u64,
    pub file: BackupFile,
    pub bytes: u64,
    pub is_scheduled: bool,
    pub at_ms: i64,
    pub by: String,
    /// When somebody last opened it with its key.
    pub verified_at_ms: Option<i64>,
}
