//! Parses and prints descriptions of services: stack files, grants, ports and the values of settings.
//!
//! Nothing here does I/O. The caller provides the contents of files and the variables of the environment.
//!
//! | part | what it handles |
//! |---|---|
//! | [`compose`] | stack files and `.env` files |
//! | [`setting_text`], [`executors`] | the values of a service's settings, and the executors that they apply to |
//! | [`grant`], [`ports`], [`mounts`], [`networks`], [`labels`] | the elements of a service's lists |
//! | [`duration`], [`size`], [`csv_option`] | the syntax of single values |
//! | [`enum_names`], [`config_name`], [`did_you_mean`] | display names, and suggestions for mistyped names |
#![allow(unreachable_pub)] // private modules use `pub` for items that other modules of this crate need

pub mod compose;
pub mod config_name;
pub mod csv_option;
pub mod did_you_mean;
pub mod duration;
pub mod enum_names;
pub mod executors;
pub mod grant;
pub mod labels;
pub mod mounts;
pub mod networks;
pub mod ports;
pub mod setting_text;
pub mod size;
