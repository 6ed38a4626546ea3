//! Keeps the state of the unlock screen: the key that is being typed, which managers are locked, how many shares of the
//! key have been entered, and when the next attempt is allowed.

use wardroom_api::v1::LockStatus;

use super::Level;
use crate::effect::RequestId;
use crate::input::SecretInput;

/// How an unlock key starts, and how a share (one part of a split key) starts. Input with any other start was probably
/// pasted by mistake, so it is not sent.
const PREFIXES: [&[u8]; 2] = [b"SWMKEY-", b"SWMSHARE-"];
/// The most bytes that the user can enter. Every unlock key, and every share of a split one, is shorter.
const LENGTH_MAX: usize = 512;

/// The request whose response the unlock screen waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingRequest {
    /// The console has asked a locked manager what it needs to be unlocked.
    Status(RequestId),
    /// The console has sent the unlock key, or one share of a split unlock key.
    Unlock(RequestId),
}

/// An unlock key can be split into shares. This counts how many the manager has received, and how many it needs.
#[derive(Debug, PartialEq, Eq)]
pub struct Shares {
    pub have: u32,
    pub need: u32,
}

#[derive(Debug)]
pub struct UnlockScreen {
    pub input: SecretInput,
    /// What the manager needs to be unlocked, or `None` until it has reported that.
    pub status: Option<LockStatus>,
    /// When the manager allows the next unlock attempt, or 0 if it allows one now.
    pub retry_at_ms: i64,
    pub pending: Option<PendingRequest>,
    pub note: Option<(Level, String)>,
    /// Whether the manager has been unlocked. The screen stays open until the console has reconnected.
    pub is_unlocked: bool,
}

impl UnlockScreen {
    pub fn new() -> Self {
        Self {
            input: SecretInput::with_capacity(LENGTH_MAX),
            status: None,
            retry_at_ms: 0,
            pending: None,
            note: None,
            is_unlocked: false,
        }
    }

    pub fn set_note(&mut self, level: Level, text: impl Into<String>) {
        self.note = Some((level, text.into()));
    }

    /// Stores the status that the manager has reported. Returns whether the screen has to be redrawn.
    pub fn apply_status(&mut self, status: LockStatus, now_ms: i64) -> bool {
        let wait_ms = i64::try_from(status.wait_ms).unwrap_or(i64::MAX);
        let deadline_ms = if wait_ms > 0 { now_ms.saturating_add(wait_ms) } else { 0 };
        // The manager reports the remaining wait, so network delays give a slightly different deadline each time.
        // Ignore differences below a second, or the countdown would jitter.
        let has_deadline_moved = deadline_ms.abs_diff(self.retry_at_ms) >= 1000;
        if has_deadline_moved {
            self.retry_at_ms = deadline_ms;
        }

        let has_status_changed = self.status.as_ref().map(without_wait_time) != Some(without_wait_time(&status));
        self.status = Some(status);
        has_deadline_moved || has_status_changed
    }

    /// Returns how many shares of a split unlock key the manager has and needs. `None` until it has received one.
    pub fn shares(&self) -> Option<Shares> {
        let status = self.status.as_ref()?;
        (status.shares_need > 0 && status.shares_have > 0)
            .then_some(Shares { have: status.shares_have, need: status.shares_need })
    }

    pub fn is_sending(&self) -> bool {
        matches!(self.pending, Some(PendingRequest::Unlock(_)))
    }

    /// Returns the reason why the input cannot be sent now, or `None` if it can. The caller must clear malformed input,
    /// because the message says that this has happened.
    pub fn refusal(&self, now_ms: i64) -> Option<&'static str> {
        if self.input.is_empty() {
            Some("type or paste the unlock key, or one of its shares")
        } else if now_ms < self.retry_at_ms {
            Some("too soon after the last attempt: wait, then press enter")
        } else if !PREFIXES.iter().any(|prefix| self.input.starts_with(prefix)) {
            Some("not an unlock key: keys start with SWMKEY-1-, shares with SWMSHARE-1-; the field was cleared")
        } else {
            None
        }
    }
}

/// Returns the status without the time left until the next unlock attempt, which differs in every report.
fn without_wait_time(status: &LockStatus) -> LockStatus {
    LockStatus { wait_ms: 0, ..status.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(wait_ms: u64, have: u32) -> LockStatus {
        LockStatus { locked: true, shares_have: have, shares_need: 3, wait_ms, ..Default::default() }
    }

    #[test]
    fn a_wait_that_only_gets_shorter_draws_nothing() {
        let mut locked = UnlockScreen::new();
        assert!(locked.apply_status(status(8000, 0), 1000));
        assert_eq!(locked.retry_at_ms, 9000);
        assert!(!locked.apply_status(status(5000, 0), 4010));
        assert_eq!(locked.retry_at_ms, 9000, "the end of the wait does not move");
        assert!(locked.apply_status(status(5000, 1), 4010));
        assert!(locked.apply_status(status(0, 1), 9000));
        assert_eq!(locked.retry_at_ms, 0);
        assert_eq!(locked.shares(), Some(Shares { have: 1, need: 3 }));
    }

    #[test]
    fn only_input_that_looks_like_a_key_is_sent() {
        let typed = |text: &str| {
            let mut locked = UnlockScreen::new();
            locked.input.paste(text).expect("it fits");
            locked.refusal(0).is_none()
        };
        assert!(typed("SWMKEY-1-abc") && typed("SWMSHARE-1-abc") && typed("SWMKEY-9-abc"));
        assert!(!typed("hunter2") && !typed("") && !typed("swmkey-1-abc"));
    }
}
