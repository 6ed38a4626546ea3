//! Orders keys by the time at which each is due, so that the next one is found without looking at the others.

use std::collections::{BTreeMap, BTreeSet};

/// Times are in Unix milliseconds.
#[derive(Debug)]
pub(crate) struct Timetable<K> {
    times: BTreeMap<K, i64>,
    order: BTreeSet<(i64, K)>,
}

impl<K> Default for Timetable<K> {
    fn default() -> Self {
        Self { times: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<K: Ord + Clone> Timetable<K> {
    pub(crate) fn get(&self, key: &K) -> Option<i64> {
        self.times.get(key).copied()
    }

    /// Replaces the time of a key. Without a time, the key is never due.
    pub(crate) fn set(&mut self, key: &K, at_ms: Option<i64>) {
        let before = match at_ms {
            Some(at_ms) => self.times.insert(key.clone(), at_ms),
            None => self.times.remove(key),
        };
        if let Some(before_ms) = before {
            self.order.remove(&(before_ms, key.clone()));
        }
        if let Some(at_ms) = at_ms {
            self.order.insert((at_ms, key.clone()));
        }
    }

    /// The keys that are due, earliest first.
    pub(crate) fn due(&self, now_ms: i64) -> impl Iterator<Item = &K> {
        self.order.iter().take_while(move |(at_ms, _)| *at_ms <= now_ms).map(|(_, key)| key)
    }

    /// When the next key that is not due yet will be.
    pub(crate) fn next_ms(&self, now_ms: i64) -> Option<i64> {
        self.order.iter().map(|(at_ms, _)| *at_ms).find(|at_ms| *at_ms > now_ms)
    }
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
        assert_eq!((times.next_ms(19), times.next_ms(20), times.get(&"c")), (Some(20), None, None));
    }
}
