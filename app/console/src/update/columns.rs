//! Lets the user choose which columns a list shows, and by which column it is sorted.

use crate::keymap::Action;
use crate::model::overlay::{Columns, Overlay};
use crate::model::{Level, Model, Rebuild, Sort};
use crate::rows::lists;

pub fn open(model: &mut Model) {
    let list = model.focused_list();
    let titles = lists::titles(model, list);
    if titles.len() < 2 {
        return model.show_message(Level::Info, "this list has no columns to choose from");
    }
    model.overlay = Some(Overlay::Columns(Columns { list, titles, selected: 0 }));
}

/// Handles a key in the dialog that lists the columns.
pub fn handle_key(model: &mut Model, action: Option<Action>) {
    let Some(Overlay::Columns(columns)) = &mut model.overlay else { return };
    let list = columns.list;
    let selected = columns.selected;
    match action {
        Some(Action::Down) => columns.selected = (selected + 1).min(columns.titles.len() - 1),
        Some(Action::Up) => columns.selected = selected.saturating_sub(1),
        Some(Action::Back) => model.overlay = None,
        Some(Action::Open) => {
            model.list_mut(list).toggle_sort(Sort::Column(selected));
            model.request_rebuild(Rebuild::Rows);
        }
        // The first column identifies the row, so it cannot be hidden.
        Some(Action::Toggle) if selected > 0 => {
            let title = columns.titles[selected].clone();
            let hidden_titles = model.hidden_columns.entry(list).or_default();
            if let Some(index) = hidden_titles.iter().position(|hidden_title| *hidden_title == title) {
                hidden_titles.remove(index);
            } else {
                hidden_titles.push(title);
            }
        }
        _ => {}
    }
}
