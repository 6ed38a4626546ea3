//! Remembers what this leader has sent to one receiver, until the cluster has recorded it. Full disks can delay that
//! record, and a message must not be sent again in the meantime. This file does no I/O.

use std::collections::VecDeque;

use wardroom_state::model::monitoring::{Delivery, Message, MessageKind};

/// For how long after an alert is resolved each heartbeat to Alertmanager repeats that fact. Prometheus uses the same
/// time.
const RESOLUTION_REPEAT_MS: i64 = 15 * 60_000;

#[derive(Default)]
pub(super) struct Outbox {
    /// The messages that the receiver has already accepted or permanently refused, and that therefore must not be sent
    /// again.
    sent: Vec<(Message, Outcome)>,
    /// Whether the alert receiver has accepted a heartbeat while the cluster state still lists that receiver as
    /// failing.
    has_recovered: bool,
    /// The alerts that were resolved recently. In each, `at_ms` is the time at which the receiver accepted the
    /// resolution.
    resolved: Vec<Message>,
}

/// How the receiver has answered a message.
enum Outcome {
    Accepted,
    /// The receiver will never accept the message.
    Refused {
        error: String,
    },
}

/// Whether two messages are the same. A message has the number 0 until it is recorded, so numbers are compared only if
/// both messages have one.
fn is_same_message(one: &Message, other: &Message) -> bool {
    let numbers_differ = one.number != 0 && other.number != 0 && one.number != other.number;
    one.at_ms == other.at_ms && one.kind == other.kind && one.name == other.name && !numbers_differ
}

impl Outbox {
    /// Returns the alert messages that still have to be sent, oldest first.
    ///
    /// `waiting` is the receiver's queue in the cluster state. `unrecorded` has the messages that exist only in the
    /// leader's memory, because the disks are full. As a side effect, sent messages that are in neither list are
    /// forgotten.
    pub(super) fn unsent_messages(&mut self, waiting: &VecDeque<Message>, unrecorded: &[Message]) -> Vec<Message> {
        let only_in_memory =
            unrecorded.iter().filter(|message| !waiting.iter().any(|other| is_same_message(message, other)));
        let pending: Vec<&Message> = waiting.iter().chain(only_in_memory).collect();
        self.sent.retain(|(sent, _)| pending.iter().any(|message| is_same_message(message, sent)));
        pending.into_iter().filter(|message| self.outcome(message).is_none()).cloned().collect()
    }

    /// Returns the next delivery result to write to the cluster state, or `None` if there is nothing new. `waiting` is
    /// the receiver's queue of messages in the cluster state.
    pub(super) fn delivery_to_record(&self, waiting: &VecDeque<Message>) -> Option<Delivery> {
        if let Some(first) = waiting.front()
            && let Some(Outcome::Refused { error }) = self.outcome(first)
        {
            return Some(Delivery::Refused { number: first.number, error: error.clone() });
        }

        let accepted = waiting.iter().take_while(|message| matches!(self.outcome(message), Some(Outcome::Accepted)));
        match accepted.last() {
            Some(last_accepted) => Some(Delivery::Messages(last_accepted.number)),
            // A heartbeat is recorded only if it has reached a receiver that was marked as failing.
            None if self.has_recovered => Some(Delivery::Heartbeat),
            None => None,
        }
    }

    /// Notes that a delivery result was written to the cluster state. Any such result replaces the receiver's earlier
    /// failure there, so a recovery no longer has to be recorded separately.
    pub(super) fn note_delivery_recorded(&mut self) {
        self.has_recovered = false;
    }

    /// Notes that a receiver that was failing has accepted a heartbeat.
    pub(super) fn note_recovered(&mut self) {
        self.has_recovered = true;
    }

