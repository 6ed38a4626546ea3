//! Orders keys by the time at which each is due, so that the next one is found without looking at the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Stores the time at which each key is due, in Unix milliseconds.
#[derive(Debug)]
pub(crate) struct Timetable<K> {
    by_key: BTreeMap<K, i64>,
    by_time: BTreeSet<(i64, K)>,
}

impl<K> Default for Timetable<K> {
    fn default() -> Self {
        Self { by_key: BTreeMap::new(), by_time: BTreeSet::new() }
    }
}

impl<K: Ord + Clone> Timetable<K> {
    pub(crate) fn get(&self, key: &K) -> Option<i64> {
        self.by_key.get(key).copied()
    }

    /// Sets the time at which the key is due. `None` removes the key.
    pub(crate) fn set(&mut self, key: &K, at_ms: Option<i64>) {
        if let Some(previous_ms) = self.by_key.remove(key) {
            self.by_time.remove(&(previous_ms, key.clone()));
        }
        if let Some(at_ms) = at_ms {
            self.by_key.insert(key.clone(), at_ms);
            self.by_time.insert((at_ms, key.clone()));
        }
    }

    /// The keys that are due at `now_ms`, earliest first.
    pub(crate) fn due(&self, now_ms: i64) -> impl Iterator<Item = &K> {
        self.by_time.iter().take_while(move |(at_ms, _)| *at_ms <= now_ms).map(|(_, key)| key)
    }

    /// The first time after `now_ms` at which a key is due.
    pub(crate) fn next_after_ms(&self, now_ms: i64) -> Option<i64> {
        self.by_time.iter().map(|(at_ms, _)| *at_ms).find(|at_ms| *at_ms > now_ms)
    }
}

/// The earlier of two times, where `None` means never.
pub(crate) fn earliest<T: Ord>(first: Option<T>, second: Option<T>) -> Option<T> {
    match (first, second) {
        (Some(first), Some(second)) => Some(first.min(second)),
        (time, None) | (None, time) => time,
    }
}

/// How long to sleep from `now_ms` until `at_ms`. This is at least a millisecond, so that a loop never spins.
pub(crate) fn time_until(at_ms: i64, now_ms: i64) -> Duration {
    let wait_ms = u64::try_from(at_ms.saturating_sub(now_ms)).unwrap_or(0);
    Duration::from_millis(wait_ms.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_due_in_the_order_of_their_newest_times() {
        let mut times = Timetable::default();
        for (key, at_ms) in [("a", Some(30)), ("b", Some(20)), ("c", Some(10)), ("a", Some(5)), ("c", None)] {
            times.set(&key, at_ms);
        }
        assert_eq!(times.due(19).collect::<Vec<_>>(), [&"a"]);
        assert_eq!((times.next_after_ms(19), times.next_after_ms(20), times.get(&"c")), (Some(20), None, None));
    }
}
