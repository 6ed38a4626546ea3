//! Distinguishes a batch that a power cut interrupted from damage to the log. Only an interrupted batch may be removed
//! without an error.
//!
//! A segment is filled with zeros before use and never reused, and a batch is written only after the previous one is on
//! the disk. So a power cut leaves zeros only in those sectors of the *last* batch that were not written. Anything else
//! is damage.

use crate::frame::{BATCH_START, EPOCH_FIELD, HEAD_LEN, KIND_AT, LENGTH_FIELD, SEQ_FIELD, read_length_field};
use crate::record::{KEEP, VOTE};
use crate::segment::is_zero;

const SECTOR: usize = 512;
/// The length of a record's head up to and including its sequence number, which is enough to recognize the head.
const HEAD_PREFIX_LEN: usize = SEQ_FIELD.end;
/// How many zero bytes in a row are taken to mean that the written data has ended. Ciphertext practically never
/// contains that many.
const ZERO_RUN_LEN: usize = 12;
/// An upper bound for the number of records in a batch. If bytes look like a record's head, but their sequence number
/// is at least this far ahead of the expected one, they are taken to be random ciphertext.
const BATCH_SEQS_MAX: u64 = 1 << 24;

/// What recovery has found after the last valid record in the log's newest segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// Only zeros follow, so the log ends here.
    Clean,
    /// A write that a crash has interrupted. The bytes up to the offset `end` have to be overwritten with zeros.
    Torn { end: usize },
    /// The bytes after the last valid record are corrupt in a way that an interrupted write cannot explain.
    Damaged,
}

/// The DEK epoch and the sequence number of the record that should follow the last valid one.
pub(crate) struct ExpectedRecord {
    pub(crate) epoch: u32,
    pub(crate) seq: u64,
}

/// Decides whether the bytes of a segment after its last valid record, from `start` on, are unused space, a write that
/// a power cut interrupted, or damage.
///
/// `decrypts_if_ending_at(end)` must return whether the bytes `start..end` decrypt as the expected record once their
/// length field is corrected.
pub(crate) fn classify_tail(
    bytes: &[u8],
    start: usize,
    expected: &ExpectedRecord,
    decrypts_if_ending_at: impl Fn(usize) -> bool,
) -> Tail {
    let tail = bytes.get(start..).unwrap_or_default();
    if is_zero(tail) {
        return Tail::Clean;
    }
    let trailing_zeros = tail.iter().rev().take_while(|byte| **byte == 0).count();
    let data_end = bytes.len() - trailing_zeros;

    // If a power cut interrupted this batch, at least one of its sectors must be unwritten. Look for one up to the last
    // nonzero byte, or up to the end of the first record according to its length field, whichever is further.
    let claimed_len = read_length_field(tail).map(|len| HEAD_LEN + len);
    let batch_end = match claimed_len {
        Some(len) => (start + len).max(data_end).min(bytes.len()),
        None => data_end,
    };
    if !has_missing_sector(bytes, start, batch_end) {
        return Tail::Damaged;
    }

    // Search the remaining bytes for the heads of other records. A head's sequence number may end with zero bytes, so
    // include a few bytes after the last nonzero one.
    let data = &bytes[start..(data_end + HEAD_PREFIX_LEN).min(bytes.len())];
    let reliable_len = if is_length_field_written(bytes, start) { claimed_len } else { None };
    if has_unexpected_record(data, reliable_len, expected) {
        return Tail::Damaged;
    }

    // A complete record with a damaged length field can look like an interrupted write. To rule that out, check whether
    // the bytes decrypt with a corrected length. The record may happen to end with a few zeros, so try each possible
    // end.
    let mut possible_ends = data_end..(data_end + ZERO_RUN_LEN).min(bytes.len());
    if is_sector_written(bytes, start) && possible_ends.any(decrypts_if_ending_at) {
        return Tail::Damaged;
    }
    Tail::Torn { end: data_end }
}

/// Returns the start of the sector after the one that contains `offset`.
fn next_sector(offset: usize) -> usize {
    (offset / SECTOR + 1) * SECTOR
}

/// Returns whether there is a nonzero byte between `offset` and the end of its sector.
fn is_sector_written(bytes: &[u8], offset: usize) -> bool {
    let sector_end = next_sector(offset).min(bytes.len());
    !is_zero(bytes.get(offset..sector_end).unwrap_or_default())
}

/// Returns whether the whole length field at `offset` reached the disk. The field can span two sectors, and would read
/// as a wrong length if only one of them was written.
fn is_length_field_written(bytes: &[u8], offset: usize) -> bool {
    let second_sector = next_sector(offset);
    let is_in_one_sector = offset + LENGTH_FIELD.end <= second_sector;
    is_sector_written(bytes, offset) && (is_in_one_sector || is_sector_written(bytes, second_sector))
}

/// Returns whether `from..to` contains a disk sector that an interrupted write has left out.
///
/// A sector counts as left out if its part within `from..to` is all zeros, and it either comes first or follows a
/// sector that is filled to its end. After a sector that ends in a run of zeros, further zeros are just unused space.
fn has_missing_sector(bytes: &[u8], from: usize, to: usize) -> bool {
    let mut offset = from;
    let mut is_data_expected = true;
    while offset < to {
        let end = next_sector(offset).min(to);
        let sector = &bytes[offset..end];
        if !is_zero(sector) {
            let last_bytes = &sector[sector.len().saturating_sub(ZERO_RUN_LEN)..];
            is_data_expected = !is_zero(last_bytes);
        } else if is_data_expected {
            return true;
        }
        offset = end;
    }
    false
}

