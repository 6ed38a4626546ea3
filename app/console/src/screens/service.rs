//! Draws one service: tasks, secrets and settings.

use ratatui::layout::Rect;
use wardroom_api::Word;
use wardroom_api::v1::{Port, Service, ServiceSpec};
use wardroom_view::{copies, format, service_status, time};

use super::charts::axis;
use super::parts::layout::{Height, gone, stack, subject};
use super::parts::list::{self, height};
use super::parts::swarm;
use super::{Canvas, logs, tasks};
use crate::model::activity::Event;
use crate::model::{ListId, Model};
use crate::rows::Table;
use crate::rows::details::Details;
use crate::rows::lists;
use crate::rows::lists::services::service::{grants_table, image, status_text, tasks_table};
use crate::rows::lists::services::tasks::{TIME_LINE, recent_period, time_line_width};
use crate::theme::Tone;
use crate::widgets::{SafeText, Text, below, dim, plain};

/// A longer command is a script, which the editor shows better.
const PROGRAM_WIDTH: usize = 50;
/// With this many lines for the settings, the last hour gets a chart of its own below them.
const CHART_FROM: u16 = 12;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(service) = model.cluster.services.get(id) else { return gone(canvas, area, "service") };
    let area = subject(canvas, area, "Services", format::service_name(service), facts(model, service));
    let area = draw_failure(canvas, area, model, service);
    let wanted = [ListId::ServiceTasks, ListId::ServiceGrants].map(|list| height(model, list));
    let last_lines = logs::last_lines_height(model);
    let users = copies::swarm::users(model.cluster.open_copies.values());
    let users =
        users.filter(|user| copies::swarm::syncs(service) && user.copy.service == format::service_name(service));
    let in_swarm = lists::services::swarm::rows(&model.cluster, users);
    let parts = stack(
        area,
        [
            Height::new(5, wanted[0]),
            Height::new(last_lines.min(5), last_lines),
            Height::new(4, wanted[1]),
            swarm::height(&in_swarm),
        ],
    );
    list::draw(canvas, parts[0], model, ListId::ServiceTasks, "Tasks", Text::default());
    axis::over_heading(canvas, parts[0], ListId::ServiceTasks, &recent_period(model));
    logs::last_lines(canvas, parts[1], model);
    list::draw(canvas, parts[2], model, ListId::ServiceGrants, "Secrets", Text::default());
    swarm::draw(canvas, parts[3], &in_swarm);
    let last = if in_swarm.is_empty() { parts[2] } else { parts[3] };
    settings(canvas, below(area, last.bottom() + 1 - area.y), model, service);
}

pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) {
    let table = tasks_table(model, &service.id, area.width);
    let area = draw_tasks(canvas, area, model, service, &table);
    let height = logs::last_lines_height(model);
    logs::last_lines(canvas, Rect { height: height.min(area.height), ..area }, model);
    let area = if height > 0 { below(area, height + 1) } else { area };
    let secrets = grants_table(model, &service.id);
    let area = list::draw_static(canvas, area, "Secrets", Text::default(), &secrets);
    settings(canvas, area, model, service);
    let rest = below(canvas.unused(area), 1);
    let first = table.rows().into_iter().find(|row| !row.is_old).and_then(|row| model.cluster.tasks.get(&*row.key));
    if let Some(task) = first.filter(|task| task.files.len() < usize::from(rest.height) && rest.height > 1) {
        tasks::draw_preview(canvas, rest, model, task);
    }
}

/// Draws the active tasks, with the axis of their time lines. Returns the area below.
fn draw_tasks(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service, table: &Table<'_>) -> Rect {
    let rest = list::draw_static(canvas, area, format::service_name(service), facts(model, service), table);
    let headings = Rect { height: 1, ..below(area, 1) };
    if let Some(heading) = canvas.find(headings, TIME_LINE).first() {
        let width = time_line_width(area.width);
        axis::draw(canvas, heading.x..heading.x + width, heading.y, &recent_period(model));
    }
    rest
}

fn facts(model: &Model, service: &Service) -> Text {
    let verdict = service_status::of_service(&model.cluster, service, model.now_ms);
    let age = time::age(model.now_ms, service.created_at_ms);
    status_text(&verdict) + dim(format!("   created {age} ago"))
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

/// Draws the main settings in words, and below them the last hour. The editor and the details have all settings.
fn settings(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) {
    let Some(spec) = service.spec.as_ref().filter(|_| area.height > 1) else { return };
    let run = spec.run.clone().unwrap_or_default();
    // The values of variables may be confidential.
    let variables: Vec<&str> = run.env.iter().filter_map(|variable| variable.split('=').next()).collect();
    let program = match image(service) {
        Some(image) => image.to_owned(),
        None if run.take_over => "a Swarm sync that replaces existing secrets".to_owned(),
        None if copies::swarm::syncs(service) => "a sync into a Docker Swarm".to_owned(),
        None => spec.command().join(" "),
    };
    let has_chart = area.height >= CHART_FROM;
    let facts = vec![
        ("runs", plain(SafeText::from(program).cut(PROGRAM_WIDTH)) + dim(format!("  ({})", spec.executor().word()))),
        ("tasks", plain(placement(spec))),
        ("ports", plain(run.ports.iter().map(port).collect::<Vec<_>>().join(", "))),
        ("user", plain(&run.user)),
        ("variables", plain(variables.join(", "))),
        ("last hour", if has_chart { Text::default() } else { last_hour(model, service) }),
    ];
    let details = Details::new("Settings", facts);
    let note = if model.read_only() { Text::default() } else { dim("press e to edit") };
    let inner = canvas.section(area, &details.title, note, false);
    canvas.lines(inner, details.lines(inner.width.saturating_sub(2).into()));
    if has_chart {
        tasks::activity(canvas, below(canvas.unused(area), 1), model, &service.id);
    }
}

fn placement(spec: &ServiceSpec) -> String {
    let mut text = if spec.global { "one on every node".to_owned() } else { format::count(spec.replicas, "replica") };
    if spec.max_per_node > 0 {
        text = format!("{text}, at most {} on a node", spec.max_per_node);
    }
    if !spec.constraints.is_empty() {
        text = format!("{text}, where {}", spec.constraints.join(" and "));
    }
    text
}

fn port(port: &Port) -> String {
    match port.published {
        0 => port.target.to_string(),
        published => format!("{} published as {published}", port.target),
    }
}

/// The restarts and the reads side by side, because small charts above each other look like one.
fn last_hour(model: &Model, service: &Service) -> Text {
    let mut text = Text::default();
    for event in [Event::Restart, Event::Read] {
        if model.activity.of(&service.id, event).iter().flatten().any(|count| *count > 0) {
            let chart = lists::services::tasks::last_hour(model, &service.id, event).text;
            text = text + plain(event.label()) + chart + "     ".into();
        }
    }
    text
}
