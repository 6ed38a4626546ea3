//! Maps keys to actions. The key bar at the bottom of the screen, the menu, the help, the manual and the settings all
//! use the same table. If a letter is harmless in one list, no other list uses it to change the cluster.

pub mod legacy;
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
pub use offers::{Offer, key_bar_entries, offers};

/// What receives key presses: a list of the screen, or an overlay or page in front of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    List(ListId),
    /// The page on which the user fills in a form, reviews the plan of a change, and confirms it.
    Operation,
    /// A page of text, such as the help.
    Text,
    Columns,
    Menu,
    /// The page that reveals a join token or an unlock key.
    Reveal,
    /// A prompt for a command, a filter or a search.
    Prompt,
    /// The prompt for the unlock key of a locked manager.
    Lock,
}

/// Keys that work in every context and cannot be changed in the settings.
const FIXED_KEYS: [(Key, Action); 3] =
    [(ctrl('c'), Action::Quit), (ctrl('l'), Action::Redraw), (ctrl('z'), Action::Suspend)];

/// Returns what receives the next key: an open overlay, or else the unlock screen, an operation's page or a list.
pub fn current_context(model: &Model) -> Context {
    match &model.overlay {
        Some(Overlay::Command(_) | Overlay::Filter(..)) => Context::Prompt,
        Some(Overlay::Page(page)) if page.search_input.is_some() => Context::Prompt,
        Some(Overlay::Page(_)) => Context::Text,
        Some(Overlay::Columns(_)) => Context::Columns,
        Some(Overlay::Menu(_)) => Context::Menu,
        Some(Overlay::Reveal(_)) => Context::Reveal,
        None if model.lock.is_some() => Context::Lock,
        None if model.operation.is_some() => Context::Operation,
        None => list_context(model),
    }
}

/// Returns the context of the list that the selected row belongs to, even while a page or menu covers that list.
pub fn list_context(model: &Model) -> Context {
    Context::List(lists::list_for_selected_row(model, movement_list(model)))
}

/// Returns the list whose selection the up and down keys move. On the grants screen, a matrix of services and secrets,
/// that is always the list of secrets.
pub fn movement_list(model: &Model) -> ListId {
    match model.screen() {
        ScreenId::Grants => ListId::MatrixSecrets,
        _ => model.focused_list(),
    }
}

/// Returns the keys that the user's settings assign to the binding, or else its default keys.
fn effective_keys<'a>(overrides: &'a KeyOverrides, binding: &'a Binding) -> &'a [Key] {
    match overrides.get(binding.name) {
        Some(keys) => keys,
        None => binding.keys,
    }
}

/// Whether a text field has the focus. If so, letters are typed into the field and do not trigger actions.
pub fn takes_text(model: &Model) -> bool {
    match current_context(model) {
        Context::Operation => model.operation.as_ref().is_some_and(|page| page.takes_text()),
        context => always_takes_text(context),
    }
}

fn always_takes_text(context: Context) -> bool {
    matches!(context, Context::Prompt | Context::Lock)
}

/// Finds the binding that a key triggers in a context.
pub fn find_binding(overrides: &KeyOverrides, context: Context, key: Key) -> Option<&'static Binding> {
    // In a prompt, a letter is always text, even if the settings bind it to an action, as in `back = "q"`.
    if always_takes_text(context) && key.typed_char().is_some() {
        return None;
    }
    let candidates = table::for_context(context).filter(|binding| effective_keys(overrides, binding).contains(&key));
    // If several bindings have this key, prefer the one from the user's settings. Otherwise a default that a later
    // release adds could take over the user's key. (`false` sorts before `true`.)
    candidates.min_by_key(|binding| !overrides.contains_key(binding.name))
}

/// Whether the key is bound to an action that changes the cluster, in any list or page.
pub fn is_bound_to_change_anywhere(overrides: &KeyOverrides, key: Key) -> bool {
    table::all().any(|binding| binding.writes && effective_keys(overrides, binding).contains(&key))
}

/// Returns the action of a key that works in every context, such as ctrl-c.
pub fn fixed_action(key: Key) -> Option<Action> {
    let (_, action) = FIXED_KEYS.iter().find(|(fixed_key, _)| *fixed_key == key)?;
    Some(*action)
}

/// Returns the bindings of a context, the most specific first, each with the keys that trigger it there. A binding
/// that only the menu offers has no keys.
pub fn bindings(overrides: &KeyOverrides, context: Context, read_only: bool) -> Vec<(Vec<Key>, &'static Binding)> {
    let mut result: Vec<(Vec<Key>, &'static Binding)> = Vec::new();
    for binding in table::for_context(context) {
        if read_only && binding.writes {
            continue;
        }
        let keys = triggering_keys(overrides, context, binding);
        // Two bindings can have the same name: a specific one, as for the list of secrets, and then a general one for
        // all lists. The general one is replaced if both have the same action, or if no key is left to trigger it.
        let mut earlier_with_same_name = result.iter().filter(|(_, earlier)| earlier.name == binding.name);
        let is_replaced =
            earlier_with_same_name.any(|(_, earlier)| earlier.action == binding.action || keys.is_empty());
        let has_key_or_label = !keys.is_empty() || !binding.label.is_empty();
        if !is_replaced && has_key_or_label {
            result.push((keys, binding));
        }
    }
    result
}

/// Returns the keys of `target`, except those that trigger another binding in this context.
fn triggering_keys(overrides: &KeyOverrides, context: Context, target: &Binding) -> Vec<Key> {
    let keys = effective_keys(overrides, target).iter().copied();
    keys.filter(|key| find_binding(overrides, context, *key).is_some_and(|winner| std::ptr::eq(winner, target)))
        .collect()
}

/// Returns the name of each binding, as used in the settings file, with its default keys. If one name has different
/// keys on different screens, all of them are listed.
pub fn default_keys() -> BTreeMap<&'static str, Vec<Key>> {
    let mut keys_by_name: BTreeMap<&str, Vec<Key>> = BTreeMap::new();
    for binding in table::all() {
        let keys = keys_by_name.entry(binding.name).or_default();
        let new_keys: Vec<Key> = binding.keys.iter().copied().filter(|key| !keys.contains(key)).collect();
        keys.extend(new_keys);
    }
    keys_by_name
}

#[cfg(test)]
mod tests;
