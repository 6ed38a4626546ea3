//! Catches the panics from which a worker recovers, and tells a panic hook which those are.

use std::any::Any;
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;

tokio::task_local! {
    static CAUGHT: ();
}

/// Returns the result of `work`, or its panic.
pub(crate) fn catch<T>(work: impl Future<Output = T>) -> impl Future<Output = Result<T, Box<dyn Any + Send>>> {
    AssertUnwindSafe(CAUGHT.scope((), work)).catch_unwind()
}

/// Whether the worker recovers from a panic in the code that runs now.
pub fn recovers_from_panic() -> bool {
    CAUGHT.try_with(|()| ()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_caught_work_recovers() {
        assert!(matches!(catch(async { recovers_from_panic() }).await, Ok(true)));
        assert!(catch(async { panic!("as planned") }).await.is_err());
        assert!(!recovers_from_panic());
    }
}
