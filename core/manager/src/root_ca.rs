//! Opens the cluster's root CA key and unlock keys, which the state keeps encrypted.

use wardroom_ca::{IssueError, Root};
use wardroom_keys::{SealingRoot, UnsealError};
use wardroom_state::model::cluster::Cluster;

#[derive(Debug, thiserror::Error)]
pub enum RootError {
    #[error("this manager's keyring cannot decrypt the root key; restore the keyring of this cluster")]
    Sealed(#[from] UnsealError),
    #[error(transparent)]
    Parts(#[from] IssueError),
}

pub fn open(sealing_root: &SealingRoot, cluster: &Cluster) -> Result<Root, RootError> {
    let key = sealing_root.open_root_key(cluster.id.as_str(), &cluster.sealed_root_key)?;
    Ok(Root::from_parts(&cluster.root_certificate, key)?)
}
