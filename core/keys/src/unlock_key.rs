//! Reads and writes unlock keys in Docker's form: `SWMKEY-1-`, then 32 bytes in unpadded base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::key::Key;
use crate::random::Random;
use crate::secret_bytes::SecretBytes;

const PREFIX: &str = "SWMKEY-1-";

/// The key-encryption key (KEK), which unlocks a manager's keyring.
pub struct UnlockKey(pub(crate) Key);

/// The input is not an unlock key. The message is the same as Docker's, and never contains the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("invalid key string")]
pub struct UnlockKeyError;

impl UnlockKey {
    pub fn generate(random: &dyn Random) -> Self {
        Self(Key::generate(random))
    }

    /// Reads the text form. Whitespace around it is ignored, because keys are typed and pasted.
    pub fn parse(text: &str) -> Result<Self, UnlockKeyError> {
        let encoded = text.trim().strip_prefix(PREFIX).ok_or(UnlockKeyError)?;
        let bytes = Zeroizing::new(STANDARD_NO_PAD.decode(encoded).map_err(|_| UnlockKeyError)?);
        let key: &[u8; 32] = bytes.as_slice().try_into().map_err(|_| UnlockKeyError)?;
        Ok(Self(Key::copy_from(key)))
    }

    /// Formats the key as UTF-8 text. The text is as secret as the key, so show it only to its owner and then drop it.
    pub fn text(&self) -> SecretBytes {
        encode_with_prefix(PREFIX, self.0.bytes())
    }

    /// Returns the key's check value, which identifies the key without revealing it.
    pub fn check(&self) -> [u8; 4] {
        self.0.check()
    }

    pub fn equals(&self, other: &Self) -> bool {
        self.0.equals(&other.0)
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        self.0.bytes()
    }

    pub(crate) fn copy_from(bytes: &[u8; 32]) -> Self {
        Self(Key::copy_from(bytes))
    }
}

/// Returns `prefix` followed by `bytes` in unpadded base64.
pub(crate) fn encode_with_prefix(prefix: &str, bytes: &[u8]) -> SecretBytes {
    // Allocate the full size at once. A vector that grows leaves unwiped copies of the key in freed memory.
    let mut text = vec![0; prefix.len() + (bytes.len() * 4).div_ceil(3)];
    text[..prefix.len()].copy_from_slice(prefix.as_bytes());
    STANDARD_NO_PAD.encode_slice(bytes, &mut text[prefix.len()..]).expect("four characters for every three bytes");
    SecretBytes::new(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::SeededRandom;

    #[test]
    fn the_text_form_matches_dockers() {
        let key = UnlockKey::copy_from(&[0; 32]);
        assert!(key.text().equals(b"SWMKEY-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"));
    }

    #[test]
    fn a_key_is_the_same_after_formatting_and_parsing() {
        let key = UnlockKey::generate(&SeededRandom::new(3));
        let text = key.text();
        let text = std::str::from_utf8(text.expose()).expect("ascii");
        assert!(UnlockKey::parse(text).is_ok_and(|read| read.equals(&key)));
        assert!(UnlockKey::parse(&format!(" {text}\n")).is_ok_and(|read| read.equals(&key)));
    }

    #[test]
    fn any_other_text_is_refused_with_dockers_error() {
        let good = "SWMKEY-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
        let bad = [
            "",
            "SWMKEY-1-",
            "SWMKEY-2-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            "swmkey-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            &good[..good.len() - 1],
            &format!("{good}="),
            &format!("{good}A"),
            &good.replace("AAA", "A!A"),
        ];
        for text in bad {
            let error = UnlockKey::parse(text).err().map(|error| error.to_string());
            assert_eq!(error.as_deref(), Some("invalid key string"), "{text:?}");
        }
    }
}
