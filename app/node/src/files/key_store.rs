//! Stores a running manager's keyring and its node's TLS key. With autolock, neither can be decrypted without the
//! unlock key. Certificate renewals and key rotations change the same files, so a mutex serializes them.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;
use wardroom_agent::manager_client::error_chain;
use wardroom_ca::{FilesError, KeyEncryption, KeyStorage, NodeFiles, durable_file};
use wardroom_keys::{Dek, KeyStore, Keyring, KeyringError, KeyringFile, Random, SecretBytes, SharedKeyring, UnlockKey};
use wardroom_log::{Disk, DiskKeyring};
use wardroom_report::Report;
use wardroom_report::private_file::GROUP_AND_OTHERS_ACCESS;

use crate::publish::publish;
use crate::reports::to_report_with_context;

pub const KEYRING: &str = "keyring";

/// The decrypted keys of a manager in this process. Clones share the same keys.
#[derive(Clone)]
pub struct OpenManagerKeys {
    keyring: Arc<SharedKeyring>,
    store: Arc<DiskKeyStore>,
}

impl OpenManagerKeys {
    /// Wraps a keyring that was read from disk and decrypted. `disk` holds the keyring's file, and `identity_dir` holds
    /// the node's TLS key.
    ///
    /// This also deletes any temporary keyring file that a crash has left, so nothing else in this process may be
    /// writing the keyring.
    pub fn open(keyring: Keyring, disk: Arc<dyn Disk>, identity_dir: PathBuf, random: Arc<dyn Random>) -> Self {
        let store = Arc::new(DiskKeyStore {
            keyring: DiskKeyring::new(disk, KEYRING),
            identity_dir,
            cluster_id: keyring.cluster().to_owned(),
            node_id: keyring.node().to_owned(),
            random,
            node_key: Mutex::new(None),
            is_key_exposed: watch::Sender::new(false),
        });
        if let Err(error) = store.keyring.wipe_temporary_file() {
            tracing::warn!(%error, "temporary files next to the keyring could not be removed; the next start retries");
        }
        let keyring = SharedKeyring::new(keyring, Arc::<DiskKeyStore>::clone(&store));
        Self { keyring: Arc::new(keyring), store }
    }

    /// Like [`Self::open`], but for a new keyring, which is saved durably. The keyring defines whether autolock is on.
    pub fn create(
        keyring: Keyring,
        disk: Arc<dyn Disk>,
        identity_dir: PathBuf,
        random: Arc<dyn Random>,
    ) -> io::Result<Self> {
        let bytes = keyring.encode();
        let keys = Self::open(keyring, disk, identity_dir, random);
        keys.store.save_keyring(&bytes)?;
        Ok(keys)
    }

    pub fn keyring(&self) -> Arc<SharedKeyring> {
        Arc::clone(&self.keyring)
    }

    /// Drops this handle. Returns `true` if it was the last reference to the keyring, so that the keys are erased from
    /// memory.
    pub fn release(self) -> bool {
        let keyring = Arc::downgrade(&self.keyring);
        drop(self);
        keyring.strong_count() == 0
    }

    pub fn has_autolock(&self) -> bool {
        self.keyring.status().autolock
    }

    /// Loads the node's certificate, TLS key and root CAs.
    ///
    /// This may also rewrite the key file, so that it is encrypted if autolock is on and in plaintext if it is off. A
    /// crash while autolock was being switched can leave the file in the wrong form. A copy of the key stays in memory,
    /// so that it can be encrypted again later.
    pub fn load_node_files(&self) -> Result<NodeFiles, FilesError> {
        let mut node_key = self.store.lock_node_key();
        let files = NodeFiles::load(&self.store.identity_dir, Some(&*self.keyring))?;
        let key = SecretBytes::new(files.key.expose().to_vec());

        let dek = self.keyring.dek();
        let encrypt_with = self.has_autolock().then_some(&*dek);
        if let Err(error) = self.store.rewrite_node_key(&key, encrypt_with) {
            // The node can run anyway, and the manager's key rotation tries again.
            tracing::error!(
                error = error_chain(&error),
                "the node's key could not be saved in the form that autolock requires"
            );
        }
        *node_key = Some(key);
        Ok(files)
    }

    /// Saves a new certificate, key and roots of this node. With autolock, the key is only written in encrypted form.
    pub fn save_node_files(&self, files: &NodeFiles) -> Result<(), FilesError> {
        let mut node_key = self.store.lock_node_key();
        let dek = self.keyring.dek();
        let encrypt_with = self.has_autolock().then_some(&*dek);
        files.save(&self.store.identity_dir, &self.store.key_storage(encrypt_with))?;
        *node_key = Some(SecretBytes::new(files.key.expose().to_vec()));
        self.store.publish_key_exposure();
        Ok(())
    }

    /// Returns a channel that is `true` while the node's TLS key is exposed: it is encrypted now, but was on disk in
    /// plaintext earlier. Such a key has to be replaced.
    pub fn watch_key_exposure(&self) -> watch::Receiver<bool> {
        self.store.is_key_exposed.subscribe()
    }
}

/// Writes the keyring and the node's key to disk whenever the [`SharedKeyring`] asks for it.
struct DiskKeyStore {
    keyring: DiskKeyring,
    identity_dir: PathBuf,
    cluster_id: String,
    node_id: String,
    random: Arc<dyn Random>,
    /// The node's current TLS key. It is kept here so that it can be re-encrypted without reading the old file.
    node_key: Mutex<Option<SecretBytes>>,
    is_key_exposed: watch::Sender<bool>,
}

