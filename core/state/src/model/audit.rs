//! Defines audit records. Each contains the hash of the previous one.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

pub use crate::model::audit_records::AuditRecords;

/// The number of newest audit records to keep, and of [`EarlierChanges`]. Older ones are deleted, but their hash stays
/// in the chain.
pub const AUDIT_KEPT: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// From 1, without gaps.
    pub sequence: u64,
    /// Raft index.
    pub index: u64,
    pub at_ms: i64,
    pub actor: String,
    /// `local` or an address.
    pub from: String,
    /// `secret.create`, `secret.rotate`, `secret.deliver`, `access.refuse` ...
    pub action: String,
    pub object: String,
    /// `ok`, `denied` or `failed`.
    pub outcome: String,
    pub detail: String,
    pub previous: [u8; 32],
    pub hash: [u8; 32],
}

impl AuditRecord {
    /// The correct value of `hash`: SHA-256 over the previous hash and every field, with the length before each text.
    pub fn expected_hash(&self) -> [u8; 32] {
        let mut hasher = Sha256::new();
        hasher.update(b"wardroom audit 1");
        hasher.update(self.previous);
        hasher.update(self.sequence.to_be_bytes());
        hasher.update(self.index.to_be_bytes());
        hasher.update(self.at_ms.to_be_bytes());
        for text in [&self.actor, &self.from, &self.action, &self.object, &self.outcome, &self.detail] {
            hasher.update((text.len() as u64).to_be_bytes());
            hasher.update(text.as_bytes());
        }
        hasher.finalize().into()
    }

    /// Whether an operator made the change, and not a worker or the cluster itself. Refused calls do not count, because
    /// anybody can make any number of them.
    fn is_change_by_operator(&self) -> bool {
        const OPERATORS: [&str; 3] = ["admin:", "remote-admin:", "operator:"];
        self.outcome != "denied" && OPERATORS.iter().any(|role| self.actor.starts_with(role))
    }
}

/// Operators' changes that are no longer among the newest records. They outlive the deliveries and reads around them,
/// and therefore have a chain of their own: its hash after a record is that of the hash before it and the record's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierChanges {
    /// Oldest first, at most [`AUDIT_KEPT`].
    pub records: AuditRecords,
    /// The chain's hash before the oldest record.
    pub base: [u8; 32],
    /// The chain's hash after the newest record.
    pub head: [u8; 32],
}

/// What [`EarlierChanges::take`] replaced.
pub(crate) struct Taken {
    base: [u8; 32],
    head: [u8; 32],
    deleted: Option<AuditRecord>,
}

impl EarlierChanges {
    /// Takes over a record that is deleted from the newest ones, if an operator made that change.
    pub(crate) fn take(&mut self, record: &AuditRecord) -> Option<Taken> {
        if !record.is_change_by_operator() {
            return None;
        }
        let base = self.base;
        let head = self.head;
        let deleted = if self.records.len() >= AUDIT_KEPT { self.records.pop_front() } else { None };
        if let Some(deleted) = &deleted {
            self.base = chain_hash(&self.base, deleted);
        }
        self.head = chain_hash(&self.head, record);
        self.records.push_back(record);
        Some(Taken { base, head, deleted })
    }

    /// Undoes the last [`Self::take`].
    pub(crate) fn give_back(&mut self, taken: Taken) {
        self.records.pop_back();
        if let Some(deleted) = taken.deleted {
            self.records.push_front(&deleted);
        }
        self.base = taken.base;
        self.head = taken.head;
    }
}

/// The hash of the earlier changes after this one: SHA-256 over the hash before it and the record's own.
pub(crate) fn chain_hash(before: &[u8; 32], record: &AuditRecord) -> [u8; 32] {
    Sha256::new().chain_update(b"earlier change 1").chain_update(before).chain_update(record.hash).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verify_chain;

    fn chain(length: u64) -> Vec<AuditRecord> {
        let mut records: Vec<AuditRecord> = Vec::new();
        for sequence in 1..=length {
            let mut record = AuditRecord {
                sequence,
                index: sequence * 3,
                at_ms: 1_000,
                actor: "admin:root".into(),
                from: "local".into(),
                action: "secret.create".into(),
                object: format!("s{sequence}"),
                outcome: "ok".into(),
                detail: String::new(),
                previous: records.last().map_or([0; 32], |record| record.hash),
                hash: [0; 32],
            };
            record.hash = record.expected_hash();
            records.push(record);
        }
        records
    }

    #[test]
    fn an_unchanged_chain_is_valid_from_any_record_on() {
        let records = chain(5);
        assert_eq!(verify_chain(&records), Ok(()));
        assert_eq!(verify_chain(&records[2..]), Ok(()));
    }

    #[test]
    fn any_change_to_a_record_is_found_at_that_record() {
        let tampered = |change: fn(&mut Vec<AuditRecord>)| {
            let mut records = chain(5);
            change(&mut records);
            verify_chain(&records)
        };
        assert_eq!(tampered(|records| records[2].object = "other".into()), Err(3));
        assert_eq!(tampered(|records| records[2].at_ms += 1), Err(3));
        assert_eq!(tampered(|records| drop(records.remove(2))), Err(4));
        assert_eq!(tampered(|records| records.swap(1, 2)), Err(3));
        // If a changed record gets a matching hash, the next record no longer fits.
        assert_eq!(
            tampered(|records| {
                records[2].outcome = "denied".into();
                records[2].hash = records[2].expected_hash();
            }),
            Err(4)
        );
    }

    #[test]
    fn moving_text_between_fields_changes_the_hash() {
        let mut record = chain(1).remove(0);
        record.action = "secret".into();
        record.object = ".creates1".into();
        assert_eq!(verify_chain([&record]), Err(1));
    }

    #[test]
    fn earlier_changes_are_bounded_and_verifiable_and_can_be_undone() {
        let mut earlier = EarlierChanges::default();
        let records = chain(u64::try_from(AUDIT_KEPT).unwrap() + 3);
        let denied = AuditRecord { outcome: "denied".into(), ..records[0].clone() };
        let delivered = AuditRecord { actor: "worker:n1".into(), ..records[0].clone() };
        assert!(earlier.take(&denied).is_none() && earlier.take(&delivered).is_none());
        let (last, first) = records.split_last().unwrap();
        for record in first {
            earlier.take(record);
        }
        assert_eq!((earlier.records.len(), earlier.records.get(0).unwrap().sequence), (AUDIT_KEPT, 3));
        assert!(earlier.is_unbroken());

        let before = earlier.clone();
        let taken = earlier.take(last).unwrap();
        assert!(earlier.is_unbroken() && earlier != before);
        earlier.give_back(taken);
        assert_eq!(earlier, before);

        let tampered = |change: fn(&mut Vec<AuditRecord>)| {
            let mut records: Vec<AuditRecord> = before.records.iter().collect();
            change(&mut records);
            let mut earlier = EarlierChanges { records: AuditRecords::default(), ..before.clone() };
            for record in &records {
                earlier.records.push_back(record);
            }
            earlier.is_unbroken()
        };
        assert!(tampered(|_| {}));
        assert!(!tampered(|records| drop(records.remove(5))));
        assert!(!tampered(|records| records.swap(5, 6)));
        assert!(!tampered(|records| records[5].object = "other".into()));
    }
}
