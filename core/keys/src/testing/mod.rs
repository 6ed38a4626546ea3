//! Contains helpers that only tests and simulations use.

#[cfg(debug_assertions)]
pub(crate) mod failpoints;
mod mem_key_store;

pub use mem_key_store::MemKeyStore;
