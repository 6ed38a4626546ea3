//! Caches the tokens that sources issue, so that not every request has to log in.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::Definition;

/// The longest lifetime that is assumed for a token. A server can state one that the clock cannot represent.
const LIFETIME_MAX: Duration = Duration::from_hours(365 * 24);

pub(crate) type Token = Zeroizing<String>;

struct CachedToken {
    token: Token,
    /// When the cache stops returning the token.
    cached_until: Instant,
    /// When the token will expire even if it keeps being renewed. `None` if no such limit is known.
    expires_at: Option<Timestamp>,
}

/// The key of a cached token: a hash of the source's whole definition. If the source's credentials change, so does the
/// key, and the old token is no longer used.
type CacheKey = [u8; 32];

fn cache_key(definition: &Definition) -> CacheKey {
    Sha256::digest(definition.to_bytes().expose()).into()
}

#[derive(Default)]
pub(crate) struct TokenCache(Mutex<BTreeMap<CacheKey, CachedToken>>);

impl TokenCache {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<CacheKey, CachedToken>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached token of a source. Also removes the outdated tokens of all sources.
    pub(crate) fn get(&self, definition: &Definition) -> Option<Token> {
        let mut entries = self.lock();
        entries.retain(|_, entry| entry.cached_until > Instant::now());
        entries.get(&cache_key(definition)).map(|entry| entry.token.clone())
    }

    /// How much longer the source's token stays in the cache.
    pub(crate) fn time_left(&self, definition: &Definition) -> Option<Duration> {
        let entries = self.lock();
        let entry = entries.get(&cache_key(definition))?;
        Some(entry.cached_until.saturating_duration_since(Instant::now()))
    }

    /// Returns when the source's cached token will expire even if it keeps being renewed, if such a limit is known.
    pub(crate) fn expires_at(&self, definition: &Definition) -> Option<Timestamp> {
        self.lock().get(&cache_key(definition))?.expires_at
    }

    /// Caches a token for three quarters of its lifetime, so that it is replaced or renewed before it expires.
    pub(crate) fn insert(&self, definition: &Definition, token: &Token, lifetime: Duration) {
        self.insert_with_expiry(definition, token, lifetime, None);
    }

    /// Caches a token for three quarters of `lifetime`, like [`Self::insert`]. `expires_at` is the token's final
    /// expiry, which no renewal can postpone.
    pub(crate) fn insert_with_expiry(
        &self,
        definition: &Definition,
        token: &Token,
        lifetime: Duration,
        expires_at: Option<Timestamp>,
    ) {
        let cached_until = Instant::now() + lifetime.min(LIFETIME_MAX) / 4 * 3;
        let entry = CachedToken { token: token.clone(), cached_until, expires_at };
        self.lock().insert(cache_key(definition), entry);
    }

    /// Shortens the time for which the source's token stays in the cache to at most `time_left`.
    pub(crate) fn limit_time_left(&self, definition: &Definition, time_left: Duration) {
        if let Some(entry) = self.lock().get_mut(&cache_key(definition)) {
            entry.cached_until = entry.cached_until.min(Instant::now() + time_left);
        }
    }

    pub(crate) fn remove(&self, definition: &Definition) {
        self.lock().remove(&cache_key(definition));
    }
}
