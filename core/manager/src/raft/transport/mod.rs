//! Carries Raft's messages between managers: `network` sends them, and `service` answers them.

pub(crate) mod acknowledgements;
pub(crate) mod network;
pub(crate) mod service;
pub(crate) mod wire;
