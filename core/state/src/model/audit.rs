//! Defines audit records. Each contains the hash of the previous one.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use wardroom_records::audit::{Outcome, is_operator};

pub use crate::model::audit_records::AuditRecords;

/// How many of the newest audit records the state keeps. The [`AuditArchive`] has the same limit.
///
/// Older records are deleted. The remaining ones can still be verified, because each contains the hash of the record
/// before it.
pub const AUDIT_KEPT: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// The number of the record. Numbers start at 1 and have no gaps.
    pub sequence: u64,
    /// The Raft index of the command that wrote the record.
    pub index: u64,
    pub at_ms: i64,
    pub actor: String,
    /// Where the API request came from: `local` or a network address.
    pub from: String,
    /// What was done, such as `secret.create`, `secret.deliver` or `access.refuse`.
    pub action: String,
    pub object: String,
    /// `ok`, `denied` or `failed`.
    pub outcome: String,
    pub detail: String,
    /// The hash of the previous record.
    pub previous: [u8; 32],
    pub hash: [u8; 32],
}

impl AuditRecord {
    /// Computes the correct value of `hash`: SHA-256 over the previous hash and every field. Each string is preceded by
    /// its length.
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

    /// Whether this record describes a change made by an operator (a person or a script), as opposed to a worker or the
    /// cluster itself.
    ///
    /// Only such records are archived. Denied requests do not count: the archive has a fixed size, so anybody could
    /// push real changes out of it by sending many requests that are denied.
    fn is_change_by_operator(&self) -> bool {
        self.outcome != Outcome::Denied.as_str() && is_operator(&self.actor)
    }
}

/// An archive of the audit records that describe changes by operators and have become too old for the main audit log.
///
/// Other old records, such as those of deliveries and reads, are deleted. The gaps break the audit log's hash chain, so
/// the archive has a hash chain of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditArchive {
    /// The archived records, oldest first. There are at most [`AUDIT_KEPT`].
    pub records: AuditRecords,
    /// The value of the archive's hash chain before its oldest record. Verification starts from this value.
    pub base: [u8; 32],
    /// The value of the archive's hash chain after its newest record. Verification must arrive at this value.
    pub head: [u8; 32],
}

/// The data that is needed to undo one call of [`AuditArchive::archive`].
pub(crate) struct ArchiveUndo {
    base: [u8; 32],
    head: [u8; 32],
    deleted: Option<AuditRecord>,
}

impl AuditArchive {
    /// Adds a record that was just dropped from the main audit log, provided that it describes a change by an operator.
    /// If the archive is full, its oldest record is deleted.
    ///
    /// Returns what is needed to undo the call, or `None` if the record was not added.
    pub(crate) fn archive(&mut self, record: &AuditRecord) -> Option<ArchiveUndo> {
        if !record.is_change_by_operator() {
            return None;
        }
        let old_base = self.base;
        let old_head = self.head;
        let deleted = if self.records.len() >= AUDIT_KEPT { self.records.pop_front() } else { None };
        if let Some(deleted) = &deleted {
            // The archive's hash chain now starts after the deleted record.
            self.base = chain_hash(&self.base, deleted);
        }
        self.head = chain_hash(&self.head, record);
        self.records.push_back(record);
        Some(ArchiveUndo { base: old_base, head: old_head, deleted })
    }

    /// Undoes the last call of [`Self::archive`].
    pub(crate) fn undo_archive(&mut self, undo: ArchiveUndo) {
        self.records.pop_back();
        if let Some(deleted) = undo.deleted {
            self.records.push_front(&deleted);
        }
        self.base = undo.base;
        self.head = undo.head;
    }
}

/// Extends the archive's hash chain by one record: SHA-256 over the previous hash and the record's own hash.
pub(crate) fn chain_hash(previous: &[u8; 32], record: &AuditRecord) -> [u8; 32] {
    Sha256::new().chain_update(b"earlier change 1").chain_update(previous).chain_update(record.hash).finalize().into()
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
        let mut earlier = AuditArchive::default();
        let records = chain(u64::try_from(AUDIT_KEPT).unwrap() + 3);
        let denied = AuditRecord { outcome: "denied".into(), ..records[0].clone() };
        let delivered = AuditRecord { actor: "worker:n1".into(), ..records[0].clone() };
        assert!(earlier.archive(&denied).is_none() && earlier.archive(&delivered).is_none());
        let (last, first) = records.split_last().unwrap();
        for record in first {
            earlier.archive(record);
        }
        assert_eq!((earlier.records.len(), earlier.records.get(0).unwrap().sequence), (AUDIT_KEPT, 3));
        assert!(earlier.is_unbroken());

        let before = earlier.clone();
        let undo = earlier.archive(last).unwrap();
        assert!(earlier.is_unbroken() && earlier != before);
        earlier.undo_archive(undo);
        assert_eq!(earlier, before);

        let tampered = |change: fn(&mut Vec<AuditRecord>)| {
            let mut records: Vec<AuditRecord> = before.records.iter().collect();
            change(&mut records);
            let mut earlier = AuditArchive { records: AuditRecords::default(), ..before.clone() };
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
