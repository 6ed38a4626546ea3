//! Limits the concurrent TLS handshakes and wrong join tokens of each machine, so that one machine cannot lock out the
//! others.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use wardroom_api::channel::CONNECT_DEADLINE;

/// Maximum number of concurrent handshakes.
const HANDSHAKES_MAX: usize = 64;
/// Maximum number of concurrent handshakes from one machine. Further connections wait.
const HANDSHAKES_PER_MACHINE: usize = 16;
/// Maximum number of connections from one machine that have not finished their handshake. Further ones are closed.
const WAITING_PER_MACHINE: usize = 256;
/// How long a connection may wait for its turn to do a TLS handshake.
///
/// The client gives up after the same time, so a later handshake would be wasted. When thousands of workers restart,
/// such wasted handshakes would delay the other clients until they give up as well.
const HANDSHAKE_TIMEOUT: Duration = CONNECT_DEADLINE;
/// How long the answer to a wrong join token is delayed.
const WRONG_TOKEN_DELAY: Duration = Duration::from_millis(250);
/// How many wrong join tokens from one machine may be waiting for their delayed answer. Further attempts from that
/// machine are refused meanwhile.
const WRONG_TOKENS_PER_MACHINE: usize = 5;

/// A map from a host to a value that all connections from that host share. A value lives only as long as some
/// connection holds it, so its reference count is the number of those connections.
struct PerMachine<T>(Mutex<Machines<T>>);

struct Machines<T> {
    values: BTreeMap<String, Weak<T>>,
    /// The size of `values` at which unused entries are removed. Removing them with every connection would be too slow
    /// when thousands of machines connect at once.
    cleanup_threshold: usize,
}

impl<T> Default for PerMachine<T> {
    fn default() -> Self {
        Self(Mutex::new(Machines { values: BTreeMap::new(), cleanup_threshold: 0 }))
    }
}

impl<T> PerMachine<T> {
    /// Returns the value for `host`. If nobody holds one, `create` makes it.
    fn get_or_create(&self, host: &str, create: impl FnOnce() -> T) -> Arc<T> {
        let Machines { values, cleanup_threshold } = &mut *self.0.lock();
        // Drop the entries that nobody holds. For speed, do that only each time the map has doubled.
        if values.len() >= *cleanup_threshold {
            values.retain(|_, value| value.strong_count() > 0);
            *cleanup_threshold = 2 * values.len() + 1;
        }

        if let Some(value) = values.get(host).and_then(Weak::upgrade) {
            return value;
        }
        let value = Arc::new(create());
        values.insert(host.to_owned(), Arc::downgrade(&value));
        value
    }
}

/// Limits the number of concurrent TLS handshakes, in total and for each machine.
pub(crate) struct HandshakeLimit {
    total_slots: Arc<Semaphore>,
    machine_slots: PerMachine<Semaphore>,
}

/// A connection that waits for its TLS handshake. Drop it when the handshake is over.
pub(crate) struct WaitingHandshake {
    machine_slots: Arc<Semaphore>,
    total_slots: Arc<Semaphore>,
}

impl Default for HandshakeLimit {
    fn default() -> Self {
        Self { total_slots: Arc::new(Semaphore::new(HANDSHAKES_MAX)), machine_slots: PerMachine::default() }
    }
}

impl HandshakeLimit {
    /// Registers a new connection, or returns `None` if too many connections from that machine are already waiting.
    pub(crate) fn enqueue(&self, host: &str) -> Option<WaitingHandshake> {
        let machine_slots = self.machine_slots.get_or_create(host, || Semaphore::new(HANDSHAKES_PER_MACHINE));
        // Each connection from this host that has not finished its handshake holds one reference to the semaphore, so
        // the reference count is their number. It includes the new connection.
        if Arc::strong_count(&machine_slots) > WAITING_PER_MACHINE {
            return None;
        }
        Some(WaitingHandshake { machine_slots, total_slots: Arc::clone(&self.total_slots) })
    }
}

