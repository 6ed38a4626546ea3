//! Stores a node's private key on disk, in clear or encrypted under the manager's DEK. Workers and managers without
//! autolock use `key.der`, managers with autolock `key.encrypted`. Both exist only during a change.
//!
//! A new key is written to a `.new` file and takes its place once its certificate is saved. The old form is overwritten
//! in place, but only after the new one is durable.
//!
//! If a key was stored in clear before it was sealed, `key.exposed` names it by the fingerprint of its public key. A
//! copy of the disk may contain that key, so the node should get a new one. The note is removed with the key.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use wardroom_keys::failpoint::reach;
use wardroom_keys::{Dek, Random, SecretBytes, SharedKeyring, node_key_epoch};

use crate::credentials::{belong_together, key_fingerprint};
use crate::durable_file::{self, overwrite, sync_folder_of, temporary_path, write_new};
use crate::files::node_files::{CERTIFICATE, FilesError, NodeFiles, place_text, read_text};

pub(crate) const CLEAR: &str = "key.der";
pub(crate) const ENCRYPTED: &str = "key.sealed";
const EXPOSED: &str = "key.exposed";

/// The form in which a key is stored.
#[derive(Clone, Copy)]
pub enum KeyStorage<'a> {
    /// PKCS#8 DER, readable by its owner only. For workers, and for managers without autolock.
    Clear,
    Encrypted(KeyEncryption<'a>),
}

/// The DEK that seals the key of its manager, with the ids that are bound to it.
#[derive(Clone, Copy)]
pub struct KeyEncryption<'a> {
    pub dek: &'a Dek,
    pub cluster: &'a str,
    pub node: &'a str,
    pub random: &'a dyn Random,
}

impl KeyStorage<'_> {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Clear => CLEAR,
            Self::Encrypted(_) => ENCRYPTED,
        }
    }

    fn other(&self) -> &'static str {
        match self {
            Self::Clear => ENCRYPTED,
            Self::Encrypted(_) => CLEAR,
        }
    }

    /// Whether the file contains the key in this form already.
    fn is_at(&self, path: &Path, key: &SecretBytes) -> Result<bool, FilesError> {
        if !path.exists() {
            return Ok(false);
        }
        let bytes = read_private(path)?;
        Ok(match self {
            Self::Clear => bytes.equals(key.expose()),
            Self::Encrypted(encrypt) => {
                let opened = encrypt.dek.decrypt_node_key(encrypt.cluster, encrypt.node, bytes.expose());
                opened.is_ok_and(|found| found.equals(key.expose()))
            }
        })
    }
}

impl NodeFiles {
    /// Stores the node's key in another form or under another DEK. Durable on return. `key` must belong to the saved
    /// certificate.
    pub fn rest_key(folder: &Path, key: &SecretBytes, rest: &KeyStorage<'_>) -> Result<(), FilesError> {
        let certificate_pem = read_text(&folder.join(CERTIFICATE))?;
        if !rest.is_at(&folder.join(rest.name()), key)? {
            stage(folder, key, rest)?;
            replace_current_key(folder, rest.name())?;
        }
        remove_other_form(folder, &certificate_pem, key, rest)
    }

    /// Whether the node's key was stored in clear before it was sealed, so that it should be replaced.
    pub fn was_exposed(folder: &Path) -> Result<bool, FilesError> {
        was_exposed(folder, &read_text(&folder.join(CERTIFICATE))?)
    }

    /// Saves a key that has no certificate yet, durably and in clear. A node that joins again after a crash uses the
    /// same key, and so keeps its id. [`Self::save`] moves the key into place.
    pub fn stage_key(folder: &Path, key: &SecretBytes) -> Result<(), FilesError> {
        stage(folder, key, &KeyStorage::Clear)
    }

    /// The key from [`Self::stage_key`], if it has no certificate yet.
    pub fn staged_key(folder: &Path) -> Result<Option<SecretBytes>, FilesError> {
        let path = waiting(folder, CLEAR);
        path.exists().then(|| read_private(&path)).transpose()
    }
}

/// Writes a key durably to a `.new` file, beside the current one.
pub(crate) fn stage(folder: &Path, key: &SecretBytes, rest: &KeyStorage<'_>) -> Result<(), FilesError> {
    let path = waiting(folder, rest.name());
    let write = |bytes: &[u8]| write_new(&path, bytes, 0o600).and_then(|()| sync_folder_of(&path));
    let written = match rest {
        KeyStorage::Clear => write(key.expose()),
        KeyStorage::Encrypted(encrypt) => {
            write(&encrypt.dek.encrypt_node_key(encrypt.random, encrypt.cluster, encrypt.node, key))
        }
    };
    written.map_err(|source| FilesError::Write { path, source })?;
    reach("node-key.written");
    Ok(())
}

