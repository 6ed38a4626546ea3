//! Reads and writes the files in the directory of a node or of an embedded cluster.

pub mod backup_file;
pub mod delete;
pub mod dir_lock;
pub mod engine_file;
pub mod json_file;
pub mod key_store;
pub mod manifest;
