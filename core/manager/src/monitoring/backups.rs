//! Writes the scheduled backups to a directory on the leader's machine.
//!
//! An old backup is removed only after a newer one is completely on disk and recorded. Only files that the cluster has
//! recorded as its own scheduled backups are ever removed.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use wardroom_state::State;
use wardroom_state::command::MonitoringChange;
use wardroom_state::model::monitoring::{Backup, BackupFile, BackupSchedule, Monitoring};
use wardroom_view::backups::surplus;

use super::propose;
use crate::backup::{self, BackupContent, BackupEncryption};
use crate::context::Context;
use crate::hooks::Hooks;
use crate::wire;

/// The longest wait before a failed backup is tried again.
const RETRY_MS: u64 = 300_000;
/// The loop that writes scheduled backups wakes at least this often, to notice a corrected clock or a deleted backup.
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// The size of the file with which a new backup directory is tested.
const TEST_BYTES: usize = 64 * 1024;
const TEST_TIMEOUT: Duration = Duration::from_secs(6);

/// Writes a backup whenever the schedule says that one is due.
pub(super) async fn run(context: &Context, mut changes: watch::Receiver<()>) {
    loop {
        let Some((schedule, due_ms)) = context.replica.read(|state| next_backup(state.monitoring())) else {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        };

        let wait_ms = u64::try_from(due_ms.saturating_sub(context.now_ms())).unwrap_or(0);
        if wait_ms > 0 {
            let _ = timeout(Duration::from_millis(wait_ms).min(SLEEP_MAX), changes.changed()).await;
            forget_deleted_backups(context).await;
            continue;
        }

        if !back_up_and_record(context, &schedule).await {
            // The state still shows the backup as due, so the loop would repeat it immediately without this pause.
            sleep(Duration::from_millis(schedule.every_ms.min(RETRY_MS))).await;
        }
    }
}

/// Returns the schedule, and the time at which its next backup is due. The first backup of a schedule is due at once.
fn next_backup(monitoring: &Monitoring) -> Option<(BackupSchedule, i64)> {
    let schedule = monitoring.backup_schedule.clone()?;
    // Backups from before this schedule was set do not count.
    let last_backup = monitoring.backups.iter().rfind(|backup| backup.is_scheduled && backup.index >= schedule.index);
    let due_ms = match (&schedule.failure, last_backup) {
        (Some((failed_at_ms, _)), _) => failed_at_ms.saturating_add_unsigned(schedule.every_ms.min(RETRY_MS)),
        (None, Some(last_backup)) => last_backup.at_ms.saturating_add_unsigned(schedule.every_ms),
        (None, None) => 0,
    };
    Some((schedule, due_ms))
}

/// Writes a scheduled backup, records it in the cluster state, and removes old backups. If the backup fails, records
/// the reason instead.
///
/// Returns `false` if the cluster state could not be updated. A failed backup whose reason was recorded gives `true`.
async fn back_up_and_record(context: &Context, schedule: &BackupSchedule) -> bool {
    match write_backup(context, schedule).await {
        Ok(backup) => {
            if !propose(context, MonitoringChange::RecordBackup(backup)).await {
                return false;
            }
            remove_old_backups(context, schedule).await
        }
        Err(error) => {
            let reason = format!("{} on {}: {error}", schedule.directory, context.config.hostname);
            tracing::warn!(reason, "cannot write a scheduled backup");
            propose(context, MonitoringChange::NoteBackupFailure { reason }).await
        }
    }
}

