//! Writes the scheduled backups into a folder of the leader's machine. An older backup is removed only after a newer
//! one is whole on the disk and recorded, and only if the cluster has recorded that it wrote the file itself.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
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
use crate::backup::{self, BackupEncryption, Content};
use crate::context::Context;
use crate::wire;

/// The longest time between a failure and the next attempt.
const RETRY_MS: u64 = 300_000;
/// The longest sleep, after which a corrected clock or a deleted file counts.
const SLEEP_MAX: Duration = Duration::from_secs(60);
const TEST_BYTES: usize = 64 * 1024;
const TEST_TIMEOUT: Duration = Duration::from_secs(6);

pub(super) async fn write_when_due(context: &Context, mut changes: watch::Receiver<()>) {
    loop {
        let Some((schedule, due_ms)) = context.replica.read(|state| next(state.monitoring())) else {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        };
        if let Ok(wait_ms @ 1..) = u64::try_from(due_ms.saturating_sub(context.now_ms())) {
            let _ = timeout(Duration::from_millis(wait_ms).min(SLEEP_MAX), changes.changed()).await;
            forget_deleted(context).await;
            continue;
        }
        let is_recorded = match write(context, &schedule).await {
            Ok(backup) => {
                propose(context, MonitoringChange::RecordBackup(backup)).await && remove_old(context, &schedule).await
            }
            Err(error) => {
                let reason = format!("{} on {}: {error}", schedule.folder, context.config.hostname);
                tracing::warn!(reason, "cannot write a scheduled backup");
                propose(context, MonitoringChange::NoteBackupFailure { reason }).await
            }
        };
        if !is_recorded {
            // Without its record, the backup is still due.
            sleep(Duration::from_millis(schedule.every_ms.min(RETRY_MS))).await;
        }
    }
}

/// The schedule, and when its next backup is due. The first one is due at once.
fn next(monitoring: &Monitoring) -> Option<(BackupSchedule, i64)> {
    let schedule = monitoring.backup_schedule.clone()?;
    let last = monitoring.backups.iter().rfind(|backup| backup.is_scheduled && backup.index >= schedule.index);
    let due_ms = match (&schedule.failure, last) {
        (Some((failed_ms, _)), _) => failed_ms.saturating_add_unsigned(schedule.every_ms.min(RETRY_MS)),
        (None, Some(last)) => last.at_ms.saturating_add_unsigned(schedule.every_ms),
        (None, None) => 0,
    };
    Some((schedule, due_ms))
}

async fn write(context: &Context, schedule: &BackupSchedule) -> io::Result<Backup> {
    let permit = Arc::clone(&context.tables.backup_permit).acquire_owned().await.map_err(io::Error::other)?;
    let lock = BackupEncryption::to_recipients(&schedule.recipients).map_err(io::Error::other)?;
    let state = context.replica.read(State::clone);
    let index = state.index();
    let created_at_ms = context.clock.now_ms();
    let cluster_id = context.config.cluster_id.clone();
    let time = Timestamp::from_millisecond(created_at_ms).unwrap_or_default().strftime("%Y%m%dT%H%M%SZ");
    // The original may write into the same folder.
    let copy = if state.outside_held_since_ms().is_some() { "-restored" } else { "" };
    let path = Path::new(&schedule.folder).join(format!("wardroom-{time}-{cluster_id:.6}-{index}{copy}.age"));
    let file = BackupFile { hostname: context.config.hostname.clone(), path: path.display().to_string() };
    let master_key = context.keyring.master_key().danger_expose();
    let hooks = Arc::clone(&context.hooks);
    let bytes = spawn_blocking(move || {
        let mut encrypted = Vec::new();
        let whole = Content { cluster_id: &cluster_id, created_at_ms, state: &state, master_key: &master_key };
        backup::write(&whole, lock, &mut encrypted)?;
        // A folder that hangs must neither keep the key in memory nor block an admin's backup.
        drop((permit, master_key, state));
        hooks.write_backup(&path, &encrypted).map(|()| encrypted.len() as u64)
    });
    let bytes = bytes.await??;
    Ok(Backup { index, file, bytes, is_scheduled: true, at_ms: 0, by: String::new(), verified_at_ms: None })
}

/// Writes and removes a file in the folder of a new schedule.
pub(crate) async fn try_folder(context: &Context, folder: &str) -> io::Result<()> {
    let path = Path::new(folder).join(format!(".wardroom-test-{}", context.new_id()));
    let hooks = Arc::clone(&context.hooks);
    let tried = spawn_blocking(move || {
        hooks.write_backup(&path, &vec![0; TEST_BYTES]).and_then(|()| hooks.remove_backup(&path))
    });
    timeout(TEST_TIMEOUT, tried).await.map_err(|_elapsed| io::Error::other("the directory is not responding"))??
}

/// Takes this machine's scheduled backups off the list if their files are gone. The next backup may then be due.
async fn forget_deleted(context: &Context) {
    let own: Vec<BackupFile> = context.replica.read(|state| {
        let scheduled = state.monitoring().backups.iter().filter(|backup| backup.is_scheduled);
        scheduled.map(|backup| backup.file.clone()).filter(|file| file.hostname == context.config.hostname).collect()
    });
    let hooks = Arc::clone(&context.hooks);
    let is_gone = move |file: &BackupFile| hooks.is_backup_gone(Path::new(&file.path));
    let gone: Vec<BackupFile> =
        spawn_blocking(move || own.into_iter().filter(is_gone).collect()).await.unwrap_or_default();
    if !gone.is_empty() {
        propose(context, MonitoringChange::ForgetBackups(gone)).await;
    }
}

/// Removes the scheduled backups beyond the newest ones, as far as their files are on this machine or in a folder that
/// it shares. Returns whether that is recorded.
async fn remove_old(context: &Context, schedule: &BackupSchedule) -> bool {
    let old: Vec<BackupFile> = context.replica.read(|state| {
        let backups = wire::monitoring(state).unwrap_or_default().backups;
        let held_since_ms = state.outside_held_since_ms().unwrap_or(0);
        let old = surplus(&backups, &schedule.folder, schedule.keep, held_since_ms);
        old.map(|backup| BackupFile { hostname: backup.hostname.clone(), path: backup.file.clone() }).collect()
    });
    let hooks = Arc::clone(&context.hooks);
    let hostname = context.config.hostname.clone();
    let is_gone = move |file: &BackupFile| match hooks.remove_backup(&PathBuf::from(&file.path)) {
        Ok(()) => true,
        Err(error) if error.kind() == ErrorKind::NotFound => file.hostname == hostname,
        Err(error) => {
            tracing::warn!(file = file.path, %error, "cannot remove an old backup");
            false
        }
    };
    let gone: Vec<BackupFile> =
        spawn_blocking(move || old.into_iter().filter(is_gone).collect()).await.unwrap_or_default();
    gone.is_empty() || propose(context, MonitoringChange::ForgetBackups(gone)).await
}
