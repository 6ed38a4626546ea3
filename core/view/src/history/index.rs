//! Relates audit records to each other: which change caused a delivery, what each actor did last, and how many records
//! each day has.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::mem::discriminant;

use wardroom_api::audit::{Event, Receipt, ReceiptKind};
use wardroom_api::service_of;
use wardroom_api::v1::AuditRecord;

use crate::{format, time};

/// How long after a change we still assume that the change caused a receipt (a worker's report that it delivered or
/// erased a file, or saw it read). A later receipt probably has another cause, such as a task's restart.
const MAX_EFFECT_DELAY_MS: i64 = 15 * 60_000;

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

/// The deliveries, reads and erasures of files that one change, such as a rotation, has caused.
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
    /// The deliveries, reads and erasures that each change has caused, keyed by the sequence number of the change's
    /// audit record.
    pub effects: HashMap<u64, ReceiptsOfChange>,
    /// The sequence number of each actor's newest record.
    pub last_record_by_actor: HashMap<String, u64>,
    /// When an operator was last added under each name, or 0 if that is not recorded. A renewal does not count.
    pub operator_added_at_ms: HashMap<String, i64>,
    /// The number of audit records on each day, keyed by that day's midnight (UTC) in Unix milliseconds. Routine
    /// records are not counted.
    pub records_per_day: BTreeMap<i64, u32>,
}

/// The latest change of each object, by the object's kind and name, such as `("secret", "db")`.
type LatestChanges<'a> = HashMap<(&'a str, &'a str), &'a AuditRecord>;

