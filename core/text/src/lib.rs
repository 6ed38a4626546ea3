//! Matches patterns and forms plurals, for both the state machine and the API, which do not depend on each other. Other
//! crates use these modules through `wardroom_api`.
//!
//! The state machine decides and writes audit records with these functions. A changed result would make managers of
//! different releases reach different states.

pub mod patterns;
pub mod plural;
