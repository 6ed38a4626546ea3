//! Moves the selection on the map. An arrow key goes to the nearest machine in its direction.

use ratatui::layout::{Position, Rect};

use crate::keymap::Action;
use crate::model::map::MachinePlace;
use crate::model::{List, ListId, Model, Rebuild, ScreenId};

/// Returns false if the action means the same here as in any list.
pub fn step(model: &mut Model, action: Action) -> bool {
    if *model.screen() != ScreenId::Cluster {
        return false;
    }
    follow_selection(model);
    let tasks = model.list(ListId::MachineTasks);
    let has_tasks = tasks.is_some_and(|tasks| !tasks.keys.is_empty());
    let is_at_first_task = tasks.and_then(List::position).is_none_or(|at| at == 0);
    let is_at_last_task = tasks.is_none_or(|tasks| tasks.position().is_none_or(|at| at + 1 == tasks.keys.len()));
    let shows_tasks = selected_place(model).is_some_and(|place| place.shows_tasks);
    match (model.focused(), action) {
        (ListId::Memory, Action::Right) => focus(model, ListId::Machines),
        (ListId::Memory, Action::Left) => {}
        (ListId::Attention, Action::Left | Action::Right) => focus(model, ListId::Memory),
        (ListId::Attention, Action::Up) if model.list(ListId::Attention).and_then(List::position) == Some(0) => {
            focus(model, ListId::Machines);
        }
        (ListId::Machines, Action::Down) if has_tasks && shows_tasks => {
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

/// The tasks that can be selected depend on the selected worker, and their order on the selected secret.
pub fn follow_selection(model: &mut Model) {
    if *model.screen() == ScreenId::Cluster && model.rebuild == Rebuild::Nothing {
        model.list_mut(ListId::MachineTasks).searched.clear();
        model.needs(Rebuild::Filter(ListId::MachineTasks));
    }
}

fn focus(model: &mut Model, list: ListId) {
    model.history.here_mut().focus = part_of(list);
}

fn part_of(list: ListId) -> usize {
    ScreenId::Cluster.lists().iter().position(|id| *id == list).unwrap_or(0)
}

fn selected_place(model: &Model) -> Option<&MachinePlace> {
    let key = model.selected(ListId::Machines)?;
    model.machine_places.iter().find(|place| place.key == key)
}

fn go_to_neighbour(model: &mut Model, direction: Action) {
    let Some(from) = selected_place(model).map(|place| place.area) else {
        // No frame has drawn the machines yet.
        let is_forward = matches!(direction, Action::Down | Action::Right);
        return model.list_mut(ListId::Machines).step(if is_forward { 1 } else { -1 });
    };
    let candidates = model.machine_places.iter().filter(|place| lies_in(direction, from, place.area));
    let nearest =
        candidates.min_by_key(|place| (place.area.y.abs_diff(from.y), middle(place.area).abs_diff(middle(from))));
    match nearest.map(|place| place.key.clone()) {
        Some(key) => {
            model.list_mut(ListId::Machines).select(&key);
            focus(model, ListId::Machines);
        }
        None if direction == Action::Left => focus(model, ListId::Memory),
        None if direction == Action::Down && !model.problems.is_empty() => focus(model, ListId::Attention),
        None => {}
    }
}

fn middle(area: Rect) -> u16 {
    area.x + area.width / 2
}

fn lies_in(direction: Action, from: Rect, other: Rect) -> bool {
    match direction {
        Action::Up => other.y < from.y,
        Action::Down => other.y > from.y,
        Action::Left => other.y == from.y && other.x < from.x,
        _ => other.y == from.y && other.x > from.x,
    }
}

/// The part of the screen, the list and the row of the machine that is drawn at this position.
pub fn machine_at(model: &Model, at: Position) -> Option<(usize, ListId, usize)> {
    let place = model.machine_places.iter().find(|place| place.drawn.contains(at))?;
    let row = model.list(ListId::Machines)?.keys.iter().position(|key| *key == place.key)?;
    Some((part_of(ListId::Machines), ListId::Machines, row))
}
