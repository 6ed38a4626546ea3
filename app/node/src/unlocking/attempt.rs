//! Checks unlock keys and shares against the keyrings of locked managers. Tells malformed keys from wrong ones,
//! collects shares, and limits the rate of wrong keys. The caller passes the time, and opens the keyrings.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::mpsc;
use tonic::Code;
use wardroom_api::Backoff;
use wardroom_api::WRONG_KEY;
use wardroom_api::v1;
use wardroom_keys::{KeyringError, KeyringFile, SecretBytes, Share, UnlockKey, hex};

use super::shares::{Collected, Shares};
use crate::messages;
use crate::refusal::Refusal;
use crate::requests::DaemonRequest;

const SHARE: &str = "SWMSHARE-";
/// Number of wrong keys without a pause. The next one causes the shortest pause, and each further one doubles it.
const FREE: u32 = 2;
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

pub struct LockedKeyring {
    pub hostname: String,
    /// The node's keyring file, as it is on the disk.
    pub file: KeyringFile,
    /// Takes the request to open the keyring.
    pub node: mpsc::Sender<DaemonRequest>,
}

/// A key that unlocks at least one manager.
pub(super) struct RightKey {
    pub(super) key: UnlockKey,
    /// How it was entered, for the audit chain.
    pub(super) how: &'static str,
    /// The number of wrong keys before it.
    pub(super) wrong: u32,
}

/// The locked managers of this process, and the unlock attempts so far.
#[derive(Default)]
pub struct UnlockAttempts {
    pub cluster_id: String,
    /// In the order of their hostnames.
    keyrings: Vec<LockedKeyring>,
    pace: Throttle,
    pub(super) shares: Shares,
}

impl UnlockAttempts {
    pub(super) fn add(&mut self, keyring: LockedKeyring) {
        self.keyrings.push(keyring);
        self.keyrings.sort_by(|one, other| one.hostname.cmp(&other.hostname));
    }

    pub(super) fn remove(&mut self, node_id: &str) {
        self.keyrings.retain(|keyring| keyring.file.node != node_id);
        if self.keyrings.is_empty() {
            (self.pace, self.shares) = Default::default();
        }
    }

    /// Returns the key if it unlocks at least one manager, or `None` after a share if more are needed. While attempts
    /// are refused, the text is not even parsed.
    pub(super) fn attempt(&mut self, text: &SecretBytes, now_ms: i64) -> Result<Option<RightKey>, Refusal> {
        if self.keyrings.is_empty() {
            let is_part = !self.cluster_id.is_empty();
            return Err(Refusal::state(if is_part { messages::NOT_LOCKED } else { messages::NOT_PART }));
        }
        self.pace.follow(now_ms);
        let left_ms = self.pace.left_ms(now_ms);
        if left_ms > 0 {
            let text = format!("too many wrong keys were entered: try again in {} s", left_ms.div_ceil(1000));
            return Err(Refusal::new(Code::ResourceExhausted, text));
        }
        let malformed = || Refusal::invalid(wardroom_keys::UnlockKeyError.to_string());
        let text = std::str::from_utf8(text.expose()).map_err(|_| malformed())?;
        if text.trim_start().starts_with(SHARE) {
            return self.share(text, now_ms);
        }
        let key = UnlockKey::parse(text).map_err(|_| malformed())?;
        self.check_unlock_key(key, "with the key", now_ms).map(Some)
    }

    fn share(&mut self, text: &str, now_ms: i64) -> Result<Option<RightKey>, Refusal> {
        let share = Share::parse(text).map_err(|error| Refusal::invalid(error.to_string()))?;
        let fits =
            |keyring: &LockedKeyring| (keyring.file.kek_epoch, keyring.file.kek_check) == (share.epoch, share.check);
        if !self.keyrings.iter().any(fits) {
            // This is no attempt to guess a key: epoch and check value are readable in both the share and the keyring.
            let text = format!("{WRONG_KEY}: the share belongs to unlock key epoch {}, {}", share.epoch, self.needed());
            return Err(Refusal::new(Code::Unauthenticated, text));
        }
        match self.shares.add(share, now_ms)? {
            Collected::Some => Ok(None),
            Collected::Key(key) => self.check_unlock_key(key, "with shares", now_ms).map(Some),
            Collected::Forged => {
                self.pace.failed(now_ms);
                let text = format!(
                    "{WRONG_KEY}: one of the shares is forged; enter all shares again, and use different shares if you \
                     can"
                );
                Err(Refusal::new(Code::Unauthenticated, text))
            }
        }
    }

