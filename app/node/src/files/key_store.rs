//! Stores a running manager's keyring and TLS key; with autolock neither opens without the unlock key. Certificate
//! renewals and key rotations change the same files, so a mutex serializes them.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;
use wardroom_agent::manager_client::chain;
use wardroom_ca::{FilesError, KeyEncryption, KeyStorage, NodeFiles, durable_file};
use wardroom_keys::{Dek, KeyStore, Keyring, KeyringError, KeyringFile, Random, SecretBytes, SharedKeyring, UnlockKey};
use wardroom_log::{Disk, DiskKeyring};
use wardroom_report::Report;

use crate::publish::publish;
use crate::reports::explain_with;

pub const KEYRING: &str = "keyring";

/// The open keys of a manager in this process. Clones share the same keys.
#[derive(Clone)]
pub struct OpenManagerKeys {
    ring: Arc<SharedKeyring>,
    store: Arc<Store>,
}

impl OpenManagerKeys {
    /// Takes an open keyring that nothing else in this process uses, and deletes temporary files that a crash has left
    /// beside it. `disk` is the manager's, `identity` the folder of its node.
    pub fn open(keyring: Keyring, disk: Arc<dyn Disk>, identity: PathBuf, random: Arc<dyn Random>) -> Self {
        let store = Arc::new(Store {
            keyring: DiskKeyring::new(disk, KEYRING),
            identity,
            cluster: keyring.cluster().to_owned(),
            node: keyring.node().to_owned(),
            random,
            own: Mutex::new(None),
            exposed: watch::Sender::new(false),
        });
        if let Err(error) = store.keyring.sweep() {
            tracing::warn!(%error, "temporary files next to the keyring could not be removed; the next start retries");
        }
        let ring = SharedKeyring::new(keyring, Arc::<Store>::clone(&store));
        Self { ring: Arc::new(ring), store }
    }

    /// Saves a new keyring, durably. The keyring itself defines whether autolock is on.
    pub fn create(
        keyring: Keyring,
        disk: Arc<dyn Disk>,
        identity: PathBuf,
        random: Arc<dyn Random>,
    ) -> io::Result<Self> {
        let bytes = keyring.encode();
        let keys = Self::open(keyring, disk, identity, random);
        keys.store.save_keyring(&bytes)?;
        Ok(keys)
    }

    pub fn ring(&self) -> Arc<SharedKeyring> {
        Arc::clone(&self.ring)
    }

    /// Returns whether the keys have left this process's memory, because no part of the manager uses them any more.
    pub fn forget(self) -> bool {
        let ring = Arc::downgrade(&self.ring);
        drop(self);
        ring.strong_count() == 0
    }

    pub fn locks(&self) -> bool {
        self.ring.status().autolock
    }

    /// Saves the node's key again as the keyring requires, because a crash may have come between the two.
    pub fn load_node(&self) -> Result<NodeFiles, FilesError> {
        let mut own = self.store.own();
        let files = NodeFiles::load(&self.store.identity, Some(&*self.ring))?;
        let key = SecretBytes::new(files.key.expose().to_vec());
        let dek = self.ring.dek();
        let rested = self.store.rest(&key, self.locks().then_some(&*dek));
        if let Err(error) = rested {
            // The manager's key rotation tries again.
            tracing::error!(
                error = chain(&error),
                "the node's key could not be saved in the form that autolock requires"
            );
        }
        *own = Some(key);
        Ok(files)
    }

    /// Saves new files of this node. With autolock their key is never on the disk in clear.
    pub fn save_node(&self, files: &NodeFiles) -> Result<(), FilesError> {
        let mut own = self.store.own();
        let dek = self.ring.dek();
        let rest = self.store.form(self.locks().then_some(&*dek));
        files.save(&self.store.identity, &rest)?;
        *own = Some(SecretBytes::new(files.key.expose().to_vec()));
        self.store.warn_of_exposed_key();
        Ok(())
    }

    /// Whether the key in use was on this disk in clear before it was encrypted. Such a key has to be replaced.
    pub fn exposed(&self) -> watch::Receiver<bool> {
        self.store.exposed.subscribe()
    }
}

