//! Stores audit records in their encoding, many in one block of memory. That takes a third of the memory. There are
//! thousands of them, and they are rarely read.

use std::collections::VecDeque;
use std::sync::Arc;
use std::{fmt, mem};

use compact_str::CompactString;
use serde::de::{SeqAccess, Visitor};
use serde::ser::{SerializeSeq, SerializeTuple};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::encoding::encode;
use crate::model::audit::AuditRecord;

/// The most records in a block.
const BLOCK: usize = 64;

/// Oldest first. Encoded like a sequence of records. Copies share their blocks.
#[derive(Clone, Debug, Default)]
pub struct AuditRecords {
    /// All blocks but the first and the last are full, and none is empty.
    blocks: VecDeque<Arc<Block>>,
}

/// Consecutive records.
#[derive(Clone, Debug, Default)]
struct Block {
    bytes: Vec<u8>,
    /// Where each record ends.
    ends: Vec<usize>,
}

impl Block {
    fn record(&self, place: usize) -> Option<&[u8]> {
        let end = *self.ends.get(place)?;
        let start = place.checked_sub(1).map_or(0, |before| self.ends[before]);
        Some(&self.bytes[start..end])
    }

    fn push_back(&mut self, record: &impl Serialize) {
        self.bytes = encode(record, mem::take(&mut self.bytes));
        self.ends.push(self.bytes.len());
        if self.ends.len() == BLOCK {
            self.bytes.shrink_to_fit();
        }
    }

    fn push_front(&mut self, record: &AuditRecord) {
        let record = encode(record, Vec::new());
        self.bytes.splice(..0, record.iter().copied());
        self.ends.insert(0, 0);
        self.ends.iter_mut().for_each(|end| *end += record.len());
    }

    fn pop_back(&mut self) {
        self.ends.pop();
        self.bytes.truncate(self.ends.last().copied().unwrap_or(0));
    }

    fn pop_front(&mut self) {
        let length = self.ends.remove(0);
        self.bytes.drain(..length);
        self.ends.iter_mut().for_each(|end| *end -= length);
    }
}

impl AuditRecords {
    pub fn len(&self) -> usize {
        let outer = |block: Option<&Arc<Block>>| block.map_or(0, |block| block.ends.len());
        match self.blocks.len() {
            0 | 1 => outer(self.blocks.front()),
            blocks => outer(self.blocks.front()) + (blocks - 2) * BLOCK + outer(self.blocks.back()),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    fn encoded(&self, place: usize) -> Option<&[u8]> {
        let first = self.blocks.front()?;
        match place.checked_sub(first.ends.len()) {
            None => first.record(place),
            Some(after) => self.blocks.get(1 + after / BLOCK)?.record(after % BLOCK),
        }
    }

    pub fn get(&self, place: usize) -> Option<AuditRecord> {
        let encoded = self.encoded(place)?;
        Some(postcard::from_bytes(encoded).expect("only records are encoded here"))
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = AuditRecord> + ExactSizeIterator {
        (0..self.len()).map(|place| self.get(place).expect("a place below the length"))
    }

    pub(crate) fn push_back(&mut self, record: &AuditRecord) {
        self.add(record);
    }

    fn add(&mut self, record: &impl Serialize) {
        if self.blocks.back().is_none_or(|last| last.ends.len() == BLOCK) {
            self.blocks.push_back(Arc::default());
        }
        self.blocks.back_mut().map(Arc::make_mut).expect("just added").push_back(record);
    }

    pub(crate) fn push_front(&mut self, record: &AuditRecord) {
        if self.blocks.front().is_none_or(|first| first.ends.len() == BLOCK) {
            self.blocks.push_front(Arc::default());
        }
        self.blocks.front_mut().map(Arc::make_mut).expect("just added").push_front(record);
    }

    pub(crate) fn pop_front(&mut self) -> Option<AuditRecord> {
        let record = self.get(0)?;
        let first = Arc::make_mut(self.blocks.front_mut()?);
        first.pop_front();
        if first.ends.is_empty() {
            self.blocks.pop_front();
        }
        Some(record)
    }

    pub(crate) fn pop_back(&mut self) -> Option<AuditRecord> {
        let record = self.get(self.len().checked_sub(1)?)?;
        let last = Arc::make_mut(self.blocks.back_mut()?);
        last.pop_back();
        if last.ends.is_empty() {
            self.blocks.pop_back();
        }
        Some(record)
    }
}

/// Equal records may be in different blocks.
impl PartialEq for AuditRecords {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && (0..self.len()).all(|place| self.encoded(place) == other.encoded(place))
    }
}

impl Eq for AuditRecords {}

impl Serialize for AuditRecords {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut records = serializer.serialize_seq(Some(self.len()))?;
        (0..self.len())
            .filter_map(|place| self.encoded(place))
            .try_for_each(|record| records.serialize_element(&Encoded(record)))?;
        records.end()
    }
}

/// Has the encoding of an [`AuditRecord`]. Most of its texts need no memory of their own, so thousands are decoded
/// quickly.
#[derive(Serialize, Deserialize)]
struct Decoded {
    sequence: u64,
    index: u64,
    at_ms: i64,
    texts: [Text; 6],
    hashes: [[u8; 32]; 2],
}

#[derive(Serialize, Deserialize)]
struct Text(#[serde(deserialize_with = "crate::encoding::text::deserialize")] CompactString);

/// Writes the bytes as they are. A tuple has no length in the encoding.
struct Encoded<'a>(&'a [u8]);

impl Serialize for Encoded<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = serializer.serialize_tuple(self.0.len())?;
        self.0.iter().try_for_each(|byte| bytes.serialize_element(byte))?;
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
                while let Some(record) = sequence.next_element::<Decoded>()? {
                    records.add(&record);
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
        let records = &script.state.base.audit;
        let encoded = postcard::to_allocvec(&records.iter().collect::<Vec<_>>()).unwrap();
        assert_eq!(postcard::to_allocvec(records).unwrap(), encoded);
        assert_eq!(postcard::from_bytes::<AuditRecords>(&encoded).as_ref(), Ok(records));
    }

    #[test]
    fn records_are_added_and_removed_at_both_ends() {
        let mut script = Script::new();
        script.play(create("db"));
        let record = |sequence| AuditRecord { sequence, ..script.state.base.audit.get(0).unwrap() };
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
