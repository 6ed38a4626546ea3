//! Implements the replicated state machine, which applies a command and returns either events or a refusal.
//!
//! Every manager applies the same log and must reach the same state. This crate therefore uses no clock, no random
//! numbers and no I/O, and only collections with a fixed order.
//!
//! Each module imports only the modules that are listed below it.
//!
//! | module | what it does |
//! |---|---|
//! | `apply/` | changes the state: one file for each kind of object, and `legacy/` for earlier formats |
//! | `invariants/` | checks that a state is consistent |
//! | `snapshot/` | encodes, decodes and hashes a whole state |
//! | `query/` | derives answers from the state |
//! | `store/` | holds the [`State`]: objects, indexes and their hash |
//! | [`command`], [`event`] | the input and the output of [`State::apply`] |
//! | [`validate`] | rejects input that must not enter the log |
//! | [`refusal`] | every reason for which a command is refused |
//! | [`model`] | the types of the objects |
//! | `encoding/` | format numbers, what each format has added, and what all encodings share |

mod apply;
pub mod command;
mod encoding;
pub mod event;
mod invariants;
pub mod model;
mod query;
pub mod refusal;
mod snapshot;
mod store;
#[cfg(test)]
mod testing;
pub mod validate;

pub use command::{decode_proposal, encode_proposal};
pub use encoding::{Damage, DecodeError, FORMAT, Feature, OLDEST_FORMAT, newest_format};
pub use invariants::verify_chain;
pub use query::secret_summary::SecretSummary;
pub use refusal::{Noun, Refusal, RefusalKind};
pub use snapshot::StateSnapshot;
pub use store::State;
pub use store::objects::Objects;
