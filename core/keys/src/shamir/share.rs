//! Reads and writes one share as text: `SWMSHARE-1-`, then 50 bytes in unpadded base64. These are 78 characters, which
//! fit on one printed line.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::cipher::{constant_time_eq, short_mac};
use crate::key::Key;
use crate::secret_bytes::SecretBytes;
use crate::unlock_key::encode_with_prefix;

const PREFIX: &str = "SWMSHARE-1-";
// The offsets of the fields of a `Share` in its binary form.
const SET_AT: usize = 0;
const EPOCH_AT: usize = 4;
const CHECK_AT: usize = 8;
const THRESHOLD_AT: usize = 12;
const NUMBER_AT: usize = 13;
const VALUE_AT: usize = 14;
/// The length of a share in bytes, without the checksum at its end.
const BODY_LEN: usize = 46;
const SHARE_LEN: usize = BODY_LEN + 4;
/// The number of base64 characters after the prefix.
const BASE64_LEN: usize = 67;

/// One share of an unlock key. It is secret like the key, because enough shares restore the key.
pub struct Share {
    /// A random id that all shares from one split of a key have in common. Only these shares can be combined.
    pub set: [u8; 4],
    /// The epoch of the unlock key.
    pub epoch: u32,
    /// Identifies the unlock key; see [`crate::UnlockKey::check`].
    pub check: [u8; 4],
    /// How many shares of the set restore the key.
    pub threshold: u8,
    /// The share's number in its set, starting at 1.
    pub number: u8,
    pub(super) value: Key,
}

/// Why a share was refused. The texts never contain the share, and say what to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ShareError {
    #[error("this is not an unlock key share: a share has 78 characters and starts with SWMSHARE-1-")]
    NotAShare,
    #[error("the share has a typo: its checksum does not match; compare it with the written copy")]
    Mistyped,
    #[error(
        "the share belongs to unlock key epoch {added}, but the earlier shares belong to epoch {existing}; use shares \
         of the same key, or start again with this share"
    )]
    OtherEpoch { existing: u32, added: u32 },
    #[error(
        "the share belongs to set {}, but the earlier shares belong to set {}: the key was split more than once, and \
         only shares of the same set can be combined",
        format_set_id(*.added), format_set_id(*.existing)
    )]
    OtherSet { existing: [u8; 4], added: [u8; 4] },
    #[error(
        "share {number} does not match the earlier shares in its key or number of shares; one of the shares is forged: \
         compare them with the written copies"
    )]
    Inconsistent { number: u8 },
    #[error(
        "share {number} was already entered with different content; one of the two is forged: compare them with the \
         written copies"
    )]
    ConflictingDuplicate { number: u8 },
}

/// Formats the id of a set of shares for error messages.
fn format_set_id(set: [u8; 4]) -> String {
    format!("{:08x}", u32::from_be_bytes(set))
}

impl Share {
    /// Reads the text form. Whitespace around it is ignored, because shares are typed and pasted.
    pub fn parse(text: &str) -> Result<Self, ShareError> {
        let base64_text = text.trim().strip_prefix(PREFIX).ok_or(ShareError::NotAShare)?;
        if base64_text.len() != BASE64_LEN {
            return Err(ShareError::NotAShare);
        }

        let mut bytes = Zeroizing::new([0; SHARE_LEN]);
        // A character that is not valid in base64 counts as a typo, too.
        let Ok(SHARE_LEN) = STANDARD_NO_PAD.decode_slice(base64_text, bytes.as_mut()) else {
            return Err(ShareError::Mistyped);
        };
        let (body, stored_checksum) = bytes.split_at(BODY_LEN);
        if !constant_time_eq(&checksum(body), stored_checksum) {
            return Err(ShareError::Mistyped);
        }

        let threshold = body[THRESHOLD_AT];
        let number = body[NUMBER_AT];
        if threshold < 2 || number == 0 {
            // The checksum is correct, but `split` never creates such a share.
            return Err(ShareError::NotAShare);
        }
        Ok(Self {
            set: four_bytes_at(body, SET_AT),
            epoch: u32::from_le_bytes(four_bytes_at(body, EPOCH_AT)),
            check: four_bytes_at(body, CHECK_AT),
            threshold,
            number,
            value: Key::init_with(|value| value.copy_from_slice(&body[VALUE_AT..])),
        })
    }

    /// Formats the share as UTF-8 text. Show it only to the person who will keep it, and then drop it.
    pub fn text(&self) -> SecretBytes {
        let mut bytes = Zeroizing::new([0; SHARE_LEN]);
        bytes[SET_AT..EPOCH_AT].copy_from_slice(&self.set);
        bytes[EPOCH_AT..CHECK_AT].copy_from_slice(&self.epoch.to_le_bytes());
        bytes[CHECK_AT..THRESHOLD_AT].copy_from_slice(&self.check);
        bytes[THRESHOLD_AT] = self.threshold;
        bytes[NUMBER_AT] = self.number;
        bytes[VALUE_AT..BODY_LEN].copy_from_slice(self.value.bytes());
        let body_checksum = checksum(&bytes[..BODY_LEN]);
        bytes[BODY_LEN..].copy_from_slice(&body_checksum);
        encode_with_prefix(PREFIX, bytes.as_ref())
    }
}

fn four_bytes_at(body: &[u8], offset: usize) -> [u8; 4] {
    [body[offset], body[offset + 1], body[offset + 2], body[offset + 3]]
}

/// Computes a share's checksum. It detects typos but not forgery, because anybody can compute it.
fn checksum(body: &[u8]) -> [u8; 4] {
    short_mac(b"wardroom/share/v1", body)
}
