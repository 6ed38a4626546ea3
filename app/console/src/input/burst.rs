//! Collects keys that arrive together. A terminal that does not mark a paste sends it as keys, faster than anybody
//! types.

use std::time::Duration;

use tokio::time::Instant;

use super::Key;

/// The longest time between two keys of a burst. Fast typists need twice as long.
const GAP: Duration = Duration::from_millis(12);
/// The same once the burst is a paste, because a slow connection delivers it in parts.
const PASTE_GAP: Duration = Duration::from_millis(150);
/// The most keys that are typed while a connection or the console is briefly held up.
const TYPED_AHEAD_MAX: usize = 5;
/// More than the longest value has characters, even with CR and LF at each line end.
const KEYS_MAX: usize = 1_100_000;

/// Whether somebody may have typed these keys. A key that is held down counts once.
pub fn may_be_typed(keys: &[Key]) -> bool {
    keys.chunk_by(Key::eq).nth(TYPED_AHEAD_MAX).is_none()
}

/// Keys that are complete, because no other one has followed in time.
#[derive(Debug)]
pub enum Keys {
    Single(Key),
    /// Several keys that arrived together, or the continuation of such keys.
    Burst(Vec<Key>),
}

#[derive(Default)]
pub struct Bursts {
    keys: Vec<Key>,
    /// How often a key of the burst differed from the one before it.
    changes: usize,
    /// Whether the first key came right after one that was handed on already.
    continues: bool,
    latest: Option<(Instant, Key)>,
    due: Option<Instant>,
}

impl Bursts {
    /// With `may_confirm`, even a single key waits for others, because it could be the beginning of a paste.
    pub fn push(&mut self, key: Key, now: Instant, may_confirm: bool) {
        let before = self.latest.replace((now, key));
        let before = before.filter(|(at, _)| !self.keys.is_empty() || now.duration_since(*at) < GAP);
        if self.keys.is_empty() {
            self.continues = before.is_some();
        }
        self.changes += usize::from(before.is_some_and(|(_, other)| other != key));
        if self.keys.len() < KEYS_MAX {
            self.keys.push(key);
        }
        self.due = match self.changes {
            // A key that is held down must not put the deadline off.
            0 => self.due.or(Some(if may_confirm && key.text().is_some() { now + GAP } else { now })),
            1..TYPED_AHEAD_MAX => Some(now + GAP),
            _ => Some(now + PASTE_GAP),
        };
    }

    /// Puts the deadline off, because more input is about to be read.
    pub fn await_more(&mut self, now: Instant) {
        self.due = self.due.map(|due| due.max(now + GAP));
    }

    /// When the collected keys are complete, unless another one arrives.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    pub fn take(&mut self) -> Option<Keys> {
        let keys = std::mem::take(&mut self.keys);
        self.changes = 0;
        self.due = None;
        match keys.as_slice() {
            [] => None,
            [key] if !self.continues => Some(Keys::Single(*key)),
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
            if bursts.due().is_some_and(|due| due < now) {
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
