//! Relates audit records to each other: which receipts belong to a rotation or a revocation, what each actor did last,
//! and how many records each day has.

use std::collections::{BTreeMap, HashMap};

use wardroom_api::audit::{Event, Receipt, ReceiptKind};
use wardroom_api::v1::AuditRecord;

use crate::{format, time};

/// The audit actions that the cluster performs by itself in normal operation, such as delivering a secret to a task.
const ROUTINE_ACTIONS: [&str; 11] = [
    "dek.done",
    "node.address",
    "node.certificate",
    "node.describe",
    "rotation.done",
    "secret.deliver",
    "secret.destroy",
    "secret.erase",
    "secret.read",
    "service.rollback.done",
    "service.update.done",
];

/// Whether the record reports successful routine work of the cluster. Lists hide such records by default.
pub fn is_routine(record: &AuditRecord) -> bool {
    // After an election, each worker is "unknown" until it has connected to the new leader. A worker that fails to
    // connect is reported as "down", which is not routine.
    let is_reconnect = matches!(
        record.event(),
        Some(
            Event::NodeState { from: "ready", to: "unknown", .. }
                | Event::NodeState { from: "unknown", to: "ready", .. }
        )
    );
    record.outcome == "ok" && (is_reconnect || ROUTINE_ACTIONS.contains(&record.action.as_str()))
}

/// All deliveries and reads of the version that a rotation has created, or the erasures of what was revoked.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReceiptsOfChange {
    /// The sequence numbers of the audit records that report these deliveries, reads and erasures, oldest first.
    pub records: Vec<u64>,
    deliveries: usize,
    reads: usize,
    erasures: usize,
}

impl ReceiptsOfChange {
    fn add(&mut self, sequence: u64, kind: ReceiptKind) {
        self.records.push(sequence);
        match kind {
            ReceiptKind::Delivery => self.deliveries += 1,
            ReceiptKind::Read => self.reads += 1,
            ReceiptKind::Erasure => self.erasures += 1,
        }
    }

    /// Counts the receipts by kind, such as `3 deliveries, 3 reads`.
    pub fn text(&self) -> String {
        let mut parts = Vec::new();
        match self.deliveries {
            0 => {}
            1 => parts.push("1 delivery".to_owned()),
            count => parts.push(format!("{} deliveries", format::number(count))),
        }
        if self.reads > 0 {
            parts.push(format::count(self.reads, "read"));
        }
        if self.erasures > 0 {
            parts.push(format::count(self.erasures, "erasure"));
        }
        parts.join(", ")
    }
}

/// The relations between audit records that screens need, computed in one pass over the log.
#[derive(Debug, Default)]
pub struct AuditIndex {
    /// The receipts of each rotation and revocation, keyed by the sequence number of its audit record.
    pub effects: HashMap<u64, ReceiptsOfChange>,
    /// The sequence number of each actor's newest record.
    pub last_record_by_actor: HashMap<String, u64>,
    /// When an operator was last added under each name, or 0 if that is not recorded. A renewal does not count.
    pub operator_added_at_ms: HashMap<String, i64>,
    /// The number of audit records on each day, keyed by that day's midnight (UTC) in Unix milliseconds. Routine
    /// records are not counted.
    pub records_per_day: BTreeMap<i64, u32>,
}

/// The sequence numbers of one secret's changes.
#[derive(Default)]
struct SecretChanges {
    rotation_by_version: HashMap<u32, u64>,
    /// `None` stands for all versions that existed at the time.
    revocation_by_version: HashMap<Option<u32>, u64>,
}

impl SecretChanges {
    /// The log does not say what has caused a receipt. So this only matches versions, which is certain.
    fn find(&self, receipt: &Receipt<'_>) -> Option<u64> {
        let rotation = self.rotation_by_version.get(&receipt.version).copied();
        if receipt.kind != ReceiptKind::Erasure {
            return rotation;
        }
        let revocations = [Some(receipt.version), None].map(|scope| self.revocation_by_version.get(&scope).copied());
        revocations.into_iter().filter(|revocation| *revocation > rotation).min()?
    }
}

