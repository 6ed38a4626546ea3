//! Stores findings, muted findings and alert receivers, and the queue of messages for each receiver.

use wardroom_records::audit::{Event, Outcome};

use crate::apply::audit::{format_duration, shorten};
use crate::apply::transaction::Transaction;
use crate::command::FindingChanges;
use crate::model::monitoring::{Delivery, Destination, Message, MessageKind, Monitoring, Mute, Receiver, Severity};
use crate::refusal::{Noun, Refusal};

/// The name of the alert that is raised when somebody changes the alerting itself, for example by muting a finding or
/// removing a receiver. Such a change could be used to hide other alerts.
pub(super) const ALERTS_CHANGED: &str = "alerts-changed";
const RECEIVERS_MAX: usize = 16;
const MUTES_MAX: usize = 200;
const MINUTE_MS: u64 = 60_000;
/// The maximum number of messages that wait for one receiver. Beyond that, the oldest are dropped.
const WAITING_MAX: usize = if cfg!(test) { 3 } else { 500 };
/// The text that is recorded as a receiver's last accepted message after a successful test.
const TEST_MESSAGE: &str = "a test message";

impl Receiver {
    /// Queues a message, and drops the oldest one if the queue is full.
    fn enqueue(&mut self, message: Message) {
        self.waiting.push_back(message);
        if self.waiting.len() > WAITING_MAX {
            self.drop_oldest_message();
        }
    }

    fn drop_oldest_message(&mut self) {
        self.waiting.pop_front();
        self.dropped += 1;
    }

    /// Removes the messages up to `last_number` from the queue, and records the newest of them as delivered.
    fn mark_delivered(&mut self, last_number: u64, now_ms: i64) {
        let delivered_count = self.waiting.partition_point(|message| message.number <= last_number);
        let Some(newest) = self.waiting.drain(..delivered_count).next_back() else { return };
        let text = match newest.kind {
            MessageKind::Ended => format!("{} has ended", newest.name),
            MessageKind::Began | MessageKind::Worsened(_) | MessageKind::Event => newest.text,
        };
        self.delivered = Some((now_ms, text));
    }

    /// Records the latest error. If the receiver was already failing, the start time of the failure stays the same.
    fn record_failure(&mut self, error: &str, now_ms: i64) {
        let since_ms = match self.failure {
            Some((since_ms, _)) => since_ms,
            None => now_ms,
        };
        self.failure = Some((since_ms, shorten(error, 300)));
    }
}

impl Monitoring {
    /// Gives the message the next number in the cluster's sequence of messages.
    fn with_next_sequence_number(&mut self, message: Message) -> Message {
        self.last_message += 1;
        Message { number: self.last_message, ..message }
    }

    fn notify_receivers(&mut self, message: Message) {
        let message = self.with_next_sequence_number(message);
        for receiver in self.receivers.values_mut() {
            receiver.enqueue(message.clone());
        }
    }

    /// Brings a new receiver up to date: queues a message for it about each open finding that has already been
    /// announced to the existing receivers.
    fn enqueue_open_findings(&mut self, receiver: &mut Receiver, now_ms: i64) {
        let notified_findings = self.findings.values().filter(|finding| finding.notified_severity.is_some());
        let messages: Vec<Message> =
            notified_findings.map(|finding| finding.message(MessageKind::Began, now_ms)).collect();
        for message in messages {
            receiver.enqueue(self.with_next_sequence_number(message));
        }
    }
}

