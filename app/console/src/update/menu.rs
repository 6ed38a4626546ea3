//! Handles the menu, which lists all that can be done with the selected row.

use super::actions;
use crate::input::Key;
use crate::keymap::{self, Action};
use crate::model::{Model, Overlay};

pub fn key(model: &mut Model, action: Option<Action>, key: Key) {
    let Some(Overlay::Menu(at)) = model.overlay else { return };
    let offers = keymap::menu(model);
    let common = keymap::common_offers(model);
    let last = offers.len().saturating_sub(1);
    let chosen = match action {
        Some(Action::Back) => return model.overlay = None,
        Some(Action::Down) => return model.overlay = Some(Overlay::Menu(if at >= last { 0 } else { at + 1 })),
        Some(Action::Up) => return model.overlay = Some(Overlay::Menu(at.checked_sub(1).unwrap_or(last))),
        Some(Action::Open) => offers.get(at),
        _ => offers.iter().chain(&common).find(|offer| offer.keys.contains(&key)),
    };
    if let Some(offer) = chosen {
        model.overlay = None;
        actions::perform(model, offer.binding.action);
    }
}
