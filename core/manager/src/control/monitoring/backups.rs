//! Sets the schedule of backups, and records the backups that admins have stored or verified.

use std::ops::RangeInclusive;

use wardroom_api::v1;
use wardroom_state::command::MonitoringChange;
use wardroom_state::model::monitoring::{Backup, BackupFile, BackupSchedule};

use super::{check_text, propose_change};
use crate::backup::BackupEncryption;
use crate::control::call::{Call, CallResult};
use crate::monitoring::backups::test_backup_directory;
use crate::wire::error::Failure;

const INTERVALS_MS: RangeInclusive<u64> = 60_000..=366 * 86_400_000;
const KEEP_COUNTS: RangeInclusive<u32> = 1..=400;

/// Sets the backup schedule, after testing that its directory is writable. A request without a schedule removes it.
pub(crate) async fn schedule(
    call: Call,
    request: v1::ScheduleBackupsRequest,
) -> CallResult<v1::ScheduleBackupsResponse> {
    let schedule = request.schedule.map(requested_schedule).transpose()?;
    if let Some(new) = &schedule {
        // Changing the schedule writes a backup at once, and only the newest backups are kept. So ignore a request that
        // changes nothing. Otherwise a script that keeps repeating it would push out all older backups.
        // The state machine sets `since_ms` and `index`, so the comparison leaves them out.
        let current = call.replica.read(|state| state.monitoring().backup_schedule.clone());
        if let Some(current) = current
            && (BackupSchedule { since_ms: 0, index: 0, ..current.clone() }) == *new
        {
            return Ok(v1::ScheduleBackupsResponse { index: current.index });
        }
        call.stop_if_rehearsal().await;
        test_backup_directory(&call, &new.directory).await.map_err(|error| {
            let location = format!("{} on {}", new.directory, call.config.hostname);
            Failure::precondition(format!("cannot write to {location}: {error}; the schedule has not changed"))
        })?;
    }
    Ok(v1::ScheduleBackupsResponse { index: propose_change(&call, MonitoringChange::ScheduleBackups(schedule)).await? })
}

fn requested_schedule(schedule: v1::BackupSchedule) -> Result<BackupSchedule, Failure> {
    let v1::BackupSchedule { every_ms, recipients, folder, keep, .. } = schedule;
    BackupEncryption::to_recipients(&recipients).map_err(|error| Failure::invalid(error.to_string()))?;
    check_text("the directory", &folder)?;
    if !folder.starts_with('/') {
        return Err(Failure::invalid("the directory is on the managers, so its path must be absolute"));
    }
    if !INTERVALS_MS.contains(&every_ms) {
        return Err(Failure::invalid("the backup interval must be between a minute and a year"));
    }
    if !KEEP_COUNTS.contains(&keep) {
        return Err(Failure::invalid(format!(
            "keep between {} and {} backups",
            KEEP_COUNTS.start(),
            KEEP_COUNTS.end()
        )));
    }
    // The state machine sets `since_ms` and `index`.
    Ok(BackupSchedule { every_ms, recipients, directory: folder, keep, since_ms: 0, index: 0, failure: None })
}

/// Records that a client has stored a backup, or that it has verified one if the request has `verified_cluster`.
pub(crate) async fn record(call: Call, request: v1::RecordBackupRequest) -> CallResult<v1::RecordBackupResponse> {
    let v1::BackupRecord { index, hostname, file, bytes, .. } = request.backup.unwrap_or_default();
    let change = if request.verified_cluster.is_empty() {
        check_text("the hostname", &hostname)?;
        check_text("the file path", &file)?;
        let file = BackupFile { hostname, path: file };
        // The state machine sets `at_ms` and `by`.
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
    Ok(v1::RecordBackupResponse { index: propose_change(&call, change).await? })
}
