//! Holds plaintext that cannot be printed or cloned, and wipes it on drop.

use subtle::ConstantTimeEq;
use zeroize::Zeroize;

/// Plaintext of any length. It is wiped on drop, and does not implement `Debug`, `Clone` or `Serialize`.
#[derive(Default)]
pub struct SecretBytes(Vec<u8>);

impl SecretBytes {
    /// Takes ownership of `bytes` without copying them. The whole allocation, including spare capacity, is wiped on
    /// drop.
    pub fn new(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// Returns the plaintext. The unusual name makes it easy to search for all code that reads it.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Compares in constant time: the duration depends on the lengths, but not on the contents.
    pub fn equals(&self, other: &[u8]) -> bool {
        self.0.ct_eq(other).into()
    }
}

impl From<Vec<u8>> for SecretBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self::new(bytes)
    }
}

impl Drop for SecretBytes {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_bytes_of_equal_length_are_equal() {
        let value = SecretBytes::new(b"abc".to_vec());
        assert!(value.equals(b"abc"));
        assert!(!value.equals(b"abd"));
        assert!(!value.equals(b"abcd"));
        assert!(!value.equals(b""));
    }

    #[test]
    fn new_does_not_copy_the_bytes() {
        let bytes = Vec::from(*b"no copy is left behind");
        let address = bytes.as_ptr();
        assert_eq!(SecretBytes::new(bytes).expose().as_ptr(), address);
    }
}
