//! Waits for the result of a change that the cluster has accepted.
//!
//! [`wait`] watches the cluster until a condition holds. [`change`] uses that to wait for the [`crate::verdict`] on any
//! change. [`keys`] and [`service`] only add what their commands print.

pub mod change;
pub mod keys;
pub mod service;
pub mod wait;

/// Whether a command prints its progress.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verbosity {
    Normal,
    Quiet,
}

impl Verbosity {
    pub fn quiet_if(is_quiet: bool) -> Self {
        if is_quiet { Self::Quiet } else { Self::Normal }
    }
}
