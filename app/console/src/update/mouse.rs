//! Handles the mouse, which can select screens and rows, sort by a column, scroll, and press the keys in the key bar.
//! It cannot confirm a change to the cluster: clicking such a key only tells the user to press it.

use ratatui::layout::Position;

use super::{actions, bound_action, map, navigation, rebuild_rows};
use crate::input::Key;
use crate::keymap::{self, Action, Context};
use crate::model::{Dirty, Level, List, ListId, Model, Overlay, Rebuild, Sort};
use crate::msg::Mouse;
use crate::operations::OperationId;
use crate::screens;

/// The number of rows that one step of the wheel moves.
const WHEEL_ROWS: isize = 3;

pub fn handle(model: &mut Model, event: Mouse) {
    model.request_frame(Dirty::Now);
    if let Mouse::Click(position) = event
        && let Some(key) = screens::key_at(model, position)
    {
        return press_clicked_key(model, key);
    }

    match (event, keymap::current_context(model)) {
        (Mouse::WheelUp | Mouse::WheelDown, Context::Text) => {
            if let Some(Overlay::Page(page)) = &mut model.overlay {
                let step = if event == Mouse::WheelUp { -WHEEL_ROWS } else { WHEEL_ROWS };
                page.top = page.top.saturating_add_signed(step).min(page.max_top());
            }
        }
        (Mouse::WheelUp | Mouse::WheelDown, Context::List(_)) => {
            rebuild_rows(model);
            let action = if event == Mouse::WheelUp { Action::Up } else { Action::Down };
            for _ in 0..WHEEL_ROWS {
                actions::perform(model, action);
            }
        }
        (Mouse::Click(position), Context::List(_)) => {
            // The click is on the bar of main screens, on one of the tabs within the current screen, or on a list.
            if let Some(index) = screens::tab_at(model.terminal.width, position) {
                navigation::show_main_screen(model, index);
            } else if let Some((_, screen)) = model.tab_areas.iter().find(|(area, _)| area.contains(position)) {
                navigation::switch_tab(model, screen.clone());
            } else {
                click_list(model, position);
            }
        }
        _ => {}
    }
    rebuild_rows(model);
}

/// Acts as if the user had pressed the key that was clicked in the key bar. If that key would run a change, shows a
/// message instead.
fn press_clicked_key(model: &mut Model, key: Key) {
    let would_run_change = match bound_action(model, key) {
        Some(Action::Run | Action::Change(OperationId::PauseOrResumeRotation)) => true,
        Some(Action::Accept) => model.operation.as_ref().is_some_and(|page| page.name_to_confirm().is_some()),
        _ => false,
    };
    if would_run_change {
        let text = format!("press {} on the keyboard: changes cannot be made with the mouse", key.name());
        return model.show_message(Level::Info, text);
    }
    super::handle_key(model, key);
}

/// Sorts by a clicked heading, or selects a clicked row. A row that is already selected is opened.
fn click_list(model: &mut Model, position: Position) {
    rebuild_rows(model);
    if let Some((list, column)) = heading_at(model, position) {
        model.list_mut(list).toggle_sort(Sort::Column(column));
        return model.request_rebuild(Rebuild::Rows);
    }

    if map::click_task(model, position) {
        return;
    }
    let Some(ClickedRow { list, focus, row }) = row_at(model, position) else { return };
    let was_selected = model.history.current().focus == focus && model.list(list).and_then(List::position) == Some(row);
    model.history.current_mut().focus = focus;
    model.list_mut(list).select_at(row);
    map::refresh_machine_tasks(model);
    if was_selected {
        actions::perform(model, Action::Open);
    }
}

/// Returns the list and the column whose heading is drawn at this position.
fn heading_at(model: &Model, position: Position) -> Option<(ListId, usize)> {
    for &id in model.screen().lists() {
        if let Some(list) = model.list(id)
            && let Some(column) = list.viewport.heading_at(position)
        {
            return Some((id, column));
        }
    }
    None
}

struct ClickedRow {
    list: ListId,
    /// The index of `list` among the lists of the screen.
    focus: usize,
    row: usize,
}

/// Returns the row of a list, or the machine on the map, that is drawn at this position.
fn row_at(model: &Model, position: Position) -> Option<ClickedRow> {
    for (focus, &id) in model.screen().lists().iter().enumerate() {
        if let Some(list) = model.list(id)
            && let Some(row) = list.viewport.row_at(position)
        {
            return Some(ClickedRow { list: id, focus, row });
        }
    }
    let row = map::machine_row_at(model, position)?;
    Some(ClickedRow { list: ListId::Machines, focus: map::focus_index(ListId::Machines), row })
}
