//! Stores audit records in encoded form, in blocks of consecutive records. There are thousands of them and they are
//! rarely read, and this form needs only a third of the memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::{fmt, mem};

use compact_str::CompactString;
use serde::de::{SeqAccess, Visitor};
use serde::ser::{SerializeSeq, SerializeTuple};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::encoding::encode;
use crate::model::audit::AuditRecord;

/// The maximum number of records in a block.
const BLOCK_CAPACITY: usize = 64;

/// A queue of audit records, oldest first. It is encoded like a `Vec` of records, and clones share their blocks.
#[derive(Clone, Debug, Default)]
pub struct AuditRecords {
    /// The records, in blocks of up to `BLOCK_CAPACITY`. Only the first and the last block can be partly filled, and no
    /// block is empty.
    blocks: VecDeque<Arc<Block>>,
}

/// Consecutive audit records in encoded form, stored back to back in one buffer.
#[derive(Clone, Debug, Default)]
struct Block {
    bytes: Vec<u8>,
    /// The offset in `bytes` at which each record ends.
    end_offsets: Vec<usize>,
}

impl Block {
    fn len(&self) -> usize {
        self.end_offsets.len()
    }

    fn is_full(&self) -> bool {
        self.len() == BLOCK_CAPACITY
    }

    /// The encoding of the record at this position in the block.
    fn record(&self, position: usize) -> Option<&[u8]> {
        let end = *self.end_offsets.get(position)?;
        let start = if position == 0 { 0 } else { self.end_offsets[position - 1] };
        Some(&self.bytes[start..end])
    }

    fn push_back(&mut self, record: &impl Serialize) {
        self.bytes = encode(record, mem::take(&mut self.bytes));
        self.end_offsets.push(self.bytes.len());
        if self.is_full() {
            self.bytes.shrink_to_fit();
        }
    }

    fn push_front(&mut self, record: &AuditRecord) {
        let record = encode(record, Vec::new());
        self.bytes.splice(..0, record.iter().copied());
        // The new record starts out as an empty one. Then every end, including its own, moves by its length.
        self.end_offsets.insert(0, 0);
        for end in &mut self.end_offsets {
            *end += record.len();
        }
    }

    fn pop_back(&mut self) {
        self.end_offsets.pop();
        self.bytes.truncate(self.end_offsets.last().copied().unwrap_or(0));
    }

    fn pop_front(&mut self) {
        let length = self.end_offsets.remove(0);
        self.bytes.drain(..length);
        for end in &mut self.end_offsets {
            *end -= length;
        }
    }
}

