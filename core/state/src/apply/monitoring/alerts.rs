//! Stores findings, mutes and receivers, and the messages that wait for each receiver.

use wardroom_records::audit::{Event, Outcome};

use crate::apply::audit::{format_duration, shorten};
use crate::apply::transaction::Transaction;
use crate::command::FindingChanges;
use crate::model::monitoring::{Delivery, Destination, Message, MessageKind, Monitoring, Mute, Receiver, Severity};
use crate::refusal::{Noun, Refusal};

/// The event of a change that could hide other alerts.
pub(super) const CHANGED: &str = "alerts-changed";
const RECEIVERS_MAX: usize = 16;
const MUTES_MAX: usize = 200;
/// The most messages that wait for one receiver. The oldest make way.
const WAITING_MAX: usize = if cfg!(test) { 3 } else { 500 };

impl Receiver {
    fn add(&mut self, message: Message) {
        self.waiting.push_back(message);
        if self.waiting.len() > WAITING_MAX {
            self.waiting.pop_front();
            self.dropped += 1;
        }
    }
}

impl Monitoring {
    fn numbered(&mut self, message: Message) -> Message {
        self.last_message += 1;
        Message { number: self.last_message, ..message }
    }

    fn notify_receivers(&mut self, message: Message) {
        let message = self.numbered(message);
        self.receivers.values_mut().for_each(|receiver| receiver.add(message.clone()));
    }
}

impl Transaction<'_> {
    /// Tells the receivers of something that the actor has just done.
    pub(in crate::apply) fn alert(&mut self, name: &str, what: &str) {
        if self.state.monitoring().receivers.is_empty() {
            return;
        }
        let actor = self.actor;
        let place = if actor.from.is_empty() { String::new() } else { format!(" from {}", actor.from) };
        let message = Message {
            number: 0,
            kind: MessageKind::Event,
            at_ms: self.now_ms,
            since_ms: self.now_ms,
            name: name.to_owned(),
            severity: Severity::Warning,
            text: format!("{} (by {}{place})", shorten(what, 400), actor.name),
            command: "wardroom audit ls".to_owned(),
        };
        self.edit_monitoring(|monitoring| monitoring.notify_receivers(message));
    }

    /// Tells the receivers of an access that reveals values or keys, and of wrong unlock keys.
    pub(in crate::apply) fn alert_if_sensitive_access(&mut self, action: &str, object: &str, detail: &str) {
        match action {
            "unlock-key.read" => self.alert("unlock-key-read", "the unlock key was read"),
            "backup.read" => self.alert("backup-read", &format!("a backup was read, encrypted {detail}")),
            "task.enter" => self.alert("task-entered", &format!("the program {detail} was run in task {object}")),
            _ => {}
        }
        // One wrong key is a typing error.
        if let Some(Event::Unlocked { hostname, unlock }) = Event::parse(action, object, Outcome::Ok.as_str(), detail)
            && unlock.wrong_keys > 1
        {
            self.alert("wrong-keys", &format!("{hostname} was unlocked {unlock}"));
        }
    }
}

pub(super) fn record_findings(transaction: &mut Transaction<'_>, changes: &FindingChanges) {
    transaction.edit_monitoring(|monitoring| {
        monitoring.findings.retain(|name, _| !changes.ended.contains(name));
        monitoring.findings.extend(changes.open.iter().map(|finding| (finding.name.clone(), finding.clone())));
        changes.messages.iter().for_each(|message| monitoring.notify_receivers(message.clone()));
    });
}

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
    let minutes = u64::try_from(until_ms.saturating_sub(now_ms)).unwrap_or(0).div_ceil(60_000);
    let detail = format!("for {}: {reason}", format_duration(minutes.saturating_mul(60_000)));
    transaction.audit("alert.mute", name, &detail);
    transaction.alert(CHANGED, &format!("{name} was muted {detail}"));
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

pub(super) fn add_receiver(
    transaction: &mut Transaction<'_>,
    name: &str,
    destination: &Destination,
    replace: bool,
) -> Result<(), Refusal> {
    let receivers = &transaction.state.monitoring().receivers;
    let before = receivers.get(name).cloned();
    match before {
        Some(_) if !replace => return Err(Refusal::NameTaken { noun: Noun::Receiver, name: name.to_owned() }),
        Some(_) => transaction.alert(CHANGED, &format!("the receiver {name} was replaced")),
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
            delivered: Some((now_ms, TEST.to_owned())),
            failure: None,
        };
        if let Some(before) = before {
            receiver.waiting = before.waiting;
        } else {
            let told = monitoring.findings.values().filter(|finding| finding.told_as.is_some());
            let open: Vec<Message> = told.map(|finding| finding.message(MessageKind::Began, now_ms)).collect();
            for message in open {
                receiver.add(monitoring.numbered(message));
            }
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
    transaction.alert(CHANGED, &format!("the receiver {name} was removed"));
    Ok(())
}

/// What a receiver has last accepted, after a test.
const TEST: &str = "a test message";

/// Does nothing for a receiver that was removed meanwhile.
pub(super) fn note_delivery(transaction: &mut Transaction<'_>, name: &str, delivery: &Delivery) {
    let now_ms = transaction.now_ms;
    transaction.edit_monitoring(|monitoring| {
        let Some(receiver) = monitoring.receivers.get_mut(name) else { return };
        let failure = receiver.failure.take();
        match delivery {
            Delivery::Messages(last) => {
                let accepted = receiver.waiting.partition_point(|message| message.number <= *last);
                let newest = receiver.waiting.drain(..accepted).next_back();
                let text = |message: Message| match message.kind {
                    MessageKind::Ended => format!("{} has ended", message.name),
                    _ => message.text,
                };
                receiver.delivered = newest.map(|message| (now_ms, text(message))).or(receiver.delivered.take());
            }
            Delivery::Test => receiver.delivered = Some((now_ms, TEST.to_owned())),
            Delivery::Heartbeat => {}
            Delivery::Failed(error) | Delivery::Refused { error, .. } => {
                if let Delivery::Refused { number, .. } = delivery
                    && receiver.waiting.front().is_some_and(|first| first.number == *number)
                {
                    receiver.waiting.pop_front();
                    receiver.dropped += 1;
                }
                receiver.failure = Some((failure.map_or(now_ms, |(since_ms, _)| since_ms), shorten(error, 300)));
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
