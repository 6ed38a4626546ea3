//! Builds the rows of what the leader looks after: the checklist, alerts and backups.

pub mod alerts;
pub mod backups;
pub mod checks;
