//! Stores the schedule of backups, and the record of each backup.

use wardroom_records::audit::Event;

use crate::apply::audit::{Outcome, counted, format_duration, shorten};
use crate::apply::transaction::Transaction;
use crate::model::monitoring::{Backup, BackupFile, BackupSchedule, Monitoring};
use crate::refusal::{Noun, Refusal};

/// The most records of backups that people have made, and of scheduled ones. Those on a manager that no longer leads
/// stay beyond the number to keep.
const MANUAL_KEPT: usize = 50;
const SCHEDULED_KEPT: usize = 500;

pub(super) fn schedule(transaction: &mut Transaction<'_>, new: Option<&BackupSchedule>) {
    let new = new.map(|new| BackupSchedule {
        since_ms: transaction.now_ms,
        index: transaction.index,
        failure: None,
        ..new.clone()
    });
    let detail = new.as_ref().map_or_else(
        || "off".to_owned(),
        |BackupSchedule { every_ms, recipients, folder, keep, .. }| {
            let recipients = counted(recipients.len(), "recipient");
            format!("every {} into {folder}, for {recipients}, {keep} kept", format_duration(*every_ms))
        },
    );
    transaction.edit_monitoring(|monitoring| monitoring.backup_schedule = new);
    transaction.audit("backup.schedule", transaction.cluster_name(), &detail);
    // Whoever names the recipients can read all later backups.
    transaction.alert("backups-changed", &format!("the schedule of backups is now: {detail}"));
}

pub(super) fn record(transaction: &mut Transaction<'_>, backup: &Backup) {
    let backup = Backup {
        at_ms: transaction.now_ms,
        by: transaction.actor.name.clone(),
        verified_at_ms: None,
        ..backup.clone()
    };
    let is_scheduled = backup.is_scheduled;
    let BackupFile { path, hostname } = backup.file.clone();
    transaction.edit_monitoring(|Monitoring { backups, backup_schedule, .. }| {
        backups.push(backup);
        let mut alike = backups.iter().enumerate().filter(|(_, other)| other.is_scheduled == is_scheduled);
        if let Some((oldest, _)) = alike.nth_back(if is_scheduled { SCHEDULED_KEPT } else { MANUAL_KEPT }) {
            backups.remove(oldest);
        }
        if let Some(schedule) = backup_schedule.as_mut().filter(|_| is_scheduled) {
            schedule.failure = None;
        }
    });
    // A person's backup has its record since it was read.
    if is_scheduled {
        transaction.audit_event(&Event::BackupWritten {
            cluster: &transaction.cluster_name(),
            path: &path,
            hostname: &hostname,
        });
    }
}

pub(super) fn forget(transaction: &mut Transaction<'_>, files: &[BackupFile]) {
    transaction.edit_monitoring(|it| it.backups.retain(|backup| !backup.is_scheduled || !files.contains(&backup.file)));
}

/// Only the first of several equal failures gets an audit record.
pub(super) fn note_failure(transaction: &mut Transaction<'_>, reason: &str) {
    let Some(schedule) = &transaction.state.monitoring().backup_schedule else { return };
    let reason = shorten(reason, 500);
    let is_repeated = schedule.failure.as_ref().is_some_and(|(_, before)| *before == reason);
    let schedule = BackupSchedule { failure: Some((transaction.now_ms, reason.clone())), ..schedule.clone() };
    transaction.edit_monitoring(|monitoring| monitoring.backup_schedule = Some(schedule));
    if !is_repeated {
        transaction.audit_outcome("backup.write", transaction.cluster_name(), Outcome::Failed, reason);
    }
}

pub(super) fn note_verified(transaction: &mut Transaction<'_>, index: u64) -> Result<(), Refusal> {
    let found = transaction.state.monitoring().backups.iter().position(|backup| backup.index == index);
    let at = found.ok_or_else(|| Refusal::NotFound { noun: Noun::Backup, reference: format!("of index {index}") })?;
    let now_ms = transaction.now_ms;
    transaction.edit_monitoring(|monitoring| monitoring.backups[at].verified_at_ms = Some(now_ms));
    transaction.audit("backup.verify", transaction.cluster_name(), format!("the backup of index {index}"));
    Ok(())
}
