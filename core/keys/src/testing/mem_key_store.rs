//! Stores a manager's keys in memory.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::dek::Dek;
use crate::keyring::shared::KeyStore;
use crate::secret_bytes::SecretBytes;

/// Keeps the keyring and the node key's epoch in memory, for tests and simulations. It survives a simulated crash, and
/// can refuse to write.
#[derive(Default)]
pub struct MemKeyStore(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    keyring: Option<SecretBytes>,
    node_key_epoch: Option<u32>,
    is_full: bool,
}

impl MemKeyStore {
    /// The keyring that was saved last, as a file would contain it.
    pub fn keyring(&self) -> Option<SecretBytes> {
        let kept = self.kept();
        kept.keyring.as_ref().map(|bytes| SecretBytes::new(bytes.expose().to_vec()))
    }

    /// The epoch of the DEK that encrypts the node key; `None` while the key is in clear.
    pub fn node_key_epoch(&self) -> Option<u32> {
        self.kept().node_key_epoch
    }

    /// Sets whether every write fails as on a full disk.
    pub fn set_full(&self, is_full: bool) {
        self.kept().is_full = is_full;
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, change: impl FnOnce(&mut Kept)) -> io::Result<()> {
        let mut kept = self.kept();
        if kept.is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        change(&mut kept);
        Ok(())
    }
}

impl KeyStore for MemKeyStore {
    fn save_keyring(&self, bytes: &SecretBytes) -> io::Result<()> {
        self.write(|kept| kept.keyring = Some(SecretBytes::new(bytes.expose().to_vec())))
    }

    fn save_node_key(&self, dek: Option<&Dek>) -> io::Result<()> {
        self.write(|kept| kept.node_key_epoch = dek.map(Dek::epoch))
    }
}
