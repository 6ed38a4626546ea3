//! Turns the arguments of a change into its request. Nothing here calls a cluster, so the command line and the console
//! send the same request for the same words.

pub mod audit;
pub mod node;
pub mod secret;
pub mod service;
pub mod swarm;
