//! Draws the page of one rotation: its overall progress, the progress of each task, and the state of each service. A
//! few tasks get a row each; many tasks get only a symbol each.

use std::collections::BTreeMap;

use ratatui::layout::Rect;
use wardroom_api::v1::{Rotation, RotationPhase, RotationProgress, Task, TaskState};
use wardroom_api::{ClusterView, Labeled};
use wardroom_spec::config_name::display_name;
use wardroom_view::{Capabilities, copies, format, history, managers, members, rotations, secrets, time};

use super::charts::diagram::draw_flat_tree;
use super::parts::layout::{
    BLANK_LINE, HEADINGS_HEIGHT, Height, MARGIN, TITLE_HEIGHT, blank_line_if, content_width, split_by_heights,
    table_height, wrap_width,
};
use super::parts::page::{draw_page_title, draw_removed_notice};
use super::parts::strips::{self, StripStyle, Strips, Urgency};
use super::parts::{list, swarm};
use super::{Canvas, logs, secret};
use crate::model::{ListId, Model};
use crate::rows::Status;
use crate::rows::lists;
use crate::rows::lists::secrets::rotation::{
    TaskProgress, Versions, effective_versions, progress_label, progress_symbol, tasks_with_progress,
};
use crate::rows::lists::services::service;
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{
    Column, Text, accent, bad, bar, below, dim, good, heading, key, plain, strong, styled, table, to_u16, warning, wrap,
};

pub const PROGRESS_BAR_HEIGHT: u16 = 1;
/// The maximum number of symbols for the tasks of one service in the preview.
const MAX_TASK_DOTS: usize = 20;
const MAX_OUTCOME_HEIGHT: u16 = 3;
/// If the area for the task symbols has at least this many lines, it starts with a blank line.
const MIN_HEIGHT_FOR_STRIPS_GAP: u16 = 5;
/// A rotation's duration or remaining time is shown as at least this long, so that it never reads as zero seconds.
const MIN_DURATION_MS: i64 = 1000;

/// Draws the page of the rotation with this id.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(rotation) = model.cluster.rotations.get(id) else {
        draw_removed_notice(canvas, area, "rotation");
        return;
    };
    let actor = history::actor_name(&model.cluster, &rotation.actor);
    let summary = format!("to v{}, started by {actor} at {}", rotation.to, time::clock(rotation.started_at_ms));
    let area = draw_page_title(canvas, area, "Secrets", &rotation.secret_name, dim(summary));
    let Some(list) = model.list(ListId::RotationTasks) else { return };

    let tasks = tasks_with_progress(model, rotation);
    let tasks_by_worker = strips::group_rows(&list.keys, |task_id| worker_name(model, task_id));
    let strips = Strips::new(ListId::RotationTasks, &tasks_by_worker, area.width);
    let has_task_rows = list.total <= usize::from(area.height / 3);
    let tasks_height = if tasks.is_empty() {
        0
    } else if has_task_rows {
        list::full_height(model, ListId::RotationTasks)
    } else {
        strips.height().saturating_add(BLANK_LINE + HEADINGS_HEIGHT)
    };

    let outcome = outcome(model, rotation);
    let outcome_height = to_u16(wrap(&outcome.text, wrap_width(area)).len()).min(MAX_OUTCOME_HEIGHT);
    let services_height = if rotation.services.is_empty() { 0 } else { table_height(rotation.services.len()) };
    let swarm_rows = swarm_rows(model, rotation);
    let [progress_area, tasks_area, services_area, swarm_area, output_area] = split_by_heights(
        area,
        [
            Height::exact(TITLE_HEIGHT + PROGRESS_BAR_HEIGHT + outcome_height),
            Height::between(table_height(3), tasks_height),
            Height::between(table_height(2), services_height),
            swarm::height(&swarm_rows),
            Height::between(TITLE_HEIGHT + 3, logs::failure_output_height(model)),
        ],
    );

    // If the tasks are drawn as lines of symbols, they have no section title that could show the focus marker. So the
    // title of the progress section shows it instead.
    let has_focus = !has_task_rows;
    let inner =
        canvas.focusable_section(progress_area, strong(title(rotation)), title_note(model, rotation), has_focus);
    canvas.text((inner.x + MARGIN, inner.y), content_width(inner), progress_bar(model, rotation, inner.width));
    canvas.paragraph(below(inner, PROGRESS_BAR_HEIGHT), outcome.text, outcome.tone);
    if has_task_rows {
        list::draw(canvas, tasks_area, model, ListId::RotationTasks, "Tasks", Text::default());
    } else {
        draw_task_strips(canvas, tasks_area, model, rotation, &tasks, &strips);
    }
    draw_services(canvas, services_area, model, rotation);
    swarm::draw(canvas, swarm_area, &swarm_rows);
    logs::draw_failure_output(canvas, output_area, model);
}

