//! Recognizes former secret values in a task's output, without keeping those values in memory.
//!
//! A program may print a value long after the worker has erased it. So we keep the length and a fingerprint of each
//! value. A fingerprint is a rolling hash (Rabin-Karp) with a random key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};
use wardroom_keys::{OsRandom, Random, SecretBytes};

/// The prime 2^61 - 1. It is so large that two texts almost never have the same fingerprint.
const MODULUS: u64 = (1 << 61) - 1;
/// The maximum number of fingerprints. Beyond it, the oldest ones are dropped.
const FINGERPRINTS_MAX: usize = 10_000;

#[derive(Clone, Default)]
pub(super) struct Fingerprints {
    /// The base of the rolling hash. It is 0 until it is chosen at random for the first value.
    key: u64,
    by_length: BTreeMap<usize, SameLength>,
    /// The length and fingerprint of each remembered secret string, oldest first, so that the oldest can be evicted.
    history: VecDeque<(usize, u64)>,
    /// Whether any remembered secret string contains a space. If so, a secret can span several words of a line.
    pub(super) has_spaces: bool,
}

/// The fingerprints of all remembered secret strings that have the same length.
#[derive(Clone)]
struct SameLength {
    /// The weight of the first byte in the rolling hash, `key` to the power of `length - 1`. It is needed each time the
    /// search window moves on by a byte, so it is computed once.
    first_byte_factor: u64,
    fingerprints: BTreeSet<u64>,
}

/// The stored form of [`Fingerprints`], in the record of a task.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SavedFingerprints {
    key: u64,
    #[serde(rename = "kept")]
    history: VecDeque<(usize, u64)>,
    #[serde(default)]
    has_spaces: bool,
}

impl Fingerprints {
    /// Stores a hash (fingerprint) of each secret string in `texts`, and drops the oldest hashes if there are too many.
    pub(super) fn remember(&mut self, texts: &[SecretBytes]) {
        self.add(texts);
        while self.history.len() > FINGERPRINTS_MAX {
            self.forget_oldest();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.history.is_empty()
    }

    /// Returns these fingerprints plus those of `texts` in serializable form. `FINGERPRINTS_MAX` does not apply here.
    pub(super) fn save_with(&self, texts: &[SecretBytes]) -> SavedFingerprints {
        let mut combined = self.clone();
        combined.add(texts);
        SavedFingerprints { key: combined.key, history: combined.history, has_spaces: combined.has_spaces }
    }

    pub(super) fn restore(saved: SavedFingerprints) -> Self {
        let mut fingerprints = Self { key: saved.key, has_spaces: saved.has_spaces, ..Self::default() };
        for (length, fingerprint) in saved.history {
            fingerprints.insert(length, fingerprint);
        }
        fingerprints
    }

    /// Adds the fingerprints of `texts`. The first call also chooses the random key of the hash.
    fn add(&mut self, texts: &[SecretBytes]) {
        let has_key = self.key != 0;
        if !has_key {
            // The key is the base of the rolling hash. It must be larger than any byte, and smaller than the modulus.
            self.key = OsRandom.next_u64() % (MODULUS - 256) + 256;
        }
        for text in texts.iter().map(SecretBytes::expose) {
            self.has_spaces |= text.contains(&b' ');
            let fingerprint = text.iter().fold(0, |fingerprint, byte| self.append_byte(fingerprint, *byte));
            self.insert(text.len(), fingerprint);
        }
    }

    fn insert(&mut self, length: usize, fingerprint: u64) {
        let key = self.key;
        let same_length = self.by_length.entry(length).or_insert_with(|| SameLength {
            // This is `key` to the power of `length - 1`.
            first_byte_factor: (1..length).fold(1, |power, _| multiply_mod(power, key)),
            fingerprints: BTreeSet::new(),
        });
        if same_length.fingerprints.insert(fingerprint) {
            self.history.push_back((length, fingerprint));
        }
    }

    fn forget_oldest(&mut self) {
        let Some((length, fingerprint)) = self.history.pop_front() else {
            return;
        };
        if let Some(same_length) = self.by_length.get_mut(&length) {
            same_length.fingerprints.remove(&fingerprint);
            if same_length.fingerprints.is_empty() {
                self.by_length.remove(&length);
            }
        }
    }

    /// Returns the start and the end of each former secret value in `line`. For each stored length, a window of that
    /// length slides over the line, and its hash (fingerprint) is updated byte by byte.
    pub(super) fn find_in(&self, line: &[u8]) -> Vec<(usize, usize)> {
        let mut matches = Vec::new();
        for (&length, same_length) in self.by_length.range(..=line.len()) {
            let mut fingerprint = 0;
            for (index, byte) in line.iter().enumerate() {
                if index >= length {
                    fingerprint = same_length.remove_first_byte(fingerprint, line[index - length]);
                }
                fingerprint = self.append_byte(fingerprint, *byte);
                let end = index + 1;
                if end >= length && same_length.fingerprints.contains(&fingerprint) {
                    matches.push((end - length, end));
                }
            }
        }
        matches
    }

    /// Returns the fingerprint of a text with one more `byte`. Bytes count as 1 to 256, so that zeros matter too.
    fn append_byte(&self, fingerprint: u64, byte: u8) -> u64 {
        (multiply_mod(fingerprint, self.key) + u64::from(byte) + 1) % MODULUS
    }
}

impl SameLength {
    /// Returns the fingerprint of a text of this length without its first `byte`.
    fn remove_first_byte(&self, fingerprint: u64, byte: u8) -> u64 {
        (fingerprint + MODULUS - multiply_mod(u64::from(byte) + 1, self.first_byte_factor)) % MODULUS
    }
}

fn multiply_mod(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b) % u128::from(MODULUS);
    u64::try_from(product).expect("the product is below the modulus")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_found_by_their_fingerprints() {
        let mut former = Fingerprints::default();
        assert_eq!(former.find_in(b"anything"), []);
        let texts = [&b"c4n4ry"[..], b"another one"].map(|text| SecretBytes::new(text.to_vec()));
        former.remember(&texts);
        assert_eq!(former.find_in(b"c4n4ry, c4n4rc4n4ry"), [(0, 6), (13, 19)]);
        assert_eq!(former.find_in(b"is it another one?"), [(6, 17)]);
        assert_eq!(former.find_in(b"c4n4r"), []);
    }
    #[test]
    fn the_oldest_fingerprints_are_dropped_first() {
        let mut former = Fingerprints::default();
        let text = |number: usize| SecretBytes::new(format!("value {number:05}").into_bytes());
        former.remember(&[SecretBytes::new(b"the first".to_vec())]);
        former.remember(&(0..FINGERPRINTS_MAX).map(text).collect::<Vec<_>>());
        assert_eq!(former.find_in(b"the first, value 00000"), [(11, 22)]);
        former.remember(&[text(FINGERPRINTS_MAX)]);
        assert_eq!(former.find_in(b"value 00000, value 00001, value 10000"), [(13, 24), (26, 37)]);
    }
}
