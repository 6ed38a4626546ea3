//! Shortens compile times by hiding large types from the compiler's checks for `Send` and `Sync`.

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::Arc;

/// A shared pointer like [`Arc`], which the compiler knows to be `Send` and `Sync` without inspecting `T`.
///
/// The future of every gRPC handler holds the manager's context. Inside the methods of an `async_trait`, the compiler
/// does not remember that the context is `Sync`. It checks that again for every awaited future, through all types of
/// the state and of Raft. If those types are wrapped in this one, they are checked only once, in [`Self::new`].
pub(crate) struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
