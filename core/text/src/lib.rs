//! Matches patterns and forms plurals. This is a separate crate because both the state machine and the API need it, and
//! neither depends on the other. Other crates use these modules through `wardroom_api`.
//!
//! The results of these functions must never change. The state machine uses them for decisions and in audit records, so
//! managers that run different releases would reach different states.

pub mod patterns;
pub mod plural;
