//! Creates and parses join tokens, in the same format as Docker's. A token contains the hash of the cluster's root
//! certificate and a secret.
//!
//! The text is `SWMTKN-1-`, the root's SHA-256 as 50 base-36 digits, a `-`, and 16 random bytes as 25 base-36 digits.

use std::fmt;

use sha2::{Digest, Sha256};
use wardroom_keys::{Random, SecretBytes, hex};
use zeroize::Zeroizing;

pub(crate) const JOIN_PREFIX: &[u8] = b"SWMTKN-1-";
const PIN_BYTES: usize = 32;
/// The number of base-36 digits for the root certificate's SHA-256 hash: 36^50 is the first power of 36 above 2^256.
const PIN_DIGITS: usize = 50;
const SECRET_BYTES: usize = 16;
/// The number of base-36 digits that a secret needs: 36^25 is the first power above 2^128.
const SECRET_DIGITS: usize = 25;
/// Length of the text after [`JOIN_PREFIX`].
pub(crate) const TAIL_BYTES: usize = PIN_DIGITS + 1 + SECRET_DIGITS;
const TEXT_BYTES: usize = JOIN_PREFIX.len() + TAIL_BYTES;
const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
/// A prefix that is hashed with a token's secret, so that its digest differs from digests made for other purposes.
const DIGEST_DOMAIN: &[u8] = b"wardroom/join-token/v1";

/// The SHA-256 of a root certificate, which tells a joining machine which root to trust. It is not secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RootPin([u8; PIN_BYTES]);

impl RootPin {
    pub fn from_root(root_der: &[u8]) -> Self {
        Self(Sha256::digest(root_der).into())
    }

    pub fn matches_root(&self, root_der: &[u8]) -> bool {
        *self == Self::from_root(root_der)
    }
}

/// Formats the pin in hex, which gives the same text as [`crate::Root::fingerprint`].
impl fmt::Display for RootPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

/// The text is not a join token, or a secret has the wrong length. The error does not contain the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid join token: copy the whole token that `wardroom swarm join-token` shows, starting with `SWMTKN-1-`")]
pub struct TokenError;

/// A token with which a machine can join the cluster. Anybody who has it can join, so it implements neither `Debug` nor
/// `Clone`, and is wiped on drop.
pub struct JoinToken {
    pin: RootPin,
    secret: SecretBytes,
}

impl JoinToken {
    /// Creates a token with a new random secret for the cluster with the given root certificate.
    pub fn create(root_der: &[u8], random: &dyn Random) -> Self {
        let mut secret = vec![0; SECRET_BYTES];
        random.fill(&mut secret);
        Self { pin: RootPin::from_root(root_der), secret: SecretBytes::new(secret) }
    }

    /// Rebuilds a token from the cluster's root certificate and the token's secret, which must have 16 bytes.
    pub fn from_parts(root_der: &[u8], secret: SecretBytes) -> Result<Self, TokenError> {
        if secret.len() != SECRET_BYTES {
            return Err(TokenError);
        }
        Ok(Self { pin: RootPin::from_root(root_der), secret })
    }

    /// Parses the text form. Ignores white space around it, because tokens are typed and pasted.
    pub fn parse(text: &[u8]) -> Result<Self, TokenError> {
        let tail = text.trim_ascii().strip_prefix(JOIN_PREFIX).ok_or(TokenError)?;
        let (pin_digits, after_pin) = tail.split_at_checked(PIN_DIGITS).ok_or(TokenError)?;
        let secret_digits = after_pin.strip_prefix(b"-").ok_or(TokenError)?;
        if secret_digits.len() != SECRET_DIGITS {
            return Err(TokenError);
        }

        let mut pin_bytes = [0; PIN_BYTES];
        from_base36(pin_digits, &mut pin_bytes)?;
        let mut secret_bytes = Zeroizing::new(vec![0; SECRET_BYTES]);
        from_base36(secret_digits, &mut secret_bytes)?;
        Ok(Self { pin: RootPin(pin_bytes), secret: SecretBytes::new(std::mem::take(&mut *secret_bytes)) })
    }

    /// Formats the token as ASCII text. Anybody who has the text can join, so show it only to operators who may add
    /// machines, and drop it soon.
    pub fn text(&self) -> SecretBytes {
        // Allocate the full size at once. A vector that grows leaves unwiped copies of the token in freed memory.
        let mut text = vec![0; TEXT_BYTES];
        let (prefix, tail) = text.split_at_mut(JOIN_PREFIX.len());
        prefix.copy_from_slice(JOIN_PREFIX);
        to_base36(&self.pin.0, &mut tail[..PIN_DIGITS]);
        tail[PIN_DIGITS] = b'-';
        to_base36(self.secret.expose(), &mut tail[PIN_DIGITS + 1..]);
        SecretBytes::new(text)
    }

    /// Returns the hash of the cluster's root certificate. Before the token is sent to a manager, the manager's
    /// certificate chain must be verified against this root.
    pub fn pin(&self) -> RootPin {
        self.pin
    }

    /// Returns the token's 16 secret bytes. The cluster stores them encrypted, and rebuilds the token from them with
    /// [`Self::from_parts`].
    pub fn secret(&self) -> &SecretBytes {
        &self.secret
    }

    /// Returns the digest by which the cluster recognizes this token. It depends only on the secret, not on the root,
    /// and does not reveal the secret.
    pub fn digest(&self) -> [u8; 32] {
        let mut digest = Sha256::new();
        digest.update(DIGEST_DOMAIN);
        digest.update(self.secret.expose());
        digest.finalize().into()
    }
}

/// Converts the big-endian number `bytes` to base 36, and fills `digits` with it, padded with leading zeros. `digits`
/// must be long enough for the number.
fn to_base36(bytes: &[u8], digits: &mut [u8]) {
    let mut number = Zeroizing::new(bytes.to_vec());
    for digit in digits.iter_mut().rev() {
        // Divide the number by 36 in place. The remainder is the next digit from the right.
        let mut remainder = 0;
        for byte in number.iter_mut() {
            let value = remainder << 8 | u16::from(*byte);
            *byte = u8::try_from(value / 36).expect("the remainder is below 36, so the digit is below 256");
            remainder = value % 36;
        }
        *digit = DIGITS[usize::from(remainder)];
    }
}

/// Converts lower-case base-36 digits to a big-endian number in `out`. Fails if a character is not such a digit, or if
/// the number does not fit.
fn from_base36(digits: &[u8], out: &mut [u8]) -> Result<(), TokenError> {
    out.fill(0);
    for digit in digits {
        let mut carry = match digit {
            b'0'..=b'9' => u16::from(digit - b'0'),
            b'a'..=b'z' => u16::from(digit - b'a') + 10,
            _ => return Err(TokenError),
        };
        // Multiply the number by 36 in place, and add the digit.
        for byte in out.iter_mut().rev() {
            let value = u16::from(*byte) * 36 + carry;
            let [high_byte, low_byte] = value.to_be_bytes();
            *byte = low_byte;
            carry = u16::from(high_byte);
        }
        if carry != 0 {
            return Err(TokenError);
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "join_token_tests.rs"]
mod tests;
