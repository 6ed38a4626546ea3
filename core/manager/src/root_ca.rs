//! Decrypts the key of the cluster's root CA, which the state stores encrypted with the master key.

use wardroom_ca::{IssueError, Root};
use wardroom_keys::{DecryptError, MasterKey};
use wardroom_state::model::cluster::Cluster;

#[derive(Debug, thiserror::Error)]
pub enum RootError {
    #[error("this manager's keyring cannot decrypt the root key; restore the keyring of this cluster")]
    Decrypt(#[from] DecryptError),
    #[error(transparent)]
    Issue(#[from] IssueError),
}

/// Returns the cluster's newest root CA, with its decrypted key.
pub fn decrypt_root(master_key: &MasterKey, cluster: &Cluster) -> Result<Root, RootError> {
    let key = master_key.decrypt_root_key(cluster.id.as_str(), &cluster.encrypted_root_key)?;
    Ok(Root::from_parts(&cluster.root_certificate, key)?)
}
