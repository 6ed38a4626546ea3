//! Distinguishes a batch that a power cut interrupted from damage to the log. Only an interrupted batch may be removed
//! without an error.
//!
//! A segment is filled with zeros before use and never reused, and a batch is written only after the previous one is on
//! the disk. So a power cut leaves zeros only in those sectors of the *last* batch that were not written. Anything else
//! is damage.

use crate::frame::{BATCH_START, HEAD_LEN, claimed_len};
use crate::record::{KEEP, VOTE};
use crate::segment::is_zero;

const SECTOR: usize = 512;
/// More consecutive zeros than any record contains. Data that ends in so many zeros does not continue after them.
const RUN: usize = 12;
/// Bytes of a record's head up to the end of its length field.
const LENGTH_END: usize = 4;
/// Bytes of a record's head up to the end of its number.
const SEQ_END: usize = 17;
/// Far more records than one batch has.
const BATCH_SEQS_MAX: u64 = 1 << 24;

/// What follows the last valid record of the last segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// Only zeros.
    Clean,
    /// An unfinished batch. The bytes up to `end` have to be overwritten with zeros.
    Torn { end: usize },
    /// Data that was written completely once, and has changed since.
    Damaged,
}

/// The record that should have followed.
pub(crate) struct Expected {
    pub(crate) epoch: u32,
    pub(crate) seq: u64,
}

/// Classifies `bytes` from `at` on, where the expected record is missing or invalid.
///
/// `is_whole(end)` returns whether the bytes up to `end` are that record, with only its length field damaged.
pub(crate) fn classify_tail(bytes: &[u8], at: usize, expected: &Expected, is_whole: impl Fn(usize) -> bool) -> Tail {
    let rest = bytes.get(at..).unwrap_or_default();
    if is_zero(rest) {
        return Tail::Clean;
    }
    let end = at + rest.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let claimed_end = claimed_len(rest).map(|len| at + HEAD_LEN + len);
    let extent = claimed_end.map_or(end, |claimed| claimed.max(end)).min(bytes.len());
    let only_length_is_wrong = || {
        let first_sector_is_there = !is_zero(&bytes[at..next_sector(at).min(bytes.len())]);
        first_sector_is_there && (end..(end + RUN).min(bytes.len())).any(&is_whole)
    };
    // No record begins in the zeros after `end`.
    let written = &bytes[at..(end + SEQ_END).min(bytes.len())];
    let known_end = claimed_end.filter(|_| length_was_written(bytes, at));
    let torn = lost_a_sector(bytes, at, extent)
        && !contradicted(written, known_end.map(|known| known - at), expected)
        && !only_length_is_wrong();
    if torn { Tail::Torn { end } } else { Tail::Damaged }
}

fn next_sector(at: usize) -> usize {
    (at / SECTOR + 1) * SECTOR
}

/// Whether each sector that has a part of the length field at `at` was written. The field can lie in two sectors, and
/// one part alone reads as another length.
fn length_was_written(bytes: &[u8], at: usize) -> bool {
    let is_written = |from: usize| !is_zero(bytes.get(from..next_sector(from).min(bytes.len())).unwrap_or_default());
    let second = next_sector(at);
    is_written(at) && (at + LENGTH_END <= second || is_written(second))
}

/// Whether a sector in `from..to` was never written: its part is all zeros, and the data before reaches right up to it.
/// Zeros after the end of the data do not count, whatever a damaged length field says.
fn lost_a_sector(bytes: &[u8], from: usize, to: usize) -> bool {
    let mut at = from;
    let mut goes_on = true;
    while at < to {
        let end = next_sector(at).min(to);
        let share = &bytes[at..end];
        if is_zero(share) {
            if goes_on {
                return true;
            }
        } else {
            goes_on = !is_zero(&share[share.len().saturating_sub(RUN)..]);
        }
        at = end;
    }
    false
}

