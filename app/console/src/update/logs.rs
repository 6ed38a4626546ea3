//! Starts a log stream when its screen opens, and ends it when the screen closes. Also reads the last lines of failed
//! tasks, to show them beside the tasks.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::CallError;
use wardroom_api::v1::{LogLine, LogsRequest, Task, TaskState};

use super::{feed, rebuild_rows};
use crate::effect::{Effect, RequestId};
use crate::keymap::Action;
use crate::model::logs::{Logs, Stream, Subject};
use crate::model::size::WIDEST;
use crate::model::{Dirty, Level, List, ListId, Model, Rebuild, ScreenId};
use crate::rows::selection;

/// How many past lines of each task the Logs screen starts with.
const TAIL_LINES: u32 = 500;
/// How many of a failed task's last log lines are shown beside it.
const FAILURE_TAIL_LINES: u32 = 4;
/// The most failed tasks whose last log lines are shown at once.
const FAILURES_MAX: usize = 4;
/// The last log lines of a failed task are shown only for this long after its failure.
const FAILURE_AGE_MAX_MS: i64 = 3_600_000;
/// The number of columns by which an arrow key scrolls long lines.
const SCROLL_COLUMNS: usize = 20;

/// The direction in which to search for the next matching line.
#[derive(Clone, Copy)]
pub enum Direction {
    Older,
    Newer,
}

/// Where the stream for the Logs screen starts.
#[derive(Clone, Copy)]
enum Start {
    /// With the last `TAIL_LINES` lines of each task.
    Tail,
    /// With the first line that is newer than this time.
    AfterMs(i64),
}

/// Starts, stops or replaces the log stream, so that it delivers what the current screen needs.
pub fn sync_stream(model: &mut Model) {
    match (&model.logs, needed_subject(model)) {
        (None, None) => {}
        (Some(logs), Some(subject)) if logs.subject == subject => {}
        (Some(_), None) => {
            model.logs = None;
            model.effects.push(Effect::StopLogs);
        }
        (_, Some(subject)) => start_stream(model, subject),
    }
}

/// Returns which logs the current screen needs: a live stream on the Logs screen, or the last lines of the failed tasks
/// that it shows. Returns `None` if it needs no logs.
fn needed_subject(model: &Model) -> Option<Subject> {
    if model.lock.is_some() {
        return None;
    }
    if matches!(model.screen(), ScreenId::Logs { .. }) {
        return Some(Subject::Screen(model.screen().clone()));
    }
    let task_ids = recently_failed_tasks(model);
    (!task_ids.is_empty()).then_some(Subject::Failures(task_ids))
}

/// Returns the ids of the recently failed tasks of the services that the current screen shows in detail. The screen of
/// a rotation shows only the failures during that rotation.
fn recently_failed_tasks(model: &Model) -> Vec<String> {
    let mut start_ms = model.now_ms.saturating_sub(FAILURE_AGE_MAX_MS).max(0);
    let mut end_ms = i64::MAX;
    let shows_details_beside_list = model.size.width >= WIDEST;
    let service_ids: BTreeSet<&str> = match model.screen() {
        ScreenId::Service(id) => [id.as_str()].into(),
        ScreenId::Why { pairs, .. } => pairs.iter().map(|pair| pair.service_id.as_str()).collect(),
        ScreenId::Rotation(id) => {
            let Some(rotation) = model.cluster.rotations.get(id) else { return Vec::new() };
            start_ms = start_ms.max(rotation.started_at_ms);
            let has_finished = rotation.finished_at_ms > 0;
            if has_finished {
                end_ms = rotation.finished_at_ms;
            }
            rotation.services.iter().map(|service| service.service_id.as_str()).collect()
        }
        ScreenId::Services | ScreenId::Cluster | ScreenId::Tasks if shows_details_beside_list => {
            let Some(service) = selection::service(model) else { return Vec::new() };
            [service.id.as_str()].into()
        }
        _ => return Vec::new(),
    };

    let failed_tasks = model.cluster.tasks.values().filter(|task| {
        matches!(task.state(), TaskState::Failed | TaskState::Rejected)
            && (start_ms..=end_ms).contains(&task.state_since_ms)
            && service_ids.contains(task.service_id.as_str())
    });
    newest_failure_per_slot(failed_tasks)
}

