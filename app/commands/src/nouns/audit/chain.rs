//! Verifies the hash chain of the audit log on the client, and describes which period the log covers.
//!
//! Each record contains the hash of the previous record. The cluster reports the hash of the newest record, which is
//! called the head.
//!
//! The cluster deletes old records, but those about changes that operators made are kept for longer. We call them
//! "earlier changes". Since the records between them are gone, they are linked by a second hash chain.

use sha2::{Digest, Sha256};
use wardroom_api::v1::{AuditRecord, Cluster};
use wardroom_keys::hex;
use wardroom_report::Report;
use wardroom_spec::enum_names::count;

use crate::time;

/// The number of characters of a hash that the summary shows.
const SHORT_HASH: usize = 12;

/// The audit records that a cluster still stores, with the hashes that are needed to verify them.
pub struct StoredLog {
    /// The cluster object. It has the newest hash of `recent` and that of `older_operator_changes`, which are separate
    /// hash chains. It may have been read slightly later than the records.
    pub cluster: Cluster,
    /// The records of changes made by operators, from the time before `recent` begins. All other records from that time
    /// have been deleted.
    pub older_operator_changes: Vec<AuditRecord>,
    /// The most recent records. Their sequence numbers have no gaps.
    pub recent: Vec<AuditRecord>,
}

impl StoredLog {
    /// Splits `records` into the recent, consecutive records and the older records about operators' changes. `records`
    /// must be sorted by sequence number.
    pub fn new(cluster: Cluster, mut records: Vec<AuditRecord>) -> Self {
        // `audit_kept` is the number of recent records that the cluster keeps. If it reports none (0), all records
        // count as recent.
        let first_recent_sequence = match u64::from(cluster.audit_kept) {
            0 => 0,
            limit => cluster.audit_length.saturating_sub(limit) + 1,
        };
        let recent = records.split_off(records.partition_point(|record| record.sequence < first_recent_sequence));
        Self { cluster, older_operator_changes: records, recent }
    }

    /// Fails if the hashes show that a record was changed or lost.
    pub fn check(&self) -> Result<(), Report> {
        for pair in self.recent.windows(2) {
            check_link(&pair[0], &pair[1])?;
        }
        self.check_head()?;

        // Docker Swarms and older managers leave `audit_kept` at 0. They compute their hashes differently, so the
        // remaining checks don't apply to them.
        if self.cluster.audit_kept == 0 {
            return Ok(());
        }
        for record in self.older_operator_changes.iter().chain(&self.recent) {
            if record_hash(record) != record.hash {
                return Err(broken_chain_error(record.sequence, "its content does not match its hash"));
            }
        }
        self.check_earlier_changes()
    }

    /// Checks our last record against the newest hash that the cluster reports (the head). The head may have been read
    /// after the records, so it is no error if the head belongs to a later record.
    fn check_head(&self) -> Result<(), Report> {
        let Some(last) = self.recent.last() else { return Ok(()) };
        let is_beyond_head = last.sequence > self.cluster.audit_length;
        let differs_from_head = last.sequence == self.cluster.audit_length && last.hash != self.cluster.audit_head;
        if is_beyond_head || differs_from_head {
            return Err(broken_chain_error(last.sequence, "its hash differs from the cluster's head"));
        }
        Ok(())
    }

    /// Verifies the hash chain of `older_operator_changes`, the old records that are kept after those around them were
    /// deleted. We recompute the chain's final hash, and compare it with the one that the cluster reports.
    fn check_earlier_changes(&self) -> Result<(), Report> {
        let mut head = self.cluster.earlier_changes_base.clone();
        for record in &self.older_operator_changes {
            let mut hasher = Sha256::new_with_prefix("earlier change 1");
            hasher.update(decode_hex(&head));
            hasher.update(decode_hex(&record.hash));
            head = hex(&hasher.finalize());
        }
        if head != self.cluster.earlier_changes_head {
            let sequence = self.older_operator_changes.last().map_or(0, |record| record.sequence);
            return Err(broken_chain_error(sequence, "the list of earlier changes is incomplete"));
        }
        Ok(())
    }

    /// Summarizes a log that has passed [`Self::check`]: its range of sequence numbers and its newest hash. For
    /// example, `chain: unbroken, 23912 to 33911, head 0a1b2c`.
    pub fn summary(&self) -> String {
        let (Some(first), Some(last)) = (self.recent.first(), self.recent.last()) else {
            return "chain: empty".to_owned();
        };
        let head = last.hash.get(..SHORT_HASH).unwrap_or(&last.hash);
        format!("chain: unbroken, {} to {}, head {head}", first.sequence, last.sequence)
    }

    /// Returns a note that says how far back the log is complete, how many records the cluster keeps, and how to keep
    /// more. Returns `None` if there are no records, or if the cluster doesn't report its limit.
    pub fn retention_note(&self) -> Option<String> {
        let max = self.cluster.audit_kept;
        let is_limit_reported = max > 0;
        if !is_limit_reported {
            return None;
        }
        let first = self.recent.first()?;
        let limit = format!("the cluster keeps the newest {max} records, plus {max} earlier changes by operators");
        let fix = "to keep all records, use `wardroom audit forward`";
        if first.sequence == 1 {
            return Some(format!("records: complete since the cluster was created; {limit}; {fix}"));
        }

        let earlier = match self.older_operator_changes.first() {
            Some(oldest) => {
                format!(
                    ", plus {} since {}",
                    count(self.older_operator_changes.len(), "earlier change"),
                    time::rfc3339(oldest.at_ms)
                )
            }
            None => String::new(),
        };
        let since = time::rfc3339(first.at_ms);
        Some(format!("records: complete since {since}{earlier}; older records were deleted, because {limit}; {fix}"))
    }
}

