//! Maps keys to actions. The last line of the screen, the help and the settings all use the same table.

mod table;

use std::collections::BTreeMap;

use crate::input::{Key, ctrl};
use crate::model::{ListId, Model, Overlay, ScreenId, Stage, What};
use crate::operations::edit_config::is_config;
use crate::screens::selection;
use table::BINDINGS;
use wardroom_view::keys;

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
    /// The same for a config.
    EditConfig,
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
    /// Opens the page of this command. Words in capital letters stand for what is selected.
    Change(&'static str),
    // in the matrix
    Toggle,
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

/// Pauses or resumes a rotation.
pub const PAUSE: &str = "rotation PAUSE SECRET";
/// Changes that a Docker Swarm does not have.
const OWN_CHANGES: [&str; 6] =
    ["service create", "operator rm", "swarm step-down", "swarm dek", "swarm lock", "backup create"];

/// Why this cluster does not have the change at all.
pub fn missing(model: &Model, change: &str) -> Option<&'static str> {
    if change.starts_with("demo") && !model.is_demo {
        return Some("only the nodes of `wardroom demo` have faults on demand");
    }
    let is_own = OWN_CHANGES.iter().any(|own| change.starts_with(own));
    (is_own && keys::is_docker_swarm(&model.cluster)).then_some("a Docker Swarm does not have this feature")
}

/// What receives the keys: a list of the screen, or an overlay or page in front of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    List(ListId),
    Change,
    Text,
    Columns,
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
    /// The label on the last line. If it is empty, the last line does not show the key.
    pub bar: &'static str,
    pub help: &'static str,
    /// Whether it leads to a change of the cluster.
    pub writes: bool,
}

const fn bind(
    name: &'static str,
    keys: &'static [Key],
    action: Action,
    on: BindingScope,
    (bar, help): (&'static str, &'static str),
) -> Binding {
    Binding { name, keys, action, on, bar, help, writes: false }
}

const fn change(
    name: &'static str,
    keys: &'static [Key],
    change: &'static str,
    on: BindingScope,
    (bar, help): (&'static str, &'static str),
) -> Binding {
    Binding { writes: true, ..bind(name, keys, Action::Change(change), on, (bar, help)) }
}

/// Keys that work in every context and cannot be changed in the settings.
const FIXED_KEYS: [(Key, Action); 3] =
    [(ctrl('c'), Action::Quit), (ctrl('l'), Action::Redraw), (ctrl('z'), Action::Suspend)];

/// Keys that the user's settings assign to actions, by the name of the binding.
pub type OwnKeys = BTreeMap<String, Vec<Key>>;

pub fn context(model: &Model) -> Context {
    match &model.overlay {
        Some(Overlay::Command(_) | Overlay::Filter(..)) => Context::Line,
        Some(Overlay::Page(page)) if page.typed.is_some() => Context::Line,
        Some(Overlay::Page(_)) => Context::Text,
        Some(Overlay::Columns(_)) => Context::Columns,
        Some(Overlay::Shown(_)) => Context::Shown,
        None if model.lock.is_some() => Context::Lock,
        None if model.operation.is_some() => Context::Change,
        None => Context::List(movement_list(model)),
    }
}

/// The list in which the movement keys move. In the matrix this is always the list of services.
pub fn movement_list(model: &Model) -> ListId {
    match model.place() {
        ScreenId::Grants => ListId::Matrix,
        _ => model.focused(),
    }
}

/// How specific a binding is for the context, or `None` if it does not apply there.
fn specificity(binding: &Binding, context: Context) -> Option<u8> {
    match (binding.on, context) {
        (BindingScope::Only(own), context) => (own == context).then_some(0),
        (BindingScope::Lists(lists), Context::List(list)) => lists.contains(&list).then_some(0),
        (BindingScope::Any, Context::List(_)) => Some(1),
        _ => None,
    }
}

fn keys<'a>(own: &'a OwnKeys, binding: &'a Binding) -> &'a [Key] {
    own.get(binding.name).map_or(binding.keys, Vec::as_slice)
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

pub fn binding(own: &OwnKeys, context: Context, key: Key) -> Option<&'static Binding> {
    // The settings may give a letter to an action that also exists in a line, such as `back = "q"`.
    if always_takes_text(context) && key.typed().is_some() {
        return None;
    }
    let found = BINDINGS.iter().filter(|binding| keys(own, binding).contains(&key));
    found
        .filter_map(|binding| Some((specificity(binding, context)?, binding)))
        .min_by_key(|(near, _)| *near)
        .map(|(_, it)| it)
}

