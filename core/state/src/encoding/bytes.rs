//! Serializes a byte string with one call instead of byte by byte. The encoding is the same, but this is faster.

use std::fmt;

use serde::de::{Deserializer, Error, Visitor};
use serde::ser::Serializer;

pub(crate) fn serialize<S: Serializer>(bytes: &impl AsRef<[u8]>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes.as_ref())
}

pub(crate) fn deserialize<'de, T: From<Vec<u8>>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    struct Bytes;

    impl Visitor<'_> for Bytes {
        type Value = Vec<u8>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a byte string")
        }

        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
            Ok(bytes.to_vec())
        }
    }

    deserializer.deserialize_byte_buf(Bytes).map(T::from)
}

#[cfg(test)]
mod tests {
    use crate::model::secret::EncryptedValue;

    #[test]
    fn the_encoding_is_the_same_as_byte_by_byte() {
        let value = EncryptedValue::new(&[1, 2], &[3; 200], [4; 4]);
        let plain = postcard::to_allocvec(&(value.wrapped_key(), value.ciphertext(), value.key_check)).unwrap();
        assert_eq!(postcard::to_allocvec(&value).unwrap(), plain);
        assert_eq!(postcard::from_bytes::<EncryptedValue>(&plain).unwrap(), value);
    }
}
