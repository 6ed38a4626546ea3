//! Named points at which a test makes the process abort or panic, or brings back a bug that was fixed. Release builds
//! have none.
//!
//! A build with debug assertions aborts at the point that the environment variable `WARDROOM_FAILPOINT` names. With
//! `NAME%20` it panics there instead, at random about every 20th time. A test in the same process can set a closure for
//! a point, for example one that copies the disk at that moment.

/// Runs what is set for the point `name`.
#[inline]
pub fn reach(name: &str) {
    #[cfg(debug_assertions)]
    crate::testing::failpoints::reach(name);
    #[cfg(not(debug_assertions))]
    let _ = name;
}

/// Whether a test brings back the bug that was fixed at the point `name`, to check that it is detected.
#[cfg(not(debug_assertions))]
pub const fn is_planted(_name: &str) -> bool {
    false
}

#[cfg(debug_assertions)]
pub use crate::testing::failpoints::{Armed, arm, is_planted};
