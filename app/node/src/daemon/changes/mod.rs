//! The changes that the supervisor makes to its node, one in each file.

pub mod force_new_cluster;
pub mod init;
pub mod join;
pub mod leave;
pub mod lock;
pub mod renew;
pub mod resume;