/// Whether `written` has the head of a record that cannot be there after an unfinished batch. This is a record of a
/// later batch, or the next record at another position than the length field says. A later batch is written only after
/// this one is on the disk.
fn contradicted(written: &[u8], claimed_end: Option<usize>, expected: &Expected) -> bool {
    let epoch = expected.epoch.to_le_bytes();
    written.windows(SEQ_END).enumerate().any(|(at, head)| {
        let kind = head[4];
        if head[5..9] != epoch || !(VOTE..=KEEP).contains(&(kind & !BATCH_START)) {
            return false;
        }
        let Some(seq) = head[9..].first_chunk().map(|seq| u64::from_le_bytes(*seq)) else {
            return false;
        };
        let ahead = seq.wrapping_sub(expected.seq);
        let later_batch = kind & BATCH_START != 0 && (1..BATCH_SEQS_MAX).contains(&ahead);
        let misplaced = ahead == 1 && claimed_end.is_some_and(|end| end != at);
        later_batch || misplaced
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(bytes: &[u8], at: usize) -> Tail {
        classify_tail(bytes, at, &Expected { epoch: 1, seq: 5 }, |_| false)
    }

    fn start_of_batch(seq: u64) -> Vec<u8> {
        let mut head = vec![100, 0, 0, 0, BATCH_START | VOTE, 1, 0, 0, 0];
        head.extend_from_slice(&seq.to_le_bytes());
        head
    }

    #[test]
    fn zeros_after_the_last_record_are_a_clean_end() {
        assert_eq!(judged(&[0; 2048], 100), Tail::Clean);
        assert_eq!(judged(&[0; 2048], 2048), Tail::Clean);
    }

    #[test]
    fn a_missing_sector_in_the_last_batch_is_a_torn_write() {
        let mut bytes = vec![0; 4096];
        bytes[1024..1300].fill(7); // the batch starts at 600, and its first sector was not written
        assert_eq!(judged(&bytes, 600), Tail::Torn { end: 1300 });
    }

    #[test]
    fn a_length_field_with_a_part_in_a_missing_sector_does_not_place_the_next_record() {
        const LENGTH: u16 = 0x0364;
        let at = SECTOR - 1;
        let next = at + HEAD_LEN + usize::from(LENGTH);
        for missing in [0..SECTOR, SECTOR..2 * SECTOR] {
            let mut bytes = vec![0; 4096];
            bytes[at..next + 100].fill(7);
            bytes[at..at + SEQ_END].copy_from_slice(&start_of_batch(5));
            bytes[at..at + 2].copy_from_slice(&LENGTH.to_le_bytes());
            bytes[next..next + SEQ_END].copy_from_slice(&start_of_batch(6));
            bytes[next + LENGTH_END] = VOTE;
            assert_eq!(judged(&bytes, at), Tail::Damaged);
            bytes[missing].fill(0);
            assert_eq!(judged(&bytes, at), Tail::Torn { end: next + 100 });
        }
    }

    #[test]
    fn an_invalid_record_without_a_missing_sector_is_damage() {
        let mut bytes = vec![0; 4096];
        bytes[600..617].copy_from_slice(&start_of_batch(5));
        bytes[617..600 + HEAD_LEN + 100].fill(7);
        assert_eq!(judged(&bytes, 600), Tail::Damaged);
    }

    #[test]
    fn a_missing_sector_before_a_later_batch_is_damage() {
        let mut bytes = vec![0; 4096];
        bytes[1100..1117].copy_from_slice(&start_of_batch(9));
        assert_eq!(judged(&bytes, 512), Tail::Damaged);
        bytes[1100..1117].copy_from_slice(&start_of_batch(5));
        assert_eq!(judged(&bytes, 512), Tail::Torn { end: 1110 });
    }

    #[test]
    fn a_length_field_that_includes_the_zeros_after_the_record_is_damage() {
        let mut bytes = vec![0; 4096];
        bytes[600..617].copy_from_slice(&start_of_batch(5));
        bytes[617..900].fill(7);
        bytes[601] = 8; // 2148 bytes instead of 100
        assert_eq!(judged(&bytes, 600), Tail::Damaged);
        bytes[617..1024].fill(7); // now the record seems to continue into the sector of zeros
        assert_eq!(judged(&bytes, 600), Tail::Torn { end: 1024 });
        let whole = classify_tail(&bytes, 600, &Expected { epoch: 1, seq: 5 }, |end| end == 1024);
        assert_eq!(whole, Tail::Damaged);
        bytes[803..820].copy_from_slice(&start_of_batch(6));
        bytes[807] = VOTE; // the next record of the same batch, at another position than the length says
        assert_eq!(judged(&bytes, 600), Tail::Damaged);
    }
}