/// Returns whether `data`, which starts with an invalid record, contains a record head that an interrupted write cannot
/// explain:
///
/// - The start of a later batch. A batch is written only after the previous one is durable.
/// - The very next record, at an offset other than `first_record_len`. That is the length that the invalid record
///   claims, so its length field was changed. With `None`, the length is unknown and this check is skipped.
fn has_unexpected_record(data: &[u8], first_record_len: Option<usize>, expected: &ExpectedRecord) -> bool {
    let epoch = expected.epoch.to_le_bytes();
    for (offset, head) in data.windows(HEAD_PREFIX_LEN).enumerate() {
        let kind = head[KIND_AT];
        let is_known_kind = (VOTE..=KEEP).contains(&(kind & !BATCH_START));
        if head[EPOCH_FIELD] != epoch || !is_known_kind {
            continue;
        }
        let Some(seq) = head[SEQ_FIELD].first_chunk() else { continue };

        // An earlier sequence number wraps around to a huge distance, which meets neither condition.
        let records_ahead = u64::from_le_bytes(*seq).wrapping_sub(expected.seq);
        let starts_later_batch = kind & BATCH_START != 0 && (1..BATCH_SEQS_MAX).contains(&records_ahead);
        let is_misplaced = records_ahead == 1 && first_record_len.is_some_and(|len| len != offset);
        if starts_later_batch || is_misplaced {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify(bytes: &[u8], at: usize) -> Tail {
        classify_tail(bytes, at, &ExpectedRecord { epoch: 1, seq: 5 }, |_| false)
    }

    fn start_of_batch(seq: u64) -> Vec<u8> {
        let mut head = vec![100, 0, 0, 0, BATCH_START | VOTE, 1, 0, 0, 0];
        head.extend_from_slice(&seq.to_le_bytes());
        head
    }

    #[test]
    fn zeros_after_the_last_record_are_a_clean_end() {
        assert_eq!(classify(&[0; 2048], 100), Tail::Clean);
        assert_eq!(classify(&[0; 2048], 2048), Tail::Clean);
    }

    #[test]
    fn a_missing_sector_in_the_last_batch_is_a_torn_write() {
        let mut bytes = vec![0; 4096];
        bytes[1024..1300].fill(7); // the batch starts at 600, and its first sector was not written
        assert_eq!(classify(&bytes, 600), Tail::Torn { end: 1300 });
    }

    #[test]
    fn a_length_field_with_a_part_in_a_missing_sector_does_not_place_the_next_record() {
        const LENGTH: u16 = 0x0364;
        let at = SECTOR - 1;
        let next = at + HEAD_LEN + usize::from(LENGTH);
        for missing in [0..SECTOR, SECTOR..2 * SECTOR] {
            let mut bytes = vec![0; 4096];
            bytes[at..next + 100].fill(7);
            bytes[at..at + SEQ_FIELD.end].copy_from_slice(&start_of_batch(5));
            bytes[at..at + 2].copy_from_slice(&LENGTH.to_le_bytes());
            bytes[next..next + SEQ_FIELD.end].copy_from_slice(&start_of_batch(6));
            bytes[next + KIND_AT] = VOTE;
            assert_eq!(classify(&bytes, at), Tail::Damaged);
            bytes[missing].fill(0);
            assert_eq!(classify(&bytes, at), Tail::Torn { end: next + 100 });
        }
    }

    #[test]
    fn an_invalid_record_without_a_missing_sector_is_damage() {
        let mut bytes = vec![0; 4096];
        bytes[600..617].copy_from_slice(&start_of_batch(5));
        bytes[617..600 + HEAD_LEN + 100].fill(7);
        assert_eq!(classify(&bytes, 600), Tail::Damaged);
    }

    #[test]
    fn a_missing_sector_before_a_later_batch_is_damage() {
        let mut bytes = vec![0; 4096];
        bytes[1100..1117].copy_from_slice(&start_of_batch(9));
        assert_eq!(classify(&bytes, 512), Tail::Damaged);
        bytes[1100..1117].copy_from_slice(&start_of_batch(5));
        assert_eq!(classify(&bytes, 512), Tail::Torn { end: 1110 });
    }

    #[test]
    fn a_length_field_that_includes_the_zeros_after_the_record_is_damage() {
        let mut bytes = vec![0; 4096];
        bytes[600..617].copy_from_slice(&start_of_batch(5));
        bytes[617..900].fill(7);
        bytes[601] = 8; // 2148 bytes instead of 100
        assert_eq!(classify(&bytes, 600), Tail::Damaged);
        bytes[617..1024].fill(7); // now the record seems to continue into the sector of zeros
        assert_eq!(classify(&bytes, 600), Tail::Torn { end: 1024 });
        let whole = classify_tail(&bytes, 600, &ExpectedRecord { epoch: 1, seq: 5 }, |end| end == 1024);
        assert_eq!(whole, Tail::Damaged);
        bytes[803..820].copy_from_slice(&start_of_batch(6));
        bytes[807] = VOTE; // the next record of the same batch, at another position than the length says
        assert_eq!(classify(&bytes, 600), Tail::Damaged);
    }
}
