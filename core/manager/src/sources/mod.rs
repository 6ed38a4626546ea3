//! Gets values from outside the cluster: from stores, databases and hook programs.
//!
//! `requests` talks to a source through [`crate::Hooks`], for an operator's call or for the leader. On the leader,
//! `scheduled_rotations` does so whenever `due_secrets`, `database_logins` or `retirements` find work.

mod database_logins;
pub(crate) mod due_secrets;
mod requests;
mod retirements;
pub(crate) mod scheduled_rotations;

pub(crate) use self::requests::{
    SourcePath, check_may_change, check_next, close_all, logins, next, set_polling_interval,
};
