//! Defines the records of the log: votes, entries, and truncate, purge and commit marks.

use std::sync::Arc;

/// A record of the log. The log does not interpret the bytes of votes, payloads and commit marks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Stores the node's Raft vote, replacing the previous one.
    Vote(Vec<u8>),
    /// Appends a Raft entry, whose index must be higher than all others. To replace an entry, truncate the log first.
    Entry { term: u64, index: u64, payload: Arc<[u8]> },
    /// Removes the entries from this index on.
    TruncateFrom(u64),
    /// Removes the entries up to and including this index, because a durable snapshot covers them.
    PurgeUpTo(Purged),
    /// Stores how far the log is known to be committed, replacing the previous mark.
    Committed(Vec<u8>),
}

/// How far the log has been purged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Purged {
    pub index: u64,
    /// The encoded Raft log id of the last purged entry. The log does not interpret it.
    pub id: Vec<u8>,
}

pub(crate) const VOTE: u8 = 1;
pub(crate) const ENTRY: u8 = 2;
pub(crate) const TRUNCATE: u8 = 3;
pub(crate) const PURGE: u8 = 4;
pub(crate) const COMMITTED: u8 = 5;
/// The kind of a "keep" record, which stores the number of the oldest segment that is still needed.
///
/// Callers never submit one. The log writes it when it switches to a new DEK, so that segments under the old DEK can be
/// removed.
pub(crate) const KEEP: u8 = 6;

/// The content of a decrypted record.
pub(crate) struct Decoded {
    /// The record that a caller of the log submitted. It is `None` for a record of the kind `KEEP`, which the log
    /// writes for its own use.
    pub(crate) record: Option<Record>,
    /// The number of the oldest segment that is still needed. Only records of the kinds `PURGE` and `KEEP` contain it.
    pub(crate) first_kept_segment: Option<u64>,
}

impl Record {
    pub(crate) fn kind(&self) -> u8 {
        match self {
            Self::Vote(_) => VOTE,
            Self::Entry { .. } => ENTRY,
            Self::TruncateFrom(_) => TRUNCATE,
            Self::PurgeUpTo(_) => PURGE,
            Self::Committed(_) => COMMITTED,
        }
    }

    /// Returns the length of the plaintext that [`Self::encode`] produces.
    pub(crate) fn plaintext_len(&self) -> usize {
        match self {
            Self::Vote(bytes) | Self::Committed(bytes) => bytes.len(),
            Self::Entry { payload, .. } => 2 * size_of::<u64>() + payload.len(), // term, index, payload
            Self::TruncateFrom(_) => size_of::<u64>(),
            Self::PurgeUpTo(purged) => 2 * size_of::<u64>() + purged.id.len(), // index, `first_kept_segment`, id
        }
    }

    /// Serializes the record, without encrypting it. `first_kept_segment`, the number of the oldest log segment that is
    /// still needed, is stored only in a `PurgeUpTo` record.
    pub(crate) fn encode(&self, first_kept_segment: u64) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.plaintext_len());
        match self {
            Self::Vote(bytes) | Self::Committed(bytes) => out.extend_from_slice(bytes),
            Self::Entry { term, index, payload } => {
                out.extend_from_slice(&term.to_le_bytes());
                out.extend_from_slice(&index.to_le_bytes());
                out.extend_from_slice(payload);
            }
            Self::TruncateFrom(index) => out.extend_from_slice(&index.to_le_bytes()),
            Self::PurgeUpTo(purged) => {
                out.extend_from_slice(&purged.index.to_le_bytes());
                out.extend_from_slice(&first_kept_segment.to_le_bytes());
                out.extend_from_slice(&purged.id);
            }
        }
        out
    }

    /// Decodes the plaintext of a record. Returns `None` if the kind is unknown, or the length is wrong for that kind.
    pub(crate) fn decode(kind: u8, plaintext: &[u8]) -> Option<Decoded> {
        // An entry is `term u64 | index u64 | payload`, and a purge is `index u64 | first_kept_segment u64 | id`.
        let record = match kind {
            VOTE => Self::Vote(plaintext.to_vec()),
            COMMITTED => Self::Committed(plaintext.to_vec()),
            ENTRY => Self::Entry {
                term: u64_at(plaintext, 0)?,
                index: u64_at(plaintext, 8)?,
                payload: plaintext.get(16..)?.into(),
            },
            TRUNCATE if plaintext.len() == 8 => Self::TruncateFrom(u64_at(plaintext, 0)?),
            PURGE => Self::PurgeUpTo(Purged { index: u64_at(plaintext, 0)?, id: plaintext.get(16..)?.to_vec() }),
            // The log writes this kind for its own use, so it has no `Record`. It contains only `first_kept_segment`.
            KEEP if plaintext.len() == 8 => {
                return Some(Decoded { record: None, first_kept_segment: u64_at(plaintext, 0) });
            }
            _ => return None,
        };
        let first_kept_segment = if kind == PURGE { u64_at(plaintext, 8) } else { None };
        Some(Decoded { record: Some(record), first_kept_segment })
    }
}

fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    let field = bytes.get(offset..)?.first_chunk()?;
    Some(u64::from_le_bytes(*field))
}

/// The latest vote, commit mark and purge, which together are called the marks. Every new segment starts with a copy of
/// them, so that they are not lost when older segments are removed.
#[derive(Default)]
pub(crate) struct Marks {
    pub(crate) vote: Option<Vec<u8>>,
    pub(crate) committed: Option<Vec<u8>>,
    pub(crate) purged: Option<Purged>,
    /// The number of the oldest segment that is still needed.
    pub(crate) first_kept_segment: u64,
}

impl Marks {
    /// If `record` is a Raft vote, a commit position or a purge, remembers it as the latest of its kind. A purge is
    /// ignored if the log is already purged further.
    pub(crate) fn apply(&mut self, record: &Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote.clone()),
            Record::Committed(committed) => self.committed = Some(committed.clone()),
            Record::PurgeUpTo(purged) => {
                if self.purged.as_ref().is_none_or(|previous| previous.index <= purged.index) {
                    self.purged = Some(purged.clone());
                }
            }
            Record::Entry { .. } | Record::TruncateFrom(_) => {}
        }
    }

    /// Records that the segments before number `segment` are no longer needed.
    pub(crate) fn release_segments_before(&mut self, segment: u64) {
        self.first_kept_segment = self.first_kept_segment.max(segment);
    }

    /// Returns the latest vote, purge and commit mark as records, so that they can be copied to the start of a new
    /// segment.
    pub(crate) fn records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        if let Some(vote) = &self.vote {
            records.push(Record::Vote(vote.clone()));
        }
        if let Some(purged) = &self.purged {
            records.push(Record::PurgeUpTo(purged.clone()));
        }
        if let Some(committed) = &self.committed {
            records.push(Record::Committed(committed.clone()));
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_decodes_to_what_was_encoded() {
        let records = [
            Record::Vote(vec![1, 2]),
            Record::Entry { term: 3, index: 4, payload: Arc::from(*b"payload") },
            Record::TruncateFrom(5),
            Record::PurgeUpTo(Purged { index: 6, id: vec![7] }),
            Record::Committed(vec![]),
        ];
        for record in records {
            let plaintext = record.encode(9);
            assert_eq!(plaintext.len(), record.plaintext_len());
            let read = Record::decode(record.kind(), &plaintext).expect("round trip");
            assert_eq!(read.first_kept_segment, matches!(record, Record::PurgeUpTo(_)).then_some(9));
            assert_eq!(read.record, Some(record));
        }
        let keep = Record::decode(KEEP, &9_u64.to_le_bytes()).expect("round trip");
        assert_eq!((keep.record, keep.first_kept_segment), (None, Some(9)));
    }

    #[test]
    fn short_or_unknown_plaintexts_are_refused() {
        for kind in 0..=255 {
            for len in 0..16 {
                let is_valid = matches!(kind, VOTE | COMMITTED) || (matches!(kind, TRUNCATE | KEEP) && len == 8);
                assert_eq!(Record::decode(kind, &vec![0; len]).is_some(), is_valid, "kind {kind}, {len} bytes");
            }
        }
    }
}
