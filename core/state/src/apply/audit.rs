//! Appends records to the audit log, and formats the text in them.
//!
//! Each audit record is hashed, and the hash is part of the replicated state.
//!
//! The text of a record must therefore not change between releases, or old and new managers would compute different
//! states during an upgrade.

pub(super) use wardroom_records::audit::Outcome;
use wardroom_records::audit::{DeniedCall, Encoded, Event, Receipt, ReceiptKind};
pub(super) use wardroom_text::plural::counted;

use super::transaction::Transaction;
use crate::encoding::Feature;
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

    /// Writes an audit record for a successful action, with a `detail` text that only people read. If code needs to
    /// parse the detail, define an [`Event`] instead.
    pub(super) fn audit(&mut self, action: &str, object: impl Into<String>, detail: impl Into<String>) {
        self.audit_outcome(action, object, Outcome::Ok, detail);
    }

    /// Appends a record to the audit log, and links it to the previous one by its hash. If the log is full, its oldest
    /// record is dropped.
    pub(super) fn audit_outcome(
        &mut self,
        action: &str,
        object: impl Into<String>,
        outcome: Outcome,
        detail: impl Into<String>,
    ) {
        self.drop_oldest_audit_records();
        let old_length = self.state.monitoring.audit_length;
        let old_head = self.state.monitoring.audit_head;
        self.on_undo(move |state| {
            state.monitoring.audit.pop_back();
            state.monitoring.audit_length = old_length;
            state.monitoring.audit_head = old_head;
        });

        let mut record = AuditRecord {
            sequence: old_length.saturating_add(1),
            index: self.index,
            at_ms: self.now_ms,
            actor: self.actor.name.clone(),
            from: self.actor.from.clone(),
            action: action.to_owned(),
            object: object.into(),
            outcome: outcome.as_str().to_owned(),
            detail: detail.into(),
            previous: old_head,
            hash: [0; 32],
        };
        record.hash = record.expected_hash();

        self.state.monitoring.audit_head = record.hash;
        self.state.monitoring.audit_length = record.sequence;
        self.state.monitoring.audit.push_back(&record);
        self.emit_change(ObjectKey::Audit(record.sequence));
    }

    /// Makes space for one more record if the audit log is full. A dropped record that describes an operator's change
    /// is not deleted, but moved to an archive (`earlier_changes`).
    fn drop_oldest_audit_records(&mut self) {
        while self.state.monitoring.audit.len() >= AUDIT_KEPT {
            let Some(oldest) = self.state.monitoring.audit.pop_front() else { return };
            let archive_undo = if self.state.supports(Feature::AUDIT_ARCHIVE) {
                self.state.monitoring.earlier_changes.archive(&oldest)
            } else {
                None
            };
            self.on_undo(move |state| {
                if let Some(archive_undo) = archive_undo {
                    state.monitoring.earlier_changes.undo_archive(archive_undo);
                }
                state.monitoring.audit.push_front(&oldest);
            });
        }
    }

    pub(super) fn cluster_name(&self) -> String {
        self.state.cluster().map_or_default(|cluster| cluster.name.clone())
    }

    /// The hostname of an existing or removed node, or its id if the node is unknown.
    pub(super) fn hostname(&self, id: &NodeId) -> String {
        if let Some(node) = self.state.nodes().get(id) {
            return node.hostname.clone();
        }
        match self.state.removed().get(id.as_str()) {
            Some(tombstone) => tombstone.name.clone(),
            None => id.to_string(),
        }
    }

    /// Audits the delivery, read or erasure of one file of a task.
    pub(super) fn audit_receipt(&mut self, kind: ReceiptKind, key: &FileRecordKey, outcome: Outcome, note: &str) {
        let task_name = match self.state.tasks().get(&key.task) {
            Some(task) => task.name.as_str(),
            None => key.task.as_str(),
        };
        let receipt = Receipt {
            kind,
            has_failed: outcome == Outcome::Failed,
            secret: self.state.secret_name(&key.secret),
            version: key.version,
            hostname: &self.hostname(&key.node),
            task: task_name,
            note,
        };
        self.audit_encoded(Event::Receipt(receipt).encode());
    }
}

/// Writes an audit record for an API request that was denied.
///
/// It also increases the cluster's count of denied requests. The count can grow by more than 1, because the `reason` of
/// repeated requests ends with their number, as in `(40 times)`.
pub(super) fn note_refusal(transaction: &mut Transaction<'_>, method: &str, reason: &str) {
    transaction.audit_outcome(DeniedCall::ACTION, shorten(method, 200), Outcome::Denied, shorten(reason, 500));
    if transaction.state.supports(Feature::DENIED_CALL_COUNT) {
        let old_count = transaction.state.monitoring.refusals;
        transaction.state.monitoring.refusals = old_count.saturating_add(DeniedCall::parse(reason).count.into());
        transaction.on_undo(move |state| state.monitoring.refusals = old_count);
    }
}

/// Writes an audit record for an action that does not change the state, such as reading the unlock key. If the action
/// can reveal secrets or keys, also raises an alert.
pub(super) fn note_access(transaction: &mut Transaction<'_>, action: &str, object: &str, detail: &str) {
    transaction.audit(&shorten(action, 64), shorten(object, 200), shorten(detail, 500));
    transaction.alert_if_sensitive_access(action, object, detail);
}

/// Cuts external text to `max_chars` characters, including a final `…`, so that callers cannot fill the state.
pub(super) fn shorten(text: &str, max_chars: usize) -> String {
    let is_too_long = text.chars().nth(max_chars).is_some();
    if !is_too_long {
        return text.to_owned();
    }
    let mut prefix: String = text.chars().take(max_chars.saturating_sub(1)).collect();
    prefix.push('…');
    prefix
}

pub(super) fn or_none(text: &str) -> &str {
    if text.is_empty() { "none" } else { text }
}

/// Formats a duration in the largest unit that divides it exactly: `90d`, `1h`, `10s`, `1500ms`.
pub(super) fn format_duration(ms: u64) -> String {
    for (unit_ms, suffix) in [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")] {
        if ms > 0 && ms.is_multiple_of(unit_ms) {
            return format!("{}{suffix}", ms / unit_ms);
        }
    }
    format!("{ms}ms")
}

/// The descriptions of the settings that one command changes, for its audit record.
#[derive(Default)]
pub(super) struct ChangeList(Vec<String>);

impl ChangeList {
    pub(super) fn push(&mut self, description: String) {
        self.0.push(description);
    }

    /// Adds a description such as `heartbeat 5s -> 10s`, unless `new` is `None` or equal to `old`.
    pub(super) fn push_if_changed<T: Copy + PartialEq>(
        &mut self,
        name: &str,
        old: T,
        new: Option<T>,
        format_value: impl Fn(T) -> String,
    ) {
        if let Some(new) = new
            && new != old
        {
            self.push(format!("{name} {} -> {}", format_value(old), format_value(new)));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn join(&self) -> String {
        self.0.join(", ")
    }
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
        assert_eq!(state.invariant_violations(), Vec::<String>::new());
    }

    #[test]
    fn shorten_counts_characters_and_marks_the_cut() {
        assert_eq!(shorten("abc", 3), "abc");
        assert_eq!(shorten("äöüß", 3), "äö…");
    }
}