impl Transaction<'_> {
    /// Queues a one-time alert for every receiver about something that the author of the current command has done, such
    /// as adding an admin. `name` is the kind of alert, such as `new-admin`. The text consists of `description`, the
    /// author, and where the request came from.
    pub(in crate::apply) fn alert(&mut self, name: &str, description: &str) {
        if self.state.monitoring().receivers.is_empty() {
            return;
        }
        let actor = self.actor;
        let origin = if actor.from.is_empty() { String::new() } else { format!(" from {}", actor.from) };
        let message = Message {
            number: 0, // assigned by `notify_receivers`
            kind: MessageKind::Event,
            at_ms: self.now_ms,
            since_ms: self.now_ms,
            name: name.to_owned(),
            severity: Severity::Warning,
            text: format!("{} (by {}{origin})", shorten(description, 400), actor.name),
            command: "wardroom audit ls".to_owned(),
        };
        self.edit_monitoring(|monitoring| monitoring.notify_receivers(message));
    }

    /// Raises an alert if an audited action can reveal secret values or keys, such as reading a backup. Also raises one
    /// if a manager was unlocked only after several wrong keys had been tried.
    pub(in crate::apply) fn alert_if_sensitive_access(&mut self, action: &str, object: &str, detail: &str) {
        match action {
            "unlock-key.read" => self.alert("unlock-key-read", "the unlock key was read"),
            "backup.read" => self.alert("backup-read", &format!("a backup was read, encrypted {detail}")),
            "task.enter" => self.alert("task-entered", &format!("the program {detail} was run in task {object}")),
            _ => {}
        }
        // A single wrong key is probably a typo, so it raises no alert.
        if let Some(Event::Unlocked { hostname, unlock }) = Event::parse(action, object, Outcome::Ok.as_str(), detail)
            && unlock.wrong_keys > 1
        {
            self.alert("wrong-keys", &format!("{hostname} was unlocked {unlock}"));
        }
    }
}

/// Removes resolved findings, stores new and changed ones, and queues the leader's messages about them.
pub(super) fn record_findings(transaction: &mut Transaction<'_>, changes: &FindingChanges) {
    transaction.edit_monitoring(|monitoring| {
        monitoring.findings.retain(|name, _| !changes.ended.contains(name));
        for finding in &changes.open {
            monitoring.findings.insert(finding.name.clone(), finding.clone());
        }
        for message in &changes.messages {
            monitoring.notify_receivers(message.clone());
        }
    });
}

/// Mutes a finding until the given time, and raises an alert about that. Also deletes the mutes that have expired.
pub(super) fn mute(transaction: &mut Transaction<'_>, name: &str, reason: &str, until_ms: i64) -> Result<(), Refusal> {
    let now_ms = transaction.now_ms;
    let mut mutes = transaction.state.monitoring().mutes.clone();
    mutes.retain(|_, mute| mute.until_ms > now_ms);
    let reason = shorten(reason, 200);
    mutes.insert(name.to_owned(), Mute { reason: reason.clone(), by: transaction.actor.name.clone(), until_ms });
    if mutes.len() > MUTES_MAX {
        return Err(Refusal::TooMany { noun: Noun::Mute, most: MUTES_MAX });
    }

    transaction.edit_monitoring(|monitoring| monitoring.mutes = mutes);
    let duration_ms = u64::try_from(until_ms.saturating_sub(now_ms)).unwrap_or(0);
    let rounded_up_ms = duration_ms.div_ceil(MINUTE_MS).saturating_mul(MINUTE_MS);
    let detail = format!("for {}: {reason}", format_duration(rounded_up_ms));
    transaction.audit("alert.mute", name, &detail);
    transaction.alert(ALERTS_CHANGED, &format!("{name} was muted {detail}"));
    Ok(())
}

pub(super) fn unmute(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    if !transaction.state.monitoring().mutes.contains_key(name) {
        return Err(Refusal::NotFound { noun: Noun::Mute, reference: name.to_owned() });
    }
    transaction.edit_monitoring(|monitoring| drop(monitoring.mutes.remove(name)));
    transaction.audit("alert.unmute", name, "");
    Ok(())
}

