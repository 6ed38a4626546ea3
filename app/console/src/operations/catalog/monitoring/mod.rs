//! Has the pages for alerts, mutes and the schedule of backups. Each page runs its command.

pub mod alerts;
pub mod backups;
