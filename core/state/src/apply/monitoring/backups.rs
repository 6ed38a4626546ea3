//! Stores the schedule of backups, and the record of each backup.

use wardroom_records::audit::Event;

use crate::apply::audit::{Outcome, counted, format_duration, shorten};
use crate::apply::transaction::Transaction;
use crate::model::monitoring::{Backup, BackupFile, BackupSchedule};
use crate::refusal::{Noun, Refusal};

/// The maximum number of records of manual backups.
const MANUAL_KEPT: usize = 50;
/// The maximum number of records of scheduled backups. The schedule's own `keep` setting does not limit them, because
/// old backup files on a manager that is no longer the leader are not deleted.
const SCHEDULED_KEPT: usize = 500;

/// Sets the backup schedule, or turns scheduled backups off if `new` is `None`.
pub(super) fn set_schedule(transaction: &mut Transaction<'_>, new: Option<&BackupSchedule>) {
    let schedule = new.map(|new| BackupSchedule {
        since_ms: transaction.now_ms,
        index: transaction.index,
        failure: None,
        ..new.clone()
    });
    let detail = match &schedule {
        Some(schedule) => describe_schedule(schedule),
        None => "off".to_owned(),
    };
    transaction.edit_monitoring(|monitoring| monitoring.backup_schedule = schedule);
    transaction.audit("backup.schedule", transaction.cluster_name(), &detail);
    // Every change of the schedule raises an alert. Backups are encrypted for the recipients in the schedule, so
    // whoever chooses those recipients can read all later backups.
    transaction.alert("backups-changed", &format!("the schedule of backups is now: {detail}"));
}

fn describe_schedule(schedule: &BackupSchedule) -> String {
    let interval = format_duration(schedule.every_ms);
    let recipients = counted(schedule.recipients.len(), "recipient");
    format!("every {interval} into {}, for {recipients}, {} kept", schedule.directory, schedule.keep)
}

/// Records a backup that was written completely. A scheduled backup also clears the schedule's last failure.
pub(super) fn record(transaction: &mut Transaction<'_>, backup: &Backup) {
    let record = Backup {
        at_ms: transaction.now_ms,
        by: transaction.actor.name.clone(),
        verified_at_ms: None,
        ..backup.clone()
    };
    transaction.edit_monitoring(|monitoring| {
        push_with_limit(&mut monitoring.backups, record);
        if backup.is_scheduled
            && let Some(schedule) = &mut monitoring.backup_schedule
        {
            schedule.failure = None;
        }
    });

    // Only a scheduled backup needs an audit record here. A manual backup already got one when the client downloaded
    // it.
    if backup.is_scheduled {
        transaction.audit_event(&Event::BackupWritten {
            cluster: &transaction.cluster_name(),
            path: &backup.file.path,
            hostname: &backup.file.hostname,
        });
    }
}

/// Appends the record of a backup, and drops the oldest of its kind (manual or scheduled) if there are too many.
fn push_with_limit(backups: &mut Vec<Backup>, backup: Backup) {
    let is_scheduled = backup.is_scheduled;
    let limit = if is_scheduled { SCHEDULED_KEPT } else { MANUAL_KEPT };
    backups.push(backup);

    let same_kind = backups.iter().enumerate().filter(|(_, other)| other.is_scheduled == is_scheduled);
    let mut beyond_limit = same_kind.rev().skip(limit);
    if let Some((surplus_position, _)) = beyond_limit.next() {
        backups.remove(surplus_position);
    }
}

/// Deletes the records of the scheduled backups whose files were removed.
pub(super) fn forget(transaction: &mut Transaction<'_>, removed_files: &[BackupFile]) {
    transaction.edit_monitoring(|monitoring| {
        monitoring.backups.retain(|backup| !backup.is_scheduled || !removed_files.contains(&backup.file));
    });
}

/// Records why a scheduled backup failed. A repetition of the previous failure is not audited again.
pub(super) fn note_failure(transaction: &mut Transaction<'_>, reason: &str) {
    let Some(schedule) = &transaction.state.monitoring().backup_schedule else { return };
    let reason = shorten(reason, 500);
    let is_repeated = schedule.failure.as_ref().is_some_and(|(_, last_reason)| *last_reason == reason);
    let schedule = BackupSchedule { failure: Some((transaction.now_ms, reason.clone())), ..schedule.clone() };
    transaction.edit_monitoring(|monitoring| monitoring.backup_schedule = Some(schedule));
    if !is_repeated {
        transaction.audit_outcome("backup.write", transaction.cluster_name(), Outcome::Failed, reason);
    }
}

/// Records that somebody has decrypted and checked the backup of this Raft index.
pub(super) fn note_verified(transaction: &mut Transaction<'_>, index: u64) -> Result<(), Refusal> {
    let Some(position) = transaction.state.monitoring().backups.iter().position(|backup| backup.index == index) else {
        return Err(Refusal::NotFound { noun: Noun::Backup, reference: format!("of index {index}") });
    };
    let now_ms = transaction.now_ms;
    transaction.edit_monitoring(|monitoring| monitoring.backups[position].verified_at_ms = Some(now_ms));
    transaction.audit("backup.verify", transaction.cluster_name(), format!("the backup of index {index}"));
    Ok(())
}
