//! Reads and writes an operator's bundle: managers' addresses, certificate, roots and key in one file.
//!
//! ```text
//! # wardroom operator ada
//! # manager: 10.0.0.1:2377
//! # manager: 10.0.0.2:2377
//! # certificate
//! -----BEGIN CERTIFICATE-----      the operator's, then the intermediates that lead to older roots
//! # roots
//! -----BEGIN CERTIFICATE-----      the cluster's roots, newest first
//! # key
//! -----BEGIN PRIVATE KEY-----      PKCS#8, not encrypted, so only the owner may read the file
//! ```
//!
//! The first line and the three headings appear exactly once, in this order. Other `#` lines and blank lines are
//! ignored.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use wardroom_keys::{SecretBytes, normalize_to_utf8, pem};

use crate::certificate::{certificate_pem, parse_pem_certificates};
use crate::credentials::key_matches_certificate;
use crate::durable_file;

const TITLE_PREFIX: &str = "# wardroom operator ";
const MANAGER_PREFIX: &str = "# manager: ";
const CERTIFICATE_HEADING: &str = "# certificate";
const ROOTS_HEADING: &str = "# roots";
const KEY_HEADING: &str = "# key";
/// The lines that divide a bundle into sections, in the required order.
const HEADINGS: [&str; 4] = [TITLE_PREFIX, CERTIFICATE_HEADING, ROOTS_HEADING, KEY_HEADING];
const KEY_LABEL: &str = "PRIVATE KEY";
/// The size limit for an operator's credentials file (bundle). A real one has only a few KiB.
const BYTES_MAX: u64 = 256 * 1024;
const NAME_CHARACTERS_MAX: usize = 128;
/// The maximum length of `host:port`. A DNS name has at most 253 characters, and a port five.
const ADDRESS_BYTES_MAX: usize = 260;

/// An operator's identity, and the addresses of the cluster's managers.
pub struct Bundle {
    /// The operator's name, for display.
    pub name: String,
    /// The trusted roots, newest first.
    pub roots_pem: String,
    /// The certificate, then its intermediates.
    pub certificate_pem: String,
    /// The Ed25519 private key as PKCS#8 DER.
    pub key: SecretBytes,
    /// The managers' addresses as `host:port`. There is at least one.
    pub managers: Vec<String>,
}

/// What is wrong with the content of an operator's credentials file (bundle).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleFault {
    #[error("it is not an operator bundle, which starts with `# wardroom operator`")]
    NotABundle,
    #[error("`{0}` is missing, repeated or in the wrong place")]
    Heading(&'static str),
    #[error("the operator's name is empty, too long or has control characters")]
    Name,
    #[error("it does not list a manager address (`# manager: host:port`)")]
    NoManager,
    #[error("one of its managers is not written as `host:port`")]
    Manager,
    #[error("there is no readable certificate under `{0}`")]
    Certificate(&'static str),
    #[error("there is no readable private key under `# key`")]
    Key,
    #[error("its key does not match its certificate")]
    Mismatch,
}

/// Why an operator's credentials file (bundle) could not be written or read.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    #[error("cannot write {}: check that the directory exists, belongs to you and has free space", path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} already exists: choose another name, or allow replacing it", path.display())]
    Exists { path: PathBuf },
    #[error("cannot read {}: check the path", path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "other users can read {}: run `chmod 600` on it. If another user may have read it, ask an administrator to \
         renew the operator",
        path.display()
    )]
    Exposed { path: PathBuf },
    #[error("{} cannot be used: {fault}. Ask an administrator for a new bundle", path.display())]
    Content { path: PathBuf, fault: BundleFault },
    #[error("the operator bundle cannot be created: {0}")]
    Unwritable(BundleFault),
}

/// What to do if a bundle's file already exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ExistingFile {
    /// Fail with [`BundleError::Exists`].
    Keep,
    Replace,
}

impl Bundle {
    /// Formats the bundle as the text of its file. The text is secret, because it contains the private key.
    pub fn text(&self) -> Result<SecretBytes, BundleFault> {
        self.check()?;
        let key = pem::encode(KEY_LABEL, self.key.expose());
        let manager_lines = self.managers.iter().map(|address| format!("{MANAGER_PREFIX}{address}\n"));
        let certificate = normalize_certificates(CERTIFICATE_HEADING, &self.certificate_pem)?;
        let roots = normalize_certificates(ROOTS_HEADING, &self.roots_pem)?;
        let public_part = format!(
            "{TITLE_PREFIX}{}\n{}{CERTIFICATE_HEADING}\n{certificate}{ROOTS_HEADING}\n{roots}{KEY_HEADING}\n",
            self.name,
            manager_lines.collect::<String>()
        );

        // Allocate once, because a growing vector would leave copies of the key behind.
        let mut text = Vec::with_capacity(public_part.len() + key.len());
        text.extend_from_slice(public_part.as_bytes());
        text.extend_from_slice(key.expose());
        Ok(SecretBytes::new(text))
    }

