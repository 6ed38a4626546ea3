//! Catches the panics from which a worker recovers, and lets a panic hook tell them apart from fatal ones.

use std::any::Any;
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;

tokio::task_local! {
    /// Set while a future runs inside [`catch`].
    static CAUGHT: ();
}

/// Returns the result of `work`, or its panic.
pub(crate) fn catch<T>(work: impl Future<Output = T>) -> impl Future<Output = Result<T, Box<dyn Any + Send>>> {
    AssertUnwindSafe(CAUGHT.scope((), work)).catch_unwind()
}

/// Whether the calling code runs inside `catch`, so that the worker would survive a panic here.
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
