//! Caches the tokens that sources hand out, until they expire.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::Definition;

pub(crate) type Token = Zeroizing<String>;

struct Known {
    token: Token,
    until: Instant,
    /// When the token ends, if it cannot be renewed for ever.
    end: Option<Timestamp>,
}

/// The key is the digest of the definition, so that another login gets another token.
#[derive(Default)]
pub(crate) struct TokenCache(Mutex<BTreeMap<[u8; 32], Known>>);

fn id(definition: &Definition) -> [u8; 32] {
    Sha256::digest(definition.to_bytes().expose()).into()
}

impl TokenCache {
    fn known(&self) -> MutexGuard<'_, BTreeMap<[u8; 32], Known>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get(&self, definition: &Definition) -> Option<Token> {
        let mut known = self.known();
        known.retain(|_, known| known.until > Instant::now());
        known.get(&id(definition)).map(|known| known.token.clone())
    }

    pub(crate) fn time_left(&self, definition: &Definition) -> Option<Duration> {
        let known = self.known();
        known.get(&id(definition)).map(|known| known.until.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn end(&self, definition: &Definition) -> Option<Timestamp> {
        self.known().get(&id(definition))?.end
    }

    /// Caches a token for its lifetime, less a reserve.
    pub(crate) fn keep(&self, definition: &Definition, token: &Token, life: Duration, end: Option<Timestamp>) {
        let known = Known { token: token.clone(), until: Instant::now() + life / 4 * 3, end };
        self.known().insert(id(definition), known);
    }

    /// Limits how much longer the token is used.
    pub(crate) fn shorten(&self, definition: &Definition, life: Duration) {
        if let Some(known) = self.known().get_mut(&id(definition)) {
            known.until = known.until.min(Instant::now() + life);
        }
    }

    pub(crate) fn forget(&self, definition: &Definition) {
        self.known().remove(&id(definition));
    }
}
