//! Generates random passwords of letters and digits.

use crate::{Random, SecretBytes};

const ALPHABET: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

/// Generates `length` characters of `[A-Za-z0-9]`, each equally likely.
pub fn password(random: &dyn Random, length: usize) -> SecretBytes {
    // A random byte picks a character by `byte % 62`. Because 256 is not a multiple of 62, bytes of 248 and above would
    // make the first eight characters more likely, so they are skipped.
    const UNBIASED_LIMIT: u8 = 62 * 4;

    // Allocate the full size at once. A vector that grows leaves unwiped copies of the password in freed memory.
    let mut characters = Vec::with_capacity(length);
    while characters.len() < length {
        for &byte in random_block(random).expose() {
            if byte < UNBIASED_LIMIT && characters.len() < length {
                characters.push(ALPHABET[usize::from(byte % 62)]);
            }
        }
    }
    SecretBytes::new(characters)
}

fn random_block(random: &dyn Random) -> SecretBytes {
    let mut bytes = vec![0; 64];
    random.fill(&mut bytes);
    SecretBytes::new(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::SeededRandom;

    #[test]
    fn passwords_have_the_requested_length() {
        let random = SeededRandom::new(2);
        for length in [1, 63, 64, 65, 1_000] {
            let password = password(&random, length);
            assert_eq!(password.len(), length);
            assert!(password.expose().iter().all(u8::is_ascii_alphanumeric));
        }
    }

    #[test]
    fn every_character_is_equally_likely() {
        let drawn = password(&SeededRandom::new(3), 62 * 1_000);
        let mut counts: BTreeMap<u8, i32> = BTreeMap::new();
        drawn.expose().iter().for_each(|byte| *counts.entry(*byte).or_default() += 1);
        assert_eq!(counts.len(), 62);
        // The standard deviation is 31. Without rejection, each of the first eight letters would appear 1211 times.
        assert!(counts.values().all(|count| (850..1150).contains(count)), "{counts:?}");
    }
}
