//! Reads and writes the JSON files that describe a node or an embedded cluster. They have a format number and contain
//! no keys. They are replaced atomically, so each is either complete or missing.

use std::fs;
use std::io;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wardroom_ca::durable_file;
use wardroom_report::Report;

/// The name and format of a JSON file, and the hints that are shown if it cannot be loaded.
pub struct JsonFile {
    pub name: &'static str,
    /// The format that this program writes. Newer formats are refused.
    pub format: u32,
    pub if_unreadable: &'static str,
    pub if_newer: &'static str,
    pub if_damaged: &'static str,
}

/// Parses just the format number of a JSON file, which is the one field that all formats have in common.
#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

/// Why the content of a file is invalid, although it could be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContentError {
    #[error("it does not describe a cluster")]
    NotACluster,
    #[error("it does not identify a node")]
    NotANode,
    #[error("a manager without a Raft id")]
    NoRaftId,
}

impl JsonFile {
    /// Reads the file in `dir`, and validates its content with `check`. Returns `None` if the file does not exist.
    pub fn read<T: DeserializeOwned>(
        &self,
        dir: &Path,
        check: impl FnOnce(&T) -> Result<(), ContentError>,
    ) -> Result<Option<T>, Report> {
        let path = dir.join(self.name);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                let message = format!("cannot read {}: {error}", path.display());
                return Err(Report::failure(message).hint(self.if_unreadable));
            }
        };

        // A newer format may have other fields, so the format number is checked before the rest is parsed.
        let FormatOnly { format } = serde_json::from_slice(&text).map_err(|error| self.damage_report(&path, &error))?;
        if format > self.format {
            return Err(Report::failure(format!(
                "{} has format {format}, which this wardroom does not support (the newest supported format is {})",
                path.display(),
                self.format
            ))
            .hint(self.if_newer));
        }

        let content = serde_json::from_slice(&text).map_err(|error| self.damage_report(&path, &error))?;
        check(&content).map_err(|error| self.damage_report(&path, &error))?;
        Ok(Some(content))
    }

    fn damage_report(&self, path: &Path, error: &dyn std::error::Error) -> Report {
        Report::failure(format!("{} is damaged: {error}", path.display())).hint(self.if_damaged)
    }

    /// Replaces the file in `dir` atomically, and syncs it to disk.
    pub fn write(&self, dir: &Path, content: &impl Serialize) -> io::Result<()> {
        let mut text = serde_json::to_vec_pretty(content)?;
        text.push(b'\n');
        durable_file::replace(&dir.join(self.name), &text, 0o600)
    }
}

/// Whether an id or a hostname is safe to use as part of a path.
pub fn is_safe_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}
