//! Defines the `Random` trait, the source of all random bytes. Tests use an implementation with a fixed seed, so that
//! they can repeat a whole cluster's behavior exactly.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::cipher::{bind, mac};

/// The only source of randomness in wardroom: ids, nonces, keys, jitter.
pub trait Random: Send + Sync {
    /// Fills `out` with unpredictable bytes.
    fn fill(&self, out: &mut [u8]);

    /// Returns 64 random bits.
    fn next_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }
}

/// The operating system's random generator.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsRandom;

impl Random for OsRandom {
    fn fill(&self, out: &mut [u8]) {
        // Panic, because a key store cannot work without randomness, and no other result would be safe.
        getrandom::fill(out).expect("the kernel's generator does not fail once the machine has booted");
    }
}

/// Random bytes from a seed, for simulations and tests only. The same seed and calls give the same bytes.
#[derive(Debug)]
pub struct SeededRandom {
    seed: [u8; 32],
    counter: AtomicU64,
}

impl SeededRandom {
    pub fn new(seed: u64) -> Self {
        Self { seed: mac(&seed.to_le_bytes(), &[b"wardroom/chance/v1"]), counter: AtomicU64::new(0) }
    }

    /// Creates an independent generator, so that one simulated node does not affect the random bytes of another.
    #[must_use]
    pub fn derive(&self, label: &str) -> Self {
        let seed = mac(&self.seed, &[&bind("wardroom/chance/derive/v1", &[label.as_bytes()])]);
        Self { seed, counter: AtomicU64::new(0) }
    }
}

impl Random for SeededRandom {
    fn fill(&self, out: &mut [u8]) {
        for block in out.chunks_mut(32) {
            let counter = self.counter.fetch_add(1, Ordering::Relaxed);
            block.copy_from_slice(&mac(&self.seed, &[&counter.to_le_bytes()])[..block.len()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw(random: &dyn Random, len: usize) -> Vec<u8> {
        let mut out = vec![0; len];
        random.fill(&mut out);
        out
    }

    #[test]
    fn equal_seeds_give_equal_bytes() {
        let a = SeededRandom::new(7);
        let b = SeededRandom::new(7);
        assert_eq!(draw(&a, 100), draw(&b, 100));
        assert_eq!(a.next_u64(), b.next_u64());
        assert_ne!(draw(&a, 32), draw(&SeededRandom::new(8), 32));
    }

    #[test]
    fn derived_streams_differ_by_label_and_do_not_depend_on_draws() {
        let root = SeededRandom::new(1);
        let before = draw(&root.derive("m1"), 32);
        draw(&root, 500);
        assert_eq!(before, draw(&root.derive("m1"), 32));
        assert_ne!(before, draw(&root.derive("m2"), 32));
    }

    #[test]
    fn the_systems_generator_does_not_repeat_bytes() {
        assert_ne!(draw(&OsRandom, 32), draw(&OsRandom, 32));
    }
}