/// Returns the id of the most recently failed task of each replica, such as `web.1`. The newest come first, and there
/// are at most `FAILURES_MAX`.
fn newest_failure_per_slot<'a>(failed_tasks: impl Iterator<Item = &'a Task>) -> Vec<String> {
    let mut newest_by_name: BTreeMap<&str, &Task> = BTreeMap::new();
    for task in failed_tasks {
        let newest = newest_by_name.entry(&task.name).or_insert(task);
        if newest.state_since_ms < task.state_since_ms {
            *newest = task;
        }
    }
    let mut tasks: Vec<&Task> = newest_by_name.into_values().collect();
    tasks.sort_by_key(|task| (std::cmp::Reverse(task.state_since_ms), &task.id));
    tasks.into_iter().take(FAILURES_MAX).map(|task| task.id.clone()).collect()
}

fn start_stream(model: &mut Model, subject: Subject) {
    let request_id = model.new_request_id();
    let request = logs_request(&subject, Start::Tail);
    model.logs = Some(Box::new(Logs::new(subject, request_id)));
    model.request_rebuild(Rebuild::Rows);
    model.effects.push(Effect::ReadLogs(request_id, request));
}

/// Builds the request for a log stream. For failed tasks, `start` is ignored and we ask for a few last lines.
fn logs_request(subject: &Subject, start: Start) -> LogsRequest {
    let reference = match subject {
        Subject::Failures(task_ids) => {
            return LogsRequest { references: task_ids.clone(), tail: Some(FAILURE_TAIL_LINES), ..Default::default() };
        }
        Subject::Screen(ScreenId::Logs { task: Some(task), .. }) => task.clone(),
        Subject::Screen(ScreenId::Logs { service, .. }) => service.clone(),
        // Only the Logs screen is ever a subject.
        Subject::Screen(_) => String::new(),
    };
    // `ends` asks for an extra line after the last one of each ended task, which says how it ended.
    let request = LogsRequest { references: vec![reference], follow: true, ends: true, ..Default::default() };
    match start {
        Start::Tail => LogsRequest { tail: Some(TAIL_LINES), ..request },
        Start::AfterMs(time_ms) => LogsRequest { since_ms: time_ms.saturating_add(1), ..request },
    }
}

/// Continues an interrupted stream after its last line, once the console is connected again.
pub fn resume_stream(model: &mut Model) {
    let request_id = model.new_request_id();
    let Some(logs) = &mut model.logs else { return };
    if !matches!(logs.stream, Stream::Broken(_)) {
        return;
    }
    logs.request_id = request_id;
    logs.stream = Stream::Open;
    let request = match logs.newest_ms() {
        // No line has arrived yet, so start like a new stream.
        0 => logs_request(&logs.subject, Start::Tail),
        newest_ms => logs_request(&logs.subject, Start::AfterMs(newest_ms)),
    };
    model.effects.push(Effect::ReadLogs(request_id, request));
}

/// Stores the new lines of a stream, unless that stream has been replaced.
pub fn append(model: &mut Model, request_id: RequestId, lines: Vec<LogLine>) {
    if let Some(logs) = &mut model.logs
        && logs.request_id == request_id
    {
        logs.append(lines);
        // This flag has the rows rebuilt for a later frame, so that many batches of lines share one rebuild.
        model.cluster_changed = true;
        model.request_frame(Dirty::Background);
    }
}

