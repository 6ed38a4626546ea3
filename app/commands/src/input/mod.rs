//! Reads what must not be on a command line: values, keys, tokens and passphrases. They come from files, standard input
//! or a prompt.

pub mod config_data;
pub mod extract_key;
pub mod password_prompt;
pub mod secret_value;
pub mod text_file;

use std::io::{self, IsTerminal};
use std::path::Path;

use wardroom_api::v1::Confidential;
use zeroize::Zeroizing;

use crate::limited_read;

/// What a command reads for the file name `-`, and as the answer to a prompt.
pub enum Input {
    /// The standard input of this process.
    Standard,
    /// The content of the hidden field of a console form, because a command must not read from the console's terminal.
    /// `None` if the form has no such field, or while the plan is being made.
    Form(Option<Confidential>),
}

impl Input {
    /// Reads a file, or this input for `-`. Reads at most `limit + 1` bytes, so that the caller can detect an excess.
    pub fn read(&self, path: &Path, limit: usize) -> io::Result<Zeroizing<Vec<u8>>> {
        match self {
            Self::Form(Some(typed)) if is_dash(path) => limited_read::read_from(typed.bytes.as_slice(), limit),
            Self::Form(None) if is_dash(path) => Err(io::Error::other("nothing was typed or pasted")),
            // A pipe might never end, and a device might be the console's terminal.
            Self::Form(_) if path.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir()) => {
                Err(io::Error::other("it is not a regular file"))
            }
            _ => limited_read::read(path, limit),
        }
    }

    pub fn is_terminal(&self) -> bool {
        matches!(self, Self::Standard) && io::stdin().is_terminal()
    }

    /// Whether the path is `-` and the user has yet to type the input. Nobody is asked to type a value for a plan.
    pub fn is_typed_later(&self, path: &Path) -> bool {
        is_dash(path) && (self.is_terminal() || matches!(self, Self::Form(None)))
    }
}

fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}