impl AuditRecords {
    pub fn len(&self) -> usize {
        match self.blocks.len() {
            0 => 0,
            1 => self.blocks[0].len(),
            // The blocks between the first and the last are full.
            count => self.blocks[0].len() + (count - 2) * BLOCK_CAPACITY + self.blocks[count - 1].len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// The encoding of the record at this position, where 0 is the oldest.
    fn encoded(&self, position: usize) -> Option<&[u8]> {
        let first_block = self.blocks.front()?;
        if position < first_block.len() {
            return first_block.record(position);
        }
        // All blocks between the first and the last are full.
        let offset = position - first_block.len();
        self.blocks.get(1 + offset / BLOCK_CAPACITY)?.record(offset % BLOCK_CAPACITY)
    }

    /// Decodes the record at this position, where 0 is the oldest.
    pub fn get(&self, position: usize) -> Option<AuditRecord> {
        let encoded = self.encoded(position)?;
        Some(postcard::from_bytes(encoded).expect("only records are encoded here"))
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = AuditRecord> + ExactSizeIterator {
        (0..self.len()).map(|position| self.get(position).expect("a place below the length"))
    }

    pub(crate) fn push_back(&mut self, record: &AuditRecord) {
        self.append(record);
    }

    /// Appends a record of any type that has the same encoding as [`AuditRecord`].
    fn append(&mut self, record: &impl Serialize) {
        if self.blocks.back().is_none_or(|last| last.is_full()) {
            self.blocks.push_back(Arc::default());
        }
        let last = self.blocks.back_mut().expect("just added");
        Arc::make_mut(last).push_back(record);
    }

    pub(crate) fn push_front(&mut self, record: &AuditRecord) {
        if self.blocks.front().is_none_or(|first| first.is_full()) {
            self.blocks.push_front(Arc::default());
        }
        let first = self.blocks.front_mut().expect("just added");
        Arc::make_mut(first).push_front(record);
    }

    pub(crate) fn pop_front(&mut self) -> Option<AuditRecord> {
        let record = self.get(0)?;
        let first = Arc::make_mut(self.blocks.front_mut()?);
        first.pop_front();
        if first.end_offsets.is_empty() {
            self.blocks.pop_front();
        }
        Some(record)
    }

    pub(crate) fn pop_back(&mut self) -> Option<AuditRecord> {
        let record = self.get(self.len().checked_sub(1)?)?;
        let last = Arc::make_mut(self.blocks.back_mut()?);
        last.pop_back();
        if last.end_offsets.is_empty() {
            self.blocks.pop_back();
        }
        Some(record)
    }
}

/// Compares record by record, because equal queues may be divided into blocks differently.
impl PartialEq for AuditRecords {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && (0..self.len()).all(|position| self.encoded(position) == other.encoded(position))
    }
}

impl Eq for AuditRecords {}

impl Serialize for AuditRecords {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut records = serializer.serialize_seq(Some(self.len()))?;
        for record in (0..self.len()).filter_map(|position| self.encoded(position)) {
            records.serialize_element(&UnprefixedBytes(record))?;
        }
        records.end()
    }
}

/// A type with the same encoding as [`AuditRecord`] that stores short strings inline. It is used to read thousands of
/// records from a snapshot with few allocations.
#[derive(Serialize, Deserialize)]
struct CompactRecord {
    sequence: u64,
    index: u64,
    at_ms: i64,
    /// The `AuditRecord` fields `actor`, `from`, `action`, `object`, `outcome` and `detail`, in that order.
    texts: [Text; 6],
    /// The `AuditRecord` fields `previous` and `hash`, in that order.
    hashes: [[u8; 32]; 2],
}

#[derive(Serialize, Deserialize)]
struct Text(#[serde(deserialize_with = "crate::encoding::text::deserialize")] CompactString);

/// Bytes that are written unchanged. They are serialized as a tuple, because postcard writes no length for a tuple.
struct UnprefixedBytes<'a>(&'a [u8]);

impl Serialize for UnprefixedBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = serializer.serialize_tuple(self.0.len())?;
        for byte in self.0 {
            bytes.serialize_element(byte)?;
        }
        bytes.end()
    }
}

impl<'de> Deserialize<'de> for AuditRecords {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Records;

        impl<'de> Visitor<'de> for Records {
            type Value = AuditRecords;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a sequence of audit records")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<AuditRecords, A::Error> {
                let mut records = AuditRecords::default();
                while let Some(record) = sequence.next_element::<CompactRecord>()? {
                    records.append(&record);
                }
                Ok(records)
            }
        }

        deserializer.deserialize_seq(Records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Script, create};

    #[test]
    fn the_encoding_is_that_of_a_sequence() {
        let mut script = Script::new();
        script.play(create("db"));
        let records = &script.state.monitoring.audit;
        let encoded = postcard::to_allocvec(&records.iter().collect::<Vec<_>>()).unwrap();
        assert_eq!(postcard::to_allocvec(records).unwrap(), encoded);
        assert_eq!(postcard::from_bytes::<AuditRecords>(&encoded).as_ref(), Ok(records));
    }

    #[test]
    fn records_are_added_and_removed_at_both_ends() {
        let mut script = Script::new();
        script.play(create("db"));
        let record = |sequence| AuditRecord { sequence, ..script.state.monitoring.audit.get(0).unwrap() };
        let mut records = AuditRecords::default();
        let mut expected = VecDeque::new();
        let mut change = |kind: u64, sequence: u64| {
            match kind {
                0 => {
                    records.push_back(&record(sequence));
                    expected.push_back(sequence);
                }
                1 => {
                    records.push_front(&record(sequence));
                    expected.push_front(sequence);
                }
                2 => assert_eq!(records.pop_front().map(|record| record.sequence), expected.pop_front()),
                _ => assert_eq!(records.pop_back().map(|record| record.sequence), expected.pop_back()),
            }
            assert!(records.iter().map(|record| record.sequence).eq(expected.iter().copied()), "{kind} {sequence}");
            assert_eq!((records.len(), records.is_empty()), (expected.len(), expected.is_empty()));
        };
        // Grows and shrinks at each end in turn, over more than two blocks.
        for (kind, times) in [(0, 150), (2, 70), (1, 100), (3, 120), (0, 90), (2, 149), (3, 5), (1, 65), (2, 80)] {
            (0..times).for_each(|time| change(kind, time));
        }
    }
}
