//! Reads the data of a config from a file or standard input.

use std::path::Path;

use wardroom_api::v1;
use wardroom_report::Report;

use super::Input;
use crate::output::Output;
use crate::secret_value::{Addition, additions, placeholder_note};

/// The data of a config must be shorter than this, which is Docker's limit of 1,000 KiB.
const CONFIG_SIZE_LIMIT: usize = 1_024_000;

/// Reads the data of a config, unchanged. Prints a note if the data has a byte order mark, is UTF-16, or looks like a
/// placeholder.
pub fn read(path: &Path, input: &Input, output: &Output) -> Result<v1::Value, Report> {
    let mut bytes = input.read(path, CONFIG_SIZE_LIMIT).map_err(|error| {
        let text = format!("cannot read the config from {}: {error}", path.display());
        Report::failure(text).hint("specify a file, or use - for standard input")
    })?;
    if bytes.is_empty() || bytes.len() >= CONFIG_SIZE_LIMIT {
        return Err(Report::usage(format!(
            "config data must be larger than 0 and less than {CONFIG_SIZE_LIMIT} bytes"
        ))
        .hint("mount a larger file as a volume"));
    }
    // A trailing newline is normal in a config file, so it gets no note.
    for addition in additions(&bytes).into_iter().filter(|addition| *addition != Addition::Newline) {
        output.note(&format!(
            "{addition}, which was kept; if the program needs plain UTF-8, save the file as plain UTF-8"
        ));
    }
    if let Some(note) = placeholder_note(&bytes) {
        output.note(&note);
    }
    Ok(v1::Value::from_bytes(std::mem::take(&mut *bytes)))
}
