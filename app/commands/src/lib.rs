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
//! | [`secret_value`], [`limited_read`], [`backup`] | values that come in, and backups that go out |
//! | [`manual`] | the pages of the manual |
#![allow(unreachable_pub)] // in a private module, `pub` means "for the other modules"

pub mod advice;
pub mod arguments;
pub mod backup;
pub mod command;
pub mod connection;
pub mod daemon_paths;
pub mod inspect;
pub mod limited_read;
pub mod manual;
pub mod output;
pub mod requests;
pub mod secret_value;
pub mod time;
