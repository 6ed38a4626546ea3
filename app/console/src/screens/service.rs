//! Draws the list of services, and one service: tasks, secrets and settings.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::v1::{AuditRecord, Port, Service, ServiceSpec};
use wardroom_api::{Labeled, service_of};
use wardroom_view::{access, copies, format, service_status, time};

use super::charts::axis;
use super::parts::layout::{
    BLANK_LINE, Height, TABLE_HEADER_HEIGHT, TITLE_HEIGHT, below_section, first_lines, free_space, from_line,
    split_by_heights, split_columns, table_height, wrap_width,
};
use super::parts::list;
use super::parts::page::{draw_page_title, draw_removed_notice};
use super::parts::swarm;
use super::{Canvas, logs, preview, tasks};
use crate::model::activity::Event;
use crate::model::screen_cache::Stack;
use crate::model::size::WIDEST;
use crate::model::{ListId, Model};
use crate::rows::details::Details;
use crate::rows::lists;
use crate::rows::lists::services::service::{grants_table, image_name, status_text, tasks_table, time_lines};
use crate::rows::{Table, selection};
use crate::theme::Tone;
use crate::widgets::{SafeText, Text, below, dim, plain, table};

/// The maximum width of a service's command in its settings. A longer command is cut, since it is probably a script
/// that is easier to read in the editor.
const MAX_PROGRAM_WIDTH: usize = 50;
/// If the "Settings" section has at least this many lines, the service's restarts and reads in the last hour are drawn
/// as a separate chart below it, instead of on one line.
const MIN_HEIGHT_FOR_CHART: u16 = 12;
/// If the screen has at least this many lines, space is reserved for the preview of the selected service, so that a
/// long list cannot push it off the screen.
const MIN_HEIGHT_TO_RESERVE_PREVIEW: u16 = 28;
/// The maximum height of the explanation of a failure.
const MAX_FAILURE_HEIGHT: u16 = 6;

/// Draws the list of services, and below it a preview of the selected service or stack.
pub fn draw_list(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let max_list_height = if area.height >= MIN_HEIGHT_TO_RESERVE_PREVIEW { area.height * 3 / 5 } else { area.height };
    let list_height = list::height_within(model, ListId::Services, area).min(max_list_height);
    list::draw_under_tabs(canvas, first_lines(area, list_height), model, ListId::Services, totals_note(model));

    let preview_area = below(area, list_height + BLANK_LINE);
    if preview_area.height < preview::MIN_HEIGHT {
        return;
    }
    let row = selection::current(model);
    if let Some(service) = row.service {
        if preview_area.width >= WIDEST {
            draw_wide_preview(canvas, preview_area, model, service);
        } else {
            draw_preview(canvas, preview_area, model, service);
        }
    } else if let Some(name) = row.stack
        && let Some(stack) = model.screen_cache.stacks.get(name)
    {
        draw_stack(canvas, preview_area, model, name, stack);
    }
}

/// Counts the services and the stacks. Empty if there are no stacks.
fn totals_note(model: &Model) -> Text {
    let stack_count = model.screen_cache.stacks.len();
    if stack_count == 0 {
        return Text::default();
    }
    dim(format!("{}, {}", format::count(model.cluster.services.len(), "service"), format::count(stack_count, "stack")))
}

/// Draws the tasks and secrets of a service. Below them are its settings, and beside those its failures and records.
fn draw_wide_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) {
    let free_area = draw_tasks(canvas, area, model, service, &tasks_table(model, &service.id, area.width));
    let free_area = list::draw_static(canvas, free_area, "Secrets", Text::default(), &grants_table(model, &service.id));
    let [left, right] = split_columns(free_area, area.width * 2 / 5);
    draw_settings(canvas, left, model, service);

    let output_area = first_lines(right, logs::failure_output_height(model));
    logs::draw_failure_output(canvas, output_area, model);
    let name = format::service_name(service);
    let records_area = below_section(right, output_area.height);
    tasks::draw_latest_records(canvas, records_area, model, "Latest", |record| is_about_service(record, name));
}

/// Whether the audit record is about a change to the service, or is a worker's report about a secret file of one of the
/// service's tasks.
fn is_about_service(record: &AuditRecord, service_name: &str) -> bool {
    match record.receipt() {
        Some(receipt) => service_of(receipt.task) == service_name,
        None => record.object == service_name && record.action.starts_with("service."),
    }
}

/// Draws the tasks of a stack, and its secrets beside or below them.
fn draw_stack(canvas: &mut Canvas<'_>, area: Rect, model: &Model, name: &str, stack: &Stack) {
    let tasks = lists::services::tasks::table(model, |task| stack.services.contains(&task.service_id), None);
    let active_task_ids = list::current_row_keys(&tasks);
    let is_side_by_side = area.width >= WIDEST;
    let [left, right] = split_columns(area, if is_side_by_side { area.width * 2 / 5 } else { area.width });
    draw_first_rows(canvas, left, &format!("Tasks of {name}"), &tasks, &active_task_ids, active_task_ids.len());

    let secrets_area = if is_side_by_side { right } else { free_space(canvas, area) };
    if stack.secret_count > 0 && secrets_area.height >= preview::MIN_HEIGHT {
        let secrets = lists::table(model, ListId::Secrets);
        draw_first_rows(canvas, secrets_area, "Secrets and configs", &secrets, &stack.secrets, stack.secret_count);
    }
}

