//! Checks that `wardroom scan` finds leaked values, and keeps them out of git commits.

mod commits;
mod leaked_values;
