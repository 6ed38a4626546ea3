//! Decides what the menu lists, and gives rare actions the letters that choose them there.

use super::{Action, Binding, Offer, list_context, offers};
use crate::input::{Key, char_key};
use crate::model::Model;

/// By the name of the binding. A letter works only while the menu is open, and has the same meaning in every menu.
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

/// The letter in the menu of an action that has no key outside it.
pub fn menu_key(binding: &Binding) -> Option<Key> {
    let (_, letter) = LETTERS.iter().find(|(name, _)| *name == binding.name)?;
    Some(char_key(*letter))
}

/// Whether nearly every row offers the action. These share one line below the menu.
fn is_common(binding: &Binding) -> bool {
    matches!(binding.action, Action::Why | Action::AuditOf | Action::Details | Action::Copy)
}

/// Whether the action only moves or marks, which the help explains.
fn is_navigation(binding: &Binding) -> bool {
    use Action::{Filter, Help, Mark, Menu, Next, NextTab, SortByColumn};
    binding.word == "open" || matches!(binding.action, Filter | Help | Mark | Menu | Next | NextTab | SortByColumn)
}

/// What can be done with the selected row: first what changes something.
pub fn menu(model: &Model) -> Vec<Offer> {
    let mut listed = offers(model, list_context(model));
    listed.retain(|Offer { binding, .. }| !binding.word.is_empty() && !is_navigation(binding) && !is_common(binding));
    listed.sort_by_key(|offer| !offer.binding.writes);
    // The settings may have given the letter to another action.
    let taken: Vec<Key> = listed.iter().flat_map(|offer| offer.keys.clone()).collect();
    for offer in listed.iter_mut().filter(|offer| offer.keys.is_empty()) {
        offer.keys.extend(menu_key(offer.binding).filter(|key| !taken.contains(key)));
    }
    listed
}

/// The actions on the line below the menu.
pub fn common_offers(model: &Model) -> Vec<Offer> {
    let mut common = offers(model, list_context(model));
    common.retain(|offer| is_common(offer.binding));
    common
}