struct Store {
    keyring: DiskKeyring,
    identity: PathBuf,
    cluster: String,
    node: String,
    random: Arc<dyn Random>,
    /// The node's key in use. It is kept here so that it can be saved in another form without reading the old file.
    own: Mutex<Option<SecretBytes>>,
    exposed: watch::Sender<bool>,
}

impl Store {
    fn own(&self) -> MutexGuard<'_, Option<SecretBytes>> {
        // A poisoned lock still contains a complete key, because the key is replaced in one step.
        self.own.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn form<'a>(&'a self, dek: Option<&'a Dek>) -> KeyStorage<'a> {
        dek.map_or(KeyStorage::Clear, |dek| {
            KeyStorage::Encrypted(KeyEncryption {
                dek,
                cluster: &self.cluster,
                node: &self.node,
                random: &*self.random,
            })
        })
    }

    fn rest(&self, key: &SecretBytes, dek: Option<&Dek>) -> Result<(), FilesError> {
        NodeFiles::rest_key(&self.identity, key, &self.form(dek))?;
        self.warn_of_exposed_key();
        Ok(())
    }

    fn warn_of_exposed_key(&self) {
        match NodeFiles::was_exposed(&self.identity) {
            Ok(was) => publish(&self.exposed, was),
            Err(error) => tracing::warn!(%error, "cannot check whether this node's key was stored on disk unencrypted"),
        }
    }
}

impl KeyStore for Store {
    fn save_keyring(&self, bytes: &SecretBytes) -> io::Result<()> {
        self.keyring.save(bytes)
    }

    fn save_node_key(&self, dek: Option<&Dek>) -> io::Result<()> {
        let own = self.own();
        let key = own.as_ref().ok_or_else(|| io::Error::other("this node has no identity yet"))?;
        self.rest(key, dek).map_err(|error| io::Error::other(chain(&error)))
    }
}

pub enum StoredKeyring {
    /// Autolock is off: the key that opens the keyring is in the same file.
    Open(Keyring),
    Locked(KeyringFile),
}

/// Reads the keyring at `path`, which must belong to the given node and cluster.
pub fn inspect(path: &Path, cluster_id: &str, node_id: &str) -> Result<StoredKeyring, Report> {
    let file = decode(path)?;
    if file.is_locked() && (&*file.cluster, &*file.node) == (cluster_id, node_id) {
        return Ok(StoredKeyring::Locked(file));
    }
    let opened = Keyring::open(file, cluster_id, node_id).map_err(|error| about(path, &error));
    opened.map(StoredKeyring::Open)
}

/// Opens a locked keyring with its unlock key.
pub fn unlock(path: &Path, cluster_id: &str, node_id: &str, key: &UnlockKey) -> Result<Keyring, Report> {
    Keyring::unlock(decode(path)?, key, cluster_id, node_id).map_err(|error| about(path, &error))
}

fn decode(path: &Path) -> Result<KeyringFile, Report> {
    KeyringFile::decode(read(path)?.expose()).map_err(|error| about(path, &error))
}

fn about(path: &Path, error: &KeyringError) -> Report {
    explain_with(&path.display().to_string(), error)
}

/// Whether no manager has ever started at `path`: the folder contains neither a keyring nor files that need one.
/// Temporary files of an interrupted write do not count.
pub fn is_missing(path: &Path) -> io::Result<bool> {
    let entries = match path.parent().map(fs::read_dir) {
        Some(Ok(entries)) => entries,
        Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => return Ok(true),
    };
    // The names of temporary files, of this release and of an earlier one.
    let halves = [path.with_extension("tmp"), durable_file::temporary_path(path)];
    for entry in entries {
        if !halves.contains(&entry?.path()) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn read(path: &Path) -> Result<SecretBytes, Report> {
    let unreadable = |error: io::Error| {
        Report::failure(format!("cannot read {}: {error}", path.display()))
            .hint("restore the file: without it this manager's log cannot be read")
    };
    let mode = fs::metadata(path).map_err(unreadable)?.permissions().mode();
    if mode & 0o077 != 0 {
        return Err(Report::failure(format!("{} contains keys, and other users can read or write it", path.display()))
            .hint(format!(
                "run `chmod 600 {}`, then start again; if others may have read it, rotate every secret",
                path.display()
            )));
    }
    fs::read(path).map(SecretBytes::new).map_err(unreadable)
}

#[cfg(test)]
#[path = "key_store_tests.rs"]
mod tests;
