//! Decides when an election starts, and when a leader has to let one happen.

pub(crate) mod quorum_check;
pub(crate) mod timer;
pub(crate) mod timing;
