//! Recognizes withdrawn secret values in a task's output, which a program may print long after their erasure. Only the
//! length and a fingerprint of each are kept. The fingerprint depends on a random key of this worker.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};
use wardroom_keys::{OsRandom, Random, SecretBytes};

/// The prime 2^61 - 1. It is so large that two texts almost never have the same fingerprint.
const MODULUS: u64 = (1 << 61) - 1;
/// The maximum number of fingerprints. Beyond it, the oldest ones are dropped.
const KEPT_MAX: usize = 10_000;

#[derive(Clone, Default)]
pub(super) struct Fingerprints {
    /// Generated with the first value.
    key: u64,
    by_length: BTreeMap<usize, Prints>,
    /// Length and fingerprint of each text, the oldest first.
    kept: VecDeque<(usize, u64)>,
    /// Whether any of the texts has contained a space.
    pub(super) has_spaces: bool,
}

#[derive(Clone)]
struct Prints {
    /// The factor of the first byte of such a text. It is stored because computing it takes as many steps as the text
    /// has bytes.
    first: u64,
    prints: BTreeSet<u64>,
}

/// Fingerprints in the record of a task.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SavedFingerprints {
    key: u64,
    kept: VecDeque<(usize, u64)>,
    #[serde(default)]
    has_spaces: bool,
}

impl Fingerprints {
    pub(super) fn remember(&mut self, texts: &[SecretBytes]) {
        self.add(texts);
        while self.kept.len() > KEPT_MAX {
            self.forget_earliest();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// These fingerprints and those of `texts`, however many they are.
    pub(super) fn save_with(&self, texts: &[SecretBytes]) -> SavedFingerprints {
        let mut all = self.clone();
        all.add(texts);
        SavedFingerprints { key: all.key, kept: all.kept, has_spaces: all.has_spaces }
    }

    pub(super) fn restore(saved: SavedFingerprints) -> Self {
        let mut restored = Self { key: saved.key, has_spaces: saved.has_spaces, ..Self::default() };
        for (length, print) in saved.kept {
            restored.insert(length, print);
        }
        restored
    }

    fn add(&mut self, texts: &[SecretBytes]) {
        if self.key == 0 {
            self.key = OsRandom.next_u64() % (MODULUS - 256) + 256;
        }
        for text in texts.iter().map(SecretBytes::expose) {
            self.has_spaces |= text.contains(&b' ');
            self.insert(text.len(), text.iter().fold(0, |print, byte| self.take(print, *byte)));
        }
    }

    fn insert(&mut self, length: usize, print: u64) {
        let key = self.key;
        let same_length = self.by_length.entry(length).or_insert_with(|| Prints {
            first: (1..length).fold(1, |power, _| times(power, key)),
            prints: BTreeSet::new(),
        });
        if same_length.prints.insert(print) {
            self.kept.push_back((length, print));
        }
    }

    fn forget_earliest(&mut self) {
        let Some((length, print)) = self.kept.pop_front() else {
            return;
        };
        if let Some(same_length) = self.by_length.get_mut(&length) {
            same_length.prints.remove(&print);
            if same_length.prints.is_empty() {
                self.by_length.remove(&length);
            }
        }
    }

    /// Returns where such texts are in a line.
    pub(super) fn places(&self, line: &[u8]) -> Vec<(usize, usize)> {
        let mut found = Vec::new();
        for (&length, Prints { first, prints }) in self.by_length.range(..=line.len()) {
            let mut print = 0;
            for (at, byte) in line.iter().enumerate() {
                if let Some(gone) = at.checked_sub(length) {
                    print = (print + MODULUS - times(u64::from(line[gone]) + 1, *first)) % MODULUS;
                }
                print = self.take(print, *byte);
                if at + 1 >= length && prints.contains(&print) {
                    found.push((at + 1 - length, at + 1));
                }
            }
        }
        found
    }

    /// Extends a fingerprint by one byte.
    fn take(&self, print: u64, byte: u8) -> u64 {
        (times(print, self.key) + u64::from(byte) + 1) % MODULUS
    }
}

fn times(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b) % u128::from(MODULUS);
    u64::try_from(product).expect("the product is below the modulus")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_found_by_their_fingerprints() {
        let mut former = Fingerprints::default();
        assert_eq!(former.places(b"anything"), []);
        let texts = [&b"c4n4ry"[..], b"another one"].map(|text| SecretBytes::new(text.to_vec()));
        former.remember(&texts);
        assert_eq!(former.places(b"c4n4ry, c4n4rc4n4ry"), [(0, 6), (13, 19)]);
        assert_eq!(former.places(b"is it another one?"), [(6, 17)]);
        assert_eq!(former.places(b"c4n4r"), []);
    }
    #[test]
    fn the_oldest_fingerprints_are_dropped_first() {
        let mut former = Fingerprints::default();
        let text = |number: usize| SecretBytes::new(format!("value {number:05}").into_bytes());
        former.remember(&[SecretBytes::new(b"the first".to_vec())]);
        former.remember(&(0..KEPT_MAX).map(text).collect::<Vec<_>>());
        assert_eq!(former.places(b"the first, value 00000"), [(11, 22)]);
        former.remember(&[text(KEPT_MAX)]);
        assert_eq!(former.places(b"value 00000, value 00001, value 10000"), [(13, 24), (26, 37)]);
    }
}
