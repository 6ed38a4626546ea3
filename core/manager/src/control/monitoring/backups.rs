//! Sets the schedule of backups, and records the backups that admins have stored or opened.

use std::ops::RangeInclusive;

use wardroom_api::v1;
use wardroom_state::command::MonitoringChange;
use wardroom_state::model::monitoring::{Backup, BackupFile, BackupSchedule};

use super::{change, check_text};
use crate::backup::BackupEncryption;
use crate::control::call::{Call, CallResult};
use crate::monitoring::backups::try_folder;
use crate::wire::error::Failure;

const INTERVALS_MS: RangeInclusive<u64> = 60_000..=366 * 86_400_000;
const KEPT: RangeInclusive<u32> = 1..=400;

pub(crate) async fn schedule(
    call: Call,
    request: v1::ScheduleBackupsRequest,
) -> CallResult<v1::ScheduleBackupsResponse> {
    let schedule = request.schedule.map(checked).transpose()?;
    if let Some(new) = &schedule {
        let before = call.replica.read(|state| state.monitoring().backup_schedule.clone());
        // Each change writes a backup, so a script that repeats it would push out all older ones.
        if let Some(same) = before.filter(|old| BackupSchedule { since_ms: 0, index: 0, ..old.clone() } == *new) {
            return Ok(v1::ScheduleBackupsResponse { index: same.index });
        }
        call.end_rehearsal().await;
        try_folder(&call, &new.folder).await.map_err(|error| {
            let place = format!("{} on {}", new.folder, call.config.hostname);
            Failure::precondition(format!("cannot write to {place}: {error}; the schedule has not changed"))
        })?;
    }
    Ok(v1::ScheduleBackupsResponse { index: change(&call, MonitoringChange::ScheduleBackups(schedule)).await? })
}

fn checked(given: v1::BackupSchedule) -> Result<BackupSchedule, Failure> {
    let v1::BackupSchedule { every_ms, recipients, folder, keep, .. } = given;
    BackupEncryption::to_recipients(&recipients).map_err(|error| Failure::invalid(error.to_string()))?;
    check_text("the directory", &folder)?;
    if !folder.starts_with('/') {
        return Err(Failure::invalid("the directory is on the managers, so its path must be absolute"));
    }
    if !INTERVALS_MS.contains(&every_ms) {
        return Err(Failure::invalid("the backup interval must be between a minute and a year"));
    }
    if !KEPT.contains(&keep) {
        return Err(Failure::invalid(format!("keep between {} and {} backups", KEPT.start(), KEPT.end())));
    }
    Ok(BackupSchedule { every_ms, recipients, folder, keep, since_ms: 0, index: 0, failure: None })
}

pub(crate) async fn record(call: Call, request: v1::RecordBackupRequest) -> CallResult<v1::RecordBackupResponse> {
    let v1::BackupRecord { index, hostname, file, bytes, .. } = request.backup.unwrap_or_default();
    let new = if request.verified_cluster.is_empty() {
        check_text("the hostname", &hostname)?;
        check_text("the file path", &file)?;
        let file = BackupFile { hostname, path: file };
        let backup =
            Backup { index, file, bytes, is_scheduled: false, at_ms: 0, by: String::new(), verified_at_ms: None };
        MonitoringChange::RecordBackup(backup)
    } else if request.verified_cluster == call.config.cluster_id {
        MonitoringChange::NoteBackupVerified { index }
    } else {
        return Err(Failure::precondition(
            "the backup belongs to another cluster; select that cluster with --context or --host",
        ));
    };
    Ok(v1::RecordBackupResponse { index: change(&call, new).await? })
}
