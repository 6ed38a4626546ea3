//! Describes the backups that are on record, and their schedule.

use wardroom_api::v1::{BackupRecord, BackupSchedule};

use crate::time;

pub fn file(backup: &BackupRecord) -> &str {
    if backup.file.is_empty() { "standard output" } else { &backup.file }
}

/// `/var/backups/a.age on ember`.
pub fn place(backup: &BackupRecord) -> String {
    format!("{} on {}", file(backup), backup.hostname)
}

/// `every day into /var/backups/wardroom, 7 kept`.
pub fn schedule(schedule: &BackupSchedule) -> String {
    let every = time::every(i64::try_from(schedule.every_ms).unwrap_or(i64::MAX));
    format!("{every} into {}, {} kept", schedule.folder, schedule.keep)
}
