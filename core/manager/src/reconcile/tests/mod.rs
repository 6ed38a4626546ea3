//! Tests the decisions of the leader's loops together, on a simulated cluster.

mod reads;
mod restart;
mod rotation;
mod steering;
mod tasks;
mod time;
mod update;
