//! Runs the `wardroom` program against real clusters, as an operator would.

mod access;
pub(crate) mod backup;
mod bad_input;
mod cloud_sources;
mod commits;
pub(crate) mod daemons;
mod databases;
mod deks;
mod docker_api;
mod docker_swarm;
mod failpoints;
mod habits;
mod leak;
mod lock;
mod logs;
mod lost_machines;
mod manager_down;
mod on_change;
mod outcomes;
mod plan_exit_codes;
mod plans;
mod programs;
mod reads;
mod retire_hook;
mod rotation;
mod run;
mod runner;
mod scan;
mod second_process;
mod service;
mod sources;
mod stack;
mod swarm;
mod swarm_sync;
mod templates;
mod unconfirmed_copies;
mod why;
mod withdrawals;

/// The last unlock key in a command's output.
fn key(output: &str) -> String {
    let mut words = output.split_whitespace();
    let key = words.rfind(|word| word.starts_with("SWMKEY-1-"));
    key.unwrap_or_else(|| panic!("no key in: {output}")).to_owned()
}
