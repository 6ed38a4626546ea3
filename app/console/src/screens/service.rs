//! Draws the list of services, and one service: tasks, secrets and settings.

use ratatui::layout::Rect;
use wardroom_api::v1::{AuditRecord, Port, Service, ServiceSpec};
use wardroom_api::{Word, service_of};
use wardroom_view::{copies, format, service_status, time};

use super::charts::axis;
use super::parts::layout::{Height, columns, gone, stack, subject};
use super::parts::list::{self, height};
use super::parts::swarm;
use super::{Canvas, logs, tasks};
use crate::model::activity::Event;
use crate::model::screen_cache::Stack;
use crate::model::size::{WIDEST, left_width};
use crate::model::{ListId, Model};
use crate::rows::details::Details;
use crate::rows::lists;
use crate::rows::lists::services::service::{grants_table, image, status_text, tasks_table};
use crate::rows::lists::services::tasks::{TIME_LINE, recent_period, time_line_width};
use crate::rows::{Table, selection};
use crate::theme::Tone;
use crate::widgets::{SafeText, Text, below, dim, plain, table};

/// A longer command is a script, which the editor shows better.
const PROGRAM_WIDTH: usize = 50;
/// With this many lines for the settings, the last hour gets a chart of its own below them.
const CHART_FROM: u16 = 12;
/// The lines that the selected row needs, and the height from which a long list leaves room for it.
const SELECTED_MIN: u16 = 4;
const SELECTED_FROM: u16 = 28;

/// Draws the list of services, and below it the selected service or stack. A wide screen has two columns for that.
pub fn draw_list(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let most = if area.height >= SELECTED_FROM { area.height * 3 / 5 } else { area.height };
    let above = Rect { height: list::height_within(model, ListId::Services, area).min(most), ..area };
    list::draw(canvas, above, model, ListId::Services, "", totals(model));
    let rest = below(area, above.height + 1);
    if rest.height < SELECTED_MIN {
        return;
    }
    let row = selection::of(model);
    match (row.service, row.stack.and_then(|name| model.screen_cache.stacks.get_key_value(name))) {
        (Some(service), _) if rest.width < WIDEST => draw_preview(canvas, rest, model, service),
        (Some(service), _) => draw_wide_preview(canvas, rest, model, service),
        (None, Some((name, stack))) => draw_stack(canvas, rest, model, name, stack),
        (None, None) => {}
    }
}

fn totals(model: &Model) -> Text {
    let services = format::count(model.cluster.services.len(), "service");
    match model.screen_cache.stacks.len() {
        0 => Text::default(),
        stacks => dim(format!("{services}, {}", format::count(stacks, "stack"))),
    }
}

fn draw_wide_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) {
    let [left, right] = columns(area, left_width(area.width));
    let rest = draw_tasks(canvas, left, model, service, &tasks_table(model, &service.id, left.width));
    let rest = list::draw_static(canvas, rest, "Secrets", Text::default(), &grants_table(model, &service.id));
    settings(canvas, rest, model, service);
    let height = logs::last_lines_height(model).min(right.height);
    logs::last_lines(canvas, Rect { height, ..right }, model);
    let name = format::service_name(service);
    let is_own = |record: &AuditRecord| match record.receipt() {
        Some(receipt) => service_of(receipt.task) == name,
        None => record.object == name && record.action.starts_with("service."),
    };
    tasks::draw_latest(canvas, below(right, height + u16::from(height > 0)), model, "Latest", is_own);
}

/// Draws the tasks of a stack, and its secrets beside or below them.
fn draw_stack(canvas: &mut Canvas<'_>, area: Rect, model: &Model, name: &str, stack: &Stack) {
    let tasks = lists::services::tasks::table(model, |task| stack.services.contains(&task.service_id));
    let active: Vec<_> = tasks.rows().into_iter().filter(|row| !row.is_old).map(|row| row.key.into_owned()).collect();
    let [left, right] = columns(area, if area.width >= WIDEST { area.width * 2 / 5 } else { area.width });
    draw_first(canvas, left, &format!("Tasks of {name}"), &tasks, &active, active.len());
    let rest = if right.width > 0 { right } else { below(canvas.unused(area), 1) };
    if stack.secret_count > 0 && rest.height >= SELECTED_MIN {
        let secrets = lists::table(model, ListId::Secrets);
        draw_first(canvas, rest, "Secrets and configs", &secrets, &stack.secrets, stack.secret_count);
    }
}

/// Draws as many of the rows as fit, and says how many there are.
fn draw_first(canvas: &mut Canvas<'_>, area: Rect, title: &str, table: &Table<'_>, keys: &[String], total: usize) {
    let rows: Vec<_> = keys.iter().take(area.height.saturating_sub(2).into()).map(|key| table.cells(key)).collect();
    let note = if rows.len() < total { format!("{} of {}", rows.len(), format::number(total)) } else { String::new() };
    let inner = canvas.section(area, title, dim(note), false);
    if rows.is_empty() {
        return canvas.lines(inner, [dim(table.empty)]);
    }
    table::draw(canvas, inner, &table.columns, &rows);
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(service) = model.cluster.services.get(id) else { return gone(canvas, area, "service") };
    let area = subject(canvas, area, "Services", format::service_name(service), facts(model, service));
    let area = draw_failure(canvas, area, model, service);
    let wanted = [ListId::ServiceTasks, ListId::ServiceGrants].map(|list| height(model, list));
    let last_lines = logs::last_lines_height(model);
    let users = copies::swarm::users(model.cluster.unconfirmed_copies.values());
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
    if rest.height < 2 {
        return;
    }
    let first = table.rows().into_iter().find(|row| !row.is_old).and_then(|row| model.cluster.tasks.get(&*row.key));
    if let Some(task) = first.filter(|task| task.files.len() < usize::from(rest.height)) {
        tasks::draw_preview(canvas, rest, model, task);
    }
}

/// Draws the active tasks, with the axis of their time lines. Returns the area below.
fn draw_tasks(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service, table: &Table<'_>) -> Rect {
    let rest = list::draw_static(canvas, area, format::service_name(service), facts(model, service), table);
    let headings = Rect { height: 1, ..below(area, 1) };
    if let Some(heading) = canvas.find(headings, TIME_LINE).first() {
        let width = time_line_width(model, area.width);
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
