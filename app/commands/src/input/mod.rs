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
    /// The text that the user entered in the hidden field of a console form. The console owns the terminal, so a
    /// command that it runs can't read standard input.
    ///
    /// This is `None` if the form has no such field, or if the command is only being run to get its plan.
    Form(Option<Confidential>),
}

impl Input {
    /// Reads the file at `path`, or this input if the path is `-`. Reads at most `limit + 1` bytes, so that the caller
    /// can tell when the input is longer than `limit`.
    pub fn read(&self, path: &Path, limit: usize) -> io::Result<Zeroizing<Vec<u8>>> {
        match self {
            Self::Form(Some(typed)) if is_dash(path) => limited_read::read_from(typed.bytes.as_slice(), limit),
            Self::Form(None) if is_dash(path) => Err(io::Error::other("nothing was typed or pasted")),
            // In the console we only read regular files. A pipe could block forever, and a device could be the very
            // terminal that the console is using. A directory is let through, because reading it gives a better error.
            Self::Form(_) if path.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir()) => {
                Err(io::Error::other("it is not a regular file"))
            }
            _ => limited_read::read(path, limit),
        }
    }

    pub fn is_terminal(&self) -> bool {
        matches!(self, Self::Standard) && io::stdin().is_terminal()
    }

    /// Whether the path is `-` and the user would still have to type the input. A command that only makes a plan uses
    /// this to avoid prompting for a value.
    pub fn is_typed_later(&self, path: &Path) -> bool {
        is_dash(path) && (self.is_terminal() || matches!(self, Self::Form(None)))
    }
}

fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}
