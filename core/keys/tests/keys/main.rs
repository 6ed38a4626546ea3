//! Tests keyrings, their file format and the types of secrets.
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod keyring;
mod second_implementation;
mod secret_types;
