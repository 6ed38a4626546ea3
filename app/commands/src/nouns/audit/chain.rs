//! Verifies audit records in this process, and describes how far they reach. Each record contains the hash of the
//! previous one, and the newest matches the head that the cluster reports. Earlier changes by operators outlive the
//! records around them, so they have a chain of their own.

use sha2::{Digest, Sha256};
use wardroom_api::v1::{AuditRecord, Cluster};
use wardroom_keys::hex;
use wardroom_report::Report;
use wardroom_spec::enum_names::count;

use crate::time;

const SHORT_HASH: usize = 12;

/// The records that a cluster has kept, and the cluster's hashes at about the same index.
pub struct Records {
    pub cluster: Cluster,
    /// Changes by operators that are older than `newest`.
    pub earlier: Vec<AuditRecord>,
    /// Without gaps.
    pub newest: Vec<AuditRecord>,
}

impl Records {
    /// `all` are sorted. The cluster keeps a fixed number of newest records, so their first sequence is known.
    pub fn new(cluster: Cluster, mut all: Vec<AuditRecord>) -> Self {
        let first = match u64::from(cluster.audit_kept) {
            0 => 0,
            kept => cluster.audit_length.saturating_sub(kept) + 1,
        };
        let newest = all.split_off(all.partition_point(|record| record.sequence < first));
        Self { cluster, earlier: all, newest }
    }

    pub fn check(&self) -> Result<(), Report> {
        for pair in self.newest.windows(2) {
            check_link(&pair[0], &pair[1])?;
        }
        // The cluster may have been read after the records, so its head can be newer than the last record.
        if let Some(last) = self.newest.last() {
            let at_head = self.cluster.audit_length == last.sequence;
            if self.cluster.audit_length < last.sequence || (at_head && self.cluster.audit_head != last.hash) {
                return Err(broken(last.sequence, "its hash differs from the cluster's head"));
            }
        }
        // A Docker Swarm and earlier versions compute other hashes.
        if self.cluster.audit_kept == 0 {
            return Ok(());
        }
        let altered = |record: &&AuditRecord| hash(record) != record.hash;
        if let Some(record) = self.earlier.iter().chain(&self.newest).find(altered) {
            return Err(broken(record.sequence, "its content does not match its hash"));
        }
        let after = |before: String, record: &AuditRecord| {
            hex(&Sha256::new()
                .chain_update("earlier change 1")
                .chain_update(bytes(&before))
                .chain_update(bytes(&record.hash))
                .finalize())
        };
        let head = self.earlier.iter().fold(self.cluster.earlier_changes_base.clone(), after);
        if head != self.cluster.earlier_changes_head {
            let sequence = self.earlier.last().map_or(0, |record| record.sequence);
            return Err(broken(sequence, "the list of earlier changes is incomplete"));
        }
        Ok(())
    }

    /// `chain: unbroken, 23912 to 33911, head 0a1b2c...`
    pub fn summary(&self) -> String {
        let Some((first, last)) = self.newest.first().zip(self.newest.last()) else {
            return "chain: empty".to_owned();
        };
        let head = last.hash.get(..SHORT_HASH).unwrap_or(&last.hash);
        format!("chain: unbroken, {} to {}, head {head}", first.sequence, last.sequence)
    }

    /// How far the records reach, what the limit is, and how to keep them for longer. `None` if the limit is unknown.
    pub fn reach(&self) -> Option<String> {
        let kept = self.cluster.audit_kept;
        let first = self.newest.first().filter(|_| kept > 0)?;
        let limit = format!("the cluster keeps the newest {kept} records, plus {kept} earlier changes by operators");
        let fix = "to keep all records, use `wardroom audit forward`";
        if first.sequence == 1 {
            return Some(format!("records: complete since the cluster was created; {limit}; {fix}"));
        }
        let earlier = self.earlier.first().map_or_else(String::new, |oldest| {
            format!(", plus {} since {}", count(self.earlier.len(), "earlier change"), time::rfc3339(oldest.at_ms))
        });
        let since = time::rfc3339(first.at_ms);
        Some(format!("records: complete since {since}{earlier}; older records were deleted, because {limit}; {fix}"))
    }
}

