//! Stores certificates with their keys: an operator's in a bundle file, and a node's in a directory.

pub(crate) mod bundle;
pub(crate) mod node_files;
pub(crate) mod node_key;
