//! Splits an unlock key into Shamir shares, of which any `threshold` restore it. Fewer shares reveal nothing about the
//! key.
//!
//! A share is a line of text that can be written down. It says which key it belongs to, which split of that key it
//! comes from, and how many shares are needed. It ends with a checksum, so that a typo is reported at once and not only
//! after the last share has been entered.

mod polynomial;
mod share;

use thiserror::Error;

use self::polynomial::{Polynomials, interpolate};
pub use self::share::{Share, ShareError};
use crate::key::Key;
use crate::random::Random;
use crate::unlock_key::UnlockKey;

/// The number of shares or the threshold is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "cannot split a key into {shares} shares with a threshold of {threshold}; \
     use up to 255 shares, and a threshold from 2 to the number of shares"
)]
pub struct SplitError {
    pub shares: u8,
    pub threshold: u8,
}

/// Splits an unlock key into a new set of `shares` shares, of which any `threshold` restore it. Each share records
/// `epoch`, the epoch of the key.
pub fn split(
    random: &dyn Random,
    key: &UnlockKey,
    epoch: u32,
    shares: u8,
    threshold: u8,
) -> Result<Vec<Share>, SplitError> {
    if threshold < 2 || threshold > shares {
        return Err(SplitError { shares, threshold });
    }

    let mut set_id = [0; 4];
    random.fill(&mut set_id);
    let polynomials = Polynomials::random(random, threshold);
    let new_shares = (1..=shares).map(|number| Share {
        set: set_id,
        epoch,
        check: key.check(),
        threshold,
        number,
        value: Key::init_with(|value| polynomials.evaluate(key.bytes(), number, value)),
    });
    Ok(new_shares.collect())
}

/// How many shares were collected, and how many are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub have: u8,
    /// How many shares are needed to restore the key. It is 0 until the first share has been added, because only a
    /// share can tell.
    pub need: u8,
}

/// The shares of an unlock key that have been entered so far. They all come from the same split of the key.
#[derive(Default)]
pub struct ShareCollection(Vec<Share>);

impl ShareCollection {
    /// Adds a share, and returns how many there are now and how many are needed. Fails if the share does not come from
    /// the same split as the earlier ones.
    ///
    /// Adding the same share again changes nothing and is not an error.
    pub fn add(&mut self, share: Share) -> Result<Progress, ShareError> {
        if let Some(first) = self.0.first() {
            check_same_set(first, &share)?;
        }
        match self.0.iter().find(|existing| existing.number == share.number) {
            None => self.0.push(share),
            Some(existing) if existing.value.equals(&share.value) => {}
            Some(existing) => return Err(ShareError::ConflictingDuplicate { number: existing.number }),
        }
        Ok(self.progress())
    }

    /// Returns how many shares there are and how many are needed. `need` is 0 until a share has told us the threshold.
    pub fn progress(&self) -> Progress {
        let have = u8::try_from(self.0.len()).expect("share numbers are unique and at most 255");
        let need = match self.0.first() {
            Some(first) => first.threshold,
            None => 0,
        };
        Progress { have, need }
    }

    /// Restores the unlock key from the shares. Returns `None` if there are too few shares.
    ///
    /// Also returns `None` if the result does not match the key's check value, which every share records. Then a share
    /// was forged, and the caller must start over with a new collection.
    pub fn combine(&self) -> Option<UnlockKey> {
        let first = self.0.first()?;
        let shares = self.0.get(..usize::from(first.threshold))?;
        let points: Vec<(u8, &[u8; 32])> = shares.iter().map(|share| (share.number, share.value.bytes())).collect();
        let key = UnlockKey(Key::init_with(|key| interpolate(&points, key)));
        (key.check() == first.check).then_some(key)
    }
}

/// Checks that `share` can be combined with `first`, because both come from the same split of the same key.
fn check_same_set(first: &Share, share: &Share) -> Result<(), ShareError> {
    if first.epoch != share.epoch {
        return Err(ShareError::OtherEpoch { existing: first.epoch, added: share.epoch });
    }
    if first.set != share.set {
        return Err(ShareError::OtherSet { existing: first.set, added: share.set });
    }
    if first.check != share.check || first.threshold != share.threshold {
        return Err(ShareError::Inconsistent { number: share.number });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
