//! Draws the panel beside the grant matrix. It shows the legend, and either the selected grant or the changes that the
//! user has marked, with their effects.

use ratatui::layout::Rect;
use wardroom_api::v1::{Secret, Service, Task};
use wardroom_view::{format, grants, time};

use super::cell::{CellState, active_tasks, grants_of_secret};
use crate::keymap::{self, Action};
use crate::model::Model;
use crate::operations::{GrantCell, GrantEdit};
use crate::rows::lists::secrets::reader_summary::{Reads, is_revoked};
use crate::rows::lists::services::grants::selected_pair;
use crate::rows::lists::services::service;
use crate::rows::lists::services::tasks::is_state_unknown;
use crate::screens::Canvas;
use crate::screens::parts::layout::{first_lines, rows_that_fit, wrap_width};
use crate::theme::symbol;
use crate::widgets::{Text, bad, below, dim, key, plain, strong, warning};

/// The minimum height of the side panel next to the grant matrix. It applies even if the matrix is shorter.
pub const MIN_HEIGHT: u16 = 9;
const LEGEND_HEIGHT: u16 = 4;
/// The width of the first of the legend's two columns.
const LEGEND_COLUMN_WIDTH: usize = 22;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, legend: &[CellState]) {
    canvas.lines(first_lines(area, LEGEND_HEIGHT), legend.chunks(2).map(legend_line));
    let body = below(area, LEGEND_HEIGHT);
    if !model.staged.is_empty() {
        draw_marked_edits(canvas, body, model);
    } else if let Some((service, secret)) = selected_pair(model) {
        let title = format!("{} {} {}", format::service_name(service), symbol::INTO, secret.name);
        let inner = canvas.section(body, title, Text::default());
        canvas.lines(inner, describe_grant(model, service, secret));
    }
}

/// Returns one line of the legend, which explains one or two cell states side by side.
fn legend_line(states: &[CellState]) -> Text {
    let second = states.get(1).map_or_default(|state| state.legend());
    states[0].legend().padded(LEGEND_COLUMN_WIDTH) + second
}

/// Returns a hint that consists of the key for `action`, followed by `description`. It is empty if the action is not
/// available to the user.
fn key_hint(model: &Model, action: Action, description: &str) -> Text {
    let list_with_cursor = keymap::movement_list(model);
    let offers = keymap::offers(model, keymap::Context::List(list_with_cursor));
    if let Some(offer) = offers.iter().find(|offer| offer.binding.action == action)
        && let Some(first_key) = offer.keys.first()
    {
        return key(first_key.name()) + dim(format!(" {description}"));
    }
    Text::default()
}

/// Describes a service's grant of a secret: how many tasks have it, when it was last read, and what a rotation does.
fn describe_grant(model: &Model, service: &Service, secret: &Secret) -> Vec<Text> {
    let view = &model.cluster;
    let Some(grant) = grants_of_secret(service, secret).first().copied() else {
        return vec![dim("not granted"), key_hint(model, Action::Toggle, "marks the grant to be added")];
    };
    let tasks = active_tasks(view, &service.id);
    let version = grants::effective_version(secret, grant);

    let has_value = version != 0;
    let delivery = if is_revoked(secret, version) {
        bad("the value is revoked")
    } else if !has_value {
        warning("the secret has no value yet")
    } else if tasks.is_empty() {
        dim("no running task")
    } else {
        let verified_count = grants::count_verified_tasks(view, &tasks, grant, version);
        let place = format!("in {verified_count} of {}", format::count(tasks.len(), "task"));
        if tasks.iter().any(|task| is_state_unknown(model, task)) {
            warning(format!("v{version} was confirmed {place}"))
        } else {
            let text = format!("v{version} is {place}");
            if verified_count < tasks.len() { warning(text) } else { plain(text) }
        }
    };
    let reads = match Reads::of(view, &tasks, &secret.id) {
        Reads::First { at_ms, .. } => dim("first read ") + plain(time::clock_or_day(model.now_ms, at_ms)),
        Reads::None => warning("no running task has read it"),
        Reads::Unknown => dim("no known reads"),
    };
    let is_pinned = grant.pinned != 0;
    let rotation = if is_pinned { format!("keeps v{version}") } else { service::rotation_effect(service, grant) };
    vec![delivery, reads, dim("on rotation: ") + plain(rotation)]
}

/// Lists the grants that the user has marked to be added or removed, each with its effect on running tasks.
///
/// The effect goes on a second line if there is room for two lines per change. Otherwise it goes on the same line, or
/// is omitted if that line is too narrow.
pub fn draw_marked_edits(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let view = &model.cluster;
    let edit_count = model.staged.len();
    let title = format!("{} marked", format::count(edit_count, "change"));
    let inner = canvas.section(area, title, key_hint(model, Action::Plan, "shows the plan"));
    let height = usize::from(inner.height);
    let has_two_lines_per_edit = edit_count * 2 <= height;

    let mut lines = Vec::new();
    for (GrantCell { service_id, secret_id }, edit) in model.staged.iter().take(height) {
        let (Some(service), Some(secret)) = (view.services.get(service_id), view.secrets.get(secret_id)) else {
            continue;
        };
        let (state, verb) = match edit {
            GrantEdit::Add(_) => (CellState::ToAdd, "gets"),
            GrantEdit::Remove => (CellState::ToRemove, "loses"),
        };
        let change =
            state.symbol() + plain(format!(" {} {verb} ", format::service_name(service))) + strong(&secret.name);
        let effect = plain("  ") + edit_effect(model, &active_tasks(view, service_id), secret, edit);
        if has_two_lines_per_edit {
            lines.extend([change, effect]);
        } else if change.width() + effect.width() <= wrap_width(inner) {
            lines.push(change + effect);
        } else {
            lines.push(change);
        }
    }

    if edit_count > height
        && let Some(last_line) = lines.last_mut()
    {
        let hidden_count = edit_count - rows_that_fit(edit_count, height);
        *last_line = dim(format!("and {} more", format::number(hidden_count)));
    }
    canvas.lines(inner, lines);
}

/// Says what adding or removing a grant would mean for the service's running tasks. It is a warning if the secret would
/// be taken away although a task has read it.
fn edit_effect(model: &Model, tasks: &[&Task], secret: &Secret, edit: &GrantEdit) -> Text {
    if tasks.is_empty() {
        return dim("no running task");
    }
    let task_count = format::count(tasks.len(), "task");
    match (edit, Reads::of(&model.cluster, tasks, &secret.id)) {
        (GrantEdit::Add(_), _) => dim(format!("a new file in {task_count}")),
        (GrantEdit::Remove, Reads::First { at_ms, .. }) => {
            warning(format!("a task first read it {}", time::relative(model.now_ms, at_ms.min(model.now_ms))))
        }
        (GrantEdit::Remove, _) => dim(format!("the file is erased in {task_count}")),
    }
}
