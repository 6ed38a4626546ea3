//! Checks what a user enters to unlock a manager: an unlock key, or a *share*, one of several parts into which a key
//! was split.
//!
//! This module tells malformed keys from wrong ones, collects shares, and limits the rate of wrong keys. It does no
//! I/O: the caller passes in the time, and unlocks the managers.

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

const SHARE_PREFIX: &str = "SWMSHARE-";
/// How many wrong unlock keys may be entered without delay. After each further one, attempts are refused for a while,
/// starting at a second and doubling each time.
const FREE_ATTEMPTS: u32 = 2;
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The keyring of a manager that waits for its unlock key.
pub struct LockedKeyring {
    pub hostname: String,
    /// The node's keyring file, as it is on the disk.
    pub file: KeyringFile,
    /// The request queue of the node's supervisor, which unlocks the manager.
    pub supervisor: mpsc::Sender<DaemonRequest>,
}

/// A key that unlocks at least one manager.
pub(super) struct AcceptedKey {
    pub(super) key: UnlockKey,
    /// Says for the audit log whether the unlock key was entered whole, or rebuilt from its parts (shares).
    pub(super) method: &'static str,
    /// How many wrong keys were entered before this one.
    pub(super) wrong_keys: u32,
}

/// The locked managers of this process, and the unlock attempts so far.
#[derive(Default)]
pub struct UnlockAttempts {
    /// The id of the cluster that this process belongs to, or empty if there is none.
    pub cluster_id: String,
    /// The keyrings of the locked managers, sorted by hostname.
    keyrings: Vec<LockedKeyring>,
    throttle: Throttle,
    pub(super) shares: Shares,
}

impl UnlockAttempts {
    pub(super) fn add(&mut self, keyring: LockedKeyring) {
        self.keyrings.push(keyring);
        self.keyrings.sort_by(|one, other| one.hostname.cmp(&other.hostname));
    }

    /// Removes a manager that is no longer locked. If it was the last one, also forgets the parts of unlock keys that
    /// were entered, and the count of wrong keys.
    pub(super) fn remove(&mut self, node_id: &str) {
        self.keyrings.retain(|keyring| keyring.file.node != node_id);
        if self.keyrings.is_empty() {
            self.throttle = Throttle::default();
            self.shares = Shares::default();
        }
    }

    /// Tries `text` as an unlock key, or as a share (one part of a split key).
    ///
    /// Returns the key if it unlocks at least one manager, and `None` if more shares are needed. After too many wrong
    /// keys, every attempt fails for a while, even with the right key.
    pub(super) fn attempt(&mut self, text: &SecretBytes, now_ms: i64) -> Result<Option<AcceptedKey>, Refusal> {
        if self.keyrings.is_empty() {
            let message = if self.cluster_id.is_empty() { messages::NOT_IN_CLUSTER } else { messages::NOT_LOCKED };
            return Err(Refusal::wrong_state(message));
        }

        self.throttle.adjust_to_clock(now_ms);
        let pause_ms = self.throttle.remaining_pause_ms(now_ms);
        if pause_ms > 0 {
            let text = format!("too many wrong keys were entered: try again in {} s", pause_ms.div_ceil(1000));
            return Err(Refusal::new(Code::ResourceExhausted, text));
        }

        let text = std::str::from_utf8(text.expose()).map_err(|_| malformed_key_error())?;
        if text.trim_start().starts_with(SHARE_PREFIX) {
            return self.add_share(text, now_ms);
        }
        let key = UnlockKey::parse(text).map_err(|_| malformed_key_error())?;
        let method_for_audit_log = "with the key";
        self.check_unlock_key(key, method_for_audit_log, now_ms).map(Some)
    }

    /// Adds a share (one part of a split unlock key) to the collected ones. Returns the key once there are enough
    /// shares, and `None` until then.
    fn add_share(&mut self, text: &str, now_ms: i64) -> Result<Option<AcceptedKey>, Refusal> {
        let share = Share::parse(text).map_err(|error| Refusal::invalid(error.to_string()))?;
        // Shares and keyrings both identify their unlock key by its sequence number (epoch) and a short check value.
        let is_for_needed_key = self
            .keyrings
            .iter()
            .any(|keyring| keyring.file.kek_epoch == share.epoch && keyring.file.kek_check == share.check);
        if !is_for_needed_key {
            // Do not count this towards the rate limit. The answer helps no attacker, because the values compared here
            // are stored in plaintext in both the share and the keyring.
            let needed_keys = self.describe_needed_keys();
            let text = format!("{WRONG_KEY}: the share belongs to unlock key epoch {}, {needed_keys}", share.epoch);
            return Err(Refusal::new(Code::Unauthenticated, text));
        }

        match self.shares.add(share, now_ms)? {
            Collected::Incomplete => Ok(None),
            Collected::Key(key) => self.check_unlock_key(key, "with shares", now_ms).map(Some),
            Collected::Forged => {
                self.throttle.record_wrong_key(now_ms);
                let text = format!(
                    "{WRONG_KEY}: one of the shares is forged; enter all shares again, and use different shares if you \
                     can"
                );
                Err(Refusal::new(Code::Unauthenticated, text))
            }
        }
    }

