//! Stores a node's private key on disk, either unencrypted or encrypted under the manager's DEK. Workers and managers
//! without autolock use `key.der`, and managers with autolock use `key.sealed`. Both files exist only during a change.
//!
//! A new key is first staged in a `.new` file, and replaces the current key once its certificate is saved. The old
//! file is overwritten with zeros, but only after the new one is durable.
//!
//! If a key was stored unencrypted before it was encrypted, the file `key.exposed` contains the fingerprint of its
//! public key. An earlier copy of the disk may contain that key, so the node should get a new one. `key.exposed` is
//! removed when the key is replaced.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use wardroom_keys::{Dek, Random, SecretBytes, SharedKeyring, failpoint, node_key_epoch};

use crate::credentials::{key_fingerprint, key_matches_certificate};
use crate::durable_file::{self, overwrite, sync_parent_dir, temporary_path, write_new};
use crate::files::node_files::{CERTIFICATE, FilesError, NodeFiles, read_text, write_public_file};

pub(crate) const CLEAR_KEY_FILE: &str = "key.der";
pub(crate) const ENCRYPTED_KEY_FILE: &str = "key.sealed";
const EXPOSURE_MARKER_FILE: &str = "key.exposed";

/// Whether a node's private key is stored on disk encrypted or unencrypted.
#[derive(Clone, Copy)]
pub enum KeyStorage<'a> {
    /// Unencrypted PKCS#8 DER that only its owner may read. Workers and managers without autolock use this form.
    Clear,
    Encrypted(KeyEncryption<'a>),
}

/// What is needed to encrypt a manager's node key: its DEK, and the ids to which the ciphertext is tied.
#[derive(Clone, Copy)]
pub struct KeyEncryption<'a> {
    pub dek: &'a Dek,
    pub cluster: &'a str,
    pub node: &'a str,
    pub random: &'a dyn Random,
}

impl KeyStorage<'_> {
    pub(crate) fn file_name(&self) -> &'static str {
        match self {
            Self::Clear => CLEAR_KEY_FILE,
            Self::Encrypted(_) => ENCRYPTED_KEY_FILE,
        }
    }

    /// Returns the name of the unencrypted key file if this storage is encrypted, and the other way around.
    fn other_file_name(&self) -> &'static str {
        match self {
            Self::Clear => ENCRYPTED_KEY_FILE,
            Self::Encrypted(_) => CLEAR_KEY_FILE,
        }
    }

    /// Returns whether the file at `path` exists and contains `key`. The file is decrypted first if this storage is
    /// encrypted.
    fn is_stored_at(&self, path: &Path, key: &SecretBytes) -> Result<bool, FilesError> {
        if !path.exists() {
            return Ok(false);
        }
        let bytes = read_private(path)?;
        match self {
            Self::Clear => Ok(bytes.equals(key.expose())),
            Self::Encrypted(KeyEncryption { dek, cluster, node, .. }) => {
                let decrypted = dek.decrypt_node_key(cluster, node, bytes.expose());
                Ok(decrypted.is_ok_and(|stored_key| stored_key.equals(key.expose())))
            }
        }
    }
}

impl NodeFiles {
    /// Stores the node's key encrypted or unencrypted, as `storage` selects, and erases the key file in the other form.
    /// `key` must belong to the saved certificate.
    ///
    /// The key is not written again if it is already stored that way. The change is durable on return.
    pub fn store_key(dir: &Path, key: &SecretBytes, storage: &KeyStorage<'_>) -> Result<(), FilesError> {
        let certificate_pem = read_text(&dir.join(CERTIFICATE))?;
        if !storage.is_stored_at(&dir.join(storage.file_name()), key)? {
            stage(dir, key, storage)?;
            replace_current_key(dir, storage.file_name())?;
        }
        erase_other_key_files(dir, &certificate_pem, key, storage)
    }

    /// Returns whether the node's key was on the disk unencrypted before it was encrypted. Such a key should be
    /// replaced.
    pub fn was_exposed(dir: &Path) -> Result<bool, FilesError> {
        let certificate_pem = read_text(&dir.join(CERTIFICATE))?;
        is_marked_exposed(dir, &certificate_pem)
    }