    /// Notes that the receiver has accepted the messages, and remembers the alerts that they resolve.
    pub(super) fn note_accepted(&mut self, messages: &[Message], now_ms: i64) {
        self.forget_old_resolutions(now_ms);
        for message in messages {
            // This message supersedes any earlier resolution of the same alert, so stop repeating that resolution.
            self.resolved.retain(|resolved| resolved.name != message.name || resolved.severity != message.severity);
            let resolved_severity = match message.kind {
                MessageKind::Ended => Some(message.severity),
                MessageKind::Worsened(previous_severity) => Some(previous_severity),
                MessageKind::Began | MessageKind::Event => None,
            };
            if let Some(severity) = resolved_severity {
                self.resolved.push(Message { kind: MessageKind::Ended, severity, at_ms: now_ms, ..message.clone() });
            }
            self.sent.push((message.clone(), Outcome::Accepted));
        }
    }

    /// Notes that the receiver has refused the message permanently.
    pub(super) fn note_refused(&mut self, message: &Message, error: String) {
        self.sent.push((message.clone(), Outcome::Refused { error }));
    }

    /// Returns the recently resolved alerts, which each heartbeat repeats in case Alertmanager has missed their
    /// resolution. Older ones are forgotten.
    pub(super) fn recently_resolved(&mut self, now_ms: i64) -> &[Message] {
        self.forget_old_resolutions(now_ms);
        &self.resolved
    }

    fn forget_old_resolutions(&mut self, now_ms: i64) {
        self.resolved.retain(|resolved| now_ms.saturating_sub(resolved.at_ms) < RESOLUTION_REPEAT_MS);
    }

    /// How the receiver has answered the message, or `None` if it has not been sent.
    fn outcome(&self, message: &Message) -> Option<&Outcome> {
        let (_, outcome) = self.sent.iter().find(|(sent, _)| is_same_message(sent, message))?;
        Some(outcome)
    }
}

#[cfg(test)]
mod tests {
    use wardroom_state::model::monitoring::Severity;

    use super::*;

    fn message(number: u64, kind: MessageKind, name: &str) -> Message {
        let (text, command) = Default::default();
        Message { number, kind, at_ms: 1, since_ms: 0, name: name.into(), severity: Severity::Failure, text, command }
    }

    #[test]
    fn a_message_that_was_sent_before_it_was_recorded_is_not_sent_again() {
        let mut outbox = Outbox::default();
        let early = [message(0, MessageKind::Began, "a")];
        assert_eq!(outbox.unsent_messages(&VecDeque::new(), &early), early);
        outbox.note_accepted(&early, 0);
        assert_eq!(outbox.unsent_messages(&VecDeque::new(), &early), []);
        let waiting = VecDeque::from([message(7, MessageKind::Began, "a"), message(8, MessageKind::Ended, "a")]);
        assert_eq!(outbox.unsent_messages(&waiting, &[]), [waiting[1].clone()]);
        assert_eq!(outbox.delivery_to_record(&waiting), Some(Delivery::Messages(7)));
    }

    #[test]
    fn a_refused_message_holds_up_no_other() {
        let mut outbox = Outbox::default();
        let waiting = VecDeque::from([message(1, MessageKind::Event, "a"), message(2, MessageKind::Event, "a")]);
        outbox.note_refused(&waiting[0], "400".into());
        assert_eq!(outbox.unsent_messages(&waiting, &[]), [waiting[1].clone()]);
        assert_eq!(outbox.delivery_to_record(&waiting), Some(Delivery::Refused { number: 1, error: "400".into() }));
    }

    #[test]
    fn an_end_is_repeated_for_a_while_unless_the_finding_is_back() {
        let mut outbox = Outbox::default();
        outbox.note_accepted(&[message(1, MessageKind::Ended, "a"), message(2, MessageKind::Ended, "b")], 0);
        outbox.note_accepted(&[message(3, MessageKind::Began, "a")], 0);
        assert_eq!(outbox.recently_resolved(60_000).iter().map(|message| &message.name).collect::<Vec<_>>(), ["b"]);
        assert_eq!(outbox.recently_resolved(RESOLUTION_REPEAT_MS), []);
    }
}
