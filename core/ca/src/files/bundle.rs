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

use wardroom_keys::{SecretBytes, pem, saved_text};

use crate::certificate::{certificate_pem, certificates_in};
use crate::credentials::belong_together;
use crate::durable_file;

const FIRST: &str = "# wardroom operator ";
const MANAGER: &str = "# manager: ";
const CERTIFICATE: &str = "# certificate";
const ROOTS: &str = "# roots";
const KEY: &str = "# key";
const KEY_LABEL: &str = "PRIVATE KEY";
/// A bundle has a few KiB, so a longer file is something else.
const BYTES_MAX: u64 = 256 * 1024;
const NAME_CHARACTERS_MAX: usize = 128;
/// A DNS name has 253 characters at most, a port five.
const ADDRESS_BYTES_MAX: usize = 260;

/// An operator's identity, and the addresses of the cluster's managers.
pub struct Bundle {
    /// The operator's name, for display.
    pub name: String,
    /// The trusted roots, newest first.
    pub roots_pem: String,
    /// The certificate, then its intermediates.
    pub certificate_pem: String,
    /// PKCS#8 DER, Ed25519.
    pub key: SecretBytes,
    /// Managers' addresses, `host:port`, at least one.
    pub managers: Vec<String>,
}

/// What is wrong with a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleFault {
    #[error("it is not an operator bundle, which starts with `# wardroom operator`")]
    First,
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

/// Why a bundle could not be written or read.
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

impl Bundle {
    /// The text form. It contains the key.
    pub fn text(&self) -> Result<SecretBytes, BundleFault> {
        self.check()?;
        let key = pem::encode(KEY_LABEL, self.key.expose());
        let managers = self.managers.iter().map(|address| format!("{MANAGER}{address}\n"));
        let certificate = blocks(CERTIFICATE, &self.certificate_pem)?;
        let roots = blocks(ROOTS, &self.roots_pem)?;
        let head = format!(
            "{FIRST}{}\n{}{CERTIFICATE}\n{certificate}{ROOTS}\n{roots}{KEY}\n",
            self.name,
            managers.collect::<String>()
        );
        let mut text = Vec::with_capacity(head.len() + key.len()); // one allocation, so that no partial copy is left
        text.extend_from_slice(head.as_bytes());
        text.extend_from_slice(key.expose());
        Ok(SecretBytes::new(text))
    }

    /// Parses the text form. Arbitrary bytes give an error, never a panic.
    pub fn parse(text: &[u8]) -> Result<Self, BundleFault> {
        let mut name = String::new();
        let mut managers = Vec::new();
        // The number of headings found, and the lines below each. Those of the key are read from the whole text, so
        // that there is no copy of them.
        let mut found = 0;
        let mut below = [const { String::new() }; HEADINGS.len()];
        for line in text.split(|&byte| byte == b'\n') {
            let line = String::from_utf8_lossy(line.trim_ascii_end());
            let heading =
                HEADINGS.iter().position(|&heading| line == heading || line.starts_with(FIRST) && heading == FIRST);
            match heading {
                Some(at) if at == found => found += 1,
                _ if found == 0 => return Err(BundleFault::First),
                // The next expected heading, or the last one if all have been found.
                Some(_) => return Err(BundleFault::Heading(HEADINGS[found.min(HEADINGS.len() - 1)])),
                None if found < HEADINGS.len() => below[found - 1].extend([&*line, "\n"]),
                None => {}
            }
            match (line.strip_prefix(FIRST), line.strip_prefix(MANAGER)) {
                (Some(operator), _) => operator.clone_into(&mut name),
                (_, Some(address)) => managers.push(address.to_owned()),
                _ => {}
            }
        }
        if let Some(missing) = HEADINGS.get(found) {
            return Err(BundleFault::Heading(missing));
        }
        let [_, certificate, roots, _] = below;
        let bundle = Self {
            name,
            roots_pem: blocks(ROOTS, &roots)?,
            certificate_pem: blocks(CERTIFICATE, &certificate)?,
            key: pem::decode(KEY_LABEL, text).ok_or(BundleFault::Key)?,
            managers,
        };
        bundle.check()?;
        Ok(bundle)
    }

    /// Writes the file, readable by its owner only (0600). Durable on return. The file is written completely or not at
    /// all. An existing file is kept unless `replace` is set.
    pub fn write(&self, path: &Path, replace: bool) -> Result<(), BundleError> {
        let text = self.text().map_err(BundleError::Unwritable)?;
        let write = if replace { durable_file::replace } else { durable_file::create };
        write(path, text.expose(), 0o600).map_err(|source| {
            let path = path.to_owned();
            match source.kind() {
                io::ErrorKind::AlreadyExists => BundleError::Exists { path },
                _ => BundleError::Write { path, source },
            }
        })
    }

    /// Reads a file from [`Self::write`]. Refuses a file that other users can read.
    pub fn read(path: &Path) -> Result<Self, BundleError> {
        let read_error = |source| BundleError::Read { path: path.to_owned(), source };
        let unusable = |fault| BundleError::Content { path: path.to_owned(), fault };
        // Reading something else than a file, such as a pipe, could block forever.
        let metadata = fs::metadata(path).map_err(read_error)?;
        if !metadata.is_file() || metadata.len() > BYTES_MAX {
            return Err(unusable(BundleFault::First));
        }
        let text = durable_file::read_private(path).map_err(read_error)?;
        let text = text.ok_or_else(|| BundleError::Exposed { path: path.to_owned() })?;
        let text = saved_text(text.expose()).unwrap_or(text);
        Self::parse(text.expose()).map_err(unusable)
    }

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
        blocks(CERTIFICATE, &self.certificate_pem)?;
        blocks(ROOTS, &self.roots_pem)?;
        if !belong_together(&self.certificate_pem, &self.key) {
            return Err(BundleFault::Mismatch);
        }
        Ok(())
    }
}

/// The headings in their order.
const HEADINGS: [&str; 4] = [FIRST, CERTIFICATE, ROOTS, KEY];

/// The certificates of a text without the lines between them, which could look like headings.
fn blocks(heading: &'static str, pem: &str) -> Result<String, BundleFault> {
    let found = certificates_in(pem).map_err(|_| BundleFault::Certificate(heading))?;
    Ok(found.iter().map(|certificate| certificate_pem(certificate)).collect())
}

fn is_operator_name(name: &str) -> bool {
    let trimmed = name.trim() == name && !name.is_empty();
    trimmed && name.chars().count() <= NAME_CHARACTERS_MAX && !name.chars().any(char::is_control)
}

fn is_address(address: &str) -> bool {
    let split = address.rsplit_once(':');
    let is_split = split.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    is_split && address.len() <= ADDRESS_BYTES_MAX && address.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
#[path = "bundle_tests.rs"]
mod tests;
