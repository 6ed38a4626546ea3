//! The promises about keys and logins. These checks ask the provider and the database whether a value works.

mod holders;
pub(super) mod logins;
pub(super) mod open_leaks;
pub(super) mod retired;
pub(super) mod revived;
pub(super) mod unfinished;
pub(super) mod withdrawn;
