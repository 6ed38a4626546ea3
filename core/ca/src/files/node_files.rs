//! Saves and loads a node's roots, certificate and key, so that a crash leaves a matching pair. The folder has three
//! files: `root.pem` with the trusted roots, newest first; `cert.pem` with the certificate and its intermediates (both
//! 0644); and the key (0600), in clear or sealed.
//!
//! Each file is written under another name, flushed and renamed. Certificate and key have to change together, which two
//! renames cannot do. The new key therefore waits in a `.new` file until its certificate is in place, and loading picks
//! the key that belongs to the certificate. A crash at any point leaves the old pair or the new one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use wardroom_keys::{NodeKeyError, SecretBytes, SharedKeyring};

use crate::certificate::{CertificateInfo, certificates_in};
use crate::durable_file;
use crate::files::node_key::{self, KeyStorage};
use crate::identity::{Identity, IdentityError};

const ROOT: &str = "root.pem";
pub(crate) const CERTIFICATE: &str = "cert.pem";

/// The roots, certificate and key of a node.
pub struct NodeFiles {
    /// The trusted roots, newest first.
    pub root_pem: String,
    /// The certificate, then its intermediates.
    pub certificate_pem: String,
    /// PKCS#8 DER.
    pub key: SecretBytes,
}

/// Why a node's files could not be saved or loaded.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    #[error(
        "cannot write {}: check that the directory exists, belongs to this user and has free space",
        path.display()
    )]
    Write {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("cannot read {}: restore it from a backup of this node's directory, or join again", path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} is readable by other users: run `chmod 600` on it, and renew this node's certificate", path.display())]
    Exposed { path: PathBuf },
    #[error(
        "no key in {} matches the certificate in that directory: restore both from the same backup",
        folder.display()
    )]
    Mismatch { folder: PathBuf },
    #[error("{} is encrypted with the keys of this node's manager: restore the keyring that was saved with it, or \
             unlock the manager", path.display())]
    Encrypted { path: PathBuf },
    #[error("{} cannot be decrypted", path.display())]
    Decrypt {
        path: PathBuf,
        #[source]
        source: NodeKeyError,
    },
    #[error(
        "{} does not identify a node: restore it from a backup of this node's directory, or join again",
        path.display()
    )]
    Certificate {
        path: PathBuf,
        #[source]
        source: IdentityError,
    },
}

impl NodeFiles {
    /// Whether the folder contains a node's files.
    pub fn exist(folder: &Path) -> bool {
        folder.join(CERTIFICATE).exists()
    }

    /// The identity in the saved certificate. Needs no key, so it also works while the key is sealed.
    pub fn identity(folder: &Path) -> Result<(Identity, CertificateInfo), FilesError> {
        let path = folder.join(CERTIFICATE);
        let chain = certificates_in(&read_text(&path)?);
        let read = chain.and_then(|chain| Identity::from_der(chain.first().ok_or(IdentityError::Malformed)?));
        read.map_err(|source| FilesError::Certificate { path, source })
    }

    /// Saves all three files, with the key in the given form. Durable on return. Other forms of the key are removed.
    pub fn save(&self, folder: &Path, rest: &KeyStorage<'_>) -> Result<(), FilesError> {
        node_key::stage(folder, &self.key, rest)?;
        place_text(folder, ROOT, &self.root_pem)?;
        place_text(folder, CERTIFICATE, &self.certificate_pem)?;
        node_key::replace_current_key(folder, rest.name())?;
        node_key::remove_other_form(folder, &self.certificate_pem, &self.key, rest)
    }

    /// Replaces the trusted roots, newest first. Leaves certificate and key unchanged. Durable on return.
    pub fn save_roots(folder: &Path, roots_pem: &str) -> Result<(), FilesError> {
        place_text(folder, ROOT, roots_pem)
    }

    /// Loads the files that [`Self::save`] wrote, and finishes a save that a crash interrupted. Without a keyring,
    /// finds only a key in clear.
    pub fn load(folder: &Path, keyring: Option<&SharedKeyring>) -> Result<Self, FilesError> {
        let root_pem = read_text(&folder.join(ROOT))?;
        let certificate_pem = read_text(&folder.join(CERTIFICATE))?;
        let key = node_key::find(folder, &certificate_pem, keyring)?;
        Ok(Self { root_pem, certificate_pem, key })
    }
}

pub(crate) fn place_text(folder: &Path, name: &str, text: &str) -> Result<(), FilesError> {
    let path = folder.join(name);
    durable_file::replace(&path, text.as_bytes(), 0o644).map_err(|source| FilesError::Write { path, source })
}

pub(crate) fn read_text(path: &Path) -> Result<String, FilesError> {
    fs::read_to_string(path).map_err(|source| FilesError::Read { path: path.to_owned(), source })
}

#[cfg(test)]
#[path = "node_files_tests.rs"]
pub(crate) mod tests;
