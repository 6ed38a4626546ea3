//! Appends records to the audit chain, which keeps only the newest ones and earlier changes by operators.

pub(super) use wardroom_records::audit::Outcome;
use wardroom_records::audit::{DeniedCall, Encoded, Event, Receipt, ReceiptKind};
pub(super) use wardroom_text::plural::counted;

use super::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::audit::{AUDIT_KEPT, AuditRecord};
use crate::model::file_record::FileRecordKey;
use crate::model::ids::NodeId;

impl Transaction<'_> {
    pub(super) fn audit_event(&mut self, event: &Event<'_>) {
        self.audit_encoded(event.encode());
    }

    fn audit_encoded(&mut self, Encoded { action, object, outcome, detail }: Encoded) {
        self.audit_outcome(action, object, outcome, detail);
    }

    /// Records an action whose `detail` is only for people. If code needs its facts, it needs an [`Event`].
    pub(super) fn audit(&mut self, action: &str, object: impl Into<String>, detail: impl Into<String>) {
        self.audit_outcome(action, object, Outcome::Ok, detail);
    }

    pub(super) fn audit_outcome(
        &mut self,
        action: &str,
        object: impl Into<String>,
        outcome: Outcome,
        detail: impl Into<String>,
    ) {
        self.make_room();
        let length = self.state.base.audit_length;
        let head = self.state.base.audit_head;
        self.on_undo(move |state| {
            state.base.audit.pop_back();
            state.base.audit_length = length;
            state.base.audit_head = head;
        });
        let base = &mut self.state.base;
        let mut record = AuditRecord {
            sequence: length.saturating_add(1),
            index: self.index,
            at_ms: self.now_ms,
            actor: self.actor.name.clone(),
            from: self.actor.from.clone(),
            action: action.to_owned(),
            object: object.into(),
            outcome: outcome.as_str().to_owned(),
            detail: detail.into(),
            previous: head,
            hash: [0; 32],
        };
        record.hash = record.expected_hash();
        base.audit_head = record.hash;
        base.audit_length = record.sequence;
        base.audit.push_back(&record);
        self.emit_change(ObjectKey::Audit(record.sequence));
    }

    /// Deletes the oldest record if the chain is full. It stays verifiable, because the next record contains the hash
    /// of the deleted one.
    fn make_room(&mut self) {
        while self.state.base.audit.len() >= AUDIT_KEPT {
            let Some(deleted) = self.state.base.audit.pop_front() else { return };
            let keeps_earlier = self.state.format() >= 5;
            let taken = keeps_earlier.then(|| self.state.format5.earlier_changes.take(&deleted)).flatten();
            self.on_undo(move |state| {
                if let Some(taken) = taken {
                    state.format5.earlier_changes.give_back(taken);
                }
                state.base.audit.push_front(&deleted);
            });
        }
    }

    pub(super) fn cluster_name(&self) -> String {
        self.state.cluster().map_or_else(String::new, |cluster| cluster.name.clone())
    }

    pub(super) fn hostname(&self, id: &NodeId) -> String {
        self.state
            .nodes()
            .get(id)
            .map(|node| &node.hostname)
            .or_else(|| self.state.removed().get(id.as_str()).map(|tombstone| &tombstone.name))
            .map_or_else(|| id.to_string(), String::clone)
    }

    /// Records what has happened to one file of a task.
    pub(super) fn audit_receipt(&mut self, kind: ReceiptKind, key: &FileRecordKey, outcome: Outcome, note: &str) {
        let receipt = Receipt {
            kind,
            has_failed: outcome == Outcome::Failed,
            secret: self.state.secret_name(&key.secret),
            version: key.version,
            hostname: &self.hostname(&key.node),
            task: self.state.tasks().get(&key.task).map_or(key.task.as_str(), |task| task.name.as_str()),
            note,
        };
        self.audit_encoded(Event::Receipt(receipt).encode());
    }
}

