//! Relates audit records to each other: which change has caused a delivery, what each actor did last, and how many
//! records each day has.

use std::collections::{BTreeMap, HashMap};

use wardroom_api::audit::{Event, ReceiptKind};
use wardroom_api::service_of;
use wardroom_api::v1::AuditRecord;

use crate::{format, time};

/// A receipt that comes later than this after a change has another cause, such as the restart of a task.
const CAUSES_WITHIN_MS: i64 = 15 * 60_000;

/// What the cluster does by itself all day. These are only listed among all records, unless they have failed.
const ROUTINE: [&str; 11] = [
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

pub fn is_routine(record: &AuditRecord) -> bool {
    // Workers are unknown until they have connected to a new leader. One that does not is reported as down.
    let is_reconnect = matches!(
        record.event(),
        Some(
            Event::NodeState { from: "ready", to: "unknown", .. }
                | Event::NodeState { from: "unknown", to: "ready", .. }
        )
    );
    record.outcome == "ok" && (is_reconnect || ROUTINE.contains(&record.action.as_str()))
}

/// The receipts that one change has caused.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// Their sequence numbers, oldest first.
    pub records: Vec<u64>,
    deliveries: usize,
    reads: usize,
    erasures: usize,
}

impl Effects {
    fn add(&mut self, sequence: u64, kind: ReceiptKind) {
        self.records.push(sequence);
        match kind {
            ReceiptKind::Delivery => self.deliveries += 1,
            ReceiptKind::Read => self.reads += 1,
            ReceiptKind::Erasure => self.erasures += 1,
        }
    }

    /// `3 deliveries, 3 reads`.
    pub fn text(&self) -> String {
        let deliveries = match self.deliveries {
            0 => None,
            1 => Some("1 delivery".to_owned()),
            several => Some(format!("{} deliveries", format::number(several))),
        };
        let others = [(self.reads, "read"), (self.erasures, "erasure")].into_iter().filter(|(count, _)| *count > 0);
        let parts: Vec<String> = deliveries.into_iter().chain(others.map(|(n, noun)| format::count(n, noun))).collect();
        parts.join(", ")
    }
}

#[derive(Debug, Default)]
pub struct AuditIndex {
    /// By the sequence number of their cause.
    pub effects: HashMap<u64, Effects>,
    /// The newest record of each actor.
    pub last_of_actor: HashMap<String, u64>,
    /// When each name was last given to a new operator, or 0 if that is not on record. A renewal does not count.
    pub operator_since_ms: HashMap<String, i64>,
    /// The number of records that are no routine, by the beginning of their day.
    pub per_day: BTreeMap<i64, u32>,
}

impl AuditIndex {
    /// `records` are in their order.
    pub fn of<'a>(records: impl Iterator<Item = &'a AuditRecord>) -> Self {
        let mut index = Self::default();
        let mut last_of_actor = HashMap::new();
        // By the kind of the object, which begins the action, and by its name.
        let mut last_change: HashMap<(&str, &str), &AuditRecord> = HashMap::new();
        let mut previous = None;
        for record in records {
            if record.action == "operator.add" {
                let since_ms = index.operator_since_ms.entry(record.object.clone()).or_default();
                if !previous.is_some_and(|previous| is_renewal(previous, record)) {
                    *since_ms = record.at_ms;
                }
            }
            previous = Some(record);
            last_of_actor.insert(record.actor.as_str(), record.sequence);
            if let Some(receipt) = record.receipt().filter(|receipt| !receipt.has_failed) {
                let service = service_of(receipt.task);
                let objects = [("secret", receipt.secret), ("service", service), ("node", receipt.hostname)];
                let changes = objects.iter().filter_map(|object| last_change.get(object));
                let cause = changes.max_by_key(|change| change.sequence);
                if let Some(cause) = cause.filter(|cause| record.at_ms - cause.at_ms < CAUSES_WITHIN_MS) {
                    index.effects.entry(cause.sequence).or_default().add(record.sequence, receipt.kind);
                }
            } else if !is_routine(record) {
                *index.per_day.entry(time::midnight(record.at_ms)).or_default() += 1;
                last_change.extend(changed_object(record).map(|object| (object, record)));
            }
        }
        index.last_of_actor = last_of_actor.into_iter().map(|(actor, last)| (actor.to_owned(), last)).collect();
        index
    }
}

/// A renewal is one change that removes an operator and adds it again.
fn is_renewal(previous: &AuditRecord, added: &AuditRecord) -> bool {
    previous.action == "operator.rm" && previous.object == added.object && previous.at_ms == added.at_ms
}

/// The kind and name of the object, if the record is of a change that moves files.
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
    use wardroom_api::audit::Receipt;
    use wardroom_api::audit::ReceiptKind::{Delivery, Erasure, Read};

    use super::*;

    pub(crate) fn change(action: &str, object: &str) -> AuditRecord {
        AuditRecord { action: action.into(), object: object.into(), outcome: "ok".into(), ..AuditRecord::default() }
    }

    pub(crate) fn receipt(kind: ReceiptKind, secret: &str, version: u32, hostname: &str, task: &str) -> AuditRecord {
        Event::Receipt(Receipt { kind, has_failed: false, secret, version, hostname, task, note: "" }).into()
    }

    /// Numbers the records, and dates each to its minute.
    pub(crate) fn records(lines: &[(i64, AuditRecord)]) -> Vec<AuditRecord> {
        let record = |(sequence, (minute, record)): (u64, (i64, AuditRecord))| AuditRecord {
            sequence,
            at_ms: minute * 60_000,
            ..record
        };
        (1..).zip(lines.to_vec()).map(record).collect()
    }

    #[test]
    fn an_outage_of_a_worker_is_news_at_both_ends_and_a_reconnect_at_neither() {
        let routine = |from, to| is_routine(&Event::NodeState { hostname: "w1", from, to, reason: "" }.into());
        assert!(routine("ready", "unknown") && routine("unknown", "ready"));
        assert!(!routine("ready", "down") && !routine("unknown", "down") && !routine("down", "ready"));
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
        let index = AuditIndex::of(records.iter());
        assert_eq!((&index.effects[&1].records, index.effects[&1].text().as_str()), (&vec![2, 6], "2 deliveries"));
        assert_eq!(index.effects[&3].text(), "1 delivery, 1 read, 1 erasure");
        assert_eq!(index.effects.len(), 2);
        assert_eq!(index.per_day, [(0, 3)].into());
    }
}
