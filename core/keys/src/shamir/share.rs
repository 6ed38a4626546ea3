//! Reads and writes one share as text: `SWMSHARE-1-`, then 50 bytes in unpadded base64. These are 78 characters, which
//! fit on one line of a letter.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::cipher::{same, short_mac};
use crate::key::Key;
use crate::secret_bytes::SecretBytes;
use crate::unlock_key::text_form;

const PREFIX: &str = "SWMSHARE-1-";
/// `set 4 | KEK epoch u32 | check(KEK) 4 | threshold u8 | number u8 | value 32`, then the checksum.
const BODY_LEN: usize = 46;
const SHARE_LEN: usize = BODY_LEN + 4;
const DIGITS: usize = 67;

/// One share of an unlock key. It is secret like the key, because enough shares restore the key.
pub struct Share {
    /// A random id for each time that a key is split. Only shares of the same set can be combined.
    pub set: [u8; 4],
    /// The epoch of the unlock key.
    pub epoch: u32,
    /// Identifies the unlock key; see [`crate::UnlockKey::check`].
    pub check: [u8; 4],
    /// How many shares of the set restore the key.
    pub threshold: u8,
    /// The share's number in its set, from 1.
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
        "the share belongs to unlock key epoch {given}, but the earlier shares belong to epoch {held}; use shares of \
         the same key, or start again with this share"
    )]
    OtherEpoch { held: u32, given: u32 },
    #[error(
        "the share belongs to set {}, but the earlier shares belong to set {}: the key was split more than once, and \
         only shares of the same set can be combined",
        set_text(*.given), set_text(*.held)
    )]
    OtherSet { held: [u8; 4], given: [u8; 4] },
    #[error(
        "share {number} does not match the earlier shares in its key or number of shares; one of the shares is forged: \
         compare them with the written copies"
    )]
    Disagrees { number: u8 },
    #[error(
        "share {number} was already entered with different content; one of the two is forged: compare them with the \
         written copies"
    )]
    GivenOtherwise { number: u8 },
}

/// A set's id in the form that users see.
fn set_text(set: [u8; 4]) -> String {
    format!("{:08x}", u32::from_be_bytes(set))
}

impl Share {
    /// Reads the text form. Whitespace around it is ignored, because shares are typed and pasted.
    pub fn parse(text: &str) -> Result<Self, ShareError> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(ShareError::NotAShare)?;
        if digits.len() != DIGITS {
            return Err(ShareError::NotAShare);
        }
        let mut bytes = Zeroizing::new([0; SHARE_LEN]);
        // Characters that base64 does not have count as typing errors, too.
        match STANDARD_NO_PAD.decode_slice(digits, bytes.as_mut()) {
            Ok(SHARE_LEN) => {}
            _ => return Err(ShareError::Mistyped),
        }
        let (body, sum) = bytes.split_at(BODY_LEN);
        if !same(&checksum(body), sum) {
            return Err(ShareError::Mistyped);
        }
        let field = |at: usize| [body[at], body[at + 1], body[at + 2], body[at + 3]];
        let threshold = body[12];
        let number = body[13];
        if threshold < 2 || number == 0 {
            return Err(ShareError::NotAShare); // intact, but `split` creates no such share
        }
        Ok(Self {
            set: field(0),
            epoch: u32::from_le_bytes(field(4)),
            check: field(8),
            threshold,
            number,
            value: Key::filled(|value| value.copy_from_slice(&body[14..])),
        })
    }

    /// The text form, in UTF-8. Show it to the one person who will keep it, and drop it.
    pub fn text(&self) -> SecretBytes {
        let mut bytes = Zeroizing::new([0; SHARE_LEN]);
        bytes[..4].copy_from_slice(&self.set);
        bytes[4..8].copy_from_slice(&self.epoch.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.check);
        bytes[12] = self.threshold;
        bytes[13] = self.number;
        bytes[14..BODY_LEN].copy_from_slice(self.value.bytes());
        let sum = checksum(&bytes[..BODY_LEN]);
        bytes[BODY_LEN..].copy_from_slice(&sum);
        text_form(PREFIX, bytes.as_ref())
    }
}

/// Detects typing errors but no forgery, because everybody can compute it.
fn checksum(body: &[u8]) -> [u8; 4] {
    short_mac(b"wardroom/share/v1", body)
}
