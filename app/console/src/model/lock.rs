//! Keeps the state of the unlock screen, with the key that is being typed: which managers are locked, the number of
//! shares so far, and when the next attempt is allowed.

use wardroom_api::v1::LockStatus;

use super::Level;
use crate::effect::RequestId;
use crate::input::SecretInput;

/// How an unlock key and a share begin. Other input is probably not meant for this field, and is not sent.
const PREFIXES: [&[u8]; 2] = [b"SWMKEY-", b"SWMSHARE-"];
/// Longer than every key or share.
const LENGTH_MAX: usize = 512;

/// The request whose answer the screen waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingRequest {
    Facts(RequestId),
    /// A key or a share was sent.
    Try(RequestId),
}

/// The shares of an unlock key that the manager has received, and those that it needs.
#[derive(Debug, PartialEq, Eq)]
pub struct Shares {
    pub have: u32,
    pub need: u32,
}

#[derive(Debug)]
pub struct Locked {
    pub input: SecretInput,
    /// `None` until the manager has answered.
    pub facts: Option<LockStatus>,
    /// The time of the next allowed attempt; 0 if it is allowed now.
    pub until_ms: i64,
    pub pending: Option<PendingRequest>,
    pub note: Option<(Level, String)>,
    /// The last attempt has unlocked the manager. The console reconnects.
    pub opened: bool,
}

impl Locked {
    pub fn new() -> Self {
        Self {
            input: SecretInput::up_to(LENGTH_MAX),
            facts: None,
            until_ms: 0,
            pending: None,
            note: None,
            opened: false,
        }
    }

    pub fn set_note(&mut self, level: Level, text: impl Into<String>) {
        self.note = Some((level, text.into()));
    }

    /// Applies the manager's answer. Returns whether the screen changes.
    pub fn apply_facts(&mut self, facts: LockStatus, now_ms: i64) -> bool {
        let wait = i64::try_from(facts.wait_ms).unwrap_or(i64::MAX);
        let until_ms = if wait > 0 { now_ms.saturating_add(wait) } else { 0 };
        // The same end of the wait, computed at another moment, may differ slightly.
        let moved = until_ms.abs_diff(self.until_ms) >= 1000;
        let shown = |it: &LockStatus| LockStatus { wait_ms: 0, ..it.clone() };
        let changed = moved || self.facts.as_ref().map(shown) != Some(shown(&facts));
        if moved {
            self.until_ms = until_ms;
        }
        self.facts = Some(facts);
        changed
    }

    /// `None` before the first share.
    pub fn shares(&self) -> Option<Shares> {
        let facts = self.facts.as_ref()?;
        (facts.shares_need > 0 && facts.shares_have > 0)
            .then_some(Shares { have: facts.shares_have, need: facts.shares_need })
    }

    pub fn is_sending(&self) -> bool {
        matches!(self.pending, Some(PendingRequest::Try(_)))
    }

    /// Returns why the input is not sent, if it cannot be.
    pub fn refusal(&self, now_ms: i64) -> Option<&'static str> {
        let begins = |beginning: &&[u8]| self.input.begins_with(beginning);
        if self.input.is_empty() {
            Some("type or paste the unlock key, or one of its shares")
        } else if now_ms < self.until_ms {
            Some("too soon after the last attempt: wait, then press enter")
        } else if !PREFIXES.iter().any(begins) {
            Some("not an unlock key: keys start with SWMKEY-1-, shares with SWMSHARE-1-; the field was cleared")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(wait_ms: u64, have: u32) -> LockStatus {
        LockStatus { locked: true, shares_have: have, shares_need: 3, wait_ms, ..Default::default() }
    }

    #[test]
    fn a_wait_that_only_gets_shorter_draws_nothing() {
        let mut locked = Locked::new();
        assert!(locked.apply_facts(facts(8000, 0), 1000));
        assert_eq!(locked.until_ms, 9000);
        assert!(!locked.apply_facts(facts(5000, 0), 4010));
        assert_eq!(locked.until_ms, 9000, "the end of the wait does not move");
        assert!(locked.apply_facts(facts(5000, 1), 4010));
        assert!(locked.apply_facts(facts(0, 1), 9000));
        assert_eq!(locked.until_ms, 0);
        assert_eq!(locked.shares(), Some(Shares { have: 1, need: 3 }));
    }

    #[test]
    fn only_input_that_looks_like_a_key_is_sent() {
        let typed = |text: &str| {
            let mut locked = Locked::new();
            locked.input.paste(text).expect("it fits");
            locked.refusal(0).is_none()
        };
        assert!(typed("SWMKEY-1-abc") && typed("SWMSHARE-1-abc") && typed("SWMKEY-9-abc"));
        assert!(!typed("hunter2") && !typed("") && !typed("swmkey-1-abc"));
    }
}