    /// Accepts `key` and resets the rate limit if the key decrypts at least one locked keyring. `method` says for the
    /// audit log how the key was entered.
    ///
    /// Otherwise fails, and counts the attempt towards the rate limit. It is not counted if a keyring is damaged,
    /// because the key may then be right.
    fn check_unlock_key(&mut self, key: UnlockKey, method: &'static str, now_ms: i64) -> Result<AcceptedKey, Refusal> {
        let mut damage = None;
        for keyring in &self.keyrings {
            match keyring.file.check_key(&key) {
                Ok(()) => {
                    let wrong_keys = self.throttle.wrong_keys;
                    self.throttle = Throttle::default();
                    return Ok(AcceptedKey { key, method, wrong_keys });
                }
                Err(KeyringError::WrongKey) => {}
                Err(error) => damage = Some(error),
            }
        }
        if let Some(error) = damage {
            return Err(Refusal::failure(error.to_string()));
        }
        self.throttle.record_wrong_key(now_ms);
        Err(Refusal::new(Code::Unauthenticated, format!("{WRONG_KEY}: {}", self.describe_needed_keys())))
    }

    /// Says which manager needs which key, for example `the key of epoch 3 opens manager-1, manager-2; that of epoch 2
    /// opens manager-3`.
    fn describe_needed_keys(&self) -> String {
        let mut hostnames_by_epoch: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
        for keyring in &self.keyrings {
            hostnames_by_epoch.entry(keyring.file.kek_epoch).or_default().push(&keyring.hostname);
        }
        let clauses: Vec<String> = hostnames_by_epoch
            .iter()
            .rev()
            .map(|(epoch, hostnames)| format!("of epoch {epoch} opens {}", hostnames.join(", ")))
            .collect();
        format!("the key {}", clauses.join("; that "))
    }

    pub(super) fn keyrings_opened_by(&self, key: &UnlockKey) -> impl Iterator<Item = &LockedKeyring> {
        self.keyrings.iter().filter(|keyring| keyring.file.check_key(key).is_ok())
    }

    /// Returns, for each locked manager, which unlock key it needs. Keys are identified by their *epoch*, a sequence
    /// number that grows when the key is rotated.
    pub fn needed_epochs(&self) -> Vec<u32> {
        self.keyrings.iter().map(|keyring| keyring.file.kek_epoch).collect()
    }

    /// Whether at least one manager of this process is locked.
    pub fn is_locked(&self) -> bool {
        !self.keyrings.is_empty()
    }

    pub fn is_manager_locked(&self, hostname: &str) -> bool {
        self.keyrings.iter().any(|keyring| keyring.hostname == hostname)
    }

    /// Describes the locked managers and the attempts so far for clients. The result contains no key and no share.
    pub(super) fn status(&self, now_ms: i64) -> v1::LockStatus {
        let managers = self.keyrings.iter().map(|keyring| v1::LockedManager {
            node_id: keyring.file.node.clone(),
            hostname: keyring.hostname.clone(),
            unlock_key_epoch: keyring.file.kek_epoch,
            unlock_key_check: hex(&keyring.file.kek_check),
        });
        let shares = self.shares.progress(now_ms);
        v1::LockStatus {
            locked: self.is_locked(),
            cluster_id: self.cluster_id.clone(),
            managers: managers.collect(),
            shares_have: shares.collected,
            shares_need: shares.needed,
            wait_ms: self.throttle.remaining_pause_ms(now_ms),
            wrong: self.throttle.wrong_keys,
        }
    }
}

fn malformed_key_error() -> Refusal {
    Refusal::invalid(wardroom_keys::UnlockKeyError.to_string())
}

/// Counts the wrong keys since the last correct one. Too many cause a pause, during which all attempts are refused.
#[derive(Default)]
pub(super) struct Throttle {
    wrong_keys: u32,
    last_wrong_key_ms: i64,
}

impl Throttle {
    pub(super) fn record_wrong_key(&mut self, now_ms: i64) {
        self.wrong_keys = self.wrong_keys.saturating_add(1);
        self.last_wrong_key_ms = now_ms;
    }

    /// Returns for how long attempts are still refused, or 0. Even if the clock was set back, the result is never
    /// longer than the whole pause.
    pub(super) fn remaining_pause_ms(&self, now_ms: i64) -> u64 {
        if self.wrong_keys <= FREE_ATTEMPTS {
            return 0;
        }
        let earlier_pauses = self.wrong_keys - FREE_ATTEMPTS - 1;
        let pause = PAUSES.pause_after(earlier_pauses);
        let elapsed_ms = u64::try_from(now_ms.saturating_sub(self.last_wrong_key_ms)).unwrap_or(0);
        let remaining = pause.saturating_sub(Duration::from_millis(elapsed_ms));
        u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX)
    }

    /// If the clock was set back to before the last wrong key, counts that key as entered now. Otherwise the pause
    /// would last until the clock has caught up.
    pub(super) fn adjust_to_clock(&mut self, now_ms: i64) {
        self.last_wrong_key_ms = self.last_wrong_key_ms.min(now_ms);
    }
}
