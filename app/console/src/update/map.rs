//! Moves the selection on the cluster map, the first screen. An arrow key goes to the nearest machine in its direction.

use ratatui::layout::{Position, Rect};

use crate::keymap::Action;
use crate::model::map::MachineArea;
use crate::model::{List, ListId, Model, Rebuild, ScreenId};

/// Handles the arrow keys that move between the machines and lists of the Cluster screen. Returns false if the action
/// should be handled as in any other list.
pub fn handle_movement(model: &mut Model, action: Action) -> bool {
    if *model.screen() != ScreenId::Cluster {
        return false;
    }
    refresh_machine_tasks(model);

    let tasks = model.list(ListId::MachineTasks);
    let task_count = tasks.map_or_default(|tasks| tasks.keys.len());
    let task_position = tasks.and_then(List::position);
    let is_at_first_task = task_position.is_none_or(|position| position == 0);
    let is_at_last_task = task_position.is_none_or(|position| position + 1 == task_count);
    let shows_tasks = task_count > 0 && selected_machine(model).is_some_and(|machine| machine.shows_tasks);

    // The secrets (`Memory`) are on the left, the machines to their right, and the problems (`Attention`) below.
    match (model.focused_list(), action) {
        (ListId::Memory, Action::Right) => focus(model, ListId::Machines),
        (ListId::Memory, Action::Left) => {}
        (ListId::Attention, Action::Left | Action::Right) => focus(model, ListId::Memory),
        (ListId::Attention, Action::Up) if model.list(ListId::Attention).and_then(List::position) == Some(0) => {
            focus(model, ListId::Machines);
        }
        (ListId::Machines, Action::Down) if shows_tasks => {
            model.list_mut(ListId::MachineTasks).select_at(0);
            focus(model, ListId::MachineTasks);
        }
        (ListId::MachineTasks, Action::Up) if is_at_first_task => focus(model, ListId::Machines),
        (ListId::MachineTasks, Action::Down) if is_at_last_task => go_to_neighbour(model, action),
        (ListId::Machines, Action::Up | Action::Down)
        | (ListId::Machines | ListId::MachineTasks, Action::Left | Action::Right) => go_to_neighbour(model, action),
        _ => return false,
    }
    true
}

/// Requests a rebuild of the Cluster screen's list of tasks. Call it whenever the selection may move, because the tasks
/// depend on the selected worker, and their order depends on the selected secret.
pub fn refresh_machine_tasks(model: &mut Model) {
    if *model.screen() == ScreenId::Cluster && model.rebuild == Rebuild::Nothing {
        model.list_mut(ListId::MachineTasks).search_cache.clear();
        model.request_rebuild(Rebuild::Filter(ListId::MachineTasks));
    }
}

fn focus(model: &mut Model, list: ListId) {
    model.history.current_mut().focus = focus_index(list);
}

/// Returns the index of `list` among the lists of the Cluster screen, or 0 if it is not one of them.
pub fn focus_index(list: ListId) -> usize {
    ScreenId::Cluster.lists().iter().position(|id| *id == list).unwrap_or(0)
}

fn selected_machine(model: &Model) -> Option<&MachineArea> {
    let key = model.selected(ListId::Machines)?;
    model.machine_areas.iter().find(|machine| machine.key == key)
}

/// Selects the nearest machine in this direction on the cluster map. If there is none, left moves the focus to the list
/// of secrets, and down moves it to the list of problems.
fn go_to_neighbour(model: &mut Model, direction: Action) {
    let Some(origin) = selected_machine(model).map(|machine| machine.area) else {
        // No frame has drawn the machines yet, so move in the order of the list.
        let is_forward = matches!(direction, Action::Down | Action::Right);
        return model.list_mut(ListId::Machines).step(if is_forward { 1 } else { -1 });
    };

    let candidates = model.machine_areas.iter().filter(|machine| lies_in_direction(direction, origin, machine.area));
    let nearest = candidates.min_by_key(|machine| {
        let vertical_distance = machine.area.y.abs_diff(origin.y);
        let horizontal_distance = centre_x(machine.area).abs_diff(centre_x(origin));
        (vertical_distance, horizontal_distance)
    });
    match nearest.map(|machine| machine.key.clone()) {
        Some(key) => {
            model.list_mut(ListId::Machines).select(&key);
            focus(model, ListId::Machines);
        }
        None if direction == Action::Left => focus(model, ListId::Memory),
        None if direction == Action::Down && !model.problems.is_empty() => focus(model, ListId::Attention),
        None => {}
    }
}

fn centre_x(area: Rect) -> u16 {
    area.x + area.width / 2
}

/// Whether `other` lies in this direction from `origin`. To the left and right, only areas in the same row count.
fn lies_in_direction(direction: Action, origin: Rect, other: Rect) -> bool {
    match direction {
        Action::Up => other.y < origin.y,
        Action::Down => other.y > origin.y,
        Action::Left => other.y == origin.y && other.x < origin.x,
        Action::Right => other.y == origin.y && other.x > origin.x,
        _ => false,
    }
}

/// Selects the task that the map shows at this position, or opens it if it is selected. Returns false if there is none.
pub fn click_task(model: &mut Model, position: Position) -> bool {
    let Some((_, id)) = model.task_areas.iter().find(|(area, _)| area.contains(position)).cloned() else {
        return false;
    };
    if model.focused_list() == ListId::MachineTasks && model.selected(ListId::MachineTasks) == Some(&id) {
        super::actions::perform(model, Action::Open);
        return true;
    }
    // The card beside the map belongs to the worker that is already selected.
    if let Some(row) = machine_row_at(model, position) {
        model.list_mut(ListId::Machines).select_at(row);
    }
    model.list_mut(ListId::MachineTasks).selected = Some(id);
    focus(model, ListId::MachineTasks);
    refresh_machine_tasks(model);
    true
}

/// Finds the machine that the cluster map shows at this screen position, and returns its index in the `Machines` list.
pub fn machine_row_at(model: &Model, position: Position) -> Option<usize> {
    let machine = model.machine_areas.iter().find(|machine| machine.drawn_area.contains(position))?;
    model.list(ListId::Machines)?.keys.iter().position(|key| *key == machine.key)
}