/// Removes the other form of the key, once this form is in place. If the other form was in clear, this is noted first.
pub(crate) fn remove_other_form(
    folder: &Path,
    certificate_pem: &str,
    key: &SecretBytes,
    rest: &KeyStorage<'_>,
) -> Result<(), FilesError> {
    let others = [folder.join(rest.other()), waiting(folder, rest.other())];
    let was_clear = |path: &PathBuf| KeyStorage::Clear.is_at(path, key);
    if matches!(rest, KeyStorage::Encrypted(_)) && (was_clear(&others[0])? || was_clear(&others[1])?) {
        place_text(folder, EXPOSED, &key_fingerprint(certificate_pem).unwrap_or_default())?;
    }
    for path in others {
        erase(path)?;
    }
    if was_exposed(folder, certificate_pem)? { Ok(()) } else { erase(folder.join(EXPOSED)) }
}

/// Finds the certificate's key in any form, and moves it into place if a crash interrupted a change. Without a keyring,
/// finds only keys in clear.
pub(crate) fn find(
    folder: &Path,
    certificate_pem: &str,
    keyring: Option<&SharedKeyring>,
) -> Result<SecretBytes, FilesError> {
    let mut why_not = None;
    for name in [ENCRYPTED, CLEAR] {
        for (path, is_waiting) in [(waiting(folder, name), true), (folder.join(name), false)] {
            if !path.exists() {
                continue;
            }
            match open(&path, name, keyring) {
                Ok(key) if belong_together(certificate_pem, &key) => {
                    if is_waiting {
                        replace_current_key(folder, name)?;
                    }
                    return Ok(key);
                }
                // A `.new` file may be incomplete, or may belong to a certificate that was never saved.
                Err(error) if !is_waiting => why_not = why_not.or(Some(error)),
                Ok(_) | Err(_) => {}
            }
        }
    }
    Err(match why_not {
        Some(error) => error,
        None if !folder.join(CLEAR).exists() && !folder.join(ENCRYPTED).exists() => {
            FilesError::Read { path: folder.join(CLEAR), source: io::ErrorKind::NotFound.into() }
        }
        None => FilesError::Mismatch { folder: folder.to_owned() },
    })
}

fn open(path: &Path, name: &str, keyring: Option<&SharedKeyring>) -> Result<SecretBytes, FilesError> {
    let bytes = read_private(path)?;
    if name == CLEAR {
        return Ok(bytes);
    }
    let keyring = keyring.ok_or_else(|| FilesError::Encrypted { path: path.to_owned() })?;
    // During a DEK rotation the keyring has two. If it has none of the key's epoch, the current one gives the right
    // error.
    let dek = node_key_epoch(bytes.expose()).and_then(|epoch| keyring.dek_of(epoch)).unwrap_or_else(|| keyring.dek());
    dek.decrypt_node_key(keyring.cluster(), keyring.node(), bytes.expose())
        .map_err(|source| FilesError::Decrypt { path: path.to_owned(), source })
}

/// Whether the certificate's key was stored in clear before it was sealed.
fn was_exposed(folder: &Path, certificate_pem: &str) -> Result<bool, FilesError> {
    let path = folder.join(EXPOSED);
    match fs::read_to_string(&path) {
        Ok(named) => Ok(key_fingerprint(certificate_pem).is_none_or(|own| own == named)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(source) => Err(FilesError::Read { path, source }),
    }
}

fn waiting(folder: &Path, name: &str) -> PathBuf {
    temporary_path(&folder.join(name))
}

/// Renames the `.new` file over the current one, and overwrites the bytes of the old file.
pub(crate) fn replace_current_key(folder: &Path, name: &str) -> Result<(), FilesError> {
    let path = folder.join(name);
    let replace = || {
        let before = open_if_there(&path)?;
        fs::rename(waiting(folder, name), &path)?;
        sync_folder_of(&path)?;
        reach("node-key.renamed");
        before.map_or(Ok(()), |file| overwrite(&file))
    };
    replace().map_err(|source| FilesError::Write { path, source })
}

/// Overwrites a file and deletes it, durably. Does nothing if it does not exist.
fn erase(path: PathBuf) -> Result<(), FilesError> {
    let erase = || {
        let Some(file) = open_if_there(&path)? else { return Ok(()) };
        overwrite(&file)?;
        fs::remove_file(&path)?;
        sync_folder_of(&path)
    };
    erase().map_err(|source| FilesError::Write { path, source })
}

fn open_if_there(path: &Path) -> io::Result<Option<File>> {
    match OpenOptions::new().write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

fn read_private(path: &Path) -> Result<SecretBytes, FilesError> {
    let read = durable_file::read_private(path);
    let read = read.map_err(|source| FilesError::Read { path: path.to_owned(), source })?;
    read.ok_or_else(|| FilesError::Exposed { path: path.to_owned() })
}

#[cfg(test)]
#[path = "node_key_tests.rs"]
mod tests;
