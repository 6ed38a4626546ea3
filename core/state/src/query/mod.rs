//! Derives answers from the state. Each file adds the methods for one subject to [`crate::State`].

mod credentials;
mod files;
mod grant_resolution;
mod insertions;
mod keys;
mod lookup;
mod outside;
mod renewal;
mod runners;
pub(crate) mod secret_summary;
mod unconfirmed_copies;
