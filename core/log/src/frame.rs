//! Encrypts each record into a frame, which is the record's form on disk: an unencrypted head, the ciphertext and the
//! authentication tag.
//!
//! Each frame also depends on a chain of MACs over all earlier records, so that a record cannot be removed from the
//! middle of the log, or moved, without being noticed.

use std::ops::Range;

use wardroom_keys::{NONCE_LEN, Random, TAG_LEN};

use crate::Identity;
use crate::error::Damage;
use crate::segment::{Header, LOG_FORMAT, Segment};

// The layout of a frame's head: `len u32 | kind u8 | epoch u32 | seq u64 | nonce`. The nonce consists of a copy of the
// sequence number and 16 random bytes.
pub(crate) const LENGTH_FIELD: Range<usize> = 0..4;
pub(crate) const KIND_AT: usize = 4;
pub(crate) const EPOCH_FIELD: Range<usize> = 5..9;
pub(crate) const SEQ_FIELD: Range<usize> = 9..17;
const NONCE_AT: usize = 17;
const SEQ_IN_NONCE: Range<usize> = 17..25;

/// The length of a frame's head, which precedes the ciphertext.
pub(crate) const HEAD_LEN: usize = NONCE_AT + NONCE_LEN;
/// The number of bytes by which a frame is longer than its plaintext.
pub(crate) const FRAME_OVERHEAD: usize = HEAD_LEN + TAG_LEN;
/// The largest valid value of a frame's length field. It is checked before any memory is allocated.
pub(crate) const LEN_MAX: usize = 16 << 20;
/// The bit in a frame's `kind` byte that marks the first record of a batch.
///
/// Recovery uses it when it finds an invalid record. If another batch starts after that record, the cause cannot be an
/// interrupted last write, so the log is damaged.
pub(crate) const BATCH_START: u8 = 0x80;

/// A position in the chain of MACs that links all records of the log. The next record is encrypted and authenticated
/// with these values, so it is valid only at this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChainPosition {
    /// The sequence number of the last record. The next record gets `seq + 1`.
    pub(crate) seq: u64,
    pub(crate) chain: [u8; 32],
}

/// The result of decrypting a frame.
pub(crate) struct DecryptedFrame {
    pub(crate) kind: u8,
    pub(crate) plaintext: Vec<u8>,
    /// The length of the whole frame on disk.
    pub(crate) len: usize,
    /// The position in the log's MAC chain after this record, which is needed to decrypt the next one.
    pub(crate) mac_chain_end: ChainPosition,
}

/// Builds the part of the associated data that is the same for all records of a segment.
pub(crate) fn aad_prefix(identity: &Identity, header: &Header) -> Vec<u8> {
    let mut out = b"wardroom/log-record/v1".to_vec();
    out.extend_from_slice(&LOG_FORMAT.to_le_bytes());
    for id in [&identity.cluster, &identity.node] {
        out.extend_from_slice(&u32::try_from(id.len()).expect("ids are short").to_le_bytes());
        out.extend_from_slice(id.as_bytes());
    }
    out.extend_from_slice(&header.number.to_le_bytes());
    out.extend_from_slice(&header.id);
    out
}

/// Encrypts one record, appends its frame to `out`, and advances `mac_chain_end` past it.
pub(crate) fn encrypt(
    out: &mut Vec<u8>,
    segment: &Segment,
    mac_chain_end: &mut ChainPosition,
    kind: u8,
    plaintext: &[u8],
    random: &dyn Random,
) {
    let seq = mac_chain_end.seq + 1;
    let len = u32::try_from(plaintext.len() + TAG_LEN).expect("records are checked against LEN_MAX before");

    let mut head = [0; HEAD_LEN];
    head[LENGTH_FIELD].copy_from_slice(&len.to_le_bytes());
    head[KIND_AT] = kind;
    head[EPOCH_FIELD].copy_from_slice(&segment.epoch.to_le_bytes());
    head[SEQ_FIELD].copy_from_slice(&seq.to_le_bytes());
    // The nonce consists of the sequence number and 16 random bytes.
    head[SEQ_IN_NONCE].copy_from_slice(&seq.to_le_bytes());
    random.fill(&mut head[SEQ_IN_NONCE.end..]);

    let nonce = head[NONCE_AT..].first_chunk().expect("the head ends with the nonce");
    let encrypted = segment.cipher.encrypt(nonce, &aad(segment, &head, &mac_chain_end.chain), plaintext);
    let tag = &encrypted[plaintext.len()..];
    *mac_chain_end = ChainPosition { seq, chain: segment.cipher.chain(&mac_chain_end.chain, &head, tag) };
    out.extend_from_slice(&head);
    out.extend_from_slice(&encrypted);
}

