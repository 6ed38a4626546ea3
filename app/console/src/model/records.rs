//! The stream of cluster events carries only recent audit records. This module keeps the older ones, which the console
//! fetches separately, and gives access to both together.

use wardroom_api::v1::AuditRecord;

use super::{Model, group_name};
use crate::effect::RequestId;

#[derive(Debug, Default)]
pub enum OlderRecords {
    #[default]
    NotRead,
    Reading(RequestId),
    Read(ReadRecords),
    /// The records could not be read, for this reason.
    Failed(String),
}

#[derive(Debug)]
pub struct ReadRecords {
    /// The records, oldest first. From the distant past, the cluster keeps only the changes that operators made, so the
    /// first records have gaps in their sequence numbers. The rest are consecutive.
    records: Vec<AuditRecord>,
    /// How many of the first `records` come before the last gap in the sequence numbers.
    pub count_before_last_gap: usize,
    /// The sequence number of the first record whose `previous` hash does not match the record before it.
    pub broken_record: Option<u64>,
}

impl ReadRecords {
    /// Takes the fetched `records`, drops those that the event stream already has, and checks the hash chain of the
    /// rest. The chain cannot be checked across a gap in the sequence numbers. `first_of_stream` is the oldest record
    /// that the stream has delivered.
    pub fn new(mut records: Vec<AuditRecord>, first_of_stream: Option<&AuditRecord>) -> Self {
        if let Some(first) = first_of_stream {
            records.retain(|record| record.sequence < first.sequence);
        }
        records.sort_by_key(|record| record.sequence);

        let mut count_before_last_gap = 0;
        let mut broken_record = None;
        let successors = records.iter().skip(1).chain(first_of_stream);
        for (index, (record, successor)) in records.iter().zip(successors).enumerate() {
            let has_gap = record.sequence + 1 != successor.sequence;
            if has_gap {
                // From the distant past, the cluster keeps only the operators' changes. All records so far are those.
                count_before_last_gap = index + 1;
                continue;
            }
            let breaks_hash_chain = successor.previous != record.hash;
            if breaks_hash_chain && broken_record.is_none() {
                broken_record = Some(successor.sequence);
            }
        }
        Self { records, count_before_last_gap, broken_record }
    }
}

impl Model {
    /// The audit records that are older than those of the watch stream. It is empty until they have been read.
    fn records_before_stream(&self) -> &[AuditRecord] {
        match &self.older_records {
            OlderRecords::Read(older) => &older.records,
            _ => &[],
        }
    }

    /// The audit records that the console has, oldest first.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = &AuditRecord> {
        self.records_before_stream().iter().chain(self.cluster.audit.values())
    }

    pub fn record_count(&self) -> usize {
        self.records_before_stream().len() + self.cluster.audit.len()
    }

    pub fn record(&self, sequence: u64) -> Option<&AuditRecord> {
        if let Some(record) = self.cluster.audit.get(&sequence) {
            return Some(record);
        }
        let older_records = self.records_before_stream();
        let index = older_records.binary_search_by_key(&sequence, |record| record.sequence).ok()?;
        older_records.get(index)
    }

    /// Returns the audit record for the row with this key. If the row groups several records, returns the oldest.
    pub fn record_for_row(&self, key: &str) -> Option<&AuditRecord> {
        let sequence = group_name(key).unwrap_or(key).parse().ok()?;
        self.record(sequence)
    }

    /// Whether the console has loaded all audit records that the cluster keeps.
    pub fn has_all_records(&self) -> bool {
        let stream_has_all = self.cluster.audit.keys().next().is_none_or(|first_sequence| *first_sequence <= 1);
        stream_has_all || matches!(self.older_records, OlderRecords::Read(_))
    }
}
