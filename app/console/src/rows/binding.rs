//! Defines the actions that keys trigger, and the bindings with which a list offers them.

use super::Selection;
use crate::input::{Code, Key, key};
use crate::model::Model;
use crate::operations::OperationId;

/// An empty list of keys, for rare or dangerous actions that have no key by default. Such an action is offered in the
/// menu, and the user can assign a key to it in the settings.
pub const NO_KEY: &[Key] = &[];
pub const ENTER: &[Key] = &[key(Code::Enter)];
pub const ESC: &[Key] = &[key(Code::Esc)];

/// What the console does when the user presses a key.
///
/// An action that leads to a change of the cluster first opens a page that describes the change. The user then confirms
/// it with `y`.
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
    /// Moves the focus to the next list of the screen, or to the next field of a form.
    Next,
    Previous,
    /// Switches to the entry of the tab bar with this index, and shows its first tab. The key `1` has the index 0.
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
    /// Shows the audit records of the selected row.
    ShowHistory,
    /// Marks the row, so that the next change applies to all marked rows.
    Mark,
    MarkAll,
    /// Opens the service as text in the user's editor.
    Edit,
    /// Opens the text of a config in the editor, or the page with the settings of a secret.
    EditSecret,
    /// Opens the screen for tracing a leak, which shows who had access to the selected version of a secret.
    Leak,
    /// Tests the selected external source of secrets, or the selected receiver of alerts.
    Test,
    Checks,
    /// Shows who can read the selected secret.
    WhoCanRead,
    /// Lists all actions that are available for the selected row.
    Menu,
    /// Quits the console, and runs this wardroom command.
    Start(&'static str),
    UsedBy,
    Why,
    Logs,
    /// Stops or resumes the scrolling of logs.
    PauseScrolling,
    /// Switches between wrapping and truncating long lines of output.
    Wrap,
    /// Goes to the next older match of a search. `PreviousHit` goes to the next newer one.
    NextHit,
    PreviousHit,
    Matrix,
    /// In the grant matrix, moves to the next service that has been granted the secret in the selected row.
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
    /// Switches between the views of the audit log: changes, all records, and refused calls.
    NextAuditView,
    /// Turns the slow motion of a demo on or off.
    SlowMotion,
    Refresh,
    Redraw,
    Suspend,
    Quit,
    QuitHint,
    /// Shows the token with which a new node joins the cluster, for 30 seconds.
    ShowToken,
    ShowUnlockKey,
    /// Opens the page of this operation for the selected objects.
    Change(OperationId),
    // Actions in the grant matrix
    /// Marks the selected grant to be added or removed, or removes that mark.
    Toggle,
    /// In the grant matrix, marks the selected secret to be granted to all listed services, or to be taken from them if
    /// the selected service has it. If the selected cell is already marked, removes the marks instead.
    ToggleColumn,
    Undo,
    /// Opens the page on which the user confirms all marked grants as one change.
    Plan,
    /// Opens the page of the command that solves the selected problem.
    Fix,
    // Actions on pages, and in prompts and fields
    Run,
    Accept,
    Clear,
    Erase,
}

/// A function that returns whether an action is offered for the selected row.
type Condition = fn(&Model, &Selection<'_>) -> bool;

/// Connects keys to an action, and says how the console presents that action.
#[derive(Clone, Copy, Debug)]
pub struct Binding {
    /// The name by which the user's settings refer to this binding, for example to give it another key.
    pub name: &'static str,
    pub keys: &'static [Key],
    pub action: Action,
    /// The label of the action in the key bar and in the menu. If it is empty, only the help lists the key.
    pub label: &'static str,
    /// Whether the key bar, which is the last line of the screen, shows the action.
    pub is_on_bar: bool,
    pub help: &'static str,
    /// Whether the action leads to a change of the cluster.
    pub writes: bool,
    /// Whether users try the key without being told. The menu leaves it out, and a narrow key bar drops it first.
    pub is_obvious: bool,
    /// Decides for which rows the action is offered. With `None`, the console's default rule for the action decides.
    pub condition: Option<Condition>,
}

impl Binding {
    /// Creates a binding for an action that does not change the cluster. It has no label yet, so it appears in the help
    /// but not in the key bar or the menu.
    pub(crate) const fn new(name: &'static str, keys: &'static [Key], action: Action) -> Self {
        Self {
            name,
            keys,
            action,
            label: "",
            is_on_bar: false,
            help: "",
            writes: false,
            is_obvious: false,
            condition: None,
        }
    }

    /// Creates the usual binding for Enter, which opens whatever is selected.
    pub(crate) const fn open() -> Self {
        Self { is_obvious: true, ..Self::new("open", ENTER, Action::Open).bar("open") }
    }

    /// Creates a binding that opens the page of an operation.
    pub(crate) const fn change(name: &'static str, keys: &'static [Key], id: OperationId) -> Self {
        Self::new(name, keys, Action::Change(id)).writing()
    }

    /// Offers the action with this label in the key bar and in the menu.
    pub(crate) const fn bar(self, label: &'static str) -> Self {
        Self { label, is_on_bar: true, ..self }
    }

    /// Offers the action with this label in the menu only.
    pub(crate) const fn menu(self, label: &'static str) -> Self {
        Self { label, ..self }
    }

    pub(crate) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    pub(crate) const fn only_if(self, condition: Condition) -> Self {
        Self { condition: Some(condition), ..self }
    }

    /// Marks the action as one that leads to a change of the cluster.
    pub(crate) const fn writing(self) -> Self {
        Self { writes: true, ..self }
    }
}