impl AuditIndex {
    /// Builds the index from audit records that are sorted oldest first.
    pub fn build<'a>(records: impl Iterator<Item = &'a AuditRecord>) -> Self {
        let mut index = Self::default();
        // This map borrows its keys, so that each actor's name is copied only once, at the end.
        let mut last_by_actor: HashMap<&str, u64> = HashMap::new();
        let mut changes_by_secret: HashMap<&str, SecretChanges> = HashMap::new();
        let mut previous_record = None;

        for record in records {
            if record.action == "operator.add" {
                index.add_operator(record, previous_record);
            }
            previous_record = Some(record);
            last_by_actor.insert(&record.actor, record.sequence);

            if !is_routine(record) {
                *index.records_per_day.entry(time::start_of_day(record.at_ms)).or_default() += 1;
            }
            if record.outcome != "ok" {
                continue;
            }
            match record.event() {
                Some(Event::Receipt(receipt)) => {
                    if let Some(change) = changes_by_secret.get(receipt.secret).and_then(|all| all.find(&receipt)) {
                        index.effects.entry(change).or_default().add(record.sequence, receipt.kind);
                    }
                }
                Some(Event::Rotated { secret, to, .. }) => {
                    changes_by_secret.entry(secret).or_default().rotation_by_version.insert(to, record.sequence);
                }
                Some(Event::Revoked { versions, .. }) => {
                    let changes = changes_by_secret.entry(versions.secret).or_default();
                    changes.revocation_by_version.insert(versions.number, record.sequence);
                }
                // A new secret may have the name of a removed one.
                _ if record.action == "secret.create" => _ = changes_by_secret.remove(record.object.as_str()),
                _ => {}
            }
        }

        index.last_record_by_actor =
            last_by_actor.into_iter().map(|(actor, sequence)| (actor.to_owned(), sequence)).collect();
        index
    }

    /// Stores the time of an `operator.add` record as the time when that operator was added.
    ///
    /// A renewal is logged as a removal followed by an addition, and must not change the time. `previous_record` is
    /// used to recognize that case.
    fn add_operator(&mut self, record: &AuditRecord, previous_record: Option<&AuditRecord>) {
        let added_at_ms = self.operator_added_at_ms.entry(record.object.clone()).or_default();
        if !previous_record.is_some_and(|previous| is_renewal(previous, record)) {
            *added_at_ms = record.at_ms;
        }
    }
}

/// Whether two consecutive records are a renewal, which removes an operator and adds it again at the same time.
fn is_renewal(previous: &AuditRecord, added: &AuditRecord) -> bool {
    previous.action == "operator.rm" && previous.object == added.object && previous.at_ms == added.at_ms
}

#[cfg(test)]
pub(crate) mod tests {
    use wardroom_api::audit::ReceiptKind::{Delivery, Erasure, Read};

    use super::*;

    pub(crate) fn change(action: &str, object: &str) -> AuditRecord {
        AuditRecord { action: action.into(), object: object.into(), outcome: "ok".into(), ..AuditRecord::default() }
    }

    pub(crate) fn receipt(kind: ReceiptKind, secret: &str, version: u32, hostname: &str, task: &str) -> AuditRecord {
        Event::Receipt(Receipt { kind, has_failed: false, secret, version, hostname, task, note: "" }).into()
    }

    /// Numbers the records from 1, and sets the time of each to the minute that it is paired with.
    pub(crate) fn records(lines: &[(i64, AuditRecord)]) -> Vec<AuditRecord> {
        let numbered = (1..).zip(lines.to_vec());
        numbered
            .map(|(sequence, (minute, record))| AuditRecord { sequence, at_ms: minute * 60_000, ..record })
            .collect()
    }

    #[test]
    fn an_outage_of_a_worker_is_news_at_both_ends_and_a_reconnect_at_neither() {
        let routine = |from, to| is_routine(&Event::NodeState { hostname: "w1", from, to, reason: "" }.into());
        assert!(routine("ready", "unknown") && routine("unknown", "ready"));
        assert!(!routine("ready", "down") && !routine("unknown", "down") && !routine("down", "ready"));
    }

    fn rotation(secret: &str, to: u32) -> AuditRecord {
        Event::Rotated { secret, from: None, to, name: "name", size: 1, same_as: None }.into()
    }

    #[test]
    fn a_rotation_has_the_deliveries_and_reads_of_its_version() {
        let records = records(&[
            (0, rotation("db", 2)),
            (0, receipt(Delivery, "db", 2, "w1", "web.1")),
            (0, receipt(Delivery, "key", 2, "w1", "web.1")),
            (1, receipt(Read, "db", 2, "w1", "web.1")),
            (1, receipt(Erasure, "db", 1, "w1", "web.1")),
            (2, rotation("db", 3)),
            (60, receipt(Delivery, "db", 2, "w2", "web.1")),
            (61, change("secret.create", "db")),
            (61, receipt(Delivery, "db", 2, "w2", "web.1")),
        ]);
        let index = AuditIndex::build(records.iter());
        assert_eq!(index.effects[&1].records, [2, 4, 7]);
        assert_eq!(index.effects[&1].text(), "2 deliveries, 1 read");
        assert_eq!(index.effects.len(), 1);
        assert_eq!(index.records_per_day, [(0, 3)].into());
    }

    #[test]
    fn a_revocation_has_the_erasures_of_the_versions_that_existed_then() {
        let records = records(&[
            (0, change("secret.revoke", "db")),
            (1, rotation("db", 2)),
            (2, receipt(Erasure, "db", 2, "w2", "web.2")),
            (60, receipt(Erasure, "db", 1, "w1", "web.1")),
        ]);
        let index = AuditIndex::build(records.iter());
        assert_eq!((&index.effects[&1].records, index.effects.len()), (&vec![4], 1));
    }
}
