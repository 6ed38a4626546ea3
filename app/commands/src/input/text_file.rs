//! Reads a small text file with credentials or certificates.

use std::path::Path;

use wardroom_keys::normalize_to_utf8;
use wardroom_report::Report;
use zeroize::Zeroizing;

use super::Input;
use super::secret_value::display_path;

/// The size limit of a file with credentials or certificates.
const FILE_BYTES_MAX: usize = 1024 * 1024;

/// Reads a text file in any encoding that editors use, without surrounding white space.
pub fn read(path: &Path, input: &Input) -> Result<Zeroizing<String>, Report> {
    let bytes = input
        .read(path, FILE_BYTES_MAX)
        .map_err(|error| read_error(path, &error.to_string()).hint("check the path and the current directory"))?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(read_error(path, "it is larger than 1 MiB"));
    }
    let text = normalize_to_utf8(&bytes).ok_or_else(|| read_error(path, "the file is not text"))?;
    let text = std::str::from_utf8(text.expose()).map_err(|_| read_error(path, "save it as UTF-8"))?;
    if text.trim().is_empty() {
        return Err(read_error(path, "the file is empty"));
    }
    Ok(Zeroizing::new(text.trim().to_owned()))
}

fn read_error(path: &Path, reason: &str) -> Report {
    Report::failure(format!("cannot read {}: {reason}", display_path(path))).hint("specify a text file")
}
