//! Implements the replicated state machine: a command goes in, events or a refusal come out.
//!
//! Every manager applies the same log and must reach the same state. This crate therefore uses no clock, no random
//! numbers and no I/O, and only collections with a fixed order.

mod apply;
pub mod audit;
mod audit_records;
mod bytes;
pub mod cluster;
pub mod command;
pub mod constraint;
mod digest;
mod encoding;
pub mod event;
mod grant_resolution;
pub mod holding;
pub mod ids;
mod indexes;
mod invariants;
pub mod keys;
mod lookup;
mod names;
pub mod network;
pub mod node;
mod objects;
pub mod operator;
mod outside;
mod paged_map;
mod pieces;
pub mod refusal;
pub mod rotation;
pub mod runner;
pub mod secret;
mod secret_summary;
pub mod service;
mod set_hash;
mod snapshot;
mod state;
pub mod task;
#[cfg(test)]
mod testing;
mod text;
pub mod validate;
mod versions;

pub use encoding::{DecodeError, FORMAT, OLDEST_FORMAT, decode_proposal, encode_proposal};
pub use invariants::verify_chain;
pub use objects::Objects;
pub use refusal::{Noun, Refusal, RefusalKind};
pub use secret_summary::SecretSummary;
pub use snapshot::StateSnapshot;
pub use state::State;