/// Adds a receiver, and queues messages about the open findings for it. If `replace` is set, an existing receiver with
/// this name is replaced instead, which keeps its queue and raises an alert.
pub(super) fn add_receiver(
    transaction: &mut Transaction<'_>,
    name: &str,
    destination: &Destination,
    replace: bool,
) -> Result<(), Refusal> {
    let receivers = &transaction.state.monitoring().receivers;
    let existing = receivers.get(name).cloned();
    match existing {
        Some(_) if !replace => return Err(Refusal::NameTaken { noun: Noun::Receiver, name: name.to_owned() }),
        Some(_) => transaction.alert(ALERTS_CHANGED, &format!("the receiver {name} was replaced")),
        None if receivers.len() >= RECEIVERS_MAX => {
            return Err(Refusal::TooMany { noun: Noun::Receiver, most: RECEIVERS_MAX });
        }
        None => {}
    }

    let now_ms = transaction.now_ms;
    transaction.edit_monitoring(|monitoring| {
        let mut receiver = Receiver {
            destination: destination.clone(),
            waiting: [].into(),
            dropped: 0,
            // The manager proposes this command only after the destination has accepted a test message.
            delivered: Some((now_ms, TEST_MESSAGE.to_owned())),
            failure: None,
        };
        match existing {
            Some(existing) => receiver.waiting = existing.waiting,
            None => monitoring.enqueue_open_findings(&mut receiver, now_ms),
        }
        monitoring.receivers.insert(name.to_owned(), receiver);
    });
    transaction.audit("alert.add", name, &destination.target);
    Ok(())
}

pub(super) fn remove_receiver(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Refusal> {
    if !transaction.state.monitoring().receivers.contains_key(name) {
        return Err(Refusal::NotFound { noun: Noun::Receiver, reference: name.to_owned() });
    }
    transaction.edit_monitoring(|monitoring| drop(monitoring.receivers.remove(name)));
    transaction.audit("alert.rm", name, "");
    transaction.alert(ALERTS_CHANGED, &format!("the receiver {name} was removed"));
    Ok(())
}

/// Records the result of an attempt to reach a receiver. Does nothing if the receiver has been removed.
pub(super) fn note_delivery(transaction: &mut Transaction<'_>, name: &str, delivery: &Delivery) {
    let now_ms = transaction.now_ms;
    transaction.edit_monitoring(|monitoring| {
        let Some(receiver) = monitoring.receivers.get_mut(name) else { return };
        match delivery {
            Delivery::Messages(last_number) => {
                receiver.failure = None;
                receiver.mark_delivered(*last_number, now_ms);
            }
            Delivery::Test => {
                receiver.failure = None;
                receiver.delivered = Some((now_ms, TEST_MESSAGE.to_owned()));
            }
            // A heartbeat carries no alert. It only shows that the receiver can be reached.
            Delivery::Heartbeat => receiver.failure = None,
            Delivery::Failed(error) => receiver.record_failure(error, now_ms),
            // The receiver will never accept this message. Drop it, so that it does not block the later ones.
            Delivery::Refused { number, error } => {
                if receiver.waiting.front().is_some_and(|oldest| oldest.number == *number) {
                    receiver.drop_oldest_message();
                }
                receiver.record_failure(error, now_ms);
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use wardroom_records::audit::Unlock;

    use super::*;
    use crate::command::{Command, MonitoringChange};
    use crate::model::monitoring::ReceiverKind;
    use crate::testing::Script;

    #[test]
    fn an_unlock_after_several_wrong_keys_is_an_alert() {
        let mut script = Script::new();
        script.play(Command::RaiseFormat { format: 6 });
        let destination = Destination {
            kind: ReceiverKind::Hook,
            target: "page".into(),
            encrypted_address: Vec::new(),
            encrypted_key: None,
            ca_pem: String::new(),
            heartbeat_ms: 0,
        };
        let name = "ops".to_owned();
        script.play(Command::Monitoring(MonitoringChange::AddReceiver { name, destination, replace: false }));
        for wrong_keys in 0..=2 {
            let unlock = Unlock { means: "with the key", wrong_keys };
            let event = Event::Unlocked { hostname: "m1", unlock }.encode();
            script.play(Command::NoteAccess {
                action: event.action.into(),
                object: event.object,
                detail: event.detail,
            });
        }
        let waiting = &script.state.monitoring().receivers["ops"].waiting;
        assert_eq!(waiting.iter().map(|message| &message.name).collect::<Vec<_>>(), ["wrong-keys"]);
        assert!(waiting[0].text.starts_with("m1 was unlocked with the key, after 2 wrong keys"), "{waiting:?}");
    }
}
