//! `wardroom env`: checks and imports `.env` files, and lists environments. An environment is a set of secrets.

pub mod check;
pub mod import;
pub mod list;

use std::path::Path;

use wardroom_report::Report;
use wardroom_view::environments::LABEL;
use zeroize::Zeroizing;

use crate::input::Input;

const FILE_BYTES_MAX: usize = 1024 * 1024;

/// Reads a `.env` file, or standard input for `-`. Returns it with its name for messages.
fn file_bytes(path: &Path, input: &Input) -> Result<(String, Zeroizing<Vec<u8>>), Report> {
    let is_stdin = path.as_os_str() == "-";
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let failed = |reason: String| {
        Report::failure(format!("cannot read {name}: {reason}")).hint("name a .env file, or - for standard input")
    };
    match input.read(path, FILE_BYTES_MAX) {
        Err(error) => Err(failed(error.to_string())),
        Ok(bytes) if bytes.len() > FILE_BYTES_MAX => Err(failed("it is larger than 1 MiB".to_owned())),
        Ok(bytes) => Ok((name, bytes)),
    }
}
