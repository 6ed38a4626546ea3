//! Collects the shares of an unlock key, and forgets them after 15 minutes.

use wardroom_keys::{Share, ShareCollection, UnlockKey};

use crate::refusal::Refusal;

/// Time after which an incomplete set of shares is deleted.
const SHARES_KEPT_MS: i64 = 15 * 60 * 1000;
/// Number of sets that are collected in parallel, because a key may have been split more than once.
const SETS_MAX: usize = 4;

/// The collected shares, with the newest set last.
#[derive(Default)]
pub struct Shares(Vec<Set>);

struct Set {
    of: [u8; 4],
    shares: ShareCollection,
    last_ms: i64,
}

impl Set {
    fn end_ms(&self) -> i64 {
        self.last_ms.saturating_add(SHARES_KEPT_MS)
    }
}

pub enum Collected {
    /// More are needed.
    Some,
    Key(UnlockKey),
    /// There are enough shares, but they give another key than they name.
    Forged,
}

impl Shares {
    pub fn add(&mut self, share: Share, now_ms: i64) -> Result<Collected, Refusal> {
        self.forget_old(now_ms);
        let of = share.set;
        let mut set = match self.0.iter().position(|set| set.of == of) {
            Some(place) => self.0.remove(place),
            None => Set { of, shares: ShareCollection::default(), last_ms: now_ms },
        };
        let added = set.shares.add(share);
        let progress = set.shares.progress();
        set.last_ms = now_ms;
        if added.is_ok() && progress.have >= progress.need {
            // The set is complete. Its shares are deleted, whatever the result.
            return Ok(set.shares.combine().map_or(Collected::Forged, Collected::Key));
        }
        self.0.push(set);
        if self.0.len() > SETS_MAX {
            self.0.remove(0);
        }
        match added {
            Ok(_) => Ok(Collected::Some),
            Err(error) => Err(Refusal::invalid(error.to_string())),
        }
    }

    /// Returns how many shares of the newest set there are, and how many are needed.
    pub fn progress(&self, now_ms: i64) -> (u32, u32) {
        let set = self.0.last().filter(|set| now_ms < set.end_ms());
        set.map(|set| set.shares.progress()).map_or((0, 0), |progress| (progress.have.into(), progress.need.into()))
    }

    /// Returns when the next set expires, or `None` if there is none.
    pub fn end_ms(&self) -> Option<i64> {
        self.0.iter().map(Set::end_ms).min()
    }

    pub fn forget_old(&mut self, now_ms: i64) {
        self.0.retain(|set| now_ms < set.end_ms());
    }
}
