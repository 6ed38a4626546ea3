//! Defines the console's incoming messages (`Msg`) and outgoing effects (`Effect`). Both are plain data. Their `Debug`
//! output contains no secret value and no typed key.

use ratatui::layout::Position;
use wardroom_api::v1::{Confidential, LogLine, LogsRequest};
use wardroom_api::{CallError, FeedEvent};

use crate::input::Key;
use crate::lesson;
use crate::operations::{Answer, Call};

/// Matches an answer with its request. An answer that no page waits for is dropped.
pub type Ticket = u64;

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "few wait at a time")]
pub enum Msg {
    Key(Key),
    /// Keys that arrived together: a paste that the terminal has not marked, or keys that were typed ahead.
    Burst(Vec<Key>),
    Paste(Confidential),
    Mouse(Mouse),
    Resize(u16, u16),
    /// A shown age or countdown has changed.
    Tick,
    Feed(Box<FeedEvent>),
    Answered(Ticket, Result<Answer, CallError>),
    FileRead(Ticket, Result<Confidential, String>),
    /// How far a long change is.
    Progress(Ticket, String),
    /// New lines of tasks' output.
    Logged(Ticket, Vec<LogLine>),
    LogsEnded(Ticket, Result<(), CallError>),
    /// The text as it was saved in the editor, or the reason why there is none.
    Edited(Result<Vec<u8>, String>),
    /// The program continues after it was suspended.
    Resumed,
    /// The order of a lesson was carried out. The cluster then has this index.
    Lesson(Ticket, Result<u64, String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mouse {
    Click(Position),
    /// The wheel.
    Up,
    Down,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there are few at a time, and each is executed at once")]
pub enum Effect {
    Call(Ticket, Call),
    /// Reads a value from a file on this machine.
    ReadFile(Ticket, String),
    /// Reads the output of tasks until `StopLogs`. Only one stream runs at a time.
    ReadLogs(Ticket, LogsRequest),
    StopLogs,
    /// Copies a name to the terminal's clipboard.
    Copy(String),
    /// Copies a token or key to the clipboard, when the user asks for it.
    CopyHidden(Confidential),
    /// Opens the console on the cluster of another context.
    Switch(String),
    /// Reconnects the watch stream at once, without the pause between two attempts.
    Reconnect,
    /// Opens a text in the user's editor, on the terminal of the console.
    /// The first field is the name of its file, by which the editor recognizes the format.
    Edit(&'static str, Vec<u8>),
    Lesson(Ticket, lesson::Order),
    Redraw,
    Suspend,
    Quit,
}
