//! Does the console's I/O: the terminal, signals, the watch stream, calls, files and the editor. Nothing here decides
//! anything: events become messages for `update`, and its effects are executed.

pub mod command;
pub mod editor;
pub mod effects;
pub mod event_loop;
pub mod events;
pub mod feed;
pub mod files;
pub mod terminal;

/// Why the console ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    Quit,
    /// Open the console again on the cluster of that context.
    Switch(String),
    /// Run this command of the program instead, such as `demo`.
    Start(&'static str),
    /// Ended by a signal: the program exits with 128 plus this number.
    Signal(i32),
}