    /// Parses the text of a bundle file. The input may be untrusted.
    pub fn parse(text: &[u8]) -> Result<Self, BundleFault> {
        let mut name = String::new();
        let mut managers = Vec::new();
        let mut headings_seen = 0;
        // The lines below each heading. The last section stays empty, because it holds the private key, and a copy in a
        // `String` would not be wiped.
        let mut sections = [const { String::new() }; HEADINGS.len()];

        for line in text.split(|&byte| byte == b'\n') {
            let line = String::from_utf8_lossy(line.trim_ascii_end());
            let heading = heading_index(&line);
            let is_expected_heading = heading == Some(headings_seen);
            let is_in_key_section = headings_seen == HEADINGS.len();
            if is_expected_heading {
                headings_seen += 1;
            } else if headings_seen == 0 {
                return Err(BundleFault::NotABundle);
            } else if heading.is_some() {
                // This heading is repeated or out of order. Name the heading that should have come here, or the last
                // one if all have been seen.
                return Err(BundleFault::Heading(HEADINGS.get(headings_seen).unwrap_or(&KEY_HEADING)));
            } else if !is_in_key_section {
                sections[headings_seen - 1].extend([&*line, "\n"]);
            }

            if let Some(operator) = line.strip_prefix(TITLE_PREFIX) {
                operator.clone_into(&mut name);
            } else if let Some(address) = line.strip_prefix(MANAGER_PREFIX) {
                managers.push(address.to_owned());
            }
        }
        if let Some(missing) = HEADINGS.get(headings_seen) {
            return Err(BundleFault::Heading(missing));
        }

        let [_title, certificate, roots, _key] = sections;
        let bundle = Self {
            name,
            roots_pem: normalize_certificates(ROOTS_HEADING, &roots)?,
            certificate_pem: normalize_certificates(CERTIFICATE_HEADING, &certificate)?,
            key: pem::decode(KEY_LABEL, text).ok_or(BundleFault::Key)?,
            managers,
        };
        bundle.check()?;
        Ok(bundle)
    }

    /// Writes the file, readable by its owner only (0600). Durable on return. The file is written completely or not at
    /// all.
    pub fn write(&self, path: &Path, existing: ExistingFile) -> Result<(), BundleError> {
        let text = self.text().map_err(BundleError::Unwritable)?;
        let write = if existing == ExistingFile::Replace { durable_file::replace } else { durable_file::create };
        write(path, text.expose(), 0o600).map_err(|source| {
            let path = path.to_owned();
            match source.kind() {
                io::ErrorKind::AlreadyExists => BundleError::Exists { path },
                _ => BundleError::Write { path, source },
            }
        })
    }

    /// Reads a file that [`Self::write`] has written. Refuses the file if other users can access it.
    pub fn read(path: &Path) -> Result<Self, BundleError> {
        // Accept only a regular file, because reading a pipe or a device could block forever.
        let metadata = fs::metadata(path).map_err(|source| BundleError::Read { path: path.to_owned(), source })?;
        if !metadata.is_file() || metadata.len() > BYTES_MAX {
            return Err(BundleError::Content { path: path.to_owned(), fault: BundleFault::NotABundle });
        }

        // `read_private` returns `None` if other users can access the file.
        let bytes = match durable_file::read_private(path) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Err(BundleError::Exposed { path: path.to_owned() }),
            Err(source) => return Err(BundleError::Read { path: path.to_owned(), source }),
        };
        // An editor may have saved the file as UTF-16, or with a byte order mark.
        let text = normalize_to_utf8(bytes.expose()).unwrap_or(bytes);
        Self::parse(text.expose()).map_err(|fault| BundleError::Content { path: path.to_owned(), fault })
    }

    /// Checks that all fields are valid, and that the key matches the certificate.
    fn check(&self) -> Result<(), BundleFault> {
        if !is_operator_name(&self.name) {
            return Err(BundleFault::Name);
        }
        if self.managers.is_empty() {
            return Err(BundleFault::NoManager);
        }
        if !self.managers.iter().all(|address| is_address(address)) {
            return Err(BundleFault::Manager);
        }
        // These calls only check that the certificates can be parsed. The heading names the section in an error.
        normalize_certificates(CERTIFICATE_HEADING, &self.certificate_pem)?;
        normalize_certificates(ROOTS_HEADING, &self.roots_pem)?;
        if !key_matches_certificate(&self.certificate_pem, &self.key) {
            return Err(BundleFault::Mismatch);
        }
        Ok(())
    }
}

/// If `line` is a heading, returns its index in [`HEADINGS`].
fn heading_index(line: &str) -> Option<usize> {
    // The title is followed by the operator's name, while the other headings fill their line.
    if line.starts_with(TITLE_PREFIX) {
        return Some(0);
    }
    HEADINGS.iter().position(|&heading| line == heading)
}

/// Returns only the certificates in `pem`, encoded again. Other text is dropped, because it could be mistaken for a
/// heading of the bundle. `heading` names the section in the error.
fn normalize_certificates(heading: &'static str, pem: &str) -> Result<String, BundleFault> {
    let certificates = parse_pem_certificates(pem).map_err(|_| BundleFault::Certificate(heading))?;
    Ok(certificates.iter().map(|certificate| certificate_pem(certificate)).collect())
}

fn is_operator_name(name: &str) -> bool {
    let has_valid_length = (1..=NAME_CHARACTERS_MAX).contains(&name.chars().count());
    has_valid_length && name.trim() == name && !name.chars().any(char::is_control)
}

/// Returns whether `address` has the form `host:port`, in printable ASCII.
fn is_address(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    !host.is_empty()
        && port.parse::<u16>().is_ok()
        && address.len() <= ADDRESS_BYTES_MAX
        && address.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
#[path = "bundle_tests.rs"]
mod tests;
