//! Reads and writes the JSON files that describe a node or an embedded cluster. They have a format number and contain
//! no keys. They are replaced atomically, so each is either complete or missing.

use std::fs;
use std::io;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wardroom_ca::durable_file;
use wardroom_report::Report;

/// The name and format of a file, and what to do about each error.
pub struct JsonFile {
    pub name: &'static str,
    /// The format that this program writes. Newer formats are refused.
    pub format: u32,
    pub if_unreadable: &'static str,
    pub if_newer: &'static str,
    pub if_damaged: &'static str,
}

#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

/// What is wrong with a file that has the right fields.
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
    /// Reads the file of a directory. `None` if there is none. `check` says what is wrong with the content.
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
                return Err(
                    Report::failure(format!("cannot read {}: {error}", path.display())).hint(self.if_unreadable)
                );
            }
        };
        let damaged =
            |what: String| Report::failure(format!("{} is damaged: {what}", path.display())).hint(self.if_damaged);
        // The other fields of a newer format may be unknown, so the number is read first.
        let FormatOnly { format } = serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
        if format > self.format {
            return Err(Report::failure(format!(
                "{} has format {format}, which this wardroom does not support (the newest supported format is {})",
                path.display(),
                self.format
            ))
            .hint(self.if_newer));
        }
        let content = serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
        check(&content).map_err(|error| damaged(error.to_string()))?;
        Ok(Some(content))
    }

    /// Replaces the file of a directory. Durable on return.
    pub fn write(&self, dir: &Path, content: &impl Serialize) -> io::Result<()> {
        let mut text = serde_json::to_vec_pretty(content)?;
        text.push(b'\n');
        durable_file::replace(&dir.join(self.name), &text, 0o600)
    }
}

/// Whether an id or a hostname can be part of a path.
pub fn is_plain(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}