pub(super) fn note_refusal(transaction: &mut Transaction<'_>, method: &str, reason: &str) {
    transaction.audit_outcome(DeniedCall::ACTION, shorten(method, 200), Outcome::Denied, shorten(reason, 500));
    if transaction.state.format() >= 6 {
        let before = transaction.state.format6.refusals;
        transaction.state.format6.refusals = before.saturating_add(DeniedCall::parse(reason).count.into());
        transaction.on_undo(move |state| state.format6.refusals = before);
    }
}

/// Records an action that changes nothing else, such as reading a key.
pub(super) fn note_access(transaction: &mut Transaction<'_>, action: &str, object: &str, detail: &str) {
    transaction.audit(&shorten(action, 64), shorten(object, 200), shorten(detail, 500));
    transaction.alert_if_sensitive_access(action, object, detail);
}

/// Limits the length of external text, so that callers cannot fill the state.
pub(super) fn shorten(text: &str, most: usize) -> String {
    if text.chars().nth(most).is_none() {
        return text.to_owned();
    }
    let mut short: String = text.chars().take(most.saturating_sub(1)).collect();
    short.push('…');
    short
}

/// The duration in the largest exact unit: `90d`, `1h`, `10s`, `1500ms`.
pub(super) fn format_duration(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    let exact = units.iter().find(|(unit, _)| ms > 0 && ms.is_multiple_of(*unit));
    exact.map_or_else(|| format!("{ms}ms"), |(unit, name)| format!("{}{name}", ms / unit))
}

/// The change of a setting, as `heartbeat 5s -> 10s`. `None` if it stays as it is.
pub(super) fn describe_setting_change<T: Copy + PartialEq>(
    name: &str,
    old: T,
    new: Option<T>,
    describe: impl Fn(T) -> String,
) -> Option<String> {
    let new = new.filter(|new| *new != old)?;
    Some(format!("{name} {} -> {}", describe(old), describe(new)))
}

#[cfg(test)]
mod tests {
    use super::shorten;
    use crate::command::{Actor, Command, Proposal};
    use crate::model::audit::AUDIT_KEPT;
    use crate::testing::{Script, expect};
    use crate::verify_chain;

    fn refused(method: &str) -> Command {
        Command::NoteRefusal { method: method.into(), reason: "not an operator".into() }
    }

    #[test]
    fn a_refused_access_is_recorded_as_denied() {
        expect(&Script::new().play(refused("CreateSecret")), "access.refuse CreateSecret [denied] not an operator");
    }

    #[test]
    fn a_read_is_recorded_at_a_bounded_length() {
        let read = |detail: &str| Command::NoteAccess {
            action: "join-token.read".into(),
            object: "worker".into(),
            detail: detail.into(),
        };
        let mut script = Script::new();
        expect(&script.play(read("")), "join-token.read worker [ok] ");
        script.play(read(&"x".repeat(900)));
        let record = script.state.audit().next_back().unwrap();
        assert_eq!(record.detail.chars().count(), 500);
    }

    #[test]
    fn the_chain_is_capped_and_still_verifiable() {
        let mut state = Script::new().state;
        let actor = Actor { name: "admin:root".into(), from: "local".into() };
        let proposal = Proposal { at_ms: 5, actor, command: refused("List") };
        for index in 2..u64::try_from(AUDIT_KEPT).unwrap() + 10 {
            state.apply(index, &proposal).unwrap();
        }
        assert_eq!(state.audit().len(), AUDIT_KEPT);
        assert_eq!(state.audit_length(), 10_009);
        assert_eq!(state.audit().next().unwrap().sequence, 10);
        assert_eq!(state.audit_record(10).unwrap().sequence, 10);
        assert_eq!(state.audit_record(9), None);
        assert_eq!(verify_chain(state.audit()), Ok(()));
        // Times never decrease, and the cluster's first entries were later than these.
        assert!(state.audit().all(|record| record.at_ms == 1_001));
        assert_eq!(state.check(), Vec::<String>::new());
    }

    #[test]
    fn shorten_counts_characters_and_marks_the_cut() {
        assert_eq!(shorten("abc", 3), "abc");
        assert_eq!(shorten("äöüß", 3), "äö…");
    }
}
