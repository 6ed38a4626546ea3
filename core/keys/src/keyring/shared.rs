//! Shares a running manager's keyring between its log, its snapshots and its API services. They see a change of the
//! keyring only after it has been saved to disk.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use crate::dek::Dek;
use crate::encryption::MasterKey;
use crate::keyring::file::KeyringFile;
use crate::keyring::{KeyStatus, Keyring};
use crate::secret_bytes::SecretBytes;
use crate::unlock_key::UnlockKey;

/// Saves one manager's keyring and its node's TLS key: to files in a data directory, or to memory in tests.
pub trait KeyStore: Send + Sync {
    /// Replaces the keyring file, and overwrites the previous bytes on the disk. The new file is durable on return.
    fn save_keyring(&self, bytes: &SecretBytes) -> io::Result<()>;

    /// Saves the node's TLS key again, encrypted under `dek`, or unencrypted if that is `None`. The file is durable on
    /// return.
    fn save_node_key(&self, dek: Option<&Dek>) -> io::Result<()>;
}

/// The keyring of a running manager. A key that a caller has fetched stays usable even if the keyring changes.
pub struct SharedKeyring {
    cluster: String,
    node: String,
    current: RwLock<Arc<Keyring>>,
    /// Allows only one change at a time. Readers never take this lock, so they do not wait while a change is saved.
    change_lock: Mutex<()>,
    store: Arc<dyn KeyStore>,
}

impl SharedKeyring {
    /// Wraps a keyring that has already been saved in `store`.
    pub fn new(keyring: Keyring, store: Arc<dyn KeyStore>) -> Self {
        Self {
            cluster: keyring.cluster().to_owned(),
            node: keyring.node().to_owned(),
            current: RwLock::new(Arc::new(keyring)),
            change_lock: Mutex::new(()),
            store,
        }
    }

    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    pub fn node(&self) -> &str {
        &self.node
    }

    /// Returns the DEK that encrypts new segments and snapshots. During a rotation, that is the new DEK.
    pub fn dek(&self) -> Arc<Dek> {
        self.current().dek()
    }

    /// Returns the DEK of the given epoch, or `None` if the keyring does not have it, for example after a rotation.
    pub fn dek_for_epoch(&self, epoch: u32) -> Option<Arc<Dek>> {
        self.current().dek_for_epoch(epoch)
    }

    pub fn master_key(&self) -> Arc<MasterKey> {
        self.current().master_key()
    }

    pub fn unlock_key(&self) -> Arc<UnlockKey> {
        self.current().unlock_key()
    }

    pub fn kek_epoch(&self) -> u32 {
        self.status().kek_epoch
    }

    pub fn status(&self) -> KeyStatus {
        self.current().status()
    }

    /// Returns a copy of the keyring in its stored form, with encrypted keys. Use this instead of reading the keyring
    /// file, which another thread may be replacing at that moment.
    pub fn file(&self) -> KeyringFile {
        self.current().file()
    }

    /// Lets `edit` change a copy of the keyring, saves the copy durably, and only then starts to use it. Returns
    /// whether the keyring was changed. Blocks until the disk has written the copy.
    ///
    /// If `edit` returns `false` or saving fails, nothing changes. `edit` must not call this keyring.
    pub fn change(&self, edit: impl FnOnce(&mut Keyring) -> bool) -> io::Result<bool> {
        let _guard = self.lock_changes();
        let mut new_keyring = self.current().copy();
        if !edit(&mut new_keyring) {
            return Ok(false);
        }
        self.store.save_keyring(&new_keyring.encode())?;
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(new_keyring);
        Ok(true)
    }

    /// Saves the node's TLS key in the form that the keyring requires: encrypted under the newest DEK while autolock is
    /// on, and unencrypted otherwise. Blocks until the disk has written it.
    pub fn save_node_key(&self) -> io::Result<()> {
        let _guard = self.lock_changes();
        let keyring = self.current();
        let dek = keyring.status().autolock.then(|| keyring.dek());
        self.store.save_node_key(dek.as_deref())
    }

    fn current(&self) -> Arc<Keyring> {
        // It is safe to ignore that the lock is poisoned. The keyring is replaced by a single assignment, so a panic
        // cannot have left it half changed.
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn lock_changes(&self) -> MutexGuard<'_, ()> {
        self.change_lock.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::SeededRandom;
    use crate::testing::MemKeyStore;

    fn shared() -> (SharedKeyring, Arc<MemKeyStore>) {
        let random = SeededRandom::new(1);
        let keyring = Keyring::create(&random, "c", "n", &MasterKey::generate(&random), 0);
        let store = Arc::new(MemKeyStore::default());
        store.save_keyring(&keyring.encode()).expect("memory");
        (SharedKeyring::new(keyring, Arc::clone(&store) as _), store)
    }

    fn stored(store: &MemKeyStore) -> Keyring {
        let bytes = store.keyring().expect("saved");
        Keyring::open(KeyringFile::decode(bytes.expose()).expect("a valid keyring"), "c", "n").expect("autolock is off")
    }

    #[test]
    fn a_change_is_visible_once_it_is_saved() {
        let (shared, store) = shared();
        let old_dek = shared.dek();
        let rotate = |keyring: &mut Keyring| keyring.begin_dek_rotation(&SeededRandom::new(2), 7, 5);
        assert!(shared.change(rotate).expect("memory"));
        assert_eq!(shared.status(), stored(&store).status());
        assert_eq!((shared.dek().epoch(), old_dek.epoch()), (2, 1));
        assert_eq!(shared.status().pending_dek_order, Some(7));
        assert!(!shared.change(rotate).expect("nothing is saved"), "a rotation already runs");
    }

    #[test]
    fn a_change_that_cannot_be_saved_has_no_effect() {
        let (shared, store) = shared();
        let before = shared.status();
        store.set_full(true);
        let kek = UnlockKey::generate(&SeededRandom::new(3));
        let rewrap = |keyring: &mut Keyring| {
            keyring.rewrap(&SeededRandom::new(4), &kek, 2, true);
            true
        };
        let error = shared.change(rewrap).expect_err("the store is full");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(shared.status(), before);
        assert_eq!(stored(&store).status(), before);
        store.set_full(false);
        assert!(shared.change(rewrap).expect("the store has space again"));
        assert_eq!((shared.kek_epoch(), shared.status().autolock), (2, true));
        assert!(shared.unlock_key().equals(&kek));
    }

    #[test]
    fn a_cancelled_change_has_no_effect() {
        let (shared, store) = shared();
        store.set_full(true); // every write would fail
        let before = shared.status();
        let changed = shared.change(|keyring| {
            keyring.set_autolock(true);
            false
        });
        assert!(!changed.expect("nothing is saved"));
        assert_eq!(shared.status(), before);
    }

    #[test]
    fn the_node_key_is_encrypted_only_while_autolock_is_on() {
        let (shared, store) = shared();
        shared.save_node_key().expect("memory");
        assert_eq!(store.node_key_epoch(), None);
        let lock = |keyring: &mut Keyring| {
            keyring.set_autolock(true);
            keyring.begin_dek_rotation(&SeededRandom::new(2), 1, 5)
        };
        assert!(shared.change(lock).expect("memory"));
        shared.save_node_key().expect("memory");
        assert_eq!(store.node_key_epoch(), Some(2), "the new DEK, not the old one");
    }
}
