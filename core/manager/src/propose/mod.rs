//! Turns a command into a committed entry, on whichever manager the command arrives.
//!
//! `forwarding` is the entry point, and sends each proposal to the leader. On the leader, `local` writes it to Raft's
//! log. `batches` combines the proposals of a follower into few calls.

mod batches;
pub(crate) mod forwarding;
pub(crate) mod local;
