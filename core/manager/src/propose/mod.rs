//! Turns a command into a committed entry, on whichever manager it is given.
//!
//! `forwarding` is the entry point, and finds the leader. `local` writes to Raft's log there. `batches` carries the
//! proposals of a follower.

mod batches;
pub(crate) mod forwarding;
pub(crate) mod local;