/// The rows for the Docker Swarm services that have the secret. Empty once the rotation has ended, because their
/// current state says nothing about a past rotation.
fn swarm_rows(model: &Model, rotation: &Rotation) -> Vec<Vec<Text>> {
    if !rotations::is_running(rotation) {
        return Vec::new();
    }
    let copies = model.cluster.unconfirmed_copies.owned_by(&rotation.secret_id);
    lists::services::swarm::rows(&model.cluster, copies::swarm::users(copies))
}

/// Draws the preview of a rotation: a small tree with a row for each affected service, and below it the versions of the
/// secret.
pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, rotation: &Rotation) {
    let inner = canvas.section(area, title(rotation), title_note(model, rotation));
    let root = strong(display_name(&rotation.secret_name));
    let branches = rotation.services.iter().map(|service| service_branch(model, rotation, service));
    let free_area = draw_flat_tree(canvas, inner, root, rotation.services.len(), branches);

    let Outcome { text, tone } = outcome(model, rotation);
    let free_area = canvas.paragraph(free_area, text, tone);
    if let Some(secret) = model.cluster.secrets.get(&rotation.secret_id) {
        secret::draw_newest_versions(canvas, below(free_area, BLANK_LINE), model, secret);
    }
}

/// The name of a service, a dot for each of its tasks, and its state in the rotation.
fn service_branch(model: &Model, rotation: &Rotation, service: &RotationProgress) -> Vec<Text> {
    let TaskCount { updated, total } = count_tasks(model, rotation, Some(&service.service_id));
    let task_dots = [
        Dots { count: updated, symbol: symbol::GOOD, tone: Tone::Good },
        Dots { count: total - updated, symbol: symbol::WAITING, tone: Tone::Dim },
    ];
    vec![plain(&service.service_name), dots(&task_dots, MAX_TASK_DOTS), service_state(model, rotation, service)]
}

pub fn title(rotation: &Rotation) -> String {
    match rotation.phase() {
        RotationPhase::RollingBack | RotationPhase::RolledBack => {
            format!("Rotation to v{}, back to v{}", rotation.to, rotation.from)
        }
        _ => format!("Rotation to v{}", rotation.to),
    }
}

/// The keys that control a running rotation, or the time at which a finished one ended.
pub fn title_note(model: &Model, rotation: &Rotation) -> Text {
    if !rotations::is_running(rotation) {
        return dim(time::clock_or_day(model.now_ms, rotation.finished_at_ms));
    }
    let roll_back = key("b") + dim(" roll back");
    if rotation.paused {
        key("p") + dim(" resume   ") + roll_back
    } else if Capabilities::of(&model.cluster).runs_rotations {
        key("p") + dim(" pause   ") + roll_back
    } else {
        roll_back
    }
}

/// Estimates the milliseconds until every task has the new version, from the time that the updated tasks took. `None`
/// if the rotation is not moving forward or waits for an unreachable worker, or if no task or every task is updated.
fn time_to_go(view: &ClusterView, rotation: &Rotation, now_ms: i64) -> Option<i64> {
    let awaits_worker =
        rotation.services.iter().any(|service| members::cut_off_tasks(view, &service.service_id).next().is_some());
    if rotation.paused || !is_rolling_forward(rotation) || awaits_worker {
        return None;
    }
    let progress = rotations::progress(view, rotation);
    let updated_tasks = i64::try_from(progress.done).ok()?;
    let remaining_tasks = i64::try_from(progress.tasks.saturating_sub(progress.done)).ok()?;
    if updated_tasks == 0 || remaining_tasks == 0 {
        return None;
    }
    let elapsed_ms = (now_ms - rotation.started_at_ms).max(0);
    Some(elapsed_ms.saturating_mul(remaining_tasks) / updated_tasks)
}

fn is_rolling_forward(rotation: &Rotation) -> bool {
    matches!(rotation.phase(), RotationPhase::Rolling | RotationPhase::Verifying)
}

struct TaskCount {
    /// The number of tasks that already have the secret's new version, or its old one during a rollback.
    updated: usize,
    total: usize,
}

