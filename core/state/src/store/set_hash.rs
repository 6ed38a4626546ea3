//! Hashes a set of objects, so that a change costs one hash of the changed object, whatever the size of the set.
//!
//! This is `LtHash` (Bellare and Micciancio 1997, with the parameters of Lewi et al. 2019): BLAKE3 hashes each object
//! to 1,024 numbers of 16 bits, and the numbers of all objects are added up. Two sets with the same sum are hard to
//! find, even for somebody who chooses their objects. With a sum of ordinary hashes that would be easy.

use std::fmt;

use serde::Serialize;

use crate::encoding::{TYPICAL_ENCODED_SIZE, encode};
use crate::store::indexes::IndexChange;

/// The length of the hash in 64-bit words. Each word holds four independent 16-bit numbers, called lanes.
const WORDS: usize = 256;
/// The highest bit of each of the four 16-bit numbers (lanes) in a word.
const HIGH_BITS: u64 = 0x8000_8000_8000_8000;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SetHash(Box<[u64; WORDS]>);

/// The hash of the empty set.
impl Default for SetHash {
    fn default() -> Self {
        Self(Box::new([0; WORDS]))
    }
}

impl fmt::Debug for SetHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SetHash({:016x}...)", self.0[0])
    }
}

impl SetHash {
    pub(crate) fn words(&self) -> &[u64] {
        &*self.0
    }

    /// Adds an object to the set, or removes it. The object's hash is added to the set's hash or subtracted from it, as
    /// a list of independent 16-bit numbers (lanes).
    pub(crate) fn update(&mut self, object: &impl Serialize, change: IndexChange) {
        let encoded = encode(object, Vec::with_capacity(TYPICAL_ENCODED_SIZE));
        let mut object_hash = [[0; 8]; WORDS];
        blake3::Hasher::new().update(&encoded).finalize_xof().fill(object_hash.as_flattened_mut());

        for (sum, word) in self.0.iter_mut().zip(object_hash.map(u64::from_le_bytes)) {
            *sum = match change {
                IndexChange::Add => add_lanes(*sum, word),
                IndexChange::Remove => subtract_lanes(*sum, word),
            };
        }
    }
}

/// Adds the four lanes of two words, each modulo 2^16. The high bits are added separately with XOR, so that no carry
/// reaches the next lane.
fn add_lanes(one: u64, other: u64) -> u64 {
    ((one & !HIGH_BITS) + (other & !HIGH_BITS)) ^ ((one ^ other) & HIGH_BITS)
}

/// Subtracts the four lanes of two words, each modulo 2^16. The high bits are set first and corrected afterwards, so
/// that no lane borrows from the next one.
fn subtract_lanes(one: u64, other: u64) -> u64 {
    ((one | HIGH_BITS) - (other & !HIGH_BITS)) ^ ((one ^ !other) & HIGH_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Managers compare their digests, and backups contain one, so the hash must never change.
    #[test]
    fn an_object_is_expanded_with_blake3() {
        let mut hash = SetHash::default();
        hash.update(&(), IndexChange::Add);
        // The encoding is empty. These are the first bytes of BLAKE3's test vector for an empty input.
        let expected = [0xaf13_49b9_f5f9_a1a6_u64, 0xa040_4dea_36dc_c949];
        assert_eq!(hash.words()[..2], expected.map(u64::swap_bytes));
        assert!(hash.words().iter().all(|word| *word != 0));
    }

    #[test]
    fn numbers_are_added_without_a_carry_between_them() {
        let numbers = |word: u64| [0, 16, 32, 48].map(|shift| u16::try_from(word >> shift & 0xffff).unwrap());
        for (one, other) in [(0, u64::MAX), (u64::MAX, 1), (0x8000_7fff_0001_ffff, 0x8000_0001_ffff_ffff)] {
            let one_by_one = numbers(one);
            let others = numbers(other);
            for lane in 0..4 {
                assert_eq!(numbers(add_lanes(one, other))[lane], one_by_one[lane].wrapping_add(others[lane]));
                assert_eq!(numbers(subtract_lanes(one, other))[lane], one_by_one[lane].wrapping_sub(others[lane]));
            }
        }
    }

    #[test]
    fn the_hash_depends_on_the_objects_and_not_on_their_history() {
        let mut one = SetHash::default();
        for object in ["a", "b", "c"] {
            one.update(&object, IndexChange::Add);
        }
        one.update(&"b", IndexChange::Remove);
        let mut other = SetHash::default();
        other.update(&"c", IndexChange::Add);
        assert_ne!(one, other);
        other.update(&"a", IndexChange::Add);
        assert_eq!(one, other);
        other.update(&"a", IndexChange::Add);
        assert_ne!(one, other, "an object may be there twice");
    }
}