impl WaitingHandshake {
    /// Waits until the handshake may start without exceeding the limit for its machine or the overall limit. Returns
    /// one permit for each limit, which must be held during the handshake.
    ///
    /// Returns `None` if the wait takes so long that the client has given up.
    pub(crate) async fn acquire_permits(&self) -> Option<[SemaphorePermit<'_>; 2]> {
        let acquire_both = async {
            let machine_permit = self.machine_slots.acquire().await.ok()?;
            let total_permit = self.total_slots.acquire().await.ok()?;
            Some([machine_permit, total_permit])
        };
        timeout(HANDSHAKE_TIMEOUT, acquire_both).await.ok()?
    }
}

/// Limits how fast one machine may try join tokens. A wrong token counts against its machine until the delay of the
/// answer is over, or the caller disconnects.
#[derive(Clone, Default)]
pub(crate) struct WrongTokens(Arc<PerMachine<()>>);

impl WrongTokens {
    /// Whether a machine may try a token now.
    pub(crate) fn allows_attempt(&self, host: &str) -> bool {
        // The `Arc` serves as a counter. Each running `delay` for this host holds one reference, and the one taken here
        // stands for the new attempt.
        let counter = self.0.get_or_create(host, || ());
        Arc::strong_count(&counter) <= WRONG_TOKENS_PER_MACHINE
    }

    /// Delays the answer to a wrong token, which counts against the machine's limit during that time.
    pub(crate) async fn delay(&self, host: &str) {
        let _counter = self.0.get_or_create(host, || ());
        tokio::time::sleep(WRONG_TOKEN_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_machine_cannot_use_more_than_its_share_of_handshakes() {
        let handshake_limit = HandshakeLimit::default();
        let waiting: Vec<WaitingHandshake> =
            (0..WAITING_PER_MACHINE).map(|_| handshake_limit.enqueue("10.0.0.7").unwrap()).collect();
        assert!(handshake_limit.enqueue("10.0.0.7").is_none());
        let permits: Vec<_> =
            waiting.iter().filter_map(|handshake| handshake.acquire_permits().now_or_never()).collect();
        assert_eq!(permits.len(), HANDSHAKES_PER_MACHINE);
        let other = handshake_limit.enqueue("10.0.0.8").unwrap();
        assert!(other.acquire_permits().now_or_never().is_some(), "another machine does not wait");
        assert!(waiting[HANDSHAKES_PER_MACHINE].acquire_permits().await.is_none(), "its client has given up");
        drop(permits);
        drop(waiting);
        (1..=100).for_each(|machine| drop(handshake_limit.enqueue(&format!("10.0.1.{machine}"))));
        assert!(handshake_limit.machine_slots.0.lock().values.len() <= 3, "only one machine is still here");
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_tokens_of_one_machine_are_limited_and_do_not_affect_others() {
        let attempts = WrongTokens::default();
        let wrong = join_all((0..WRONG_TOKENS_PER_MACHINE).map(|_| attempts.delay("10.0.0.7")));
        let watched = async {
            tokio::task::yield_now().await;
            assert!(!attempts.allows_attempt("10.0.0.7"));
            assert!(attempts.allows_attempt("10.0.0.8"));
        };
        let before = tokio::time::Instant::now();
        tokio::join!(biased; wrong, watched);
        assert_eq!(before.elapsed(), WRONG_TOKEN_DELAY);
        assert!(attempts.allows_attempt("10.0.0.7"), "the delay is over");
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_disconnects_is_not_counted_any_more() {
        let attempts = WrongTokens::default();
        let mut tries: Vec<_> = (0..WRONG_TOKENS_PER_MACHINE).map(|_| Box::pin(attempts.delay("10.0.0.7"))).collect();
        for one in &mut tries {
            assert!(futures_util::poll!(one).is_pending());
        }
        assert!(!attempts.allows_attempt("10.0.0.7"));
        drop(tries);
        assert!(attempts.allows_attempt("10.0.0.7"));
    }
}