pub fn check_link(before: &AuditRecord, record: &AuditRecord) -> Result<(), Report> {
    if record.sequence != before.sequence + 1 {
        return Err(broken(before.sequence + 1, "records are missing"));
    }
    if record.previous != before.hash {
        return Err(broken(record.sequence, "it does not contain the hash of the previous record"));
    }
    Ok(())
}

fn broken(sequence: u64, reason: &str) -> Report {
    Report::failure(format!("the audit log's hash chain is broken at record {sequence}: {reason}"))
        .hint("records were changed or lost; run the command against another manager (--host), and save both outputs")
}

/// The hash that a manager computes for a record: over the previous one and every field, with the length before each
/// text.
fn hash(record: &AuditRecord) -> String {
    let mut hasher = Sha256::new_with_prefix("wardroom audit 1");
    hasher.update(bytes(&record.previous));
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

/// Text that is not hexadecimal gives other bytes, so that no hash matches.
fn bytes(hex: &str) -> Vec<u8> {
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    hex.as_bytes().chunks(2).map(|pair| byte(pair).unwrap_or(0)).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn chain(length: u64) -> Vec<AuditRecord> {
        let mut records: Vec<AuditRecord> = Vec::new();
        for sequence in 1..=length {
            let previous = records.last().map_or_else(|| "00".repeat(32), |record| record.hash.clone());
            let object = format!("s{sequence}");
            let mut record = AuditRecord { sequence, object, previous, ..AuditRecord::default() };
            record.hash = hash(&record);
            records.push(record);
        }
        records
    }

    fn cluster(length: u64) -> Cluster {
        let audit_head = chain(length).pop().map(|record| record.hash).unwrap_or_default();
        Cluster { audit_length: length, audit_head, ..Cluster::default() }
    }

    fn check(records: &[AuditRecord], cluster: &Cluster) -> Result<(), String> {
        Records::new(cluster.clone(), records.to_vec()).check().map_err(|report| report.message)
    }

    #[test]
    fn a_valid_chain_ends_at_the_clusters_head() {
        let whole = Records::new(cluster(3), chain(3));
        assert!(whole.check().is_ok() && whole.summary().starts_with("chain: unbroken, 1 to 3, head "));
        // The cluster may have newer records, and the oldest ones may be deleted.
        assert!(check(&chain(3)[1..], &cluster(4)).is_ok());
        assert_eq!(Records::new(cluster(0), vec![]).summary(), "chain: empty");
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
        let own = Cluster { audit_kept: 10, ..cluster(3) };
        assert!(check(&changed, &own).unwrap_err().contains("record 2: its content"));
        assert_eq!(check(&chain(3), &own), Ok(()));
    }

    #[test]
    fn earlier_changes_have_a_chain_of_their_own() {
        let mut records = chain(8);
        let after = |before: &str, record: &AuditRecord| {
            let text = [b"earlier change 1".to_vec(), bytes(before), bytes(&record.hash)].concat();
            hex(&Sha256::digest(text))
        };
        let base = "00".repeat(32);
        let head = after(&after(&base, &records[1]), &records[3]);
        let own = Cluster { audit_kept: 3, earlier_changes_base: base, earlier_changes_head: head, ..cluster(8) };
        records.retain(|record| [2, 4, 6, 7, 8].contains(&record.sequence));
        let kept = Records::new(own.clone(), records.clone());
        assert_eq!((kept.earlier.len(), kept.newest.len()), (2, 3));
        kept.check().unwrap();
        let reach = kept.reach().unwrap();
        assert!(reach.contains("2 earlier changes since") && reach.contains("`wardroom audit forward`"), "{reach}");
        records.remove(0);
        assert!(check(&records, &own).unwrap_err().contains("the list of earlier changes is incomplete"));
    }
}
