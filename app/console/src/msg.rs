//! Defines the messages that `update` applies. They are plain data, and their `Debug` output contains no secret value
//! and no typed key.

use ratatui::layout::{Position, Size};
use wardroom_api::v1::{Confidential, LogLine};
use wardroom_api::{CallError, FeedEvent};
use wardroom_commands::output::Transcript;

use crate::effect::{EditorError, PathInfo, RequestId};
use crate::input::Key;
use crate::input::burst::Keys;
use crate::lesson;
use crate::operations::Response;

#[derive(Debug)]
pub enum Msg {
    Key(Key),
    /// Keys that arrived together: a paste that the terminal has not marked, or keys that were typed ahead.
    Burst(Vec<Key>),
    Paste(Confidential),
    Mouse(Mouse),
    Resize(Size),
    /// A shown age or countdown has changed.
    Tick,
    Feed(Box<FeedEvent>),
    Response(RequestId, Result<Response, CallError>),
    /// What each command of a job has reported. A change stops at the first that fails.
    Ran(RequestId, Vec<Transcript>),
    PathSeen(RequestId, PathInfo),
    /// How far a long change is.
    Progress(RequestId, String),
    /// New lines of tasks' output.
    Logged(RequestId, Vec<LogLine>),
    LogsEnded(RequestId, Result<(), CallError>),
    /// The text as it was saved in the editor, or the reason why there is none.
    Edited(Result<Vec<u8>, EditorError>),
    /// The program continues after it was suspended.
    Resumed,
    /// The request of a lesson is done. The cluster then has this index.
    Lesson(RequestId, Result<u64, lesson::RequestError>),
}

impl From<Keys> for Msg {
    fn from(keys: Keys) -> Self {
        match keys {
            Keys::Single(key) => Self::Key(key),
            Keys::Burst(keys) => Self::Burst(keys),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mouse {
    Click(Position),
    /// The wheel.
    Up,
    Down,
}
