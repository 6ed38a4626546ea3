//! Defines what a key can do, and how a list offers that.

use super::Selection;
use crate::input::{Code, Key, key};
use crate::model::Model;
use crate::operations::OperationId;

/// For what is rare or grave. The menu offers it, with a letter of its own, and the settings can give it a key.
pub const NO_KEY: &[Key] = &[];
pub const ENTER: &[Key] = &[key(Code::Enter)];
pub const ESC: &[Key] = &[key(Code::Esc)];

/// The action of a key. No action changes the cluster directly: it opens the page of the change, where `y` runs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Down,
    Up,
    Top,
    Bottom,
    PageDown,
    PageUp,
    Left,
    Right,
    /// The next list of the screen, or the next field of a form.
    Next,
    Previous,
    /// The screen of a digit, at its first tab.
    Tab(usize),
    NextTab,
    PreviousTab,
    Open,
    Back,
    Command,
    Filter,
    Help,
    Details,
    Copy,
    AuditOf,
    /// Marks the row, so that the next change applies to all marked rows.
    Mark,
    MarkAll,
    /// Opens the service as text in the user's editor.
    Edit,
    /// Opens the text of a config in the editor, or the page with the settings of a secret.
    EditSecret,
    /// Shows who had the selected version.
    Leak,
    /// Tests the selected source or receiver.
    Test,
    Checks,
    /// Shows who can read the selected secret.
    WhoCanRead,
    /// Lists all that can be done with the selected row.
    Menu,
    /// Ends the console, and runs this command of the program.
    Start(&'static str),
    UsedBy,
    Why,
    Logs,
    Hold,
    /// Breaks long lines of output, or cuts them.
    Wrap,
    /// The next older hit of a search, and the next newer one.
    NextHit,
    PreviousHit,
    Matrix,
    /// The next service that has a grant in the selected row of the matrix, and the previous one.
    NextGrant,
    PreviousGrant,
    Join,
    SortByName,
    SortByAge,
    SortByColumn,
    ReverseOrder,
    Columns,
    ProblemsOnly,
    NextRefused,
    /// Lists other audit records: the changes, everything, or what was refused.
    NextAuditView,
    /// Turns the slow motion of a demo on or off.
    SlowMotion,
    Refresh,
    Redraw,
    Suspend,
    Quit,
    QuitHint,
    /// Shows the token for 30 seconds.
    ShowToken,
    ShowUnlockKey,
    /// Opens the page of this operation, for what is selected.
    Change(OperationId),
    // in the matrix
    Toggle,
    /// Marks the selected secret for every service that is shown.
    ToggleColumn,
    Undo,
    /// Opens the page that sends all marks as one change.
    Plan,
    /// Opens the page of the command that solves the selected problem.
    Fix,
    // on pages, in lines and fields
    Run,
    Accept,
    Clear,
    Erase,
}

type Condition = fn(&Model, &Selection<'_>) -> bool;

#[derive(Clone, Copy, Debug)]
pub struct Binding {
    /// The name of the binding in the settings.
    pub name: &'static str,
    pub keys: &'static [Key],
    pub action: Action,
    /// The word for the action, on the last line and in the menu. Without one, only the help lists the key.
    pub word: &'static str,
    pub is_on_bar: bool,
    pub help: &'static str,
    /// Whether it leads to a change of the cluster.
    pub writes: bool,
    /// Decides for which rows it is offered, in place of the general rule for its action.
    pub condition: Option<Condition>,
}

impl Binding {
    /// A binding that changes nothing, and that the last line does not show.
    pub(crate) const fn new(name: &'static str, keys: &'static [Key], action: Action) -> Self {
        Self { name, keys, action, word: "", is_on_bar: false, help: "", writes: false, condition: None }
    }

    /// A binding that opens the page of an operation.
    pub(crate) const fn change(name: &'static str, keys: &'static [Key], id: OperationId) -> Self {
        Self::new(name, keys, Action::Change(id)).writing()
    }

    /// Offers the action on the last line, and in the menu.
    pub(crate) const fn bar(self, word: &'static str) -> Self {
        Self { word, is_on_bar: true, ..self }
    }

    /// Offers the action only in the menu.
    pub(crate) const fn menu(self, word: &'static str) -> Self {
        Self { word, ..self }
    }

    pub(crate) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    pub(crate) const fn only_if(self, condition: Condition) -> Self {
        Self { condition: Some(condition), ..self }
    }

    pub(crate) const fn writing(self) -> Self {
        Self { writes: true, ..self }
    }
}