/// Counts the rotation's tasks: those of one service, or those of all services if `only_service` is `None`.
fn count_tasks(model: &Model, rotation: &Rotation, only_service: Option<&str>) -> TaskCount {
    let services = rotation.services.iter().filter(|service| only_service.is_none_or(|id| id == service.service_id));

    // A finished rotation keeps its final numbers, no matter what has happened to the tasks since.
    if matches!(rotation.phase(), RotationPhase::Done | RotationPhase::RolledBack) {
        let total = services.map(|service| service.tasks as usize).sum();
        return TaskCount { updated: total, total };
    }

    if is_rolling_forward(rotation) {
        let mut count = TaskCount { updated: 0, total: 0 };
        for service in services {
            let progress = rotations::service_progress(&model.cluster, rotation, service);
            count.updated += usize::try_from(progress.done + progress.watched).unwrap_or(usize::MAX);
            count.total += usize::try_from(progress.tasks).unwrap_or(usize::MAX);
        }
        return count;
    }

    // The rotation has failed or is rolling back, so look at each task.
    let mut tasks = tasks_with_progress(model, rotation);
    tasks.retain(|(task, _)| only_service.is_none_or(|id| id == task.service_id));
    let updated = tasks.iter().filter(|(_, progress)| *progress == TaskProgress::Updated).count();
    TaskCount { updated, total: tasks.len() }
}

/// Returns a progress bar with a caption such as `3 of 4 tasks, rotating`. It counts the tasks that have the new
/// version, or the old one during a rollback. Bar and caption together fit into an area that is `width` columns wide.
pub fn progress_bar(model: &Model, rotation: &Rotation, width: u16) -> Text {
    /// The part of the width that stays empty: both margins, and one more column after the caption.
    const FREE_COLUMNS: u16 = 2 * MARGIN + 1;

    let status = lists::services::tasks::rotation_state(&model.cluster, rotation);
    let Status { tone, label: phase_label, .. } = status;
    let TaskCount { updated, total } = count_tasks(model, rotation, None);
    if total == 0 {
        return status.text() + dim(format!(", {}", lists::services::tasks::no_tasks_note(rotation)));
    }

    let Versions { to, from } = effective_versions(rotation);
    let is_rollback = to < from;
    let state = if is_rollback { format!("back on v{to}") } else { phase_label.to_owned() };
    let estimate = match time_to_go(&model.cluster, rotation, model.now_ms) {
        Some(remaining_ms) => format!("   about {} to go", time::elapsed(remaining_ms.max(MIN_DURATION_MS))),
        None => String::new(),
    };
    let caption = format!("  {updated} of {}, {state}{estimate}", format::count(total, "task"));

    let bar_width = usize::from(width.saturating_sub(FREE_COLUMNS)).saturating_sub(caption.len());
    let bar_tone = if is_rollback && updated == total { Tone::Good } else { tone };
    bar(updated as u64, total as u64, bar_width, bar_tone) + plain(caption)
}

/// Describes how far one service has got in moving its tasks from version `from` to version `to`. During a rollback,
/// `to` is the older version.
pub fn service_state(model: &Model, rotation: &Rotation, service: &RotationProgress) -> Text {
    let Versions { to, from } = effective_versions(rotation);
    let TaskCount { updated, total } = count_tasks(model, rotation, Some(&service.service_id));
    let is_rollback = to < from;
    // A task has settled once it has run with the new version, without failing, for its service's monitor time.
    let has_passed_monitor_time = service.settled >= service.tasks;
    let mut active_tasks = model.cluster.tasks_of_service(&service.service_id).filter(|task| format::is_active(task));

    let unreached = rotations::unreached_tasks(&model.cluster, rotation, Some(&service.service_id));
    if unreached > 0 {
        warning(symbol::UNKNOWN) + plain(format!(" {} unreachable", format::count(unreached, "task")))
    } else if total == 0 {
        dim(format!("{} {}", symbol::WAITING, lists::services::tasks::no_tasks_note(rotation)))
    } else if rotation.phase() == RotationPhase::Failed && updated < total {
        bad(symbol::BAD) + plain(format!(" {updated} of {total} have v{to}"))
    } else if updated == total && is_rollback {
        good(symbol::GOOD) + plain(format!(" back on v{to}"))
    } else if rotation.phase() == RotationPhase::Done {
        good(symbol::GOOD) + plain(format!(" every running task got v{to}"))
    } else if updated == total && has_passed_monitor_time {
        good(symbol::GOOD) + plain(format!(" every task has v{to}"))
    } else if updated == total {
        accent(symbol::UNDER_WAY) + plain(" is being watched")
    } else if active_tasks.any(Task::is_syncing) {
        accent(symbol::UNDER_WAY) + plain(" is syncing")
    } else if updated > 0 || service.verified > 0 {
        accent(symbol::UNDER_WAY) + plain(format!(" {updated} of {total}"))
    } else {
        dim(format!("{} waiting", symbol::WAITING))
    }
}

