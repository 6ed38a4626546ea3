//! Lets all callers that wait for the same result share one request.

use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// A request that many callers make at once. No caller gets the result of a request that began before its call.
pub(crate) struct SingleFlight<T> {
    /// How many requests were started.
    pub(crate) started: AtomicU64,
    /// The number of the last finished request, and its result.
    last: Mutex<Option<(u64, T)>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self { started: AtomicU64::default(), last: Mutex::default() }
    }
}

impl<T: Clone> SingleFlight<T> {
    /// Returns the result of a request that began after this call, by `request` or by another caller.
    pub(crate) async fn get(&self, request: impl Future<Output = T>) -> T {
        let started = self.started.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        // An earlier request may have been answered before something that this caller has to see.
        if let Some((_, result)) = last.as_ref().filter(|(number, _)| *number > started) {
            return result.clone();
        }
        let number = self.started.fetch_add(1, Ordering::SeqCst) + 1;
        let result = request.await;
        *last = Some((number, result.clone()));
        result
    }
}
