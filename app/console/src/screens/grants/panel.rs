//! Draws the panel beside the matrix: the legend, and either the selected cell or what the marks would do.

use ratatui::layout::Rect;
use wardroom_api::v1::{Secret, Service, Task};
use wardroom_view::{format, grants, time};

use super::cell::{CellState, active_tasks, files};
use crate::keymap::{self, Action};
use crate::model::Model;
use crate::operations::{Edit, Pair};
use crate::rows::lists::secrets::reader_summary::{Reads, is_revoked};
use crate::rows::lists::services::grants::selected_pair;
use crate::rows::lists::services::service;
use crate::screens::Canvas;
use crate::theme::symbol;
use crate::widgets::{Text, bad, below, dim, key, plain, strong, warning};

/// The lines that the panel needs, however small the matrix is.
pub const HEIGHT: u16 = 9;
const LEGEND_HEIGHT: u16 = 4;
const LEGEND_COLUMN: usize = 22;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, legend: &[CellState]) {
    let pair = |pair: &[CellState]| {
        let second = pair.get(1).map(|state| state.legend()).unwrap_or_default();
        pair[0].legend().padded(LEGEND_COLUMN) + second
    };
    canvas.lines(Rect { height: area.height.min(LEGEND_HEIGHT), ..area }, legend.chunks(2).map(pair));
    let rest = below(area, LEGEND_HEIGHT);
    if !model.staged.is_empty() {
        draw_marks(canvas, rest, model);
    } else if let Some((service, secret)) = selected_pair(model) {
        let title = format!("{} {} {}", format::service_name(service), symbol::INTO, secret.name);
        let inner = canvas.section(rest, title, Text::default(), false);
        canvas.lines(inner, describe(model, service, secret));
    }
}

/// The key of an action and what it does. Empty if the user may not do that.
fn hint(model: &Model, action: Action, words: &str) -> Text {
    let offers = keymap::offers(model, keymap::Context::List(keymap::movement_list(model)));
    match offers.iter().find(|offer| offer.binding.action == action).and_then(|offer| offer.keys.first()) {
        Some(pressed) => key(pressed.name()) + dim(format!(" {words}")),
        None => Text::default(),
    }
}

fn describe(model: &Model, service: &Service, secret: &Secret) -> Vec<Text> {
    let view = &model.cluster;
    let Some(grant) = files(service, secret).first().copied() else {
        return vec![dim("not granted"), hint(model, Action::Toggle, "marks the grant to be added")];
    };
    let tasks = active_tasks(view, &service.id);
    let version = grants::version(secret, grant);
    let verified = grants::verified(view, &tasks, grant, version);
    let delivery = format!("v{version} is in {verified} of {}", format::count(tasks.len(), "task"));
    let delivery = match version {
        _ if is_revoked(secret, version) => bad("the value is revoked"),
        0 => warning("the secret has no value yet"),
        _ if tasks.is_empty() => dim("no running task"),
        _ if verified < tasks.len() => warning(delivery),
        _ => plain(delivery),
    };
    let reads = match Reads::of(view, &tasks, &secret.id) {
        Reads::Last(at_ms) => dim("last read ") + plain(time::clock_or_day(model.now_ms, at_ms)),
        Reads::None => warning("no running task has read it"),
        Reads::Unknown => dim("no known reads"),
    };
    let rotation = if grant.pinned == 0 { service::on_rotation(service, grant) } else { format!("keeps v{version}") };
    vec![delivery, reads, dim("on rotation: ") + plain(rotation)]
}

/// Each mark gets a second line for its effect if there is room for that.
pub fn draw_marks(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let view = &model.cluster;
    let title = format!("{} marked", format::count(model.staged.len(), "change"));
    let inner = canvas.section(area, title, hint(model, Action::Plan, "shows the plan"), false);
    let room = usize::from(inner.height);
    let mut lines = Vec::new();
    for (Pair { service_id, secret_id }, edit) in model.staged.iter().take(room) {
        let (Some(service), Some(secret)) = (view.services.get(service_id), view.secrets.get(secret_id)) else {
            continue;
        };
        let (state, verb) = match edit {
            Edit::Add(_) => (CellState::ToAdd, "gets"),
            Edit::Remove => (CellState::ToRemove, "loses"),
        };
        let change =
            state.symbol() + plain(format!(" {} {verb} ", format::service_name(service))) + strong(&secret.name);
        let effect = plain("  ") + effect(model, &active_tasks(view, service_id), secret, edit);
        if model.staged.len() * 2 <= room {
            lines.extend([change, effect]);
        } else if change.width() + effect.width() + 2 <= usize::from(inner.width) {
            lines.push(change + effect);
        } else {
            lines.push(change);
        }
    }
    if let Some(last) = lines.last_mut().filter(|_| model.staged.len() > room) {
        *last = dim(format!("and {} more", format::number(model.staged.len() + 1 - room)));
    }
    canvas.lines(inner, lines);
}

fn effect(model: &Model, tasks: &[&Task], secret: &Secret, edit: &Edit) -> Text {
    let count = format::count(tasks.len(), "task");
    match (edit, Reads::of(&model.cluster, tasks, &secret.id)) {
        _ if tasks.is_empty() => dim("no running task"),
        (Edit::Add(_), _) => dim(format!("a new file in {count}")),
        (Edit::Remove, Reads::Last(at_ms)) => {
            warning(format!("a task read it {}", time::relative(model.now_ms, at_ms.min(model.now_ms))))
        }
        (Edit::Remove, _) => dim(format!("the file is erased in {count}")),
    }
}