/// Decrypts the frame at the start of `bytes`. Fails unless it is the record that directly follows `mac_chain_end`.
pub(crate) fn decrypt(
    bytes: &[u8],
    segment: &Segment,
    mac_chain_end: &ChainPosition,
) -> Result<DecryptedFrame, Damage> {
    let head: &[u8; HEAD_LEN] = bytes.first_chunk().ok_or(Damage::RecordIncomplete)?;
    let len = read_length_field(bytes).ok_or(Damage::RecordLength)?;
    let seq = mac_chain_end.seq + 1;

    let epoch_matches = head[EPOCH_FIELD] == segment.epoch.to_le_bytes();
    let seq_matches = head[SEQ_FIELD] == seq.to_le_bytes();
    let nonce_starts_with_seq = head[SEQ_IN_NONCE] == head[SEQ_FIELD];
    if !(epoch_matches && seq_matches && nonce_starts_with_seq) {
        return Err(Damage::RecordPosition);
    }

    let encrypted = bytes[HEAD_LEN..].get(..len).ok_or(Damage::RecordIncomplete)?;
    let nonce = head[NONCE_AT..].first_chunk().expect("the head ends with the nonce");
    let aad = aad(segment, head, &mac_chain_end.chain);
    let plaintext = segment.cipher.decrypt(nonce, &aad, encrypted).map_err(|_| Damage::RecordNotAuthentic)?;

    let tag = &encrypted[len - TAG_LEN..];
    let chain = segment.cipher.chain(&mac_chain_end.chain, head, tag);
    Ok(DecryptedFrame {
        kind: head[KIND_AT] & !BATCH_START,
        plaintext,
        len: HEAD_LEN + len,
        mac_chain_end: ChainPosition { seq, chain },
    })
}

/// Returns whether `bytes` are exactly one authentic record once the length field is set to match their size.
/// `mac_chain_end` is the position in the MAC chain after the previous record.
pub(crate) fn is_intact_except_length(bytes: &[u8], segment: &Segment, mac_chain_end: &ChainPosition) -> bool {
    let Some(len) = bytes.len().checked_sub(HEAD_LEN) else { return false };
    let Ok(len) = u32::try_from(len) else { return false };
    let mut repaired = bytes.to_vec();
    repaired[LENGTH_FIELD].copy_from_slice(&len.to_le_bytes());
    decrypt(&repaired, segment, mac_chain_end).is_ok()
}

/// Reads the length field of the frame at the start of `bytes`, which counts the bytes after the head. Returns `None`
/// if the field is incomplete or out of range.
pub(crate) fn read_length_field(bytes: &[u8]) -> Option<usize> {
    let field = u32::from_le_bytes(*bytes.first_chunk()?);
    let len = usize::try_from(field).ok()?;
    (TAG_LEN..=LEN_MAX).contains(&len).then_some(len)
}

/// Builds a record's associated data, which ties it to its segment, to its head and to the previous chain value.
fn aad(segment: &Segment, head: &[u8; HEAD_LEN], chain: &[u8; 32]) -> Vec<u8> {
    let mut out = Vec::with_capacity(segment.aad.len() + NONCE_AT + chain.len());
    out.extend_from_slice(&segment.aad);
    out.extend_from_slice(&head[..NONCE_AT]);
    out.extend_from_slice(chain);
    out
}

/// Refuses a record that is too large for a frame.
pub(crate) fn check_len(record: &crate::Record) -> Result<(), crate::LogError> {
    let bytes = record.plaintext_len() + TAG_LEN;
    if bytes > LEN_MAX { Err(crate::LogError::TooLarge { bytes }) } else { Ok(()) }
}
