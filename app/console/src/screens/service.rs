//! Defines the list of services, and draws one service: tasks, secrets and settings.

use ratatui::layout::Rect;
use wardroom_api::v1::Service;
use wardroom_view::{format, service_status, time};

use super::parts::layout::{Height, gone, stack, subject};
use super::parts::list::{self, height};
use super::{Canvas, logs, tasks};
use crate::model::size::WIDE;
use crate::model::{ListId, Model};
use crate::operations::catalog::edit_service;
use crate::rows::lists;
use crate::rows::lists::services::service::{grants_table, status_text};
use crate::theme::Tone;
use crate::widgets::{Text, below, dim, plain};

/// The narrowest column of settings.
const SETTING: u16 = 50;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(service) = model.cluster.services.get(id) else { return gone(canvas, area, "service") };
    let area = subject(canvas, area, "Services", format::service_name(service), facts(model, service));
    let area = draw_failure(canvas, area, model, service);
    let wanted = [ListId::ServiceTasks, ListId::ServiceGrants].map(|list| height(model, list));
    let last_lines = logs::last_lines_height(model);
    let parts =
        stack(area, [Height::new(5, wanted[0]), Height::new(last_lines.min(5), last_lines), Height::new(4, wanted[1])]);
    list::draw(canvas, parts[0], model, ListId::ServiceTasks, "Tasks", Text::default());
    logs::last_lines(canvas, parts[1], model);
    list::draw(canvas, parts[2], model, ListId::ServiceGrants, "Its secrets", Text::default());
    let rest = tasks::activity(canvas, below(area, parts[2].bottom() + 1 - area.y), model, id);
    if area.width >= WIDE {
        self::settings(canvas, rest, service);
    }
}

pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) {
    let id = service.id.clone();

    let tasks = lists::services::tasks::table(model, move |task| task.service_id == id);
    let area = list::draw_static(canvas, area, format::service_name(service), facts(model, service), &tasks);
    let height = logs::last_lines_height(model);
    logs::last_lines(canvas, Rect { height: height.min(area.height), ..area }, model);
    let area = if height > 0 { below(area, height + 1) } else { area };
    let secrets = grants_table(model, &service.id);
    let area = list::draw_static(canvas, area, "Its secrets", Text::default(), &secrets);
    let area = tasks::activity(canvas, area, model, &service.id);
    settings(canvas, area, service);
}

fn facts(model: &Model, service: &Service) -> Text {
    let verdict = service_status::of_service(&model.cluster, service, model.now_ms);
    let age = time::age(model.now_ms, service.created_at_ms);
    status_text(&verdict) + dim(format!("   made {age} ago"))
}

/// Draws in full why the service does not run as it should, and what to do.
fn draw_failure(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) -> Rect {
    let verdict = service_status::of_service(&model.cluster, service, model.now_ms);
    let Some(failure) = verdict.failure() else { return area };
    let text = Rect { height: area.height.min(6), ..area };
    let mut rest = canvas.paragraph(text, &failure.reason, Tone::Warning);
    if !failure.next.is_empty() {
        rest = canvas.paragraph(rest, &failure.next, Tone::Dim);
    }
    below(area, rest.y + 1 - area.y)
}

/// Draws the settings as a stack file has them, in as many columns as fit.
fn settings(canvas: &mut Canvas<'_>, area: Rect, service: &Service) {
    let inner = canvas.section(area, "Settings", dim("e edits them"), false);
    let mut spec = service.spec.clone().unwrap_or_default();
    // The values of variables may be confidential.
    for variable in spec.run.iter_mut().flat_map(|run| &mut run.env) {
        variable.truncate(variable.find('=').map_or(variable.len(), |at| at + 1));
    }
    let text = edit_service::stack_file(&spec);
    let lines: Vec<&str> = text.lines().skip(2).map_while(|line| line.strip_prefix("    ")).collect();
    let count = (inner.width / SETTING).max(1);
    let width = inner.width / count;
    for (at, lines) in (0..count).zip(lines.chunks(usize::from(inner.height).max(1))) {
        for (y, line) in (inner.y..inner.bottom()).zip(lines) {
            let (name, value) = line.split_at(line.find(": ").map_or(0, |at| at + 1));
            canvas.text((inner.x + 1 + at * width, y), width - 2, dim(name) + plain(value));
        }
    }
}
