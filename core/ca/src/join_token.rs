//! Creates and parses join tokens in Docker's format, each with a root's digest and a secret. The text is `SWMTKN-1-`,
//! the root's SHA-256 in 50 digits of base 36, `-`, and 16 random bytes in 25 such digits.

use std::fmt;

use sha2::{Digest, Sha256};
use wardroom_keys::{Random, SecretBytes, hex};
use zeroize::Zeroizing;

pub(crate) const PREFIX: &[u8] = b"SWMTKN-1-";
const PIN_BYTES: usize = 32;
/// 36^50 is the first power above 2^256.
const PIN_DIGITS: usize = 50;
const SECRET_BYTES: usize = 16;
/// 36^25 is the first power above 2^128.
const SECRET_DIGITS: usize = 25;
/// Length of the text after [`PREFIX`].
pub(crate) const TAIL_BYTES: usize = PIN_DIGITS + 1 + SECRET_DIGITS;
const TEXT_BYTES: usize = PREFIX.len() + TAIL_BYTES;
const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
/// Separates the digest of a token's secret from all other digests.
const DIGEST_DOMAIN: &[u8] = b"wardroom/join-token/v1";

/// The SHA-256 of the DER of the root to trust. It is public. A machine that has it accepts no other root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RootPin([u8; PIN_BYTES]);

impl RootPin {
    pub fn of(root_der: &[u8]) -> Self {
        Self(Sha256::digest(root_der).into())
    }

    pub fn is_of(&self, root_der: &[u8]) -> bool {
        *self == Self::of(root_der)
    }
}

/// Hex, the same as [`crate::Root::fingerprint`].
impl fmt::Display for RootPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

/// The text is not a join token, or a secret has the wrong length. The error does not contain the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid join token: copy the whole token that `wardroom swarm join-token` shows, starting with `SWMTKN-1-`")]
pub struct TokenError;

/// Admits machines to the cluster. Everybody who has the token can join, so it has no `Debug` and no `Clone`, and is
/// wiped on drop.
pub struct JoinToken {
    pin: RootPin,
    secret: SecretBytes,
}

impl JoinToken {
    /// Creates a token for the cluster with that root.
    pub fn create(root_der: &[u8], random: &dyn Random) -> Self {
        let mut secret = vec![0; SECRET_BYTES];
        random.fill(&mut secret);
        Self { pin: RootPin::of(root_der), secret: SecretBytes::new(secret) }
    }

    /// Returns the token with that secret of 16 bytes, for the cluster with that root.
    pub fn from_parts(root_der: &[u8], secret: SecretBytes) -> Result<Self, TokenError> {
        let pin = RootPin::of(root_der);
        (secret.len() == SECRET_BYTES).then_some(Self { pin, secret }).ok_or(TokenError)
    }

    /// Parses the text form. Ignores white space around it, because tokens are typed and pasted.
    pub fn parse(text: &[u8]) -> Result<Self, TokenError> {
        let rest = text.trim_ascii().strip_prefix(PREFIX).ok_or(TokenError)?;
        let (pin, rest) = rest.split_at_checked(PIN_DIGITS).ok_or(TokenError)?;
        let secret = rest.strip_prefix(b"-").ok_or(TokenError)?;
        if secret.len() != SECRET_DIGITS {
            return Err(TokenError);
        }
        let mut pin_bytes = [0; PIN_BYTES];
        from_base36(pin, &mut pin_bytes)?;
        let mut secret_bytes = Zeroizing::new(vec![0; SECRET_BYTES]);
        from_base36(secret, &mut secret_bytes)?;
        Ok(Self { pin: RootPin(pin_bytes), secret: SecretBytes::new(std::mem::take(&mut *secret_bytes)) })
    }

    /// The text form in ASCII. It is as secret as the token: show it only to operators who may add machines, and drop
    /// it soon.
    pub fn text(&self) -> SecretBytes {
        let mut text = vec![0; TEXT_BYTES]; // one allocation, so that no partial copy is left behind
        let (prefix, rest) = text.split_at_mut(PREFIX.len());
        prefix.copy_from_slice(PREFIX);
        let (pin, rest) = rest.split_at_mut(PIN_DIGITS);
        to_base36(&self.pin.0, pin);
        rest[0] = b'-';
        to_base36(self.secret.expose(), &mut rest[1..]);
        SecretBytes::new(text)
    }

    /// The root that a manager must prove before the token is sent to it.
    pub fn pin(&self) -> RootPin {
        self.pin
    }

    /// The 16 secret bytes, which the cluster stores sealed. With the root's certificate they give the token again.
    pub fn secret(&self) -> &SecretBytes {
        &self.secret
    }

    /// The digest that the cluster compares. It depends on the secret only, not on the root, and does not reveal the
    /// secret.
    pub fn digest(&self) -> [u8; 32] {
        let mut digest = Sha256::new();
        digest.update(DIGEST_DOMAIN);
        digest.update(self.secret.expose());
        digest.finalize().into()
    }
}

/// Writes `bytes`, a big-endian number, with leading zeros. The lengths above ensure that it fits.
fn to_base36(bytes: &[u8], digits: &mut [u8]) {
    let mut number = Zeroizing::new(bytes.to_vec());
    for digit in digits.iter_mut().rev() {
        let mut rest = 0;
        for byte in number.iter_mut() {
            let value = rest << 8 | u16::from(*byte);
            *byte = u8::try_from(value / 36).expect("the remainder is below 36, so the digit is below 256");
            rest = value % 36;
        }
        *digit = DIGITS[usize::from(rest)];
    }
}

/// Reads lower-case digits into `out`, a big-endian number. Fails if the number does not fit or has other characters.
fn from_base36(digits: &[u8], out: &mut [u8]) -> Result<(), TokenError> {
    out.fill(0);
    for digit in digits {
        let mut carry = match digit {
            b'0'..=b'9' => u16::from(digit - b'0'),
            b'a'..=b'z' => u16::from(digit - b'a') + 10,
            _ => return Err(TokenError),
        };
        for byte in out.iter_mut().rev() {
            let value = u16::from(*byte) * 36 + carry;
            [_, *byte] = value.to_be_bytes();
            carry = value >> 8;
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