impl AuditIndex {
    /// Builds the index from audit records that are sorted oldest first.
    pub fn build<'a>(records: impl Iterator<Item = &'a AuditRecord>) -> Self {
        let mut index = Self::default();
        // This map borrows its keys, so that each actor's name is copied only once, at the end.
        let mut last_by_actor: HashMap<&str, u64> = HashMap::new();
        let mut latest_changes = LatestChanges::new();
        // Unlike those, these are kept when a node goes down.
        let mut earlier_changes = LatestChanges::new();
        let mut delivered_at = HashMap::new();
        let mut counted_receipts = HashSet::new();
        let mut previous_record = None;

        for record in records {
            if record.action == "operator.add" {
                index.add_operator(record, previous_record);
            }
            previous_record = Some(record);
            last_by_actor.insert(&record.actor, record.sequence);

            // Attribute a successful receipt to the change that caused it. Remember each change for later receipts.
            if let Some(receipt) = record.receipt()
                && !receipt.has_failed
            {
                let file = (receipt.secret, receipt.version, receipt.task, receipt.hostname);
                let mut cause = find_cause(&latest_changes, &receipt, record.at_ms);
                if receipt.kind == ReceiptKind::Delivery {
                    delivered_at.insert(file, record.sequence);
                } else if receipt.kind == ReceiptKind::Erasure
                    && let Some(change) = earlier_changes.get(&("secret", receipt.secret))
                    && delivered_at.get(&file).is_none_or(|sequence| *sequence < change.sequence)
                {
                    // A worker that was cut off erases a replaced or revoked file whenever it is back.
                    cause = cause.max(Some(change.sequence));
                }
                if let Some(cause) = cause {
                    // A later change has reached the service, and explains its next restarts better.
                    let service = ("service", service_of(receipt.task));
                    if latest_changes.get(&service).is_some_and(|change| change.sequence < cause) {
                        latest_changes.remove(&service);
                    }
                    // A receipt that repeats, or that undoes the change's delivery, comes from a later restart.
                    let key = |kind| (cause, discriminant(&kind), file);
                    let is_undone =
                        receipt.kind == ReceiptKind::Erasure && counted_receipts.contains(&key(ReceiptKind::Delivery));
                    if !is_undone && counted_receipts.insert(key(receipt.kind)) {
                        index.effects.entry(cause).or_default().add(record.sequence, receipt.kind);
                    }
                }
            } else if !is_routine(record) {
                *index.records_per_day.entry(time::start_of_day(record.at_ms)).or_default() += 1;
                if let Some(object) = changed_object(record) {
                    latest_changes.insert(object, record);
                    earlier_changes.insert(object, record);
                } else if matches!(record.event(), Some(Event::NodeState { to: "down", .. })) {
                    // The node's tasks move, which no earlier change has caused.
                    latest_changes.clear();
                }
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

/// Guesses which change caused a worker's report about a file, and returns the change's audit sequence number.
///
/// The guess is the latest change to the report's secret, service or node. Returns `None` if there is no recent one.
fn find_cause(latest_changes: &LatestChanges<'_>, receipt: &Receipt<'_>, receipt_at_ms: i64) -> Option<u64> {
    let objects = [("secret", receipt.secret), ("service", service_of(receipt.task)), ("node", receipt.hostname)];
    let change = objects.iter().filter_map(|object| latest_changes.get(object)).max_by_key(|change| change.sequence)?;
    (receipt_at_ms - change.at_ms < MAX_EFFECT_DELAY_MS).then_some(change.sequence)
}

/// Whether two consecutive records are a renewal, which removes an operator and adds it again at the same time.
fn is_renewal(previous: &AuditRecord, added: &AuditRecord) -> bool {
    previous.action == "operator.rm" && previous.object == added.object && previous.at_ms == added.at_ms
}

/// The kind and the name of the object that the record changes, if such a change can cause deliveries or erasures.
fn changed_object(record: &AuditRecord) -> Option<(&'static str, &str)> {
    let kind = match record.action.as_str() {
        "secret.rotate" | "secret.revoke" | "secret.shred" | "rotation.cancel" | "rotation.rollback" => "secret",
        "service.create" | "service.update" | "service.rollback" | "service.remove" => "service",
        "node.join" | "node.availability" => "node",
        _ => return None,
    };
    Some((kind, record.object_name()))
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

    #[test]
    fn restarts_and_outages_add_nothing_to_a_rotation() {
        let records = records(&[
            (0, change("secret.rotate", "db")),
            (0, receipt(Delivery, "db", 2, "w1", "web.1")),
            (1, receipt(Erasure, "db", 2, "w1", "web.1")),
            (1, receipt(Delivery, "db", 2, "w1", "web.1")),
            (2, Event::NodeState { hostname: "w1", from: "ready", to: "down", reason: "" }.into()),
            (2, receipt(Delivery, "db", 2, "w2", "api.1")),
        ]);
        assert_eq!(AuditIndex::build(records.iter()).effects[&1].text(), "1 delivery");
    }

    #[test]
    fn an_erasure_after_an_outage_belongs_to_the_revocation() {
        let records = records(&[
            (0, receipt(Delivery, "db", 1, "w1", "web.1")),
            (1, change("secret.revoke", "db")),
            (2, Event::NodeState { hostname: "w1", from: "ready", to: "down", reason: "" }.into()),
            (60, receipt(Erasure, "db", 1, "w1", "web.1")),
        ]);
        assert_eq!(AuditIndex::build(records.iter()).effects[&2].text(), "1 erasure");
    }

    #[test]
    fn a_receipt_belongs_to_the_latest_change_of_its_secret_or_service() {
        let records = records(&[
            (0, change("service.create", "web")),
            (0, receipt(Delivery, "db", 1, "w1", "web.1")),
            (1, change("secret.rotate", "db")),
            (1, change("secret.update", "db")),
            (1, receipt(Delivery, "db", 2, "w1", "web.1")),
            (1, receipt(Delivery, "key", 1, "w1", "web.1")),
            (2, receipt(Read, "db", 2, "w1", "web.1")),
            (2, receipt(Erasure, "db", 1, "w1", "web.1")),
            (60, receipt(Delivery, "db", 2, "w2", "web.1")),
        ]);
        let index = AuditIndex::build(records.iter());
        assert_eq!((&index.effects[&1].records, index.effects[&1].text().as_str()), (&vec![2], "1 delivery"));
        assert_eq!(index.effects[&3].text(), "1 delivery, 1 read, 1 erasure");
        assert_eq!(index.effects.len(), 2);
        assert_eq!(index.records_per_day, [(0, 3)].into());
    }
}