/// Draws what the list of tasks does not show of a stack: its tasks if it is folded, and otherwise their secrets.
pub fn draw_stack_of_tasks(canvas: &mut Canvas<'_>, area: Rect, model: &Model, name: &str) {
    let services = || model.cluster.services.values().filter(|service| format::stack_name(service) == Some(name));
    let service_ids: BTreeSet<&String> = services().map(|service| &service.id).collect();
    let tasks = lists::services::tasks::table(model, |task| service_ids.contains(&task.service_id), None);
    let task_ids = list::current_row_keys(&tasks);
    let last_row_if_open = model.list(ListId::Tasks).and_then(|list| list.keys.get(list.position()? + task_ids.len()));
    if last_row_if_open.is_some_and(|key| task_ids.contains(key)) {
        let ids: BTreeSet<&str> = services().flat_map(access::granted_secret_ids).collect();
        let mut ids: Vec<String> = ids.into_iter().map(str::to_owned).collect();
        ids.sort_by_key(|id| model.cluster.secrets.get(id).map(|secret| &secret.name));
        let secrets = lists::table(model, ListId::Secrets).with_empty_message("none");
        draw_first_rows(canvas, area, &format!("Secrets that {name} reads"), &secrets, &ids, ids.len());
    } else {
        draw_first_rows(canvas, area, &format!("Tasks of {name}"), &tasks, &task_ids, task_ids.len());
    }
}

/// Draws as many of the rows with these keys as fit. If those are fewer than `total`, the title line says so.
fn draw_first_rows(canvas: &mut Canvas<'_>, area: Rect, title: &str, table: &Table<'_>, keys: &[String], total: usize) {
    let max_rows = usize::from(area.height.saturating_sub(TABLE_HEADER_HEIGHT));
    let rows: Vec<_> = keys.iter().take(max_rows).map(|key| table.cells(key)).collect();
    let note = if rows.len() < total { format!("{} of {}", rows.len(), format::number(total)) } else { String::new() };
    let inner = canvas.section(area, title, dim(note));
    if rows.is_empty() {
        canvas.lines(inner, [table.empty_message.styled().dimmed()]);
    } else {
        table::draw(canvas, inner, &table.columns, &rows);
    }
}

/// Draws the page of the service with this id.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(service) = model.cluster.services.get(id) else {
        draw_removed_notice(canvas, area, "service");
        return;
    };
    let area = draw_page_title(canvas, area, "Services", format::service_name(service), summary(model, service));
    let area = draw_failure(canvas, area, model, service);

    let swarm_rows = swarm_rows(model, service);
    let [tasks_area, output_area, secrets_area, swarm_area] = split_by_heights(
        area,
        [
            Height::between(table_height(3), list::full_height(model, ListId::ServiceTasks)),
            Height::between(TITLE_HEIGHT + 4, logs::failure_output_height(model)),
            Height::between(table_height(2), list::full_height(model, ListId::ServiceGrants)),
            swarm::height(&swarm_rows),
        ],
    );
    list::draw(canvas, tasks_area, model, ListId::ServiceTasks, "Tasks", Text::default());
    axis::draw_over_heading(canvas, tasks_area, ListId::ServiceTasks, &time_lines(model, id, area.width).period);
    logs::draw_failure_output(canvas, output_area, model);
    list::draw(canvas, secrets_area, model, ListId::ServiceGrants, "Secrets", Text::default());
    swarm::draw(canvas, swarm_area, &swarm_rows);

    let last_part = if swarm_rows.is_empty() { secrets_area } else { swarm_area };
    draw_settings(canvas, from_line(area, last_part.bottom() + BLANK_LINE), model, service);
}

/// If this service syncs secrets into a Docker Swarm, returns table rows for the Swarm's services that use those
/// secrets. Otherwise the result is empty.
fn swarm_rows(model: &Model, service: &Service) -> Vec<Vec<Text>> {
    if !copies::swarm::is_sync_service(service) {
        return Vec::new();
    }
    let all_users = copies::swarm::users(model.cluster.unconfirmed_copies.values());
    // `copy.service` names the sync service that has put the copy into the Swarm.
    let users = all_users.filter(|user| user.copy.service == format::service_name(service));
    lists::services::swarm::rows(&model.cluster, users)
}

