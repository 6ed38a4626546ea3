//! Defines the objects that the state holds, one file for each kind. No module here depends on [`crate::State`].
//!
//! These types are stored with postcard, so the order of their fields and variants must not change.

pub mod access;
pub mod audit;
mod audit_records;
pub mod cluster;
pub mod constraint;
pub mod credential;
pub mod file_record;
pub mod ids;
pub mod keys;
pub mod monitoring;
pub mod network;
pub mod node;
pub mod operator;
pub mod rotation;
pub mod runner;
pub mod secret;
pub mod service;
pub mod task;
pub mod team;
pub mod unconfirmed_copy;
