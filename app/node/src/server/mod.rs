//! Serves the API to programs on this machine, and routes their calls to a manager of this process.

pub mod control_router;
pub mod group_users;
pub mod local_server;
pub mod renamed_users;
pub mod socket;