/// Draws the tasks, secrets and settings of a service in one column, and then its first active task if that fits.
pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) {
    let tasks = tasks_table(model, &service.id, area.width);
    let area = draw_tasks(canvas, area, model, service, &tasks);
    let output_height = logs::failure_output_height(model);
    logs::draw_failure_output(canvas, first_lines(area, output_height), model);
    let secrets = grants_table(model, &service.id);
    let area = list::draw_static(canvas, below_section(area, output_height), "Secrets", Text::default(), &secrets);
    draw_settings(canvas, area, model, service);

    // Only the rows of stopped tasks are foldable, so the first other row is the first active task.
    let free_area = free_space(canvas, area);
    if free_area.height > TITLE_HEIGHT
        && let Some(row) = tasks.rows().into_iter().find(|row| !row.is_foldable)
        && let Some(task) = model.cluster.tasks.get(&*row.key)
        && task.files.len() <= usize::from(free_area.height - TITLE_HEIGHT)
    {
        tasks::draw_preview(canvas, free_area, model, task);
    }
}

/// Draws the table of a service's active tasks. The heading of its time line column is overwritten with a time axis.
/// Returns the area below.
fn draw_tasks(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service, table: &Table<'_>) -> Rect {
    let title = format::service_name(service);
    let (free_area, column_layout) = list::draw_static_with_layout(canvas, area, title, summary(model, service), table);
    if let Some(time_line) = column_layout.time_line {
        let lines = time_lines(model, &service.id, area.width);
        axis::draw(canvas, time_line.start..time_line.start + lines.width, area.y + TITLE_HEIGHT, &lines.period);
    }
    free_area
}

/// The status and the age of a service.
fn summary(model: &Model, service: &Service) -> Text {
    let status = service_status::of_service(&model.cluster, service, model.now_ms);
    let age = time::age(model.now_ms, service.created_at_ms);
    status_text(model, service, &status) + dim(format!("   created {age} ago"))
}

/// If the service does not run as it should, draws the reason and what to do. Returns the area below.
fn draw_failure(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) -> Rect {
    let status = service_status::of_service(&model.cluster, service, model.now_ms);
    let Some(failure) = status.failure() else { return area };
    let mut free_area = canvas.paragraph(first_lines(area, MAX_FAILURE_HEIGHT), &failure.reason, Tone::Warning);
    if !failure.advice.is_empty() {
        free_area = canvas.paragraph(free_area, &failure.advice, Tone::Dim);
    }
    from_line(area, free_area.y + BLANK_LINE)
}

/// Draws the most important settings, and the activity of the last hour. The editor and the details have all settings.
fn draw_settings(canvas: &mut Canvas<'_>, area: Rect, model: &Model, service: &Service) {
    let Some(spec) = &service.spec else { return };
    if area.height <= TITLE_HEIGHT {
        return;
    }
    let run = spec.run.clone().unwrap_or_default();
    let program = if let Some(image) = image_name(service) {
        image.to_owned()
    } else if run.take_over {
        "a Swarm sync that replaces existing secrets".to_owned()
    } else if copies::swarm::is_sync_service(service) {
        "a sync into a Docker Swarm".to_owned()
    } else {
        spec.command().join(" ")
    };
    let program = plain(SafeText::from(program).cut(MAX_PROGRAM_WIDTH));
    // Only the names of the variables are shown, because their values may be confidential.
    let variable_names: Vec<&str> = run.env.iter().filter_map(|variable| variable.split('=').next()).collect();

    let has_chart = area.height >= MIN_HEIGHT_FOR_CHART;
    let fields = vec![
        ("runs", program + dim(format!("  ({})", spec.executor().label()))),
        ("tasks", plain(placement_text(spec))),
        ("ports", plain(run.ports.iter().map(port_text).collect::<Vec<_>>().join(", "))),
        ("user", plain(&run.user)),
        ("variables", plain(variable_names.join(", "))),
        ("last hour", if has_chart { Text::default() } else { inline_activity(model, service) }),
    ];
    let details = Details::new("Settings", fields);
    let note = if model.is_read_only() { Text::default() } else { dim("press e to edit") };
    let inner = canvas.section(area, &details.title, note);
    canvas.lines(inner, details.lines(wrap_width(inner)));
    if has_chart {
        tasks::draw_activity(canvas, free_space(canvas, area), model, &service.id);
    }
}

/// Says how many tasks a service has, and on which nodes they may run.
fn placement_text(spec: &ServiceSpec) -> String {
    let mut text = if spec.global { "one on every node".to_owned() } else { format::count(spec.replicas, "replica") };
    if spec.max_per_node > 0 {
        text = format!("{text}, at most {} on a node", spec.max_per_node);
    }
    if !spec.constraints.is_empty() {
        text = format!("{text}, where {}", spec.constraints.join(" and "));
    }
    text
}

fn port_text(port: &Port) -> String {
    match port.published {
        0 => port.target.to_string(),
        published => format!("{} published as {published}", port.target),
    }
}

/// Returns two small bar charts side by side, of the service's restarts and of its reads of secrets in the last hour.
/// They share one line because, one above the other, they would look like a single chart.
fn inline_activity(model: &Model, service: &Service) -> Text {
    let mut text = Text::default();
    for event in [Event::Restart, Event::Read] {
        if model.activity.counts_per_minute(&service.id, event).iter().flatten().any(|count| *count > 0) {
            let chart = lists::services::tasks::last_hour_cell(model, &service.id, event).text;
            text = text + plain(event.label()) + chart + "     ".into();
        }
    }
    text
}
