//! Checks the everyday commands against a real cluster: their output, plans, errors and exit codes.

mod access;
pub(crate) mod backup;
mod bad_input;
mod foreign_syntax;
mod leak_response;
mod logs;
mod outcomes;
mod plan_exit_codes;
mod plans;
mod rotation;
mod service;
mod slips;
mod stack;
mod swarm_commands;
mod why;
