//! Defines failpoints: named points in the code at which a test can make the process abort or panic, or can bring back
//! a fixed bug. Failpoints do nothing in release builds.
//!
//! A build with debug assertions aborts at the point that the environment variable `WARDROOM_FAILPOINT` names. With
//! `NAME%20` it panics there instead, at random about every 20th time. A test in the same process can set a closure for
//! a point, for example one that copies the disk at that moment.

/// Marks the failpoint `name`, and runs whatever a test has set for it.
#[inline]
pub fn reach(name: &str) {
    #[cfg(debug_assertions)]
    crate::testing::failpoints::reach(name);
    #[cfg(not(debug_assertions))]
    let _ = name;
}

/// Returns whether a test wants the fixed bug at the failpoint `name` back. That never happens in a release build.
#[cfg(not(debug_assertions))]
pub const fn is_planted(_name: &str) -> bool {
    false
}

#[cfg(debug_assertions)]
pub use crate::testing::failpoints::{Armed, arm, is_planted};
