//! Handles the mouse, which selects screens, rows and keys, sorts by a column and scrolls pages. It never changes the
//! cluster: a click on a key that runs a change only says which key to press.

use super::{actions, navigation, rebuild_rows};
use crate::input::Key;
use crate::keymap::{self, Action, Context};
use crate::model::{Dirty, Level, List, Model, Overlay, Rebuild, Sort};
use crate::msg::Mouse;
use crate::operations::OperationId;
use crate::screens;

/// The number of rows that one step of the wheel moves.
const STEP: isize = 3;

pub fn handle(model: &mut Model, event: Mouse) {
    model.wants_frame(Dirty::Now);
    let context = keymap::context(model);
    if let Mouse::Click(at) = event
        && let Some(key) = screens::key_at(model, at)
    {
        return press(model, key);
    }
    match (event, context) {
        (Mouse::Up | Mouse::Down, Context::Text) => {
            if let Some(Overlay::Page(page)) = &mut model.overlay {
                let last = page.last_top();
                let step = if event == Mouse::Up { -STEP } else { STEP };
                page.top = page.top.saturating_add_signed(step).min(last);
            }
        }
        (Mouse::Up | Mouse::Down, Context::List(_)) => {
            rebuild_rows(model);
            let action = if event == Mouse::Up { Action::Up } else { Action::Down };
            for _ in 0..STEP {
                actions::perform(model, action);
            }
        }
        (Mouse::Click(at), Context::List(_)) => {
            if let Some(tab) = screens::tab_at(model.terminal.width, at) {
                navigation::tab(model, tab);
            } else if let Some((_, screen)) = model.tab_places.iter().find(|(place, _)| place.contains(at)) {
                navigation::switch(model, screen.clone());
            } else {
                click(model, at);
            }
        }
        _ => {}
    }
    rebuild_rows(model);
}

/// Presses a key of the last line.
fn press(model: &mut Model, key: Key) {
    let action = keymap::binding(&model.options.keys, keymap::context(model), key).map(|binding| binding.action);
    let runs = matches!(action, Some(Action::Run | Action::Change(OperationId::PauseOrResumeRotation)))
        || (action == Some(Action::Accept)
            && model.operation.as_ref().is_some_and(|page| page.name_to_confirm().is_some()));
    if runs {
        model.show_message(
            Level::Info,
            format!("press {} on the keyboard: changes cannot be made with the mouse", key.name()),
        );
        return;
    }
    super::key(model, key);
}

/// Selects a row, or opens it if it is selected already.
fn click(model: &mut Model, at: ratatui::layout::Position) {
    rebuild_rows(model);
    let headings = model.screen().lists().iter();
    let heading = headings.copied().find_map(|id| Some((id, model.list(id)?.viewport.heading_at(at)?)));
    if let Some((id, column)) = heading {
        model.list_mut(id).toggle_sort(Sort::Column(column));
        return model.needs(Rebuild::Rows);
    }
    let mut lists = model.screen().lists().iter().enumerate();
    let hit = lists.find_map(|(place, id)| Some((place, *id, model.list(*id)?.viewport.row_at(at)?)));
    let Some((place, id, row)) = hit.or_else(|| super::map::machine_at(model, at)) else { return };
    let was = model.history.here().focus == place && model.list(id).and_then(List::position) == Some(row);
    model.history.here_mut().focus = place;
    model.list_mut(id).select_at(row);
    super::map::follow_selection(model);
    if was {
        actions::perform(model, Action::Open);
    }
}