    /// Durably saves a key that has no certificate yet, without encrypting it. A node that joins again after a crash
    /// then uses the same key, and so keeps its id. [`Self::save`] later makes it the current key.
    pub fn stage_key(dir: &Path, key: &SecretBytes) -> Result<(), FilesError> {
        stage(dir, key, &KeyStorage::Clear)
    }

    /// Returns the key that [`Self::stage_key`] has saved, if it is still waiting for its certificate.
    pub fn staged_key(dir: &Path) -> Result<Option<SecretBytes>, FilesError> {
        let path = staged_path(dir, CLEAR_KEY_FILE);
        if !path.exists() {
            return Ok(None);
        }
        Ok(Some(read_private(&path)?))
    }
}

/// Durably writes a key to a `.new` file next to the current key file.
pub(crate) fn stage(dir: &Path, key: &SecretBytes, storage: &KeyStorage<'_>) -> Result<(), FilesError> {
    let path = staged_path(dir, storage.file_name());
    let result = match storage {
        KeyStorage::Clear => write_key_file(&path, key.expose()),
        KeyStorage::Encrypted(KeyEncryption { dek, cluster, node, random }) => {
            write_key_file(&path, &dek.encrypt_node_key(*random, cluster, node, key))
        }
    };
    result.map_err(|source| FilesError::Write { path, source })?;
    failpoint::reach("node-key.written");
    Ok(())
}

/// Durably writes a file that only its owner may read.
fn write_key_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_new(path, bytes, 0o600)?;
    sync_parent_dir(path)
}

/// Erases the node's unencrypted key files if `storage` is encrypted, and the encrypted ones otherwise. Call it after
/// `key` has been saved in the form that `storage` selects.
///
/// It also updates the marker file `key.exposed`, which tells the node to replace its key. The marker is written if
/// `key` was on the disk unencrypted until now, and removed if it names an earlier key.
pub(crate) fn erase_other_key_files(
    dir: &Path,
    certificate_pem: &str,
    key: &SecretBytes,
    storage: &KeyStorage<'_>,
) -> Result<(), FilesError> {
    let other_current = dir.join(storage.other_file_name());
    let other_staged = staged_path(dir, storage.other_file_name());

    if matches!(storage, KeyStorage::Encrypted(_)) {
        let was_unencrypted = KeyStorage::Clear.is_stored_at(&other_current, key)?
            || KeyStorage::Clear.is_stored_at(&other_staged, key)?;
        // Write the marker before erasing the files, so that a crash in between cannot hide the exposure.
        if was_unencrypted {
            write_public_file(dir, EXPOSURE_MARKER_FILE, &key_fingerprint(certificate_pem).unwrap_or_default())?;
        }
    }

    erase(other_current)?;
    erase(other_staged)?;
    if !is_marked_exposed(dir, certificate_pem)? {
        erase(dir.join(EXPOSURE_MARKER_FILE))?;
    }
    Ok(())
}

/// Finds the private key that matches the certificate. It may be in the encrypted or the unencrypted key file, or in
/// the `.new` file of either.
///
/// A matching `.new` file means that a crash interrupted a save, so this finishes the save by renaming that file.
/// Without a keyring, only unencrypted keys can be read.
pub(crate) fn find(
    dir: &Path,
    certificate_pem: &str,
    keyring: Option<&SharedKeyring>,
) -> Result<SecretBytes, FilesError> {
    let mut first_error = None;
    for (name, is_encrypted) in [(ENCRYPTED_KEY_FILE, true), (CLEAR_KEY_FILE, false)] {
        // Ignore errors in the `.new` (staged) file, because a crash may have left it incomplete.
        let staged = staged_path(dir, name);
        if staged.exists()
            && let Ok(key) = read_key(&staged, is_encrypted, keyring)
            && key_matches_certificate(certificate_pem, &key)
        {
            replace_current_key(dir, name)?;
            return Ok(key);
        }

        let current = dir.join(name);
        if current.exists() {
            match read_key(&current, is_encrypted, keyring) {
                Ok(key) if key_matches_certificate(certificate_pem, &key) => return Ok(key),
                Ok(_other_key) => {}
                Err(error) => {
                    first_error.get_or_insert(error);
                }
            }
        }
    }

    if let Some(error) = first_error {
        return Err(error);
    }
    if !dir.join(CLEAR_KEY_FILE).exists() && !dir.join(ENCRYPTED_KEY_FILE).exists() {
        return Err(FilesError::Read { path: dir.join(CLEAR_KEY_FILE), source: io::ErrorKind::NotFound.into() });
    }
    Err(FilesError::Mismatch { dir: dir.to_owned() })
}

