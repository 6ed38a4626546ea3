//! Defines the effects that `update` requests and the runtime executes. They are plain data, and their `Debug` output
//! contains no secret value.

use std::io;
use std::path::PathBuf;

use wardroom_api::v1::{Confidential, LogsRequest};

use crate::lesson;
use crate::operations::{Call, Job};

/// A number that an effect and its response share, so that the two can be matched. If the model is no longer waiting
/// for that id, the response is dropped.
pub type RequestId = u64;

#[derive(Debug)]
pub enum Effect {
    /// Makes an API call. The result arrives as `Msg::Response`.
    Call(RequestId, Call),
    /// Runs wardroom commands in the background, either to get their plans or to carry them out.
    Run(RequestId, Job),
    /// Looks up the file at a path on this machine, and the possible completions of that path.
    LookUpPath(RequestId, String),
    /// Streams the log output of tasks until `StopLogs`. Only one such stream runs at a time.
    ReadLogs(RequestId, LogsRequest),
    StopLogs,
    /// Copies a name to the terminal's clipboard.
    Copy(String),
    /// Copies a token or key to the clipboard, when the user asks for it.
    CopyConfidential(Confidential),
    /// Opens the console on the cluster of another context.
    SwitchContext(String),
    /// Ends the console, and runs this wardroom command instead, such as `demo`.
    Start(&'static str),
    /// Reconnects the stream of cluster events at once, skipping the pause between retries.
    Reconnect,
    /// Hands the terminal to the user's editor to edit a text. The fields are a file name, from which the editor can
    /// tell the format, and the text.
    Edit(&'static str, Vec<u8>),
    Lesson(RequestId, lesson::Request),
    Redraw,
    Suspend,
    Quit,
}

/// The result of looking up a path that the user has typed.
#[derive(Debug)]
pub struct PathInfo {
    /// What kind of content the file has and how large it is, without the content itself.
    pub file: Result<String, ReadFileError>,
    /// The possible completions: the sorted names in the path's directory that start with its last component. The name
    /// of a directory ends with a slash.
    pub names: Vec<String>,
}

/// Why the file at a path that the user has typed cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadFileError {
    #[error("cannot read {path}: {source}; check that the path exists on this machine")]
    Io { path: String, source: io::Error },
    #[error("{path} is not a regular file; specify a file")]
    NotRegular { path: String },
    #[error("timed out reading {path}")]
    Timeout { path: String },
}

/// Why [`Effect::Edit`] could not return the edited text.
#[derive(Debug, thiserror::Error)]
pub enum EditorError {
    #[error("no in-memory directory was found: $XDG_RUNTIME_DIR or /dev/shm must be on a tmpfs")]
    NoInMemoryDirectory,
    #[error("cannot write to {}: {source}", parent.display())]
    CreateDirectory { parent: PathBuf, source: io::Error },
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot parse $EDITOR: unclosed quote in {command}")]
    UnclosedQuote { command: String },
    #[error("cannot start {program}: {source}; set $EDITOR to a terminal editor")]
    Start { program: String, source: io::Error },
    #[error("{program} exited with an error; nothing was changed")]
    Failed { program: String },
    #[error("cannot read the edited text: {0}")]
    Read(#[source] io::Error),
}