    fn check_unlock_key(&mut self, key: UnlockKey, how: &'static str, now_ms: i64) -> Result<RightKey, Refusal> {
        let mut damaged = None;
        for keyring in &self.keyrings {
            match keyring.file.check_key(&key) {
                Ok(()) => {
                    return Ok(RightKey { key, how, wrong: std::mem::take(&mut self.pace).wrong });
                }
                Err(KeyringError::WrongKey) => {}
                Err(error) => damaged = Some(error),
            }
        }
        if let Some(error) = damaged {
            return Err(Refusal::failure(error.to_string()));
        }
        self.pace.failed(now_ms);
        Err(Refusal::new(Code::Unauthenticated, format!("{WRONG_KEY}: {}", self.needed())))
    }

    /// Returns, for example, `the key of epoch 3 opens manager-1, manager-2; that of epoch 2 opens manager-3`.
    fn needed(&self) -> String {
        let mut by_epoch: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
        for keyring in &self.keyrings {
            by_epoch.entry(keyring.file.kek_epoch).or_default().push(&keyring.hostname);
        }
        let opens = |(epoch, names): (&u32, &Vec<&str>)| format!("of epoch {epoch} opens {}", names.join(", "));
        format!("the key {}", by_epoch.iter().rev().map(opens).collect::<Vec<_>>().join("; that "))
    }

    pub(super) fn opened_by(&self, key: &UnlockKey) -> impl Iterator<Item = &LockedKeyring> {
        self.keyrings.iter().filter(|keyring| keyring.file.check_key(key).is_ok())
    }

    pub fn epochs(&self) -> Vec<u32> {
        self.keyrings.iter().map(|keyring| keyring.file.kek_epoch).collect()
    }

    pub fn is_locked(&self) -> bool {
        !self.keyrings.is_empty()
    }

    pub fn has(&self, hostname: &str) -> bool {
        self.keyrings.iter().any(|keyring| keyring.hostname == hostname)
    }

    /// Describes the lock to clients, without any key.
    pub(super) fn facts(&self, now_ms: i64) -> v1::LockStatus {
        let manager = |keyring: &LockedKeyring| v1::LockedManager {
            node_id: keyring.file.node.clone(),
            hostname: keyring.hostname.clone(),
            unlock_key_epoch: keyring.file.kek_epoch,
            unlock_key_check: hex(&keyring.file.kek_check),
        };
        let (shares_have, shares_need) = self.shares.progress(now_ms);
        v1::LockStatus {
            locked: self.is_locked(),
            cluster_id: self.cluster_id.clone(),
            managers: self.keyrings.iter().map(manager).collect(),
            shares_have,
            shares_need,
            wait_ms: self.pace.left_ms(now_ms),
            wrong: self.pace.wrong,
        }
    }
}

/// The wrong keys since the last right one. They cause a pause in which attempts are refused.
#[derive(Default)]
pub(super) struct Throttle {
    wrong: u32,
    last_ms: i64,
}

impl Throttle {
    pub(super) fn failed(&mut self, now_ms: i64) {
        self.wrong = self.wrong.saturating_add(1);
        self.last_ms = now_ms;
    }

    /// Returns how long attempts are still refused, or 0. If the clock was set back, that is never longer than one
    /// pause.
    pub(super) fn left_ms(&self, now_ms: i64) -> u64 {
        let pause = self.wrong.checked_sub(FREE + 1).map_or(Duration::ZERO, |earlier| PAUSES.pause_after(earlier));
        let passed = Duration::from_millis(u64::try_from(now_ms.saturating_sub(self.last_ms)).unwrap_or(0));
        u64::try_from(pause.saturating_sub(passed).as_millis()).unwrap_or(u64::MAX)
    }

    /// Adjusts to a clock that was set back: if the last wrong key is in the future, it counts as entered now.
    pub(super) fn follow(&mut self, now_ms: i64) {
        self.last_ms = self.last_ms.min(now_ms);
    }
}
