//! Lets the user choose which columns a list shows, and by which column it is sorted.

use crate::keymap::Action;
use crate::model::overlay::{Columns, Overlay};
use crate::model::{Level, Model, Rebuild, Sort};
use crate::rows::lists;

pub fn open(model: &mut Model) {
    let list = model.focused();
    let titles = lists::titles(model, list);
    if titles.len() < 2 {
        return model.show_message(Level::Info, "this list has no columns to choose from");
    }
    model.overlay = Some(Overlay::Columns(Columns { list, titles, at: 0 }));
}

pub fn key(model: &mut Model, action: Option<Action>) {
    let Some(Overlay::Columns(columns)) = &mut model.overlay else { return };
    let id = columns.list;
    let at = columns.at;
    let count = columns.titles.len();
    match action {
        Some(Action::Down) => columns.at = (at + 1).min(count - 1),
        Some(Action::Up) => columns.at = at.saturating_sub(1),
        Some(Action::Back) => model.overlay = None,
        Some(Action::Open) => {
            model.list_mut(id).toggle_sort(Sort::Column(at));
            model.needs(Rebuild::Rows);
        }
        // The first column names the row, so it always stays.
        Some(Action::Toggle) if at > 0 => {
            let title = columns.titles[at].clone();
            let hidden = model.hidden_columns.entry(id).or_default();
            match hidden.iter().position(|known| *known == title) {
                Some(known) => drop(hidden.remove(known)),
                None => hidden.push(title),
            }
        }
        _ => {}
    }
}
