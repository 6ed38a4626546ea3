//! Builds the pages for alerts, mutes and backups.

pub mod alerts;
pub mod backups;
