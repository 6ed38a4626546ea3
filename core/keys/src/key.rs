//! Defines the 32-byte key type, which is wiped on drop and has a check value.

use subtle::ConstantTimeEq;

use crate::cipher::{bind, derive_into, short_mac};
use crate::process_hardening::KeyMemory;
use crate::protected_memory::KeySlot;
use crate::random::Random;

/// A 256-bit key in protected memory. `Dek`, `MasterKey` and `UnlockKey` wrap it, each for one purpose.
pub(crate) struct Key(KeySlot);

impl Key {
    /// Creates a key whose bytes `fill` writes directly into protected memory, so that no other copy exists.
    pub(crate) fn init_with(fill: impl FnOnce(&mut [u8; 32])) -> Self {
        let mut slot = KeySlot::new();
        fill(slot.bytes_mut());
        Self(slot)
    }

    pub(crate) fn generate(random: &dyn Random) -> Self {
        Self::init_with(|key| random.fill(key))
    }

    pub(crate) fn copy_from(bytes: &[u8; 32]) -> Self {
        Self::init_with(|key| key.copy_from_slice(bytes))
    }

    /// Derives a key from `input_key` with HKDF-SHA256. `domain` and `parts` are its context, as in [`bind`].
    pub(crate) fn derive_from(input_key: &[u8; 32], salt: &[u8], domain: &str, parts: &[&[u8]]) -> Self {
        Self::init_with(|key| derive_into(input_key, salt, &bind(domain, parts), key))
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        self.0.bytes()
    }

    /// Returns the key's check value; see [`check_value`].
    pub(crate) fn check(&self) -> [u8; 4] {
        check_value(self.bytes())
    }

    pub(crate) fn equals(&self, other: &Self) -> bool {
        self.bytes().ct_eq(other.bytes()).into()
    }

    /// Returns what kind of memory holds this key: ordinary, locked against swapping, or `memfd_secret`.
    pub(crate) fn memory(&self) -> KeyMemory {
        self.0.memory()
    }
}

/// Computes four bytes that identify a key without revealing it. They are safe to store, send and display.
pub(crate) fn check_value(key: &[u8; 32]) -> [u8; 4] {
    short_mac(key, b"wardroom/check/v1")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::SeededRandom;

    #[test]
    fn different_keys_have_different_check_values() {
        let random = SeededRandom::new(1);
        let a = Key::generate(&random);
        let b = Key::generate(&random);
        assert_ne!(a.check(), b.check());
        assert!(!a.equals(&b));
        assert!(a.equals(&Key::copy_from(a.bytes())));
        assert_eq!(a.check(), check_value(a.bytes()));
    }
}
