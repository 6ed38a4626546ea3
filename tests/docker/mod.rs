//! Checks wardroom with a real Docker Swarm, and Docker's own client with wardroom's socket.

mod api;
mod swarm;
mod swarm_stacks;
mod swarm_sync;