/// Fails unless `record` directly follows `before` in the chain.
pub fn check_link(before: &AuditRecord, record: &AuditRecord) -> Result<(), Report> {
    if record.sequence != before.sequence + 1 {
        return Err(broken_chain_error(before.sequence + 1, "records are missing"));
    }
    if record.previous != before.hash {
        return Err(broken_chain_error(record.sequence, "it does not contain the hash of the previous record"));
    }
    Ok(())
}

fn broken_chain_error(sequence: u64, reason: &str) -> Report {
    Report::failure(format!("the audit log's hash chain is broken at record {sequence}: {reason}"))
        .hint("records were changed or lost; run the command against another manager (--host), and save both outputs")
}

/// Computes the hash of a record in the same way as a manager. The hash covers the previous record's hash and all other
/// fields. Each string is preceded by its length, so that the boundaries between fields are unambiguous.
fn record_hash(record: &AuditRecord) -> String {
    let mut hasher = Sha256::new_with_prefix("wardroom audit 1");
    hasher.update(decode_hex(&record.previous));
    hasher.update(record.sequence.to_be_bytes());
    hasher.update(record.index.to_be_bytes());
    hasher.update(record.at_ms.to_be_bytes());
    let AuditRecord { actor, from, action, object, outcome, detail, .. } = record;
    for text in [actor, from, action, object, outcome, detail] {
        hasher.update((text.len() as u64).to_be_bytes());
        hasher.update(text);
    }
    hex(&hasher.finalize())
}

/// Decodes hexadecimal text. An invalid pair of digits is decoded as 0 instead of causing an error; the caller then
/// reports a hash that does not match.
fn decode_hex(text: &str) -> Vec<u8> {
    text.as_bytes().chunks(2).map(|digits| parse_hex_byte(digits).unwrap_or(0)).collect()
}

fn parse_hex_byte(digits: &[u8]) -> Option<u8> {
    let digits = std::str::from_utf8(digits).ok()?;
    u8::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chain(length: u64) -> Vec<AuditRecord> {
        let mut records: Vec<AuditRecord> = Vec::new();
        for sequence in 1..=length {
            let previous = records.last().map_or_else(|| "00".repeat(32), |record| record.hash.clone());
            let object = format!("s{sequence}");
            let mut record = AuditRecord { sequence, object, previous, ..AuditRecord::default() };
            record.hash = record_hash(&record);
            records.push(record);
        }
        records
    }

    fn cluster(length: u64) -> Cluster {
        let audit_head = chain(length).pop().map_or_default(|record| record.hash);
        Cluster { audit_length: length, audit_head, ..Cluster::default() }
    }

    fn check(records: &[AuditRecord], cluster: &Cluster) -> Result<(), String> {
        StoredLog::new(cluster.clone(), records.to_vec()).check().map_err(|report| report.message)
    }

    #[test]
    fn a_valid_chain_ends_at_the_clusters_head() {
        let whole = StoredLog::new(cluster(3), chain(3));
        assert!(whole.check().is_ok() && whole.summary().starts_with("chain: unbroken, 1 to 3, head "));
        // The cluster may have newer records, and the oldest ones may be deleted.
        assert!(check(&chain(3)[1..], &cluster(4)).is_ok());
        assert_eq!(StoredLog::new(cluster(0), vec![]).summary(), "chain: empty");
    }

    #[test]
    fn every_kind_of_damage_is_detected() {
        let mut altered = chain(3);
        altered[1].hash = "other".into();
        assert!(check(&altered, &cluster(3)).unwrap_err().contains("record 3"));
        let mut missing = chain(3);
        missing.remove(1);
        assert!(check(&missing, &cluster(3)).unwrap_err().contains("record 2: records are missing"));
        assert!(check(&chain(3), &Cluster { audit_head: "other".into(), ..cluster(3) }).is_err());
        assert!(check(&chain(3), &cluster(2)).is_err());
        let mut changed = chain(3);
        changed[1].object = "other".into();
        let with_limit = Cluster { audit_kept: 10, ..cluster(3) };
        assert!(check(&changed, &with_limit).unwrap_err().contains("record 2: its content"));
        assert_eq!(check(&chain(3), &with_limit), Ok(()));
    }

    #[test]
    fn earlier_changes_have_a_chain_of_their_own() {
        let mut records = chain(8);
        let after = |before: &str, record: &AuditRecord| {
            let text = [b"earlier change 1".to_vec(), decode_hex(before), decode_hex(&record.hash)].concat();
            hex(&Sha256::digest(text))
        };
        let base = "00".repeat(32);
        let head = after(&after(&base, &records[1]), &records[3]);
        let with_limit =
            Cluster { audit_kept: 3, earlier_changes_base: base, earlier_changes_head: head, ..cluster(8) };
        records.retain(|record| [2, 4, 6, 7, 8].contains(&record.sequence));
        let log = StoredLog::new(with_limit.clone(), records.clone());
        assert_eq!((log.older_operator_changes.len(), log.recent.len()), (2, 3));
        log.check().unwrap();
        let retention_note = log.retention_note().unwrap();
        assert!(
            retention_note.contains("2 earlier changes since") && retention_note.contains("`wardroom audit forward`"),
            "{retention_note}"
        );
        records.remove(0);
        assert!(check(&records, &with_limit).unwrap_err().contains("the list of earlier changes is incomplete"));
    }
}