/// A sentence that says how a rotation has ended, what it is waiting for, or what will happen if a task fails.
pub struct Outcome {
    pub text: String,
    pub tone: Tone,
}

/// Returns the sentence to show below a rotation's progress bar, and its colour.
pub fn outcome(model: &Model, rotation: &Rotation) -> Outcome {
    // Unless the rotation has failed, `failure_cause` returns its whole status message, which may be empty.
    let message = format::with_hostnames(&model.cluster, rotations::failure_cause(rotation));
    match rotation.phase() {
        RotationPhase::Failed | RotationPhase::RollingBack | RotationPhase::RolledBack => {
            let reason = if message.is_empty() { "no reason was recorded".to_owned() } else { message };
            Outcome { text: format!("Why it failed: {reason}"), tone: Tone::Bad }
        }
        RotationPhase::Done if message.is_empty() => Outcome { text: success_text(model, rotation), tone: Tone::Dim },
        RotationPhase::Done => Outcome { text: message, tone: Tone::Dim },
        // In all other phases, the rotation is still moving forward.
        _ if message.is_empty() => Outcome { text: failure_policy_text(rotation), tone: Tone::Dim },
        _ => Outcome { text: message, tone: Tone::Plain },
    }
}

/// Says what will happen if a task fails during the rotation.
fn failure_policy_text(rotation: &Rotation) -> String {
    let is_first_value = rotation.from == 0;
    if is_first_value {
        "If a task fails, the rotation waits: there is no earlier value to restore.".to_owned()
    } else {
        format!("If a task fails, every service returns to v{} automatically.", rotation.from)
    }
}

/// Says how long a successful rotation took, and what has become of the old version.
fn success_text(model: &Model, rotation: &Rotation) -> String {
    let duration_ms = rotation.finished_at_ms.saturating_sub(rotation.started_at_ms).max(MIN_DURATION_MS);
    let has_unreachable = rotations::unreached_tasks(&model.cluster, rotation, None) > 0;
    let limit = if has_unreachable { ", without the unreachable workers" } else { "" };
    let finished = format!("The rotation to v{} finished within {}{limit}.", rotation.to, time::elapsed(duration_ms));
    let old_version = rotation.from;
    let is_first_value = old_version == 0;
    let view = &model.cluster;
    let versions = view.secrets.get(&rotation.secret_id).into_iter().flat_map(|secret| &secret.versions);
    let earlier = versions.map(|version| version.number).filter(|number| *number < rotation.to);
    let kept: Vec<u32> =
        earlier.filter(|number| secrets::is_value_stored(view, &rotation.secret_id, *number)).collect();
    if is_first_value {
        finished
    } else if kept.is_empty() {
        match managers::may_remain_on(view, &rotation.secret_id, old_version) {
            Some(remark) => format!("{finished} v{old_version} {remark}."),
            None => format!("{finished} The managers have erased v{old_version}."),
        }
    } else {
        format!("{finished} The managers still store {}.", secrets::version_names(kept))
    }
}

fn worker_name(model: &Model, task_id: &str) -> String {
    match model.cluster.tasks.get(task_id) {
        Some(task) if !task.node_id.is_empty() => model.cluster.hostname(&task.node_id).to_owned(),
        _ => "no worker yet".to_owned(),
    }
}

/// Draws a line for each worker, with a symbol for each of its tasks. A note on one task ends the line: the selected
/// task, or else the most urgent one.
fn draw_task_strips(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    rotation: &Rotation,
    tasks: &[(&Task, TaskProgress)],
    strips: &Strips,
) {
    let Some(list) = model.list(ListId::RotationTasks) else { return };
    let by_id: BTreeMap<&str, (&Task, TaskProgress)> =
        tasks.iter().map(|(task, progress)| (task.id.as_str(), (*task, *progress))).collect();
    let style = StripStyle {
        title: "WORKER",
        legend: strips_legend(rotation, tasks),
        symbol: &|task_id| match by_id.get(task_id) {
            Some((_, progress)) => progress_symbol(*progress),
            None => dim(" "),
        },
        urgency: &|task_id| match by_id.get(task_id) {
            Some((_, TaskProgress::Failed | TaskProgress::Unknown)) => Some(Urgency::High),
            Some((_, TaskProgress::Changing)) => Some(Urgency::Low),
            _ => None,
        },
        note: &|task_id| match by_id.get(task_id) {
            Some((task, progress)) => task_note(model, rotation, task, *progress),
            None => Text::default(),
        },
    };
    strips.draw(canvas, below(area, blank_line_if(area.height >= MIN_HEIGHT_FOR_STRIPS_GAP)), list, &style);
}

