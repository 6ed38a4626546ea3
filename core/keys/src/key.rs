//! Defines the 32-byte key type, which is wiped on drop and has a check value.

use subtle::ConstantTimeEq;

use crate::cipher::{bind, derive, short_mac};
use crate::process_hardening::KeyMemory;
use crate::protected_memory::KeySlot;
use crate::random::Random;

/// A 256-bit key. The public types (`Dek`, `MasterKey`, `UnlockKey`) name its purpose.
pub(crate) struct Key(KeySlot);

impl Key {
    /// Creates a key that `fill` writes directly to its final place, so that no other copy exists.
    pub(crate) fn filled(fill: impl FnOnce(&mut [u8; 32])) -> Self {
        let mut slot = KeySlot::new();
        fill(slot.bytes_mut());
        Self(slot)
    }

    pub(crate) fn generate(random: &dyn Random) -> Self {
        Self::filled(|key| random.fill(key))
    }

    pub(crate) fn copy_from(bytes: &[u8; 32]) -> Self {
        Self::filled(|key| key.copy_from_slice(bytes))
    }

    /// Derives a key from `ikm` with HKDF-SHA256. `info` is the domain and the parts, each with its length.
    pub(crate) fn derived(ikm: &[u8; 32], salt: &[u8], domain: &str, parts: &[&[u8]]) -> Self {
        Self::filled(|key| derive(ikm, salt, &bind(domain, parts), key))
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        self.0.bytes()
    }

    /// Four bytes that identify the key without revealing anything about it. They are safe to store, send and show.
    pub(crate) fn check(&self) -> [u8; 4] {
        check_of(self.bytes())
    }

    pub(crate) fn equals(&self, other: &Self) -> bool {
        self.bytes().ct_eq(other.bytes()).into()
    }

    pub(crate) fn memory(&self) -> KeyMemory {
        self.0.memory()
    }
}

/// The check value of any 32-byte key.
pub(crate) fn check_of(key: &[u8; 32]) -> [u8; 4] {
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
        assert_eq!(a.check(), check_of(a.bytes()));
    }
}
