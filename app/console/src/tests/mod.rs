//! Tests whole screens and whole changes with scripted keys, on a hand-made cluster.
#![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

mod bytes;
mod changes;
mod confirming;
mod fixture;
mod fixture_work;
mod hidden;
mod idle;
mod leader;
mod leak;
mod lists;
mod lock;
mod looks;
mod moving;
mod open_copies;
pub mod play;
mod random;
mod read_only;
mod receivers;
mod scale;
mod screens;
mod slips;
mod sorting;
mod steps;
mod teams;
