//! The promises about keys and logins. These checks ask the provider and the database whether a value works.

pub(super) mod logins;
pub(super) mod retired;
pub(super) mod unfinished;
pub(super) mod withdrawn;
