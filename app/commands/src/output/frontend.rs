//! Defines what a command needs of the command line or the console.

use std::io;

use wardroom_api::ClusterView;
use wardroom_report::Report;

use super::{Outcome, Output, Plan};

/// Shows what a command reports, and decides whether its change is made.
pub trait Frontend {
    /// Shows a part of the answer.
    fn print(&self, bytes: &[u8]) -> io::Result<()>;

    fn flush(&self) -> io::Result<()>;

    /// Whether the command, and programs that it starts, may write to the standard streams of this process.
    fn has_streams(&self) -> bool;

    /// Never fails, because a note must not stop a command.
    fn note(&self, note: Note);

    /// Whether progress can be shown in one line that changes.
    fn is_live(&self) -> bool;

    /// Replaces the line of progress. `None` erases it, because it is outdated once the result is shown.
    fn progress(&self, text: Option<&str>);

    /// Whether plans are only shown, and no change is made.
    fn only_plans(&self) -> bool;

    /// Whether [`Self::review`] has to see the plan of the next change. Fails if somebody has to be asked, but cannot.
    fn needs_plan(&self, ask: Ask) -> Result<bool, Report>;

    /// Returns whether to make the change.
    fn review(&self, plan: Plan, cluster: &ReviewedCluster<'_>, output: &Output) -> Result<bool, Report>;

    /// Takes the result of a change that the cluster has accepted.
    fn report(&self, outcome: Outcome);

    /// Whether the front end shows the progress of accepted changes itself, so that no command waits for them.
    fn follows_changes(&self) -> bool;
}

/// The cluster for which a plan was made.
pub struct ReviewedCluster<'a> {
    /// Its address, and the context that has selected it. Empty for a change of files on this machine.
    pub name: String,
    /// The objects that the text of a rotation needs. Empty for other plans.
    pub view: &'a ClusterView,
}

/// When the command line asks before a change, unless `--yes` is given. The console always shows the plan first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    Never,
    /// Scripts are not asked, as in Docker.
    OnTerminal,
    /// Scripts need `--yes`.
    Always,
}

impl Ask {
    pub fn on_terminal_if(is_grave: bool) -> Self {
        if is_grave { Self::OnTerminal } else { Self::Never }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    pub level: NoteLevel,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoteLevel {
    /// Accompanies the answer in a shell. The console shows it only beside a printed answer.
    Info,
    /// Something that the user may not expect.
    Note,
    Warning,
}

impl Note {
    /// The text after the word for its level.
    pub fn line(&self) -> String {
        match self.level {
            NoteLevel::Info => self.text.clone(),
            NoteLevel::Note => format!("note: {}", self.text),
            NoteLevel::Warning => format!("warning: {}", self.text),
        }
    }
}
