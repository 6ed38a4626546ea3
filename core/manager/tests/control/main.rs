//! Tests the whole path from operator to follower, leader, worker and receipt. Three managers and fake workers run in
//! one process, with real Raft, real TLS on loopback and a disk in memory.

#![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

mod agent;
mod backup;
mod callers;
mod clocks;
mod connection_limits;
mod fixture;
mod join;
mod keys;
mod life;
mod logs;
mod matrix;
mod members;
mod refusal;
mod retention;
mod rollback;
mod root;
mod schedule;
mod settings;
mod shares;
mod teams;
mod watch;
mod work;
