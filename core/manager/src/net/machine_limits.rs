//! Limits what one machine may do at once, so that it uses up only its own share: TLS handshakes, and wrong join
//! tokens.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use wardroom_api::channel::CONNECT_DEADLINE;

/// Maximum number of handshakes at once.
const HANDSHAKES: usize = 64;
/// Maximum number of handshakes at once from one machine. Further connections wait.
const SHARE: usize = 16;
/// Maximum number of connections from one machine that may wait. Further ones are closed.
const WAITING: usize = 256;
/// A client gives up at this time. After a restart of thousands of workers, handshakes with those that have given up
/// would delay the others until they give up as well.
const HANDSHAKE_TIMEOUT: Duration = CONNECT_DEADLINE;
/// Delay of the answer to a wrong join token.
const PENALTY: Duration = Duration::from_millis(250);
/// Maximum number of wrong tokens from one machine at once.
const WRONG_TOKENS: usize = 5;

/// One value for each machine, as long as somebody holds it.
struct PerMachine<T>(Mutex<Machines<T>>);

struct Machines<T> {
    values: BTreeMap<String, Weak<T>>,
    /// The number of machines at which those that nobody holds are removed. Not each time, because thousands of
    /// machines may connect at once.
    sweep_at: usize,
}

impl<T> Default for PerMachine<T> {
    fn default() -> Self {
        Self(Mutex::new(Machines { values: BTreeMap::new(), sweep_at: 0 }))
    }
}

impl<T> PerMachine<T> {
    fn of(&self, host: &str, new: impl FnOnce() -> T) -> Arc<T> {
        let Machines { values, sweep_at } = &mut *self.0.lock();
        if values.len() >= *sweep_at {
            values.retain(|_, value| value.strong_count() > 0);
            *sweep_at = 2 * values.len() + 1;
        }
        let value = values.get(host).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(new()));
        values.insert(host.to_owned(), Arc::downgrade(&value));
        value
    }
}

pub(crate) struct HandshakeLimit {
    all: Arc<Semaphore>,
    machines: PerMachine<Semaphore>,
}

/// A connection that waits for its TLS handshake. Dropped when the handshake is over.
pub(crate) struct WaitingHandshake {
    own: Arc<Semaphore>,
    all: Arc<Semaphore>,
}

impl Default for HandshakeLimit {
    fn default() -> Self {
        Self { all: Arc::new(Semaphore::new(HANDSHAKES)), machines: PerMachine::default() }
    }
}

impl HandshakeLimit {
    /// Registers a new connection, or returns `None` if too many connections from that machine wait already.
    pub(crate) fn arrive(&self, host: &str) -> Option<WaitingHandshake> {
        let own = self.machines.of(host, || Semaphore::new(SHARE));
        (Arc::strong_count(&own) <= WAITING).then(|| WaitingHandshake { own, all: Arc::clone(&self.all) })
    }
}

impl WaitingHandshake {
    /// Waits for a free slot of this machine, then for one of the total. Hold both during the handshake. Returns `None`
    /// if the client has given up meanwhile.
    pub(crate) async fn permit(&self) -> Option<[SemaphorePermit<'_>; 2]> {
        let slots = async { Some([self.own.acquire().await.ok()?, self.all.acquire().await.ok()?]) };
        timeout(HANDSHAKE_TIMEOUT, slots).await.ok().flatten()
    }
}

/// Limits how fast one machine may try join tokens. Counts its wrong tries until their delays are over or their callers
/// disconnect.
#[derive(Clone, Default)]
pub(crate) struct WrongTokens(Arc<PerMachine<()>>);

impl WrongTokens {
    /// Whether a machine may try a token now.
    pub(crate) fn admits(&self, host: &str) -> bool {
        Arc::strong_count(&self.0.of(host, || ())) <= WRONG_TOKENS
    }

    /// Delays the answer to a wrong token, and counts the try meanwhile.
    pub(crate) async fn delay(&self, host: &str) {
        let _counted = self.0.of(host, || ());
        tokio::time::sleep(PENALTY).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_machine_cannot_use_more_than_its_share_of_handshakes() {
        let handshake_limit = HandshakeLimit::default();
        let silent: Vec<WaitingHandshake> = (0..WAITING).map(|_| handshake_limit.arrive("10.0.0.7").unwrap()).collect();
        assert!(handshake_limit.arrive("10.0.0.7").is_none());
        let turns: Vec<_> = silent.iter().filter_map(|visit| visit.permit().now_or_never()).collect();
        assert_eq!(turns.len(), SHARE);
        let other = handshake_limit.arrive("10.0.0.8").unwrap();
        assert!(other.permit().now_or_never().is_some(), "another machine does not wait");
        assert!(silent[SHARE].permit().await.is_none(), "its client has given up");
        drop(turns);
        drop(silent);
        (1..=100).for_each(|machine| drop(handshake_limit.arrive(&format!("10.0.1.{machine}"))));
        assert!(handshake_limit.machines.0.lock().values.len() <= 3, "only one machine is still here");
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_tokens_of_one_machine_are_limited_and_do_not_affect_others() {
        let attempts = WrongTokens::default();
        let wrong = join_all((0..WRONG_TOKENS).map(|_| attempts.delay("10.0.0.7")));
        let watched = async {
            tokio::task::yield_now().await;
            assert!(!attempts.admits("10.0.0.7"));
            assert!(attempts.admits("10.0.0.8"));
        };
        let before = tokio::time::Instant::now();
        tokio::join!(biased; wrong, watched);
        assert_eq!(before.elapsed(), PENALTY);
        assert!(attempts.admits("10.0.0.7"), "the delay is over");
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_disconnects_is_not_counted_any_more() {
        let attempts = WrongTokens::default();
        let mut tries: Vec<_> = (0..WRONG_TOKENS).map(|_| Box::pin(attempts.delay("10.0.0.7"))).collect();
        for one in &mut tries {
            assert!(futures_util::poll!(one).is_pending());
        }
        assert!(!attempts.admits("10.0.0.7"));
        drop(tries);
        assert!(attempts.admits("10.0.0.7"));
    }
}
