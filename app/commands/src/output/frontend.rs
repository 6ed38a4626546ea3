//! Defines the interface through which a command talks to the command line or the console.

use std::io;

use wardroom_api::ClusterView;
use wardroom_report::Report;

use super::{Outcome, Output, Plan};

/// Shows what a command reports, and decides whether its change is made.
pub trait Frontend {
    /// Shows a part of the command's output.
    fn print(&self, bytes: &[u8]) -> io::Result<()>;

    fn flush(&self) -> io::Result<()>;

    /// Whether the command, and programs that it starts, may write to the standard streams of this process.
    fn has_streams(&self) -> bool;

    /// Shows a note or a warning. This cannot fail, because a note must not stop a command.
    fn note(&self, note: Note);

    /// Whether progress can be shown in a single line that is updated in place.
    fn is_live(&self) -> bool;

    /// Replaces the progress line. `None` erases it, because it is outdated once the result is shown.
    fn progress(&self, text: Option<&str>);

    /// Whether plans are only shown, and no change is made.
    fn only_plans(&self) -> bool;

    /// Whether the command has to build a plan for its next change and pass it to [`Self::review`]. Fails if the change
    /// needs a confirmation but there is no way to prompt the user.
    fn needs_plan(&self, ask: Ask) -> Result<bool, Report>;

    /// Shows or checks a plan, and returns whether to make the change.
    fn review(&self, plan: Plan, cluster: &ReviewedCluster<'_>, output: &Output) -> Result<bool, Report>;

    /// Receives the result of a change that the cluster has accepted.
    fn report(&self, outcome: Outcome);

    /// Whether the front end shows the progress of accepted changes itself, as the console does. If so, a command
    /// returns as soon as its change is accepted instead of waiting for the result.
    fn follows_changes(&self) -> bool;
}

/// The cluster for which a plan was made.
pub struct ReviewedCluster<'a> {
    /// The address of the cluster, and the context that selected it. Empty if only local files are changed.
    pub name: String,
    /// The cluster objects that are needed to display the plan of a rotation. For any other plan, the view is empty.
    pub view: &'a ClusterView,
}

/// When the command line asks before a change, unless `--yes` is given. The console always shows the plan first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    Never,
    /// Ask only on a terminal. Scripts run without confirmation, as in Docker.
    OnTerminal,
    /// Always require a confirmation. Scripts must pass `--yes`.
    Always,
}

impl Ask {
    pub fn on_terminal_if(is_risky: bool) -> Self {
        if is_risky { Self::OnTerminal } else { Self::Never }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    pub level: NoteLevel,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoteLevel {
    /// An informational line that accompanies the command's output in a shell. The console shows such a line only if
    /// the command has also printed output.
    Info,
    /// Something that the user may not expect.
    Note,
    Warning,
}

impl Note {
    /// Returns the text with the prefix of its level, such as `warning: `.
    pub fn line(&self) -> String {
        match self.level {
            NoteLevel::Info => self.text.clone(),
            NoteLevel::Note => format!("note: {}", self.text),
            NoteLevel::Warning => format!("warning: {}", self.text),
        }
    }
}
