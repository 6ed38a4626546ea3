//! Stores a manager's keys in memory.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::dek::Dek;
use crate::keyring::shared::KeyStore;
use crate::secret_bytes::SecretBytes;

/// Keeps the keyring and the node key's epoch in memory, for tests and simulations. It survives a simulated crash, and
/// can refuse to write.
#[derive(Default)]
pub struct MemKeyStore(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    keyring: Option<SecretBytes>,
    node_key_epoch: Option<u32>,
    is_full: bool,
}

impl MemKeyStore {
    /// Returns the bytes of the keyring that was saved last.
    pub fn keyring(&self) -> Option<SecretBytes> {
        let contents = self.contents();
        contents.keyring.as_ref().map(|bytes| SecretBytes::new(bytes.expose().to_vec()))
    }

    /// Returns the epoch of the DEK that encrypts the node key, or `None` while that key is unencrypted.
    pub fn node_key_epoch(&self) -> Option<u32> {
        self.contents().node_key_epoch
    }

    /// Sets whether every write fails as on a full disk.
    pub fn set_full(&self, is_full: bool) {
        self.contents().is_full = is_full;
    }

    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies `change` to the contents, unless the store simulates a full disk.
    fn write(&self, change: impl FnOnce(&mut Contents)) -> io::Result<()> {
        let mut contents = self.contents();
        if contents.is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        change(&mut contents);
        Ok(())
    }
}

impl KeyStore for MemKeyStore {
    fn save_keyring(&self, bytes: &SecretBytes) -> io::Result<()> {
        self.write(|contents| contents.keyring = Some(SecretBytes::new(bytes.expose().to_vec())))
    }

    fn save_node_key(&self, dek: Option<&Dek>) -> io::Result<()> {
        self.write(|contents| contents.node_key_epoch = dek.map(Dek::epoch))
    }
}
