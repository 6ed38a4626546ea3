//! Saves and loads a node's roots, certificate and key, so that the certificate and the key match even after a crash.
//! The directory has three files: `root.pem` with the trusted roots, newest first; `cert.pem` with the certificate and
//! its intermediates (both 0644); and the key (0600), which may be encrypted.
//!
//! Each file is written under another name, flushed and renamed. Certificate and key have to change together, which two
//! renames cannot do. The new key therefore waits in a `.new` file until its certificate is in place, and loading picks
//! the key that belongs to the certificate. A crash at any point leaves the old pair or the new one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use wardroom_keys::{NodeKeyError, SecretBytes, SharedKeyring};

use crate::certificate::{CertificateInfo, parse_pem_certificates};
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
    /// The private key as PKCS#8 DER.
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
        dir.display()
    )]
    Mismatch { dir: PathBuf },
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
    /// Returns whether the directory contains a node's files.
    pub fn exist(dir: &Path) -> bool {
        dir.join(CERTIFICATE).exists()
    }

    /// Reads the identity in the saved certificate. It needs no key, so it also works while the manager is locked.
    pub fn identity(dir: &Path) -> Result<(Identity, CertificateInfo), FilesError> {
        let path = dir.join(CERTIFICATE);
        let certificate_pem = read_text(&path)?;
        parse_identity(&certificate_pem).map_err(|source| FilesError::Certificate { path, source })
    }

    /// Durably saves the roots, the certificate and the key. `storage` says whether the key is encrypted. Saving an
    /// encrypted key erases an existing unencrypted key file, and the other way around.
    pub fn save(&self, dir: &Path, storage: &KeyStorage<'_>) -> Result<(), FilesError> {
        node_key::stage(dir, &self.key, storage)?;
        write_public_file(dir, ROOT, &self.root_pem)?;
        write_public_file(dir, CERTIFICATE, &self.certificate_pem)?;
        node_key::replace_current_key(dir, storage.file_name())?;
        node_key::erase_other_key_files(dir, &self.certificate_pem, &self.key, storage)
    }

    /// Replaces the trusted roots, newest first. Leaves certificate and key unchanged. Durable on return.
    pub fn save_roots(dir: &Path, roots_pem: &str) -> Result<(), FilesError> {
        write_public_file(dir, ROOT, roots_pem)
    }

    /// Loads the files that [`Self::save`] wrote, and finishes a save that a crash interrupted. Without a keyring,
    /// it can load only an unencrypted key.
    pub fn load(dir: &Path, keyring: Option<&SharedKeyring>) -> Result<Self, FilesError> {
        let root_pem = read_text(&dir.join(ROOT))?;
        let certificate_pem = read_text(&dir.join(CERTIFICATE))?;
        let key = node_key::find(dir, &certificate_pem, keyring)?;
        Ok(Self { root_pem, certificate_pem, key })
    }
}

/// Reads the identity in the first certificate of a PEM text.
fn parse_identity(certificate_pem: &str) -> Result<(Identity, CertificateInfo), IdentityError> {
    let chain = parse_pem_certificates(certificate_pem)?;
    let certificate = chain.first().ok_or(IdentityError::Malformed)?;
    Identity::from_der(certificate)
}

/// Durably replaces the file `name` in `dir` with one that every user may read.
pub(crate) fn write_public_file(dir: &Path, name: &str, text: &str) -> Result<(), FilesError> {
    let path = dir.join(name);
    durable_file::replace(&path, text.as_bytes(), 0o644).map_err(|source| FilesError::Write { path, source })
}

pub(crate) fn read_text(path: &Path) -> Result<String, FilesError> {
    fs::read_to_string(path).map_err(|source| FilesError::Read { path: path.to_owned(), source })
}

#[cfg(test)]
#[path = "node_files_tests.rs"]
pub(crate) mod tests;
