//! Lets all callers that wait for the same result share one request.

use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// Combines the identical requests of concurrent callers into one. A caller never gets the result of a request that
/// began before its own call.
pub(crate) struct SingleFlight<T> {
    /// How many requests have been started. This is also the sequence number of the newest request.
    pub(crate) started: AtomicU64,
    /// The sequence number and the result of the last finished request. It stays locked while a request runs.
    last_result: Mutex<Option<(u64, T)>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self { started: AtomicU64::default(), last_result: Mutex::default() }
    }
}

impl<T: Clone> SingleFlight<T> {
    /// Runs `request`, unless another caller has started and finished one since this call began. In that case, returns
    /// that result instead.
    pub(crate) async fn get(&self, request: impl Future<Output = T>) -> T {
        let started_before_call = self.started.load(Ordering::SeqCst);
        let mut last_result = self.last_result.lock().await;
        // Reuse the last result only if its request began after this call did. An earlier request could have missed a
        // change that this caller has to see.
        if let Some((number, result)) = &*last_result
            && *number > started_before_call
        {
            return result.clone();
        }

        let number = self.started.fetch_add(1, Ordering::SeqCst) + 1;
        let result = request.await;
        *last_result = Some((number, result.clone()));
        result
    }
}
