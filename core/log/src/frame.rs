//! Encrypts each record, and chains it to all records before it.

use wardroom_keys::{NONCE_LEN, Random, TAG_LEN};

use crate::Identity;
use crate::error::Damage;
use crate::segment::{Header, LOG_FORMAT, Segment};

/// `len u32 | kind u8 | epoch u32 | seq u64`: the part of the head that the associated data covers.
const BOUND_LEN: usize = 17;
/// Bytes before the ciphertext.
pub(crate) const HEAD_LEN: usize = BOUND_LEN + NONCE_LEN;
/// Bytes that a record takes beside its plaintext.
pub(crate) const OVERHEAD: usize = HEAD_LEN + TAG_LEN;
/// Largest `len`, checked before any memory is allocated.
pub(crate) const LEN_MAX: usize = 16 << 20;
/// Set in `kind` of the first record of each batch, to distinguish an unfinished last batch from earlier damage.
pub(crate) const BATCH_START: u8 = 0x80;

/// The end of a chain, which the next record must continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChainPosition {
    /// The number of the last record; the next one has `seq + 1`.
    pub(crate) seq: u64,
    pub(crate) chain: [u8; 32],
}

/// A record as it was read.
pub(crate) struct Framed {
    pub(crate) kind: u8,
    pub(crate) plain: Vec<u8>,
    /// Bytes of the whole frame.
    pub(crate) len: usize,
    pub(crate) link: ChainPosition,
}

/// The start of every record's associated data: domain, format and the segment's identity.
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

/// Appends one encrypted record to `out`, and updates `link`.
pub(crate) fn encrypt(
    out: &mut Vec<u8>,
    segment: &Segment,
    link: &mut ChainPosition,
    kind: u8,
    plain: &[u8],
    random: &dyn Random,
) {
    let seq = link.seq + 1;
    let len = u32::try_from(plain.len() + TAG_LEN).expect("records are checked against LEN_MAX before");
    let mut head = [0; HEAD_LEN];
    head[..4].copy_from_slice(&len.to_le_bytes());
    head[4] = kind;
    head[5..9].copy_from_slice(&segment.epoch.to_le_bytes());
    head[9..17].copy_from_slice(&seq.to_le_bytes());
    head[17..25].copy_from_slice(&seq.to_le_bytes());
    random.fill(&mut head[25..]);
    let nonce = head[BOUND_LEN..].first_chunk().expect("the head ends with the nonce");
    let encrypted = segment.cipher.encrypt(nonce, &aad(segment, &head, &link.chain), plain);
    let tag = &encrypted[plain.len()..];
    *link = ChainPosition { seq, chain: segment.cipher.chain(&link.chain, &head, tag) };
    out.extend_from_slice(&head);
    out.extend_from_slice(&encrypted);
}

/// Decrypts the record at the start of `bytes`, which must be the one that follows `link`.
pub(crate) fn open(bytes: &[u8], segment: &Segment, link: &ChainPosition) -> Result<Framed, Damage> {
    let head: &[u8; HEAD_LEN] = bytes.first_chunk().ok_or(Damage::RecordIncomplete)?;
    let len = claimed_len(bytes).ok_or(Damage::RecordLength)?;
    let seq = link.seq + 1;
    if head[5..9] != segment.epoch.to_le_bytes() || head[9..17] != seq.to_le_bytes() || head[17..25] != head[9..17] {
        return Err(Damage::RecordPosition);
    }
    let encrypted = bytes[HEAD_LEN..].get(..len).ok_or(Damage::RecordIncomplete)?;
    let nonce = head[BOUND_LEN..].first_chunk().expect("the head ends with the nonce");
    let plain = segment.cipher.open(nonce, &aad(segment, head, &link.chain), encrypted);
    let plain = plain.map_err(|_| Damage::RecordNotAuthentic)?;
    let chain = segment.cipher.chain(&link.chain, head, &encrypted[len - TAG_LEN..]);
    Ok(Framed { kind: head[4] & !BATCH_START, plain, len: HEAD_LEN + len, link: ChainPosition { seq, chain } })
}

/// Whether `bytes` are the record that follows `link`, and only its length field is damaged.
pub(crate) fn is_whole(bytes: &[u8], segment: &Segment, link: &ChainPosition) -> bool {
    let Some(len) = bytes.len().checked_sub(HEAD_LEN).and_then(|len| u32::try_from(len).ok()) else {
        return false;
    };
    let mut mended = bytes.to_vec();
    mended[..4].copy_from_slice(&len.to_le_bytes());
    open(&mended, segment, link).is_ok()
}

/// The number of bytes after the head, by the length field of the record at the start of `bytes`. Returns `None` if
/// that length is invalid.
pub(crate) fn claimed_len(bytes: &[u8]) -> Option<usize> {
    let len = usize::try_from(u32::from_le_bytes(*bytes.first_chunk()?)).ok()?;
    (TAG_LEN..=LEN_MAX).contains(&len).then_some(len)
}

fn aad(segment: &Segment, head: &[u8; HEAD_LEN], chain: &[u8; 32]) -> Vec<u8> {
    let mut out = Vec::with_capacity(segment.aad.len() + BOUND_LEN + 32);
    out.extend_from_slice(&segment.aad);
    out.extend_from_slice(&head[..BOUND_LEN]);
    out.extend_from_slice(chain);
    out
}

/// Refuses a record that is too large for a frame.
pub(crate) fn check_len(record: &crate::Record) -> Result<(), crate::LogError> {
    let bytes = record.plain_len() + TAG_LEN;
    if bytes > LEN_MAX { Err(crate::LogError::TooLarge { bytes }) } else { Ok(()) }
}