/// Returns the legend for the task symbols of a rotation. It explains only the symbols that occur.
fn strips_legend(rotation: &Rotation, tasks: &[(&Task, TaskProgress)]) -> Text {
    let mut legend = heading("TASKS   ");
    for progress in [
        TaskProgress::Updated,
        TaskProgress::Changing,
        TaskProgress::NotStarted,
        TaskProgress::Unknown,
        TaskProgress::Failed,
    ] {
        if tasks.iter().any(|(_, task_progress)| *task_progress == progress) {
            legend = legend + progress_symbol(progress) + dim(format!(" {}   ", progress_label(rotation, progress)));
        }
    }
    legend
}

/// The name of a task and its state in the rotation.
fn task_note(model: &Model, rotation: &Rotation, task: &Task, progress: TaskProgress) -> Text {
    let name = format::with_hostnames(&model.cluster, &task.name);
    // Say how long a task has been in its state only if it is not running. A running task gets the new file without a
    // restart, so that time would have nothing to do with the rotation.
    let text = if progress == TaskProgress::Changing && task.state() != TaskState::Running {
        let duration = time::elapsed(model.now_ms.saturating_sub(task.state_since_ms));
        format!("{name} {}, for {duration}", task.state().label())
    } else {
        format!("{name} {}", progress_label(rotation, progress))
    };
    let tone = match progress {
        TaskProgress::Changing => Tone::Accent,
        TaskProgress::Failed => Tone::Bad,
        TaskProgress::Unknown => Tone::Warning,
        TaskProgress::Updated | TaskProgress::NotStarted => Tone::Dim,
    };
    styled(text, tone)
}

fn draw_services(canvas: &mut Canvas<'_>, area: Rect, model: &Model, rotation: &Rotation) {
    let inner = canvas.section(area, "Services", Text::default());
    let mut rows = Vec::new();
    for service in &rotation.services {
        let TaskCount { updated, total } = count_tasks(model, rotation, Some(&service.service_id));
        rows.push(vec![
            strong(&service.service_name),
            update_method(model, rotation, &service.service_id),
            plain(format!("{updated} of {total}")),
            service_state(model, rotation, service),
        ]);
    }
    let columns =
        [Column::new("SERVICE"), Column::new("METHOD"), Column::new("UPDATED").right_aligned(), Column::new("STATE")];
    table::draw(canvas, inner, &columns, &rows);
}

/// Says how the tasks of a service get the new value. A dash if the service or its grant no longer exists.
fn update_method(model: &Model, rotation: &Rotation, service_id: &str) -> Text {
    if let Some(service) = model.cluster.services.get(service_id)
        && let Some(spec) = &service.spec
        && let Some(grant) = spec.grants.iter().find(|grant| grant.secret_id == rotation.secret_id)
    {
        return plain(service::rotation_effect(service, grant));
    }
    dim("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_to_go_follows_from_the_time_that_the_others_took() {
        let part = |tasks, verified| RotationProgress { tasks, verified, ..Default::default() };
        let rotation = |parts: Vec<RotationProgress>| Rotation {
            services: parts,
            phase: RotationPhase::Rolling.into(),
            started_at_ms: 1000,
            ..Default::default()
        };
        let running = rotation(vec![part(10, 10), part(20, 5)]);
        assert_eq!(time_to_go(&ClusterView::default(), &running, 31_000), Some(30_000));
        assert_eq!(time_to_go(&ClusterView::default(), &Rotation { paused: true, ..running }, 31_000), None);
        assert_eq!(
            time_to_go(&ClusterView::default(), &rotation(vec![part(10, 0)]), 31_000),
            None,
            "nothing is known yet"
        );
        assert_eq!(time_to_go(&ClusterView::default(), &rotation(vec![part(10, 10)]), 31_000), None);
    }
}
