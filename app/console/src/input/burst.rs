//! Groups keys that arrive in quick succession. A terminal without bracketed paste sends pasted text as key presses,
//! which can be recognized only by their speed.

use std::time::Duration;

use tokio::time::Instant;

use super::Key;

/// The longest time between two keys of a burst. Even fast typists need twice as long.
const GAP: Duration = Duration::from_millis(12);
/// Replaces `GAP` once a burst is long enough to be a paste, because a slow connection delivers a paste in parts.
const PASTE_GAP: Duration = Duration::from_millis(150);
/// The most keys that a person types while the connection or the console stalls briefly. A longer burst is a paste.
const TYPED_AHEAD_MAX: usize = 5;
/// The most keys that a burst stores. This is enough for the longest secret value, even with CR LF line ends.
const KEYS_MAX: usize = 1_100_000;

/// Whether a burst is short enough to have been typed rather than pasted. A key that is held down counts once.
pub fn may_be_typed(keys: &[Key]) -> bool {
    keys.chunk_by(Key::eq).nth(TYPED_AHEAD_MAX).is_none()
}

/// A group of keys that is complete, because no further key has arrived in time.
#[derive(Debug)]
pub enum Keys {
    Single(Key),
    /// Several keys that arrived together, or the continuation of such keys.
    Burst(Vec<Key>),
}

/// Collects keys until the caller takes them at their deadline.
#[derive(Default)]
pub struct Bursts {
    keys: Vec<Key>,
    /// How many keys of the burst differ from the key before them.
    key_changes: usize,
    /// Whether the first key arrived right after the previous group was taken, and so belongs to the same burst.
    is_continuation: bool,
    last_key: Option<(Instant, Key)>,
    deadline: Option<Instant>,
}

impl Bursts {
    /// Adds a key and updates the deadline. `may_confirm` says that a key could confirm a change. Even a single key is
    /// then held back briefly, because it could be the start of a paste.
    pub fn push(&mut self, key: Key, now: Instant, may_confirm: bool) {
        let previous_in_burst = match self.last_key {
            Some((time, previous)) if !self.keys.is_empty() || now.duration_since(time) < GAP => Some(previous),
            _ => None,
        };
        self.last_key = Some((now, key));

        if self.keys.is_empty() {
            self.is_continuation = previous_in_burst.is_some();
        }
        if previous_in_burst.is_some_and(|previous| previous != key) {
            self.key_changes += 1;
        }
        if self.keys.len() < KEYS_MAX {
            self.keys.push(key);
        }

        // A key that is held down counts as no change, and so does not postpone the deadline.
        if self.key_changes >= TYPED_AHEAD_MAX {
            self.deadline = Some(now + PASTE_GAP);
        } else if self.key_changes > 0 {
            self.deadline = Some(now + GAP);
        } else if self.deadline.is_none() {
            let must_wait = may_confirm && key.pasted_char().is_some();
            self.deadline = Some(if must_wait { now + GAP } else { now });
        }
    }

    /// Postpones the deadline, because more input is about to be read.
    pub fn postpone_deadline(&mut self, now: Instant) {
        self.deadline = self.deadline.map(|deadline| deadline.max(now + GAP));
    }

    /// Returns the time at which the collected keys are complete, unless another one arrives first.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Removes and returns the collected keys.
    pub fn take(&mut self) -> Option<Keys> {
        let keys = std::mem::take(&mut self.keys);
        self.key_changes = 0;
        self.deadline = None;
        match keys.as_slice() {
            [] => None,
            [key] if !self.is_continuation => Some(Keys::Single(*key)),
            _ => Some(Keys::Burst(keys)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages for keys that arrive `apart_ms` after each other: 0 for a single key, else the length of the burst.
    fn messages(script: &str, apart_ms: u64, may_confirm: bool) -> Vec<usize> {
        let mut bursts = Bursts::default();
        let mut now = Instant::now();
        let mut messages = Vec::new();
        for key in Key::script(script) {
            bursts.push(key, now, may_confirm);
            now += Duration::from_millis(apart_ms);
            if bursts.deadline().is_some_and(|due| due < now) {
                messages.extend(bursts.take());
            }
        }
        messages.extend(bursts.take());
        messages.iter().map(|msg| if let Keys::Burst(keys) = msg { keys.len() } else { 0 }).collect()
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
