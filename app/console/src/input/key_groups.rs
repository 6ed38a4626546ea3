//! Groups keys that arrive in quick succession. A terminal without bracketed paste sends pasted text as key presses,
//! which can be recognized only by their speed.

use std::time::Duration;

use tokio::time::Instant;

use super::Key;

/// Keys that arrive less than this far apart form one group, which may be pasted text. Even fast typists need twice as
/// long between two keys.
const TYPED_GAP_MIN: Duration = Duration::from_millis(12);
/// The longer gap that is allowed between keys once so many have arrived that they must be a paste. A slow connection
/// delivers a paste in chunks, which should still count as one paste.
const PASTE_GAP_MAX: Duration = Duration::from_millis(150);
/// The most keys that may arrive at once and still count as typed. A few typed keys can pile up while the connection
/// stalls, but more than this many are treated as a paste.
const TYPED_AHEAD_MAX: usize = 5;
/// The most key presses that are collected as one paste. This fits the longest secret value, even with CR LF line ends.
const KEYS_MAX: usize = 1_100_000;

/// Whether these keys, which arrived together, are few enough to have been typed and not pasted. Repeats of a key that
/// is held down count as one key.
pub fn may_be_typed(keys: &[Key]) -> bool {
    let first_excess_key = keys.chunk_by(Key::eq).nth(TYPED_AHEAD_MAX);
    first_excess_key.is_none()
}

/// The keys that `KeyGrouper` hands on once no further key has followed in time.
#[derive(Debug)]
pub enum Keys {
    Single(Key),
    /// Keys that arrived faster than a person types. This can be a single key, if it came right after the last group.
    Rapid(Vec<Key>),
}

/// Groups keys that arrive in quick succession, so that a paste can be told from typing. The caller pushes each key,
/// and calls `take` when `deadline` has passed.
#[derive(Default)]
pub struct KeyGrouper {
    keys: Vec<Key>,
    /// How many of the collected keys differ from the key before them. Holding a key down does not raise this count.
    different_key_count: usize,
    /// Whether the first key arrived right after the previous group was taken, and so may belong to the same paste.
    is_continuation: bool,
    last_key: Option<(Instant, Key)>,
    deadline: Option<Instant>,
}

impl KeyGrouper {
    /// Adds a key, and updates the time at which the collected keys are handed on.
    ///
    /// `may_confirm` is true if a key press could confirm a change to the cluster right now. Even a single key is then
    /// delayed briefly, so that the first character of a paste cannot confirm by accident.
    pub fn push(&mut self, key: Key, now: Instant, may_confirm: bool) {
        // The previous key counts only if it is still collected here, or if this key follows it too fast to be typed.
        let previous_key = match self.last_key {
            Some((time, previous)) if !self.keys.is_empty() || now.duration_since(time) < TYPED_GAP_MIN => {
                Some(previous)
            }
            _ => None,
        };
        self.last_key = Some((now, key));

        if self.keys.is_empty() {
            self.is_continuation = previous_key.is_some();
        }
        if previous_key.is_some_and(|previous| previous != key) {
            self.different_key_count += 1;
        }
        if self.keys.len() < KEYS_MAX {
            self.keys.push(key);
        }

        // The more different keys have arrived, the longer we wait for the rest. If only one key is repeating, the
        // deadline stays where it is, so holding down an arrow key still scrolls.
        if self.different_key_count >= TYPED_AHEAD_MAX {
            self.deadline = Some(now + PASTE_GAP_MAX);
        } else if self.different_key_count > 0 {
            self.deadline = Some(now + TYPED_GAP_MIN);
        } else if self.deadline.is_none() {
            let must_wait = may_confirm && key.pasted_char().is_some();
            self.deadline = Some(if must_wait { now + TYPED_GAP_MIN } else { now });
        }
    }

    /// Postpones the deadline, because more input is about to be read.
    pub fn postpone_deadline(&mut self, now: Instant) {
        self.deadline = self.deadline.map(|deadline| deadline.max(now + TYPED_GAP_MIN));
    }

    /// Returns the time at which the collected keys are complete, unless another one arrives first.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Removes and returns the collected keys. A lone key that came right after the previous group also counts as
    /// rapid, because it may be the end of the same paste.
    pub fn take(&mut self) -> Option<Keys> {
        let keys = std::mem::take(&mut self.keys);
        self.different_key_count = 0;
        self.deadline = None;
        match keys.as_slice() {
            [] => None,
            [key] if !self.is_continuation => Some(Keys::Single(*key)),
            _ => Some(Keys::Rapid(keys)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages for keys that arrive `apart_ms` after each other: 0 for a single key, else the size of the group.
    fn messages(script: &str, apart_ms: u64, may_confirm: bool) -> Vec<usize> {
        let mut key_grouper = KeyGrouper::default();
        let mut now = Instant::now();
        let mut messages = Vec::new();
        for key in Key::script(script) {
            key_grouper.push(key, now, may_confirm);
            now += Duration::from_millis(apart_ms);
            if key_grouper.deadline().is_some_and(|due| due < now) {
                messages.extend(key_grouper.take());
            }
        }
        messages.extend(key_grouper.take());
        messages.iter().map(|msg| if let Keys::Rapid(keys) = msg { keys.len() } else { 0 }).collect()
    }

    #[test]
    fn keys_that_arrive_together_are_one_message() {
        for (script, apart_ms, may_confirm, expected) in [
            ("y", 0, true, vec![0]),
            ("abc", 60, true, vec![0, 0, 0]),
            ("jjj", 30, false, vec![0, 0, 0]),
            ("yZq8vT2m<enter>", 0, false, vec![9]),
            // A serial line of 9,600 bit/s.
            ("yZq8vT2m<enter>", 1, true, vec![9]),
            ("-Zq8vT2m<enter>", 1, false, vec![0, 8]),
        ] {
            assert_eq!(messages(script, apart_ms, may_confirm), expected, "{script} {apart_ms}");
        }
    }

    #[test]
    fn a_key_that_is_held_down_counts_once() {
        assert!(may_be_typed(&Key::script("4jjjjjjjjjjjjkkk<enter>")));
        assert!(!may_be_typed(&Key::script("hunter2")));
    }
}
