//! Defines the messages that `update` applies. They are plain data, and their `Debug` output contains no secret value
//! and no typed key.

use ratatui::layout::{Position, Size};
use wardroom_api::v1::{Confidential, LogLine};
use wardroom_api::{CallError, FeedEvent};
use wardroom_commands::output::Transcript;

use crate::effect::{EditorError, PathInfo, RequestId};
use crate::input::Key;
use crate::input::key_groups::Keys;
use crate::lesson;
use crate::operations::Response;

#[derive(Debug)]
pub enum Msg {
    Key(Key),
    /// Keys that arrived together. They are either a paste on a terminal without bracketed paste, or typed keys that
    /// piled up.
    RapidKeys(Vec<Key>),
    Paste(Confidential),
    Mouse(Mouse),
    Resize(Size),
    /// Time has passed, so an age, a countdown or an animation on the screen may have changed.
    Tick,
    Feed(Box<FeedEvent>),
    Response(RequestId, Result<Response, CallError>),
    /// A background job has finished, with the output of each command that it ran. A job that changes the cluster stops
    /// at the first command that fails.
    JobFinished(RequestId, Vec<Transcript>),
    PathLookedUp(RequestId, PathInfo),
    /// A running job describes its progress.
    Progress(RequestId, String),
    /// New lines have arrived on the log stream.
    LogLines(RequestId, Vec<LogLine>),
    LogsEnded(RequestId, Result<(), CallError>),
    /// The editor has exited. Contains the saved text, or the reason why there is none.
    Edited(Result<Vec<u8>, EditorError>),
    /// The program continues after it was suspended.
    Resumed,
    /// A request of a lesson has finished. On success, contains the cluster's Raft index after the request.
    Lesson(RequestId, Result<u64, lesson::RequestError>),
}

impl From<Keys> for Msg {
    fn from(keys: Keys) -> Self {
        match keys {
            Keys::Single(key) => Self::Key(key),
            Keys::Rapid(keys) => Self::RapidKeys(keys),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mouse {
    Click(Position),
    WheelUp,
    WheelDown,
}
