//! Gets values from outside the cluster, from stores, databases and hook programs, and withdraws old ones there.
//!
//! `requests` talks to a source through [`crate::Hooks`], for an operator's call or for the leader. On the leader,
//! `scheduled_rotations` does so whenever `due_secrets` or `withdrawals` find work.
//!
//! A database account and a key with a retire hook are credentials. `identities` says which credential a value is,
//! `uses` what still uses it, and `withdrawals` does its steps at the other system. `accounts` decides when one of a
//! role's two accounts can be issued again.

pub(crate) mod accounts;
pub(crate) mod due_secrets;
pub(crate) mod identities;
mod requests;
pub(crate) mod scheduled_rotations;
pub(crate) mod uses;
pub(crate) mod withdrawals;
#[cfg(test)]
mod withdrawals_tests;

pub(crate) use self::requests::{SourcePath, check_may_change, current, database_of, logins, set_polling_interval};