impl DiskKeyStore {
    fn lock_node_key(&self) -> MutexGuard<'_, Option<SecretBytes>> {
        // It is safe to ignore poisoning. The key is replaced by a single assignment, so a panic cannot leave it half
        // written.
        self.node_key.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Describes how to store the node's key: encrypted with `dek`, or in plaintext if that is `None`.
    fn key_storage<'a>(&'a self, dek: Option<&'a Dek>) -> KeyStorage<'a> {
        let Some(dek) = dek else { return KeyStorage::Clear };
        KeyStorage::Encrypted(KeyEncryption {
            dek,
            cluster: &self.cluster_id,
            node: &self.node_id,
            random: &*self.random,
        })
    }

    /// Stores the node's existing key encrypted with `dek`, or in plaintext if that is `None`.
    fn rewrite_node_key(&self, key: &SecretBytes, dek: Option<&Dek>) -> Result<(), FilesError> {
        NodeFiles::store_key(&self.identity_dir, key, &self.key_storage(dek))?;
        self.publish_key_exposure();
        Ok(())
    }

    /// Checks whether the node's key was on disk in plaintext before it was encrypted, and publishes the answer.
    fn publish_key_exposure(&self) {
        match NodeFiles::was_exposed(&self.identity_dir) {
            Ok(was_exposed) => publish(&self.is_key_exposed, was_exposed),
            Err(error) => tracing::warn!(%error, "cannot check whether this node's key was stored on disk unencrypted"),
        }
    }
}

impl KeyStore for DiskKeyStore {
    fn save_keyring(&self, bytes: &SecretBytes) -> io::Result<()> {
        self.keyring.save(bytes)
    }

    fn save_node_key(&self, dek: Option<&Dek>) -> io::Result<()> {
        let node_key = self.lock_node_key();
        let key = node_key.as_ref().ok_or_else(|| io::Error::other("this node has no identity yet"))?;
        self.rewrite_node_key(key, dek).map_err(|error| io::Error::other(error_chain(&error)))
    }
}

/// A keyring as it was read from disk.
pub enum StoredKeyring {
    /// Autolock is off, so the keyring could be decrypted with a key from the same file.
    Decrypted(Keyring),
    /// Autolock is on, so the unlock key is needed to decrypt the keyring.
    Locked(KeyringFile),
}

/// Reads the keyring at `path`, and decrypts it unless it is locked. Fails if it belongs to another node or cluster.
pub fn load(path: &Path, cluster_id: &str, node_id: &str) -> Result<StoredKeyring, Report> {
    let file = read_keyring_file(path)?;
    let belongs_to_node = file.cluster == cluster_id && file.node == node_id;
    if file.is_locked() && belongs_to_node {
        return Ok(StoredKeyring::Locked(file));
    }
    // For a keyring of another node or cluster, locked or not, `open` returns the error.
    let keyring = Keyring::open(file, cluster_id, node_id).map_err(|error| keyring_report(path, &error))?;
    Ok(StoredKeyring::Decrypted(keyring))
}

/// Reads a locked keyring, and decrypts it with its unlock key.
pub fn unlock(path: &Path, cluster_id: &str, node_id: &str, key: &UnlockKey) -> Result<Keyring, Report> {
    let file = read_keyring_file(path)?;
    Keyring::unlock(file, key, cluster_id, node_id).map_err(|error| keyring_report(path, &error))
}

fn read_keyring_file(path: &Path) -> Result<KeyringFile, Report> {
    let bytes = read_private_file(path)?;
    KeyringFile::decode(bytes.expose()).map_err(|error| keyring_report(path, &error))
}

fn keyring_report(path: &Path, error: &KeyringError) -> Report {
    to_report_with_context(&path.display().to_string(), error)
}

/// Whether the manager has no keyring yet, as opposed to having lost it.
///
/// That is the case if the keyring's directory is absent or empty, apart from temporary files of an interrupted write.
pub fn was_never_created(keyring_path: &Path) -> io::Result<bool> {
    let Some(dir) = keyring_path.parent() else { return Ok(true) };
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        Err(error) => return Err(error),
    };

    // The temporary file has one of two names, because older releases named it differently.
    let temporary_files = [keyring_path.with_extension("tmp"), durable_file::temporary_path(keyring_path)];
    for entry in entries {
        if !temporary_files.contains(&entry?.path()) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Reads a file that contains keys. Fails if anyone but its owner has access to it.
fn read_private_file(path: &Path) -> Result<SecretBytes, Report> {
    let metadata = fs::metadata(path).map_err(|error| unreadable_report(path, &error))?;
    if metadata.permissions().mode() & GROUP_AND_OTHERS_ACCESS != 0 {
        return Err(Report::failure(format!("{} contains keys, and other users can read or write it", path.display()))
            .hint(format!(
                "run `chmod 600 {}`, then start again; if others may have read it, rotate every secret",
                path.display()
            )));
    }
    fs::read(path).map(SecretBytes::new).map_err(|error| unreadable_report(path, &error))
}

fn unreadable_report(path: &Path, error: &io::Error) -> Report {
    Report::failure(format!("cannot read {}: {error}", path.display()))
        .hint("restore the file: without it this manager's log cannot be read")
}

#[cfg(test)]
#[path = "key_store_tests.rs"]
mod tests;
