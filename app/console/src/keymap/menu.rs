//! Decides which actions the menu (the `.` key) lists, and assigns letters to the rare actions that have no key.

use super::{Action, Binding, Offer, list_context, offers};
use crate::input::{Key, char_key};
use crate::model::Model;

/// The menu letters of actions, by the name of their binding. A letter works only while the menu is open, and has the
/// same meaning in every menu.
pub(super) const LETTERS: [(&str, char); 17] = [
    ("autolock", 'A'),
    ("backup", 'B'),
    ("root", 'C'),
    ("alert-settings", 'E'),
    ("find-leak", 'F'),
    ("step-down", 'H'),
    ("tokens", 'J'),
    ("disk-keys", 'K'),
    ("lock", 'L'),
    ("role", 'M'),
    ("own-node", 'N'),
    ("write-off", 'O'),
    ("prune", 'P'),
    ("remove", 'R'),
    ("show-unlock-key", 'U'),
    ("availability", 'V'),
    ("who-can-read", 'W'),
];

/// Returns the letter that chooses the action in the menu. Only actions without a key of their own have one.
pub fn menu_key(binding: &Binding) -> Option<Key> {
    let (_, letter) = LETTERS.iter().find(|(name, _)| *name == binding.name)?;
    Some(char_key(*letter))
}

/// Whether the action applies to nearly every row. Such actions get no menu entry, and share a line below the menu.
fn is_common(binding: &Binding) -> bool {
    matches!(binding.action, Action::Why | Action::ShowHistory | Action::Details | Action::Copy)
}

/// Whether the action only navigates, filters or marks. Such actions are listed in the help, but not in the menu.
fn is_navigation(binding: &Binding) -> bool {
    use Action::{Filter, Help, Mark, Menu, Next, NextTab, SortByColumn};
    binding.is_obvious || matches!(binding.action, Filter | Help | Mark | Menu | Next | NextTab | SortByColumn)
}

/// Returns the menu entries for the selected row. Actions that change something come first.
pub fn menu(model: &Model) -> Vec<Offer> {
    let mut entries = offers(model, list_context(model));
    entries.retain(|Offer { binding, .. }| !binding.label.is_empty() && !is_navigation(binding) && !is_common(binding));
    entries.sort_by_key(|entry| !entry.binding.writes);

    // An entry without a key gets its menu letter, unless the user's settings have given that letter to another entry.
    let used_keys: Vec<Key> = entries.iter().flat_map(|entry| entry.keys.clone()).collect();
    for entry in &mut entries {
        if entry.keys.is_empty()
            && let Some(key) = menu_key(entry.binding)
            && !used_keys.contains(&key)
        {
            entry.keys.push(key);
        }
    }
    entries
}

/// Returns the actions that apply to nearly every row, such as copy and details. They are shown below the menu.
pub fn common_offers(model: &Model) -> Vec<Offer> {
    let mut common = offers(model, list_context(model));
    common.retain(|offer| is_common(offer.binding));
    common
}
