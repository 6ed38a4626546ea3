//! Handles the menu, which lists all actions for the selected row.

use super::actions;
use crate::input::Key;
use crate::keymap::{self, Action};
use crate::model::{Model, Overlay};

/// Handles a key in the menu. An action is run either with `enter` on its entry, or with its own key.
pub fn handle_key(model: &mut Model, action: Option<Action>, key: Key) {
    let Some(Overlay::Menu(selected)) = model.overlay else { return };
    let offers = keymap::menu(model);
    let last = offers.len().saturating_sub(1);
    match action {
        Some(Action::Back) => model.overlay = None,
        Some(Action::Down) => model.overlay = Some(Overlay::Menu(if selected >= last { 0 } else { selected + 1 })),
        Some(Action::Up) => model.overlay = Some(Overlay::Menu(selected.checked_sub(1).unwrap_or(last))),
        Some(Action::Open) => {
            if let Some(offer) = offers.get(selected) {
                close_and_perform(model, offer.binding.action);
            }
        }
        _ => {
            let common_offers = keymap::common_offers(model);
            if let Some(offer) = offers.iter().chain(&common_offers).find(|offer| offer.keys.contains(&key)) {
                close_and_perform(model, offer.binding.action);
            }
        }
    }
}

fn close_and_perform(model: &mut Model, action: Action) {
    model.overlay = None;
    actions::perform(model, action);
}
