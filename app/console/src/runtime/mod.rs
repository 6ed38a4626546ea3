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
    /// The user wants to open the console again on the cluster of the named context.
    Switch(String),
    /// The user wants to run this wardroom subcommand instead of the console, such as `demo`.
    Start(&'static str),
    /// Ended by a signal: the program exits with 128 plus this number.
    Signal(i32),
}
