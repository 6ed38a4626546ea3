//! Stores certificates with their keys: an operator's in a bundle, a node's in a folder.

pub(crate) mod bundle;
pub(crate) mod node_files;
pub(crate) mod node_key;
