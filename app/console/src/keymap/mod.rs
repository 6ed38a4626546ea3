//! Maps keys to actions. The last line of the screen, the menu, the help, the manual and the settings all use the same
//! table. A letter has one meaning: it never looks in one list and changes something in another.

pub mod former;
mod menu;
mod offers;
mod rights;
mod table;

use std::collections::BTreeMap;

use crate::input::{Key, KeyOverrides, ctrl};
use crate::model::{ListId, Model, Overlay, ScreenId};
pub use crate::rows::binding::{Action, Binding};
use crate::rows::lists;
pub use menu::{common_offers, menu, menu_key};
pub use offers::{Offer, bar, offers};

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
        None => list_context(model),
    }
}

/// The context of the selected row, even while a page is in front of it.
pub fn list_context(model: &Model) -> Context {
    Context::List(lists::of_selected_row(model, movement_list(model)))
}

/// The list in which the movement keys move. In the matrix this is always the list of secrets.
pub fn movement_list(model: &Model) -> ListId {
    match model.screen() {
        ScreenId::Grants => ListId::MatrixSecrets,
        _ => model.focused(),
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
    let found = table::of(context).filter(|binding| keys(overrides, binding).contains(&key));
    // A key from the settings keeps its meaning, also where a later release has given it one.
    found.min_by_key(|binding| !overrides.contains_key(binding.name))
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
    let found = table::of(context).filter(|binding| !(read_only && binding.writes));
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