pub fn always(key: Key) -> Option<Action> {
    FIXED_KEYS.iter().find(|(known, _)| *known == key).map(|(_, action)| *action)
}

/// Returns the bindings of a context, the most specific first, with the keys that have no other meaning there.
pub fn bindings(own: &OwnKeys, context: Context, read_only: bool) -> Vec<(Vec<Key>, &'static Binding)> {
    let mut found: Vec<(u8, &'static Binding)> =
        BINDINGS.iter().filter_map(|binding| Some((specificity(binding, context)?, binding))).collect();
    found.sort_by_key(|(near, _)| *near);
    let found = found.into_iter().map(|(_, binding)| binding).filter(|binding| !(read_only && binding.writes));
    let with_keys = found.map(|binding| {
        let means = |key: &Key| self::binding(own, context, *key).is_some_and(|it| std::ptr::eq(it, binding));
        let keys: Vec<Key> = keys(own, binding).iter().copied().filter(means).collect();
        (keys, binding)
    });
    with_keys.filter(|(keys, _)| !keys.is_empty()).collect()
}

/// Returns the keys for the last line: the first key of each binding, and its label. While a text field has the focus,
/// only keys that type no character are offered.
pub fn bar(model: &Model) -> Vec<(Key, String)> {
    let (context, typing) = (context(model), takes_text(model));
    let shown = bindings(&model.options.keys, context, model.read_only()).into_iter();
    let shown = shown.filter_map(|(keys, binding)| {
        let key = keys.iter().find(|key| !typing || key.typed().is_none())?;
        let label = label(model, context, typing, binding);
        (!label.is_empty()).then(|| (*key, label.to_owned()))
    });
    shown.collect()
}

/// The label of a key on the last line. Empty if the key does nothing now, or is not shown there.
fn label(model: &Model, context: Context, typing: bool, binding: &'static Binding) -> &'static str {
    let page = model.operation.as_ref();
    let verb = page.and_then(|page| Some(page.operation.as_ref().ok()?.verb));
    let named = page.is_some_and(|page| page.asks_for_name().is_some());
    let shown = match &model.overlay {
        Some(Overlay::Shown(shown)) => Some((shown.what, matches!(shown.stage, Stage::Open { .. }))),
        _ => None,
    };
    let searches = match &model.overlay {
        Some(Overlay::Filter(ListId::Logs, _) | Overlay::Page(_)) => Some("find"),
        Some(Overlay::Filter(..)) => Some("keep the filter"),
        _ => None,
    };
    let has_links = matches!(&model.overlay, Some(Overlay::Page(page)) if !page.links.is_empty());
    match (context, binding.action) {
        (Context::Change, Action::Run | Action::Next) if page.is_some_and(|page| page.sent.is_some()) => "",
        (Context::Change, Action::Accept) if named => verb.unwrap_or("run it"),
        (Context::Change, Action::Accept) if typing => "next field",
        (Context::Change, Action::Next) if typing => "",
        // Without a complete form, or with a plan that says no, there is nothing to run.
        (Context::Change, Action::Run) if page.and_then(|page| page.plan.as_ref()).is_some_and(|it| !it.runnable) => "",
        (Context::Change, Action::Run) => verb.unwrap_or_default(),
        (Context::Line, Action::Accept) => searches.unwrap_or(binding.bar),
        (Context::Line, Action::Next) if searches.is_some() => "",
        // There are two join tokens, but only one unlock key.
        (Context::Shown, Action::Next) if shown.is_none_or(|(what, _)| what == What::UnlockKey) => "",
        (Context::Shown, Action::Run) if shown == Some((What::UnlockKey, true)) => "confirm: it is stored",
        (Context::Shown, Action::Run) if shown.is_some_and(|(_, open)| open) => "",
        (Context::List(_), Action::Next) if model.place().lists().len() < 2 => "",
        (Context::List(ListId::Attention), Action::Logs) if selection::service(model).is_none() => "",
        (Context::List(_), Action::Remedy | Action::Copy) if selection::remedy(model).is_none() => "",
        (_, Action::EditConfig) if !selection::secret(model).is_some_and(is_config) => "",
        (Context::Text, Action::Next | Action::Open) if !has_links => "",
        (_, Action::Change(change)) if change.starts_with("rotation") && !selection::rotates(model) => "",
        (_, Action::Change(change)) if missing(model, change).is_some() => "",
        _ => binding.bar,
    }
}

/// Returns the names of the actions with their default keys, for the settings. A name may have different keys on
/// different screens.
pub fn default_keys() -> BTreeMap<&'static str, Vec<Key>> {
    let mut found: BTreeMap<&str, Vec<Key>> = BTreeMap::new();
    for binding in BINDINGS {
        let known = found.entry(binding.name).or_default();
        let new = binding.keys.iter().filter(|key| !known.contains(key));
        let new: Vec<Key> = new.copied().collect();
        known.extend(new);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::key::char_key;
    use crate::model::navigation::TABS;

    fn contexts() -> Vec<Context> {
        let places = TABS.iter().map(|(place, _)| place.clone());
        let details = [
            ScreenId::Secret(String::new()),
            ScreenId::Service(String::new()),
            ScreenId::Node(String::new()),
            ScreenId::Grants,
            ScreenId::Rotation(String::new()),
            ScreenId::Why { pairs: Vec::new(), task: None },
        ];
        let logs = ScreenId::Logs { service: String::new(), task: None };
        let lists = places.chain(details).chain([logs]).flat_map(|place| place.lists().to_vec());
        let others = [Context::Change, Context::Text, Context::Columns, Context::Shown, Context::Line, Context::Lock];
        lists.map(Context::List).chain(others).collect()
    }

    #[test]
    fn every_key_has_one_meaning_in_a_context() {
        for context in contexts() {
            let mut seen: Vec<(u8, Key)> = Vec::new();
            for binding in BINDINGS {
                let Some(near) = specificity(binding, context) else { continue };
                for key in binding.keys {
                    assert!(!seen.contains(&(near, *key)), "{context:?}: {} {}", key.name(), binding.name);
                    seen.push((near, *key));
                }
            }
        }
    }

    #[test]
    fn the_prefix_keys_of_terminal_multiplexers_are_free() {
        for forbidden in [ctrl('a'), ctrl('b'), ctrl('h'), ctrl('j'), ctrl('k')] {
            assert!(BINDINGS.iter().all(|binding| !binding.keys.contains(&forbidden)), "{}", forbidden.name());
        }
    }

    #[test]
    fn a_lists_binding_overrides_the_general_one_and_the_users_overrides_both() {
        let means = |own: &OwnKeys, list, key| binding(own, Context::List(list), key).map(|it| it.action);
        let none = OwnKeys::new();
        assert_eq!(means(&none, ListId::Secrets, char_key('n')), Some(Action::Change("secret create")));
        assert_eq!(means(&none, ListId::Audit, char_key('n')), Some(Action::NextRefused));
        assert_eq!(means(&none, ListId::Services, char_key('y')), None, "a second press after a change does nothing");
        let own = OwnKeys::from([("rotate".to_owned(), vec![char_key('z')])]);
        assert_eq!(means(&own, ListId::Secrets, char_key('z')), Some(Action::Change("secret rotate SECRET")));
        assert_eq!(means(&own, ListId::Secrets, char_key('r')), None);
    }

    #[test]
    fn a_letter_from_the_settings_is_no_command_in_a_line() {
        let own = OwnKeys::from([("back".to_owned(), vec![char_key('q')])]);
        for context in [Context::Line, Context::Lock] {
            assert!(binding(&own, context, char_key('q')).is_none());
        }
        assert!(binding(&own, Context::Text, char_key('q')).is_some());
    }

    #[test]
    fn read_only_sessions_hide_keys_that_change_the_cluster() {
        let own = OwnKeys::new();
        let writes = |read_only| {
            bindings(&own, Context::List(ListId::Secrets), read_only).iter().any(|(_, binding)| binding.writes)
        };
        assert!(writes(false) && !writes(true));
    }
}