pub fn on_stream_ended(model: &mut Model, request_id: RequestId, result: Result<(), CallError>) {
    if let Some(logs) = &mut model.logs
        && logs.request_id == request_id
    {
        logs.stream = match result {
            Ok(()) => Stream::Ended,
            Err(error) => Stream::Broken(feed::error_with_hint(&error)),
        };
        model.request_frame(Dirty::Background);
    }
}

/// Pauses or resumes the automatic scrolling to new log lines.
pub fn toggle_hold(model: &mut Model) {
    if let Some(logs) = &mut model.logs {
        logs.set_held(!logs.is_held());
        model.request_rebuild(Rebuild::Rows);
    }
}

/// Pauses the automatic scrolling of the logs when the user scrolls up, and resumes it when the user jumps to the end.
pub fn hold_or_follow(model: &mut Model, action: Action) {
    let Some(logs) = &mut model.logs else { return };
    let is_logs_screen = matches!(logs.subject, Subject::Screen(_));
    if !is_logs_screen {
        return;
    }
    match action {
        Action::Up | Action::PageUp | Action::Top if !logs.is_held() => logs.set_held(true),
        Action::Bottom if logs.is_held() => logs.set_held(false),
        _ => return,
    }
    model.request_rebuild(Rebuild::Rows);
}

/// Turns the wrapping of long lines on or off, and scrolls back to their start.
pub fn toggle_wrapping(model: &mut Model) {
    let Some(logs) = &mut model.logs else { return };
    logs.wraps = !logs.wraps;
    logs.scrolled_columns = 0;
}

/// Scrolls long lines sideways. Scrolling to the right turns their wrapping off.
pub fn scroll_sideways(model: &mut Model, to_right: bool) {
    let Some(logs) = &mut model.logs else { return };
    if to_right {
        logs.wraps = false;
        logs.scrolled_columns += SCROLL_COLUMNS;
    } else {
        logs.scrolled_columns = logs.scrolled_columns.saturating_sub(SCROLL_COLUMNS);
    }
}

pub fn set_search(model: &mut Model, text: &str) {
    if let Some(logs) = &mut model.logs {
        logs.set_search(text);
    }
}

/// Selects the next log line that matches the search, wrapping around at the ends. This pauses the automatic scrolling,
/// so that the line stays in view.
pub fn select_next_hit(model: &mut Model, direction: Direction) {
    let position = model.list(ListId::Logs).and_then(List::position).unwrap_or(0);
    let Some(logs) = &mut model.logs else { return };
    let selected_line = logs.line_numbers().start + u64::try_from(position).unwrap_or(0);
    let hits = logs.hits();
    let (Some(oldest_hit), Some(newest_hit)) = (hits.first(), hits.last()) else {
        let text = if logs.search().is_empty() { "/ searches the logs" } else { "no line contains this text" };
        return model.show_message(Level::Info, text);
    };
    let next_hit = match direction {
        Direction::Older => hits.iter().rfind(|hit| **hit < selected_line).unwrap_or(newest_hit),
        Direction::Newer => hits.iter().find(|hit| **hit > selected_line).unwrap_or(oldest_hit),
    };

    if !logs.is_held() {
        logs.set_held(true);
        model.request_rebuild(Rebuild::Rows);
        rebuild_rows(model);
    }
    // The key of a row is its line number.
    model.list_mut(ListId::Logs).select(&next_hit.to_string());
}

/// Opens the logs of the selected task, or else of the selected service.
pub fn open(model: &mut Model) {
    let screen = if let Some(task) = selection::current(model).task {
        ScreenId::Logs { service: task.service_id.clone(), task: Some(task.id.clone()) }
    } else if let Some(service) = selection::service_with_logs(model, &selection::current(model)) {
        ScreenId::Logs { service: service.id.clone(), task: None }
    } else {
        return model
            .show_message(Level::Info, "select a task or a service first: use the arrow keys on the map, or press 5");
    };
    super::navigation::show(model, screen);
}
