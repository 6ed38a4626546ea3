//! Stores findings, alerts, audit forwarders and backups.
//!
//! The leader detects findings and writes the messages about them; this module only stores them. Alerts about single
//! events, such as a new admin, are instead queued by the command that causes them.

mod alerts;
mod backups;

use super::audit::{ChangeList, format_duration};
use super::transaction::Transaction;
use crate::command::MonitoringChange;
use crate::event::ObjectKey;
use crate::model::monitoring::{FormerOperator, Forwarder, Monitoring, MonitoringSettings};
use crate::refusal::{Noun, Refusal};
use crate::store::indexes::MONITORING;

const FORWARDERS_MAX: usize = 32;
const FORMER_OPERATORS_KEPT: usize = 100;

pub(super) fn apply(transaction: &mut Transaction<'_>, change: &MonitoringChange) -> Result<(), Refusal> {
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
        MonitoringChange::ScheduleBackups(schedule) => backups::set_schedule(transaction, schedule.as_ref()),
        MonitoringChange::RecordBackup(backup) => backups::record(transaction, backup),
        MonitoringChange::ForgetBackups(files) => backups::forget(transaction, files),
        MonitoringChange::NoteBackupFailure { reason } => backups::note_failure(transaction, reason),
        MonitoringChange::NoteBackupVerified { index } => backups::note_verified(transaction, *index)?,
        MonitoringChange::NoteFormerOperator(former) => note_former_operator(transaction, former),
    }
    Ok(())
}

impl Transaction<'_> {
    /// Changes the monitoring data, and emits an event if that makes a difference.
    pub(super) fn edit_monitoring(&mut self, edit: impl FnOnce(&mut Monitoring)) {
        let mut monitoring = self.state.monitoring().clone();
        edit(&mut monitoring);
        self.set_hashed_field(MONITORING, |state| &mut state.monitoring.alerts, ObjectKey::Monitoring, monitoring);
    }
}

/// Changes the alert settings that are set in `new`, keeps the others, and raises an alert about the change.
///
/// `hours` and `networks` say when and from where operators are expected to connect.
fn configure(transaction: &mut Transaction<'_>, new: &MonitoringSettings) {
    let mut settings = transaction.state.monitoring().settings.clone();
    let mut changes = ChangeList::default();
    if let Some(delay_ms) = new.delay_ms {
        settings.delay_ms = Some(delay_ms);
        changes.push(format!("delay {}", format_duration(delay_ms)));
    }
    if let Some(hours) = &new.hours {
        settings.hours = Some(hours.clone());
        changes.push(format!("hours {}", any_if_empty(hours)));
    }
    if let Some(networks) = &new.networks {
        settings.networks = Some(networks.clone());
        changes.push(format!("networks {}", any_if_empty(&networks.join(" "))));
    }

    transaction.edit_monitoring(|monitoring| monitoring.settings = settings);
    let detail = changes.join();
    transaction.audit("alert.update", transaction.cluster_name(), &detail);
    transaction.alert(alerts::ALERTS_CHANGED, &format!("the settings of alerts were changed to {detail}"));
}

fn any_if_empty(text: &str) -> &str {
    if text.is_empty() { "any" } else { text }
}

/// Records that the forwarder `name` has copied the audit log to another system up to record number `sequence`.
///
/// This writes no audit record. The forwarder would have to forward that record too and report it, which would write
/// another one, and so on forever.
fn note_forwarding(transaction: &mut Transaction<'_>, name: &str, sequence: u64) -> Result<(), Refusal> {
    let forwarders = &transaction.state.monitoring().forwarders;
    if !forwarders.contains_key(name) && forwarders.len() >= FORWARDERS_MAX {
        return Err(Refusal::TooMany { noun: Noun::Forwarder, most: FORWARDERS_MAX });
    }
    let forwarder = Forwarder { sequence, at_ms: transaction.now_ms };
    transaction.edit_monitoring(|monitoring| _ = monitoring.forwarders.insert(name.to_owned(), forwarder));
    Ok(())
}

/// Stops expecting progress from an audit forwarder. This raises an alert, because it could be used to hide that audit
/// records are no longer forwarded.
fn remove_forwarder(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    if !transaction.state.monitoring().forwarders.contains_key(name) {
        return Err(Refusal::NotFound { noun: Noun::Forwarder, reference: name.to_owned() });
    }
    transaction.edit_monitoring(|monitoring| _ = monitoring.forwarders.remove(name));
    let detail = format!("the audit forwarder {name} is no longer expected");
    transaction.audit("alert.update", transaction.cluster_name(), &detail);
    transaction.alert(alerts::ALERTS_CHANGED, &detail);
    Ok(())
}

/// Records a removed operator with the secrets that it could read. Keeps the newest [`FORMER_OPERATORS_KEPT`].
fn note_former_operator(transaction: &mut Transaction<'_>, operator: &FormerOperator) {
    let operator = FormerOperator { removed_at_ms: transaction.now_ms, ..operator.clone() };
    transaction.edit_monitoring(|monitoring| {
        monitoring.former_operators.push(operator);
        let surplus_count = monitoring.former_operators.len().saturating_sub(FORMER_OPERATORS_KEPT);
        monitoring.former_operators.drain(..surplus_count);
    });
}
