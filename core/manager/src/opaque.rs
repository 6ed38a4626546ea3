//! Hides large types from the compiler's proofs of `Send` and `Sync`.

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::Arc;

/// Shares a value as an [`Arc`] does, but is known to be `Send` and `Sync` without a look at its fields.
///
/// Each future of a gRPC handler holds the manager's context. Inside a method of an `async_trait`, the compiler does
/// not remember that the context is `Sync`, and proves it again for every awaited future, through all types of the
/// state and of Raft. With those behind this type, the proof is made once, in [`Self::new`].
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
