//! Reads the TOML files that users write: settings and lessons.

use std::fs;
use std::io::{self, Read};
use std::path::Path;
use std::str::Utf8Error;

use wardroom_keys::normalize_to_utf8;

#[derive(Debug, thiserror::Error)]
pub enum TextError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is larger than 1 MiB")]
    TooLarge,
    #[error("it is not a text file")]
    NotText,
    #[error("save it as UTF-8")]
    NotUtf8(#[from] Utf8Error),
}

/// Reads the file in the encodings that editors write: UTF-8 or UTF-16, with or without a byte order mark.
pub fn read_text(path: &Path) -> Result<String, TextError> {
    const BYTES_MAX: usize = 1024 * 1024;
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > BYTES_MAX {
        return Err(TextError::TooLarge);
    }
    let text = normalize_to_utf8(&bytes).ok_or(TextError::NotText)?;
    let text = std::str::from_utf8(text.expose())?;
    Ok(text.to_owned())
}

/// Describes in one line why `text` is not valid TOML.
pub fn syntax_error(text: &str, error: &toml_edit::TomlError) -> String {
    let offset = match error.span() {
        Some(span) => span.start,
        None => 0,
    };
    wardroom_report::lookalike::explain(&error.message().trim().replace('\n', ", "), text, offset)
}
