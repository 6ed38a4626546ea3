//! Checks a real cluster. Its daemons run as processes in their own network namespaces; they join, change roles, and
//! are disconnected, killed, removed and restored. Needs root; otherwise the tests are skipped with a message.

mod bad_input;
mod beside_swarm;
mod core_files;
mod key_residues;
mod loss;
mod membership;
mod namespaces;
mod residues;
mod restore;
mod root_rotation;
mod workers;
