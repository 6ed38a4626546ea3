//! Collects *shares*, the parts into which an unlock key was split, until there are enough to rebuild the key.
//! Incomplete sets are forgotten after 15 minutes.

use wardroom_keys::{Share, ShareCollection, UnlockKey};

use crate::refusal::Refusal;

/// Shares (parts of a split unlock key) that are too few to rebuild the key are deleted this long after the last of
/// them was entered.
const SET_LIFETIME_MS: i64 = 15 * 60 * 1000;
/// How many incomplete sets of shares are kept at once. A key can be split more than once, and shares from different
/// splits cannot be combined, so each split is collected separately.
const SETS_MAX: usize = 4;

/// The shares (parts of a split unlock key) that users have entered so far.
#[derive(Default)]
pub struct Shares {
    /// The entered shares (parts of an unlock key), grouped so that each set holds those that were created together.
    /// The set to which a share was added last comes last.
    sets: Vec<ShareSet>,
}

/// The entered shares (parts of an unlock key) that were created together, and can therefore be combined.
struct ShareSet {
    id: [u8; 4],
    shares: ShareCollection,
    last_share_ms: i64,
}

impl ShareSet {
    fn expiry_ms(&self) -> i64 {
        self.last_share_ms.saturating_add(SET_LIFETIME_MS)
    }
}

/// The result of entering one more share (one part of a split unlock key).
pub enum Collected {
    /// Too few shares (parts of the unlock key) were entered to rebuild the key.
    Incomplete,
    Key(UnlockKey),
    /// Enough shares (parts of the unlock key) were entered, but the rebuilt key does not match the checksum in them.
    Forged,
}

/// How many shares (parts of a split unlock key) were entered, and how many it takes to rebuild the key.
#[derive(Default)]
pub struct ShareProgress {
    pub collected: u32,
    pub needed: u32,
}

impl Shares {
    /// Adds a share to the others from the same split of the key.
    ///
    /// Once there are enough, they are combined and removed from memory, even if they turn out not to yield the right
    /// key.
    pub fn add(&mut self, share: Share, now_ms: i64) -> Result<Collected, Refusal> {
        self.remove_expired(now_ms);
        let mut set = match self.sets.iter().position(|set| set.id == share.set) {
            Some(index) => self.sets.remove(index),
            None => ShareSet { id: share.set, shares: ShareCollection::default(), last_share_ms: now_ms },
        };
        let result = set.shares.add(share);
        set.last_share_ms = now_ms;

        let progress = set.shares.progress();
        if result.is_ok() && progress.have >= progress.need {
            return match set.shares.combine() {
                Some(key) => Ok(Collected::Key(key)),
                None => Ok(Collected::Forged),
            };
        }

        // Put the set back as the most recent one, even if the share was refused. If there are too many sets now,
        // forget the oldest.
        self.sets.push(set);
        if self.sets.len() > SETS_MAX {
            self.sets.remove(0);
        }
        match result {
            Ok(_) => Ok(Collected::Incomplete),
            Err(error) => Err(Refusal::invalid(error.to_string())),
        }
    }

    /// Returns how many shares of a split unlock key were entered, and how many are needed. If the shares come from
    /// several splits, this is about the one that got a share last. Returns zeros if there is none or it has expired.
    pub fn progress(&self, now_ms: i64) -> ShareProgress {
        match self.sets.last() {
            Some(set) if now_ms < set.expiry_ms() => {
                let progress = set.shares.progress();
                ShareProgress { collected: progress.have.into(), needed: progress.need.into() }
            }
            _ => ShareProgress::default(),
        }
    }

    /// Returns the earliest time at which entered shares (parts of an unlock key) expire, or `None` if there are none.
    pub fn next_expiry_ms(&self) -> Option<i64> {
        self.sets.iter().map(ShareSet::expiry_ms).min()
    }

    pub fn remove_expired(&mut self, now_ms: i64) {
        self.sets.retain(|set| now_ms < set.expiry_ms());
    }
}
