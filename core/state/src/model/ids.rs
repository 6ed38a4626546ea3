//! Defines one type for each kind of id, so that they cannot be mixed up.
//!
//! Most ids are reference-counted, because indexes and events hold many copies of them. The ids of secrets and versions
//! are stored inline instead: they have few copies, and a search that follows no pointers is faster.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Length of every id: `[0-9a-z]{25}`, as in Docker, with about 129 bits.
pub const ID_LENGTH: usize = 25;

macro_rules! id {
    ($($(#[$doc:meta])+ $name:ident($text:ty)),+ $(,)?) => {$(
        $(#[$doc])+
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name($text);

        impl $name {
            /// Wraps the text unchanged. The proposer creates ids from its own random numbers.
            pub fn new(text: impl AsRef<str>) -> Self {
                Self(text.as_ref().into())
            }

            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl AsRef<str> for $name {
            fn as_ref(&self) -> &str {
                &self.0
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                crate::encoding::text::deserialize(deserializer).map(Self)
            }
        }
    )+};
}

id! {
    /// A cluster.
    ClusterId(Arc<str>),
    /// A node; also the common name of its certificate.
    NodeId(Arc<str>),
    /// A secret. The id stays the same when the secret is rotated.
    SecretId(ShortText),
    /// One immutable version of a secret.
    VersionId(ShortText),
    /// A service.
    ServiceId(Arc<str>),
    /// A task.
    TaskId(Arc<str>),
    /// A rotation.
    RotationId(Arc<str>),
    /// An operator; also the common name of its certificate.
    OperatorId(Arc<str>),
}

/// The maximum number of bytes that [`ShortText`] stores inline.
const INLINE_CAPACITY: usize = 30;

/// A string that needs no heap allocation if it is about as short as an id.
#[derive(Clone)]
pub(crate) enum ShortText {
    Short { length: u8, bytes: [u8; INLINE_CAPACITY] },
    Long(Box<str>),
}

impl From<&str> for ShortText {
    fn from(text: &str) -> Self {
        match u8::try_from(text.len()) {
            Ok(length) if text.len() <= INLINE_CAPACITY => {
                let mut bytes = [0; INLINE_CAPACITY];
                bytes[..text.len()].copy_from_slice(text.as_bytes());
                Self::Short { length, bytes }
            }
            _ => Self::Long(text.into()),
        }
    }
}

impl ShortText {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Short { length, bytes } => &bytes[..usize::from(*length)],
            Self::Long(text) => text.as_bytes(),
        }
    }
}

impl Deref for ShortText {
    type Target = str;

    fn deref(&self) -> &str {
        std::str::from_utf8(self.bytes()).expect("copied from a text")
    }
}

impl Serialize for ShortText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de> Deserialize<'de> for ShortText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::encoding::text::deserialize(deserializer)
    }
}

impl fmt::Debug for ShortText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl PartialEq for ShortText {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for ShortText {}

impl PartialOrd for ShortText {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ShortText {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bytes().cmp(other.bytes())
    }
}

impl Hash for ShortText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

/// Formats 17 random bytes as an id like Docker's, in base 36.
///
/// The highest bit is set so that the number always has 27 digits. The first digit is then hardly random, so it is
/// dropped.
pub fn id_from_entropy(mut entropy: [u8; 17]) -> String {
    entropy[0] |= 0x80;
    let mut digits_lowest_first = Vec::with_capacity(27);
    while entropy.iter().any(|&byte| byte != 0) {
        let remainder = divide_by_36(&mut entropy);
        digits_lowest_first.push(char::from_digit(remainder, 36).expect("a digit below 36"));
    }
    digits_lowest_first.iter().rev().skip(1).take(ID_LENGTH).collect()
}

/// Divides a big-endian number by 36 in place, and returns the remainder.
fn divide_by_36(number: &mut [u8]) -> u32 {
    let mut remainder = 0u32;
    for byte in number {
        let value = remainder << 8 | u32::from(*byte);
        *byte = u8::try_from(value / 36).expect("remainder < 36 keeps the quotient in a byte");
        remainder = value % 36;
    }
    remainder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_texts_are_sorted_together() {
        let texts = ["", "a", &"a".repeat(INLINE_CAPACITY), &"a".repeat(INLINE_CAPACITY + 1), "b", "ä"];
        let ids = texts.map(VersionId::new);
        assert!(ids.is_sorted());
        assert_eq!(ids.each_ref().map(VersionId::as_str), texts);
        assert_eq!(size_of::<VersionId>(), 32);
    }

    #[test]
    fn ids_have_dockers_form_for_any_random_bytes() {
        for entropy in [[0u8; 17], [0xff; 17], [7; 17]] {
            let id = id_from_entropy(entropy);
            assert_eq!(id.len(), ID_LENGTH, "{id}");
            assert!(id.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase()), "{id}");
        }
        assert_ne!(id_from_entropy([1; 17]), id_from_entropy([2; 17]));
    }
}
