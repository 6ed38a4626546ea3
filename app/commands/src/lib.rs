//! Contains what the command line and the console share. Nothing here waits for a cluster to change, prompts, or runs
//! a program.
//!
//! | part | what it handles |
//! |---|---|
//! | [`command`], [`arguments`] | the table of all commands, and their grammar |
//! | [`requests`] | the request that the arguments of a change stand for |
//! | [`connection`], [`daemon_paths`] | which cluster is meant, and a client of it |
//! | [`inspect`] | descriptions of single objects |
//! | [`output`], [`time`], [`advice`] | tables, JSON, times, and command lines in advice |
//! | [`secret_value`], [`limited_read`], [`backup_file`] | values that come in, and backups that go out |
//! | [`manual`] | the pages of the manual |
#![allow(unreachable_pub)] // in a private module, `pub` means "for the other modules"

pub mod advice;
pub mod arguments;
pub mod backup_file;
pub mod batch;
pub mod command;
pub mod connection;
pub mod daemon_paths;
mod filter;
#[cfg(test)]
mod fixture;
pub mod follow;
pub mod go_template;
pub mod input;
pub mod inspect;
pub mod limited_read;
pub mod manual;
pub mod nouns;
pub mod output;

pub mod requests;
pub mod secret_value;
pub mod session;
mod tasks;
pub mod time;
