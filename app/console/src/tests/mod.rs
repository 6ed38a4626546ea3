//! Tests whole screens and whole changes with scripted keys, on a hand-made cluster.
#![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

mod bytes;
mod changes;
mod charts;
mod confirming;
mod fixture;
mod fixture_work;
mod folded_records;
mod grants;
mod habits;
mod hidden;
mod idle;
mod keys;
mod leader;
mod leak;
mod lists;
mod lock;
mod looks;
mod map;
mod merged;
mod moving;
mod open_copies;
pub mod play;
mod raft;
mod random;
mod read_only;
mod receivers;
mod results;
mod scale;
mod screens;
mod secrets;
mod slips;
mod sorting;
mod stacks;
mod steps;
mod swarm;
mod teams;
