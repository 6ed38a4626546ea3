//! Has the pages for alerts, mutes and the schedule of backups.

pub mod alerts;
pub mod backups;
