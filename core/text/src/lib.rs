//! Matches patterns and forms plurals. This is a separate crate because both the state machine and the API need it, and
//! neither depends on the other. Other crates use these modules through `wardroom_api`.
//!
//! The results of these functions must never change. The replicated state machine uses them for decisions and in audit
//! records. If they differed between releases, managers that run different releases would end up with different states.

pub mod patterns;
pub mod plural;
