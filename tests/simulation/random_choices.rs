//! Draws the random choices of schedules and workloads from the seed. Each part has its own stream.

use wardroom_keys::{Random, SeededRandom};

/// A stream of random choices. The same seed and label always give the same sequence, whatever other streams have
/// drawn.
pub(crate) struct Dice(SeededRandom);

impl Dice {
    pub(crate) fn new(seed: u64, label: &str) -> Self {
        Self(SeededRandom::new(seed).derive(label))
    }

    /// A number from 0 to `bound - 1`.
    pub(crate) fn below(&self, bound: u64) -> u64 {
        self.0.next_u64() % bound.max(1)
    }

    /// A number from `from` to `to - 1`.
    pub(crate) fn between(&self, from: u64, to: u64) -> u64 {
        from + self.below(to - from)
    }

    pub(crate) fn index(&self, length: usize) -> usize {
        let length = u64::try_from(length).expect("a list in memory has a 64-bit length");
        usize::try_from(self.below(length)).expect("below a usize")
    }

    /// An element of a list, which must not be empty.
    pub(crate) fn pick<'a, T>(&self, list: &'a [T]) -> &'a T {
        &list[self.index(list.len())]
    }

    /// True once in that many times.
    pub(crate) fn one_in(&self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// Sixteen hexadecimal digits.
    pub(crate) fn hex(&self) -> String {
        format!("{:016x}", self.0.next_u64())
    }

    pub(crate) fn seed(&self) -> u64 {
        self.0.next_u64()
    }
}
