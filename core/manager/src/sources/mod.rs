//! Gets values from external stores, databases and hook programs, and withdraws old credentials at those systems.
//!
//! `requests` talks to a source through [`crate::Hooks`], for an operator's call or for the leader. On the leader,
//! `scheduled_rotations` runs the work that `due_secrets` and `withdrawals` find.
//!
//! A *credential* is a database account, or a key with a retire hook. `identities` records which credential a value is,
//! `uses` lists what may still use it, and `withdrawals` withdraws it. A database role has two accounts that take
//! turns, and `accounts` decides when the next one can be issued. `database_checks` asks whether what was withdrawn
//! stays withdrawn.
//!
//! # Guarantees
//!
//! - A credential is withdrawn only once nothing may use it, unless an operator revokes it (invariant I13). Whatever is
//!   unknown counts as a use, because withdrawing too early causes an outage, while withdrawing late can be repaired.
//! - The start of a withdrawal is committed before the other system is contacted, and its result afterwards. A
//!   credential therefore counts as closed only after that system has confirmed it, and a new leader repeats an
//!   unfinished attempt.
//! - An account gets a new password only after its disabling is recorded, and is not disabled again after that. A retry
//!   therefore cannot lock out the account's next password. Two cases do not wait for that record: a cluster whose
//!   format cannot store it yet, and a restored secret whose current password no longer works.
//! - The leader runs at most one job for each secret at a time. If an operator changes the secret during a scheduled
//!   rotation, the operator's change wins.
//! - A restored cluster creates and withdraws no credentials until an admin confirms that the old cluster is gone,
//!   because the old cluster may still use them.
//!
//! # Assumptions
//!
//! - A withdrawal can be repeated safely, because a leader can fail after the other system has acted.
//! - The state machine keeps a value from becoming current or being pinned once its withdrawal has started.
//! - Values are used only where the cluster can see them: in tasks, rendered files and synced Docker Swarms.
//! - A process that has read the old value and then the new one stops using the old one within `--retire-after`.

pub(crate) mod accounts;
pub(crate) mod database_checks;
pub(crate) mod due_secrets;
pub(crate) mod equal_values;
pub(crate) mod erased_keys;
mod expiry;
pub(crate) mod identities;
pub(crate) mod legacy;
pub(crate) mod removal;
mod requests;
pub(crate) mod rotate_hook;
pub(crate) mod scheduled_rotations;
pub(crate) mod uses;
pub(crate) mod withdrawals;
#[cfg(test)]
mod withdrawals_tests;

pub(crate) use self::requests::{
    SourcePath, check_may_change_credentials, current_value, database_path, issuing_source_path, set_polling_interval,
};