/// Encrypts the cluster state for the schedule's recipients, and writes it to a new file. Returns the description of
/// the backup that is to be stored in the cluster state.
async fn write_backup(context: &Context, schedule: &BackupSchedule) -> io::Result<Backup> {
    // The permit allows only one backup at a time, because each needs memory for a copy of the state.
    let permit = Arc::clone(&context.tables.backup_permit).acquire_owned().await.map_err(io::Error::other)?;
    let encryption = BackupEncryption::to_recipients(&schedule.recipients).map_err(io::Error::other)?;
    let state = context.replica.read(State::clone);
    let index = state.index();
    let created_at_ms = context.clock.now_ms();
    let cluster_id = context.config.cluster_id.clone();

    let time = Timestamp::from_millisecond(created_at_ms).unwrap_or_default().strftime("%Y%m%dT%H%M%SZ");
    // A cluster that was restored from a backup adds a suffix to its file names, because the original cluster may still
    // be writing to the same directory.
    let is_restored_cluster = state.outside_held_since_ms().is_some();
    let suffix = if is_restored_cluster { "-restored" } else { "" };
    let path = Path::new(&schedule.directory).join(format!("wardroom-{time}-{cluster_id:.6}-{index}{suffix}.age"));
    let file = BackupFile { hostname: context.config.hostname.clone(), path: path.display().to_string() };

    let master_key = context.keyring.master_key().danger_expose();
    let hooks = Arc::clone(&context.hooks);
    let writing = spawn_blocking(move || -> io::Result<u64> {
        let mut encrypted = Vec::new();
        let backup_content =
            BackupContent { cluster_id: &cluster_id, created_at_ms, state: &state, master_key: &master_key };
        backup::write(&backup_content, encryption, &mut encrypted)?;
        // Release these before writing. If the write hangs, for example on a network mount, the master key should not
        // stay in this thread, and the permit should not block an admin's manual backup.
        drop((permit, master_key, state));
        hooks.write_backup(&path, &encrypted)?;
        Ok(encrypted.len() as u64)
    });
    let bytes = writing.await??;
    // The state machine fills in `at_ms` and `by`.
    Ok(Backup { index, file, bytes, is_scheduled: true, at_ms: 0, by: String::new(), verified_at_ms: None })
}

/// Checks that backups can be written to the directory, by writing and removing a test file.
pub(crate) async fn test_backup_directory(context: &Context, directory: &str) -> io::Result<()> {
    let path = Path::new(directory).join(format!(".wardroom-test-{}", context.new_id()));
    let hooks = Arc::clone(&context.hooks);
    let test = spawn_blocking(move || {
        hooks.write_backup(&path, &vec![0; TEST_BYTES])?;
        hooks.remove_backup(&path)
    });
    match timeout(TEST_TIMEOUT, test).await {
        Ok(result) => result?,
        Err(_elapsed) => Err(io::Error::other("the directory is not responding")),
    }
}

/// Looks for scheduled backups on this machine whose files somebody has deleted, and removes them from the cluster
/// state. If the newest backup is among them, a new one may become due.
async fn forget_deleted_backups(context: &Context) {
    let local_files: Vec<BackupFile> = context.replica.read(|state| {
        let scheduled = state.monitoring().backups.iter().filter(|backup| backup.is_scheduled);
        scheduled.map(|backup| backup.file.clone()).filter(|file| file.hostname == context.config.hostname).collect()
    });

    let hooks = Arc::clone(&context.hooks);
    let search = spawn_blocking(move || {
        local_files.into_iter().filter(|file| hooks.is_backup_gone(Path::new(&file.path))).collect()
    });
    let deleted_files: Vec<BackupFile> = search.await.unwrap_or_default();
    if !deleted_files.is_empty() {
        propose(context, MonitoringChange::ForgetBackups(deleted_files)).await;
    }
}

/// Deletes the old scheduled backups beyond the number that the schedule keeps, and removes them from the cluster
/// state. Files that this machine cannot reach are left alone. Returns `false` if the cluster state could not be
/// updated.
async fn remove_old_backups(context: &Context, schedule: &BackupSchedule) -> bool {
    let old_files: Vec<BackupFile> = context.replica.read(|state| {
        let backups = wire::monitoring_to_proto(state).unwrap_or_default().backups;
        // After a restore, the backups from before it belong to the original cluster, and are not deleted.
        let restored_at_ms = state.outside_held_since_ms().unwrap_or(0);
        surplus(&backups, &schedule.directory, schedule.keep, restored_at_ms)
            .map(|backup| BackupFile { hostname: backup.hostname.clone(), path: backup.file.clone() })
            .collect()
    });

    let hooks = Arc::clone(&context.hooks);
    let hostname = context.config.hostname.clone();
    let removal =
        spawn_blocking(move || old_files.into_iter().filter(|file| remove_file(&*hooks, file, &hostname)).collect());
    let removed_files: Vec<BackupFile> = removal.await.unwrap_or_default();
    if removed_files.is_empty() {
        return true;
    }
    propose(context, MonitoringChange::ForgetBackups(removed_files)).await
}

/// Removes a backup file, and returns whether it is known to be gone.
fn remove_file(hooks: &dyn Hooks, file: &BackupFile, own_hostname: &str) -> bool {
    match hooks.remove_backup(Path::new(&file.path)) {
        Ok(()) => true,
        // A missing file is known to be gone only if this machine wrote it. Otherwise it may still exist on the other
        // manager's disk.
        Err(error) if error.kind() == ErrorKind::NotFound => file.hostname == own_hostname,
        Err(error) => {
            tracing::warn!(file = file.path, %error, "cannot remove an old backup");
            false
        }
    }
}
