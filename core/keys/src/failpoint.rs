//! Defines failpoints: named points in the code at which a test can make the process abort or panic, or can bring back
//! a fixed bug. Failpoints do nothing in release builds.
//!
//! A build with debug assertions aborts at the failpoint named in the environment variable `WARDROOM_FAILPOINT`. With
//! `NAME%20`, the process panics instead, with a chance of 1 in 20 each time the point is reached.
//!
//! A test in the same process can also register a closure for a point, for example to copy the disk at that moment.

/// Marks a point in the code at which a test can inject a crash or run a closure, selected by `name`. Does nothing in
/// release builds.
#[inline]
pub fn reach(name: &str) {
    #[cfg(debug_assertions)]
    crate::testing::failpoints::reach(name);
    #[cfg(not(debug_assertions))]
    let _ = name;
}

/// Returns whether a test has asked to reintroduce the old bug called `name`, in order to check that the tests catch
/// it. This is the version for release builds, which always returns `false`.
#[cfg(not(debug_assertions))]
pub const fn is_planted(_name: &str) -> bool {
    false
}

#[cfg(debug_assertions)]
pub use crate::testing::failpoints::{Armed, arm, is_planted};
