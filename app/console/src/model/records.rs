//! Keeps the audit records that are older than those of the watch stream, and gives access to all of them.

use wardroom_api::v1::AuditRecord;

use super::{Model, group_name};
use crate::effect::RequestId;

#[derive(Debug, Default)]
pub enum OlderRecords {
    #[default]
    NotRead,
    Reading(RequestId),
    Read(ReadRecords),
    /// With the cause.
    Failed(String),
}

#[derive(Debug)]
pub struct ReadRecords {
    /// Oldest first: the earlier changes by operators, which have gaps, and then the chain.
    records: Vec<AuditRecord>,
    /// The number of the earlier changes.
    pub earlier: usize,
    /// The first record that does not contain the hash of the one before it.
    pub broken: Option<u64>,
}

impl ReadRecords {
    /// Keeps the records before the first one of the stream.
    pub fn new(mut records: Vec<AuditRecord>, first_of_stream: Option<&AuditRecord>) -> Self {
        records.retain(|record| first_of_stream.is_none_or(|first| record.sequence < first.sequence));
        records.sort_by_key(|record| record.sequence);
        let pairs = || records.iter().zip(records.iter().skip(1).chain(first_of_stream));
        let is_next = |(older, newer): &(&AuditRecord, &AuditRecord)| older.sequence + 1 == newer.sequence;
        let broken = pairs().filter(is_next).find(|(older, newer)| older.hash != newer.previous);
        let broken = broken.map(|(_, newer)| newer.sequence);
        let last_gap = pairs().enumerate().filter(|(_, pair)| !is_next(pair)).last();
        let earlier = last_gap.map_or(0, |(at, _)| at + 1);
        Self { records, earlier, broken }
    }
}

impl Model {
    fn older(&self) -> &[AuditRecord] {
        match &self.older_records {
            OlderRecords::Read(read) => &read.records,
            _ => &[],
        }
    }

    /// The audit records that the console has, oldest first.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = &AuditRecord> {
        self.older().iter().chain(self.cluster.audit.values())
    }

    pub fn record_count(&self) -> usize {
        self.older().len() + self.cluster.audit.len()
    }

    pub fn record(&self, sequence: u64) -> Option<&AuditRecord> {
        let older = || self.older().get(self.older().binary_search_by_key(&sequence, |record| record.sequence).ok()?);
        self.cluster.audit.get(&sequence).or_else(older)
    }

    /// The record of a row. For a burst, its oldest record.
    pub fn record_of(&self, key: &str) -> Option<&AuditRecord> {
        self.record(group_name(key).unwrap_or(key).parse().ok()?)
    }

    /// Whether the console has every record that the cluster keeps.
    pub fn has_all_records(&self) -> bool {
        matches!(self.older_records, OlderRecords::Read(_))
            || self.cluster.audit.keys().next().is_none_or(|it| *it <= 1)
    }
}
