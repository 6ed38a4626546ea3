//! Keeps plaintext out of `Debug` output, and wipes it when its message is dropped. `Debug` shows sizes only. Messages
//! that contain these types can derive `Debug`, and are wiped with them.
//!
//! Because these messages implement `Drop`, fields cannot be moved out of them. Use `value.source.take()` or
//! `token.take()` instead; the new owner of the bytes must then wipe them. The transport's buffers are not wiped here.

use std::fmt;

use zeroize::Zeroize;

use crate::v1::{Confidential, Generate, Value, value::Source};

impl Value {
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        Self { source: Some(Source::Bytes(bytes)) }
    }

    /// A value that the leader reads from a source. `from` has the form `SOURCE:PATH#FIELD`.
    pub fn at_source(from: &str) -> Self {
        Self { source: Some(Source::From(from.to_owned())) }
    }

    /// A value that the rotate hook of the secret creates.
    pub fn from_rotate_hook() -> Self {
        Self { source: Some(Source::RotateHook(true)) }
    }

    /// The value of an earlier version of the secret that is being rotated. The managers must still store that value.
    pub fn earlier(version: u32) -> Self {
        Self { source: Some(Source::Earlier(version)) }
    }

    /// A value that the leader generates: `length` characters of `[A-Za-z0-9]`.
    pub fn generated(length: u32) -> Self {
        Self { source: Some(Source::Generate(Generate { length })) }
    }
}

impl Zeroize for Value {
    fn zeroize(&mut self) {
        if let Some(Source::Bytes(bytes)) = &mut self.source {
            bytes.zeroize();
        }
    }
}

impl Drop for Value {
    fn drop(&mut self) {
        self.zeroize();
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Value").field("source", &self.source).finish()
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "Bytes({} bytes, redacted)", bytes.len()),
            Self::Generate(generate) => f.debug_tuple("Generate").field(&generate.length).finish(),
            Self::From(from) => f.debug_tuple("From").field(from).finish(),
            Self::Earlier(version) => f.debug_tuple("Earlier").field(version).finish(),
            Self::RotateHook(_) => f.write_str("RotateHook"),
        }
    }
}

impl Confidential {
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { bytes }
    }

    /// Takes the bytes. The new owner has to wipe them.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }
}

impl Zeroize for Confidential {
    fn zeroize(&mut self) {
        self.bytes.zeroize();
    }
}

impl Drop for Confidential {
    fn drop(&mut self) {
        self.zeroize();
    }
}

impl fmt::Debug for Confidential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Confidential({} bytes, redacted)", self.bytes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;

    const CANARY: &[u8] = b"c4n4ry-c4n4ry-c4n4ry";

    /// Checks that the canary does not appear as text, as prost's derived `Debug` would print it, or as a list of its
    /// first bytes.
    fn check(message: &dyn fmt::Debug) {
        for text in [format!("{message:?}"), format!("{message:#?}")] {
            assert!(!text.contains("c4n4ry"), "{text}");
            assert!(!text.replace([' ', '\n'], "").contains("99,52,110"), "{text}");
            assert!(text.contains("20 bytes, redacted"), "{text}");
        }
    }

    #[test]
    fn debug_never_prints_a_value() {
        check(&Value::from_bytes(CANARY.to_vec()));
        let value = Some(Value::from_bytes(CANARY.to_vec()));
        check(&v1::CreateSecretRequest { value: value.clone(), ..Default::default() });
        check(&v1::RotateSecretRequest { value, ..Default::default() });
        check(&Confidential::new(CANARY.to_vec()));
        check(&v1::JoinTokenResponse { token: Some(Confidential::new(CANARY.to_vec())), ..Default::default() });
    }

    #[test]
    fn zeroize_removes_every_secret() {
        let mut value = Value::from_bytes(CANARY.to_vec());
        value.zeroize();
        assert_eq!(value, Value::from_bytes(Vec::new()));
        let mut token = Confidential::new(CANARY.to_vec());
        token.zeroize();
        assert_eq!(token, Confidential::default());
    }

    #[test]
    fn debug_shows_the_length_to_generate() {
        assert_eq!(format!("{:?}", Value::generated(32)), "Value { source: Some(Generate(32)) }");
    }
}
