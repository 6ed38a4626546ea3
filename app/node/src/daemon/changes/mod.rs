//! The operations that change a node's cluster membership or lock state, such as init, join and leave. Each file adds
//! the methods for one of them to `Supervisor`.

pub mod force_new_cluster;
pub mod init;
pub mod join;
pub mod leave;
pub mod lock;
pub mod renew;
pub mod resume;
