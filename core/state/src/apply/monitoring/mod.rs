//! Changes the record of findings, alerts, forwarders and backups. The leader decides what a finding is, and this
//! folder only stores that. Events are the exception: they get their message in the change that causes them.

mod alerts;
mod backups;

use super::audit::format_duration;
use super::transaction::Transaction;
use crate::command::MonitoringChange;
use crate::event::ObjectKey;
use crate::model::monitoring::{FormerOperator, Forwarder, Monitoring, MonitoringSettings};
use crate::refusal::{Noun, Refusal};
use crate::store::indexes::MONITORING;

const FORWARDERS_MAX: usize = 32;
const FORMER_OPERATORS_KEPT: usize = 100;

pub(super) fn apply(transaction: &mut Transaction<'_>, change: &MonitoringChange) -> Result<(), Refusal> {
    if transaction.state.format() < 6 {
        return Ok(());
    }
    match change {
        MonitoringChange::Configure(settings) => configure(transaction, settings),
        MonitoringChange::RecordFindings(changes) => alerts::record_findings(transaction, changes),
        MonitoringChange::Mute { name, reason, until_ms } => alerts::mute(transaction, name, reason, *until_ms)?,
        MonitoringChange::Unmute { name } => alerts::unmute(transaction, name)?,
        MonitoringChange::AddReceiver { name, destination, replace } => {
            alerts::add_receiver(transaction, name, destination, *replace)?;
        }
        MonitoringChange::RemoveReceiver { name } => alerts::remove_receiver(transaction, name)?,
        MonitoringChange::NoteDelivery { receiver, delivery } => alerts::note_delivery(transaction, receiver, delivery),
        MonitoringChange::NoteForwarding { name, sequence } => note_forwarding(transaction, name, *sequence)?,
        MonitoringChange::RemoveForwarder { name } => remove_forwarder(transaction, name)?,
        MonitoringChange::ScheduleBackups(schedule) => backups::schedule(transaction, schedule.as_ref()),
        MonitoringChange::RecordBackup(backup) => backups::record(transaction, backup),
        MonitoringChange::ForgetBackups(files) => backups::forget(transaction, files),
        MonitoringChange::NoteBackupFailure { reason } => backups::note_failure(transaction, reason),
        MonitoringChange::NoteBackupVerified { index } => backups::note_verified(transaction, *index)?,
        MonitoringChange::NoteFormerOperator(former) => note_former_operator(transaction, former),
    }
    Ok(())
}

impl Transaction<'_> {
    pub(super) fn edit_monitoring(&mut self, edit: impl FnOnce(&mut Monitoring)) {
        let mut monitoring = self.state.monitoring().clone();
        edit(&mut monitoring);
        self.set_part(MONITORING, |state| &mut state.format6.monitoring, ObjectKey::Monitoring, monitoring);
    }
}

fn configure(transaction: &mut Transaction<'_>, new: &MonitoringSettings) {
    let or_any = |text: &str| if text.is_empty() { "any".to_owned() } else { text.to_owned() };
    let details = [
        new.delay_ms.map(|delay_ms| format!("delay {}", format_duration(delay_ms))),
        new.hours.as_ref().map(|hours| format!("hours {}", or_any(hours))),
        new.networks.as_ref().map(|networks| format!("networks {}", or_any(&networks.join(" ")))),
    ];
    let detail = details.into_iter().flatten().collect::<Vec<_>>().join(", ");
    transaction.edit_monitoring(|Monitoring { settings, .. }| {
        settings.delay_ms = new.delay_ms.or(settings.delay_ms);
        settings.hours = new.hours.clone().or(settings.hours.take());
        settings.networks = new.networks.clone().or(settings.networks.take());
    });
    transaction.audit("alert.update", transaction.cluster_name(), &detail);
    transaction.alert(alerts::CHANGED, &format!("the settings of alerts were changed to {detail}"));
}

/// Writes no audit record, which would have to be forwarded in its turn.
fn note_forwarding(transaction: &mut Transaction<'_>, name: &str, sequence: u64) -> Result<(), Refusal> {
    let forwarders = &transaction.state.monitoring().forwarders;
    if !forwarders.contains_key(name) && forwarders.len() >= FORWARDERS_MAX {
        return Err(Refusal::TooMany { noun: Noun::Forwarder, most: FORWARDERS_MAX });
    }
    let forwarder = Forwarder { sequence, at_ms: transaction.now_ms };
    transaction.edit_monitoring(|monitoring| _ = monitoring.forwarders.insert(name.to_owned(), forwarder));
    Ok(())
}

fn remove_forwarder(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    if !transaction.state.monitoring().forwarders.contains_key(name) {
        return Err(Refusal::NotFound { noun: Noun::Forwarder, reference: name.to_owned() });
    }
    transaction.edit_monitoring(|monitoring| _ = monitoring.forwarders.remove(name));
    let detail = format!("the audit forwarder {name} is no longer expected");
    transaction.audit("alert.update", transaction.cluster_name(), &detail);
    transaction.alert(alerts::CHANGED, &detail);
    Ok(())
}

fn note_former_operator(transaction: &mut Transaction<'_>, former: &FormerOperator) {
    let former = FormerOperator { removed_at_ms: transaction.now_ms, ..former.clone() };
    transaction.edit_monitoring(|Monitoring { former_operators: all, .. }| {
        all.push(former);
        all.drain(..all.len().saturating_sub(FORMER_OPERATORS_KEPT));
    });
}
