//! Tests the decisions of the leader's loops together, on a simulated cluster.

mod networks;
mod programs;
mod reads;
mod restart;
mod rotation;
mod steering;
mod swarms;
mod tasks;
mod templates;
mod time;
mod unreachable;
mod update;
