//! Maps keys to actions. The last line of the screen, the menu, the help, the manual and the settings all use the same
//! table. A letter has one meaning: it never looks in one list and changes something in another.

pub mod former;
mod offers;
mod rights;
mod table;

use std::collections::BTreeMap;

use crate::input::{Key, KeyOverrides, ctrl};
use crate::model::{ListId, Model, Overlay, ScreenId};
use crate::operations::OperationId;
pub use offers::{Offer, bar, menu, offers};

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
    Tab(usize),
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
    Join,
    SortByName,
    SortByAge,
    SortByColumn,
    ReverseOrder,
    Columns,
    ProblemsOnly,
    NextRefused,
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
    Remedy,
    // on pages, in lines and fields
    Run,
    Accept,
    Clear,
    Erase,
}

/// What receives the keys: a list of the screen, or an overlay or page in front of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    List(ListId),
    Change,
    Text,
    Columns,
    Menu,
    Shown,
    Line,
    Lock,
}

/// Where a binding applies. The more specific context takes precedence.
#[derive(Clone, Copy, Debug)]
enum BindingScope {
    Lists(&'static [ListId]),
    /// In every list.
    Any,
    Only(Context),
}

#[derive(Clone, Copy, Debug)]
pub struct Binding {
    /// The name of the binding in the settings.
    pub name: &'static str,
    keys: &'static [Key],
    pub action: Action,
    on: BindingScope,
    /// The word for the action, on the last line and in the menu. Without one, only the help lists the key.
    pub word: &'static str,
    is_on_bar: bool,
    pub help: &'static str,
    /// Whether it leads to a change of the cluster.
    pub writes: bool,
}

impl Binding {
    /// A binding that changes nothing, and that the last line does not show.
    const fn new(name: &'static str, keys: &'static [Key], action: Action, on: BindingScope) -> Self {
        Self { name, keys, action, on, word: "", is_on_bar: false, help: "", writes: false }
    }

    /// A binding that opens the page of an operation.
    const fn change(name: &'static str, keys: &'static [Key], id: OperationId, on: BindingScope) -> Self {
        Self::new(name, keys, Action::Change(id), on).writing()
    }

    /// Offers the action on the last line, and in the menu.
    const fn bar(self, word: &'static str) -> Self {
        Self { word, is_on_bar: true, ..self }
    }

    /// Offers the action only in the menu.
    const fn menu(self, word: &'static str) -> Self {
        Self { word, ..self }
    }

    const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    const fn writing(self) -> Self {
        Self { writes: true, ..self }
    }
}

/// Keys that work in every context and cannot be changed in the settings.
const FIXED_KEYS: [(Key, Action); 3] =
    [(ctrl('c'), Action::Quit), (ctrl('l'), Action::Redraw), (ctrl('z'), Action::Suspend)];

pub fn context(model: &Model) -> Context {
    match &model.overlay {
        Some(Overlay::Command(_) | Overlay::Filter(..)) => Context::Line,
        Some(Overlay::Page(page)) if page.typed.is_some() => Context::Line,
        Some(Overlay::Page(_)) => Context::Text,
        Some(Overlay::Columns(_)) => Context::Columns,
        Some(Overlay::Menu(_)) => Context::Menu,
        Some(Overlay::Shown(_)) => Context::Shown,
        None if model.lock.is_some() => Context::Lock,
        None if model.operation.is_some() => Context::Change,
        None => Context::List(movement_list(model)),
    }
}

/// The list in which the movement keys move. In the matrix this is always the list of services.
pub fn movement_list(model: &Model) -> ListId {
    match model.screen() {
        ScreenId::Grants => ListId::Matrix,
        _ => model.focused(),
    }
}

/// How specific a binding is for the context, or `None` if it does not apply there.
fn specificity(binding: &Binding, context: Context) -> Option<u8> {
    match (binding.on, context) {
        (BindingScope::Only(only), context) => (only == context).then_some(0),
        (BindingScope::Lists(lists), Context::List(list)) => lists.contains(&list).then_some(0),
        (BindingScope::Any, Context::List(_)) => Some(1),
        _ => None,
    }
}

fn keys<'a>(overrides: &'a KeyOverrides, binding: &'a Binding) -> &'a [Key] {
    overrides.get(binding.name).map_or(binding.keys, Vec::as_slice)
}

/// Whether typed characters go into a field. No character is a command then.
pub fn takes_text(model: &Model) -> bool {
    match context(model) {
        Context::Change => model.operation.as_ref().is_some_and(|page| page.takes_text()),
        context => always_takes_text(context),
    }
}

fn always_takes_text(context: Context) -> bool {
    matches!(context, Context::Line | Context::Lock)
}

pub fn binding(overrides: &KeyOverrides, context: Context, key: Key) -> Option<&'static Binding> {
    // The settings may give a letter to an action that also exists in a line, such as `back = "q"`.
    if always_takes_text(context) && key.typed().is_some() {
        return None;
    }
    let found = table::all().filter(|binding| keys(overrides, binding).contains(&key));
    found
        .filter_map(|binding| Some((specificity(binding, context)?, binding)))
        // A key from the settings keeps its meaning, also where a later release has given it one.
        .min_by_key(|(near, binding)| (!overrides.contains_key(binding.name), *near))
        .map(|(_, it)| it)
}

/// Whether the key opens the page of a change in any list.
pub fn changes_somewhere(overrides: &KeyOverrides, key: Key) -> bool {
    table::all().any(|binding| binding.writes && keys(overrides, binding).contains(&key))
}

pub fn always(key: Key) -> Option<Action> {
    FIXED_KEYS.iter().find(|(known, _)| *known == key).map(|(_, action)| *action)
}

/// Returns the bindings of a context, the most specific first, with the keys that have no other meaning there. One that
/// only the menu offers has no keys.
pub fn bindings(overrides: &KeyOverrides, context: Context, read_only: bool) -> Vec<(Vec<Key>, &'static Binding)> {
    let mut found: Vec<(u8, &'static Binding)> =
        table::all().filter_map(|binding| Some((specificity(binding, context)?, binding))).collect();
    found.sort_by_key(|(near, _)| *near);
    let found = found.into_iter().map(|(_, binding)| binding).filter(|binding| !(read_only && binding.writes));
    let with_keys = found.map(|binding| {
        let means = |key: &Key| self::binding(overrides, context, *key).is_some_and(|it| std::ptr::eq(it, binding));
        let keys: Vec<Key> = keys(overrides, binding).iter().copied().filter(means).collect();
        (keys, binding)
    });
    let mut found: Vec<(Vec<Key>, &'static Binding)> = Vec::new();
    for (keys, binding) in with_keys {
        // A list may have its own binding in place of one that every list has.
        let replaces = |(_, own): &(Vec<Key>, &Binding)| {
            own.name == binding.name && (keys.is_empty() || own.action == binding.action)
        };
        if !found.iter().any(replaces) && (!keys.is_empty() || !binding.word.is_empty()) {
            found.push((keys, binding));
        }
    }
    found
}

/// Returns the names of the actions with their default keys, for the settings. A name may have different keys on
/// different screens.
pub fn default_keys() -> BTreeMap<&'static str, Vec<Key>> {
    let mut found: BTreeMap<&str, Vec<Key>> = BTreeMap::new();
    for binding in table::all() {
        let known = found.entry(binding.name).or_default();
        let new = binding.keys.iter().filter(|key| !known.contains(key));
        let new: Vec<Key> = new.copied().collect();
        known.extend(new);
    }
    found
}

#[cfg(test)]
mod tests;