/// Reads the key at `path`, and decrypts it with the keyring if `is_encrypted` is set.
fn read_key(path: &Path, is_encrypted: bool, keyring: Option<&SharedKeyring>) -> Result<SecretBytes, FilesError> {
    let bytes = read_private(path)?;
    if !is_encrypted {
        return Ok(bytes);
    }

    let keyring = keyring.ok_or_else(|| FilesError::Encrypted { path: path.to_owned() })?;
    let dek = if let Some(epoch) = node_key_epoch(bytes.expose())
        && let Some(dek) = keyring.dek_for_epoch(epoch)
    {
        dek
    } else {
        // The keyring does not have the DEK that the file needs, or the file is damaged. Try the newest DEK anyway,
        // because that fails with an error that explains the problem.
        keyring.dek()
    };
    dek.decrypt_node_key(keyring.cluster(), keyring.node(), bytes.expose())
        .map_err(|source| FilesError::Decrypt { path: path.to_owned(), source })
}

/// Returns whether the file `key.exposed` says that the certificate's key was once on the disk unencrypted. If the
/// certificate cannot be parsed, it is enough that the file exists.
fn is_marked_exposed(dir: &Path, certificate_pem: &str) -> Result<bool, FilesError> {
    let path = dir.join(EXPOSURE_MARKER_FILE);
    let marked_fingerprint = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(source) => return Err(FilesError::Read { path, source }),
    };
    Ok(key_fingerprint(certificate_pem).is_none_or(|fingerprint| fingerprint == marked_fingerprint))
}

/// Returns the path of the `.new` file in which a key is staged before it replaces the file `name`.
fn staged_path(dir: &Path, name: &str) -> PathBuf {
    temporary_path(&dir.join(name))
}

/// Replaces the key file `name` with its staged `.new` file, and wipes the old key.
pub(crate) fn replace_current_key(dir: &Path, name: &str) -> Result<(), FilesError> {
    let path = dir.join(name);
    rename_and_wipe_old(&staged_path(dir, name), &path).map_err(|source| FilesError::Write { path, source })
}

/// Durably renames `from` to `to`, and then overwrites the replaced file with zeros through an open descriptor.
fn rename_and_wipe_old(from: &Path, to: &Path) -> io::Result<()> {
    let old_file = open_for_writing_if_exists(to)?;
    fs::rename(from, to)?;
    sync_parent_dir(to)?;
    failpoint::reach("node-key.renamed");
    if let Some(old_file) = old_file {
        overwrite(&old_file)?;
    }
    Ok(())
}

/// Wipes and deletes a file if it exists, and reports a failure with its path.
fn erase(path: PathBuf) -> Result<(), FilesError> {
    wipe_and_remove(&path).map_err(|source| FilesError::Write { path, source })
}

/// Overwrites a file with zeros, and deletes it durably. Does nothing if it does not exist.
fn wipe_and_remove(path: &Path) -> io::Result<()> {
    let Some(file) = open_for_writing_if_exists(path)? else { return Ok(()) };
    overwrite(&file)?;
    fs::remove_file(path)?;
    sync_parent_dir(path)
}

fn open_for_writing_if_exists(path: &Path) -> io::Result<Option<File>> {
    match OpenOptions::new().write(true).open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads a key file. Fails if users other than its owner can access it.
fn read_private(path: &Path) -> Result<SecretBytes, FilesError> {
    match durable_file::read_private(path) {
        Ok(Some(bytes)) => Ok(bytes),
        Ok(None) => Err(FilesError::Exposed { path: path.to_owned() }),
        Err(source) => Err(FilesError::Read { path: path.to_owned(), source }),
    }
}

#[cfg(test)]
#[path = "node_key_tests.rs"]
mod tests;
