//! Implements every command once, for the command line and the console.
//!
//! Commands use only the gRPC API, also for a cluster on this machine.
//!
//! | part | what it handles |
//! |---|---|
//! | [`nouns`] | the commands, each with its arguments and help, and the parser of all of them |
//! | [`command`], [`arguments`] | the row that describes a command, and the options that several share |
//! | [`output`] | what a command reports to its front end: plans, outcomes, notes, tables and JSON |
//! | [`session`], [`batch`] | a command's API calls and the approval of its plan; commands on several objects |
//! | [`verdict`], [`follow`] | the progress, result and warnings of a change; waiting for that result |
//! | [`connection`], [`daemon_paths`] | selecting a cluster and connecting to it |
//! | [`inspect`], `filter`, `tasks`, [`go_template`] | descriptions of single objects, and rows of lists |
//! | [`time`], [`advice`], [`obstacle`] | times; suggested command lines; hints for missing or conflicting objects |
//! | [`input`], [`secret_value`], [`limited_read`], [`backup_file`] | reading and checking values; writing backups |
//! | [`files_read`], [`trailing_args`] | guards against an edited file or a misplaced `--plan` |
//! | [`manual`] | the pages of the manual |
#![allow(unreachable_pub)] // in a private module, `pub` means "for the other modules"

pub mod advice;
pub mod arguments;
pub mod backup_file;
pub mod batch;
pub mod command;
pub mod connection;
pub mod daemon_paths;
pub mod files_read;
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
pub mod obstacle;
pub mod output;

pub mod secret_value;
pub mod session;
mod tasks;
pub mod time;
pub mod trailing_args;
pub mod verdict;
