//! Remembers what this leader has sent to one receiver until the cluster has recorded it, which full disks can delay.
//! It only computes.

use std::collections::VecDeque;

use wardroom_state::model::monitoring::{Delivery, Message, MessageKind};

/// How long the end of a finding is repeated to Alertmanager, as Prometheus does it.
const END_REPEATED_MS: i64 = 15 * 60_000;

#[derive(Default)]
pub(super) struct Outbox {
    /// The messages that need not be sent again, each with the error if the receiver has refused it.
    done: Vec<(Message, Option<String>)>,
    /// Whether a receiver that is on record as failing has accepted a heartbeat.
    works_again: bool,
    /// Each with the time at which it was accepted.
    ended: Vec<Message>,
}

/// A message about a finding gets its number only when it is recorded.
fn is_same(one: &Message, other: &Message) -> bool {
    let is_numbered = one.number != 0 && other.number != 0;
    (one.at_ms, one.kind, &one.name) == (other.at_ms, other.kind, &other.name)
        && (!is_numbered || one.number == other.number)
}

impl Outbox {
    /// The messages to send, oldest first.
    pub(super) fn unsent(&mut self, waiting: &VecDeque<Message>, unrecorded: &[Message]) -> Vec<Message> {
        let new = unrecorded.iter().filter(|message| !waiting.iter().any(|other| is_same(message, other)));
        let all: Vec<&Message> = waiting.iter().chain(new).collect();
        self.done.retain(|(done, _)| all.iter().any(|message| is_same(message, done)));
        all.into_iter().filter(|message| self.outcome(message).is_none()).cloned().collect()
    }

    /// What the cluster does not know yet.
    pub(super) fn record(&self, waiting: &VecDeque<Message>) -> Option<Delivery> {
        if let Some(first) = waiting.front()
            && let Some((_, Some(error))) = self.outcome(first)
        {
            return Some(Delivery::Refused { number: first.number, error: error.clone() });
        }
        let accepted = waiting.iter().take_while(|message| matches!(self.outcome(message), Some((_, None))));
        accepted.last().map(|last| Delivery::Messages(last.number)).or(self.works_again.then_some(Delivery::Heartbeat))
    }

    /// Every record replaces the receiver's failure.
    pub(super) fn recorded(&mut self) {
        self.works_again = false;
    }

    pub(super) fn works_again(&mut self) {
        self.works_again = true;
    }

    pub(super) fn accepted(&mut self, messages: &[Message], now_ms: i64) {
        self.recently_ended(now_ms);
        for message in messages {
            self.ended.retain(|ended| (&ended.name, ended.severity) != (&message.name, message.severity));
            let severity = match message.kind {
                MessageKind::Ended => Some(message.severity),
                MessageKind::Worsened(before) => Some(before),
                MessageKind::Began | MessageKind::Event => None,
            };
            let ended = |severity| Message { kind: MessageKind::Ended, severity, at_ms: now_ms, ..message.clone() };
            self.ended.extend(severity.map(ended));
            self.done.push((message.clone(), None));
        }
    }

    pub(super) fn refused(&mut self, message: &Message, error: String) {
        self.done.push((message.clone(), Some(error)));
    }

    pub(super) fn recently_ended(&mut self, now_ms: i64) -> &[Message] {
        self.ended.retain(|ended| now_ms.saturating_sub(ended.at_ms) < END_REPEATED_MS);
        &self.ended
    }

    fn outcome(&self, message: &Message) -> Option<&(Message, Option<String>)> {
        self.done.iter().find(|(done, _)| is_same(done, message))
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
        assert_eq!(outbox.unsent(&VecDeque::new(), &early), early);
        outbox.accepted(&early, 0);
        assert_eq!(outbox.unsent(&VecDeque::new(), &early), []);
        let waiting = VecDeque::from([message(7, MessageKind::Began, "a"), message(8, MessageKind::Ended, "a")]);
        assert_eq!(outbox.unsent(&waiting, &[]), [waiting[1].clone()]);
        assert_eq!(outbox.record(&waiting), Some(Delivery::Messages(7)));
    }

    #[test]
    fn a_refused_message_holds_up_no_other() {
        let mut outbox = Outbox::default();
        let waiting = VecDeque::from([message(1, MessageKind::Event, "a"), message(2, MessageKind::Event, "a")]);
        outbox.refused(&waiting[0], "400".into());
        assert_eq!(outbox.unsent(&waiting, &[]), [waiting[1].clone()]);
        assert_eq!(outbox.record(&waiting), Some(Delivery::Refused { number: 1, error: "400".into() }));
    }

    #[test]
    fn an_end_is_repeated_for_a_while_unless_the_finding_is_back() {
        let mut outbox = Outbox::default();
        outbox.accepted(&[message(1, MessageKind::Ended, "a"), message(2, MessageKind::Ended, "b")], 0);
        outbox.accepted(&[message(3, MessageKind::Began, "a")], 0);
        assert_eq!(outbox.recently_ended(60_000).iter().map(|it| &it.name).collect::<Vec<_>>(), ["b"]);
        assert_eq!(outbox.recently_ended(END_REPEATED_MS), []);
    }
}
