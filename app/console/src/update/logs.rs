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

/// The number of earlier lines that are requested for each task.
const TAIL: u32 = 500;
/// The last lines of a failed task.
const LAST_LINES: u32 = 4;
/// Only this many failed tasks, and only those of the last hour, are shown with their last lines.
const FAILURES_MAX: usize = 4;
const FAILURES_SHOWN_MS: i64 = 3_600_000;
/// How far an arrow key scrolls long lines.
const SIDEWAYS: usize = 20;

/// Starts, ends or replaces the stream, so that it belongs to the current screen.
pub fn sync_stream(model: &mut Model) {
    let wanted = match model.screen() {
        _ if model.lock.is_some() => None,
        screen @ ScreenId::Logs { .. } => Some(Subject::Screen(screen.clone())),
        _ => Some(failures(model)).filter(|failed| !failed.is_empty()).map(Subject::Failures),
    };
    match (&model.logs, wanted) {
        (None, None) => {}
        (Some(logs), Some(about)) if logs.about == about => {}
        (Some(_), None) => {
            model.logs = None;
            model.effects.push(Effect::StopLogs);
        }
        (_, Some(about)) => begin(model, about),
    }
}

/// The newest failed task of each name, of the service that the screen shows in full, or of those that a rotation
/// changes.
fn failures(model: &Model) -> Vec<String> {
    let wide = model.size.width >= WIDEST;
    let mut from_ms = model.now_ms.saturating_sub(FAILURES_SHOWN_MS).max(0);
    let mut to_ms = i64::MAX;
    let services: BTreeSet<&str> = match model.screen() {
        ScreenId::Service(id) => [id.as_str()].into(),
        ScreenId::Why { pairs, .. } => pairs.iter().map(|pair| pair.service_id.as_str()).collect(),
        ScreenId::Rotation(id) => {
            let Some(rotation) = model.cluster.rotations.get(id) else { return Vec::new() };
            from_ms = from_ms.max(rotation.started_at_ms);
            if rotation.finished_at_ms > 0 {
                to_ms = rotation.finished_at_ms;
            }
            rotation.services.iter().map(|part| part.service_id.as_str()).collect()
        }
        ScreenId::Services | ScreenId::Cluster | ScreenId::Tasks if wide => {
            let Some(service) = selection::service(model) else { return Vec::new() };
            [service.id.as_str()].into()
        }
        _ => return Vec::new(),
    };
    let mut newest: BTreeMap<&str, &Task> = BTreeMap::new();
    let failed = model.cluster.tasks.values().filter(|task| {
        matches!(task.state(), TaskState::Failed | TaskState::Rejected)
            && (from_ms..=to_ms).contains(&task.state_since_ms)
            && services.contains(task.service_id.as_str())
    });
    for task in failed {
        let kept = newest.entry(&task.name).or_insert(task);
        if kept.state_since_ms < task.state_since_ms {
            *kept = task;
        }
    }
    let mut newest: Vec<&Task> = newest.into_values().collect();
    newest.sort_by_key(|task| (std::cmp::Reverse(task.state_since_ms), &task.id));
    newest.into_iter().take(FAILURES_MAX).map(|task| task.id.clone()).collect()
}

fn begin(model: &mut Model, about: Subject) {
    let request_id = model.request_id();
    let request = request(&about, Some(TAIL), 0);
    model.logs = Some(Box::new(Logs::new(about, request_id)));
    model.needs(Rebuild::Rows);
    model.effects.push(Effect::ReadLogs(request_id, request));
}

fn request(about: &Subject, tail: Option<u32>, since_ms: i64) -> LogsRequest {
    let reference = match about {
        Subject::Failures(tasks) => {
            let tail = Some(LAST_LINES);
            return LogsRequest { references: tasks.clone(), tail, ..LogsRequest::default() };
        }
        Subject::Screen(ScreenId::Logs { task: Some(task), .. }) => task.clone(),
        Subject::Screen(ScreenId::Logs { service, .. }) => service.clone(),
        Subject::Screen(_) => String::new(),
    };
    LogsRequest { references: vec![reference], follow: true, tail, since_ms, ends: true }
}

/// Continues an interrupted stream after its last line, once the console is connected again.
pub fn reconnected(model: &mut Model) {
    let request_id = model.request_id();
    let Some(logs) = model.logs.as_mut().filter(|logs| matches!(logs.stream, Stream::Broken(_))) else { return };
    logs.request_id = request_id;
    logs.stream = Stream::Open;
    let since_ms = logs.newest_ms().saturating_add(1);
    let tail = (logs.newest_ms() == 0).then_some(TAIL);
    let request = request(&logs.about, tail, if tail.is_some() { 0 } else { since_ms });
    model.effects.push(Effect::ReadLogs(request_id, request));
}

fn reading(model: &mut Model, request_id: RequestId) -> Option<&mut Logs> {
    model.logs.as_deref_mut().filter(|logs| logs.request_id == request_id)
}

pub fn append(model: &mut Model, request_id: RequestId, lines: Vec<LogLine>) {
    if let Some(logs) = reading(model, request_id) {
        logs.append(lines);
        model.cluster_moved = true;
        model.wants_frame(Dirty::Background);
    }
}

pub fn ended(model: &mut Model, request_id: RequestId, how: Result<(), CallError>) {
    if let Some(logs) = reading(model, request_id) {
        logs.stream = match how {
            Ok(()) => Stream::Over,
            Err(error) => Stream::Broken(feed::error_with_hint(&error)),
        };
        model.wants_frame(Dirty::Background);
    }
}

pub fn hold(model: &mut Model) {
    if let Some(logs) = &mut model.logs {
        logs.hold(!logs.is_held());
        model.needs(Rebuild::Rows);
    }
}

/// Holds the view while the user reads older lines, and follows new lines again when the user goes to the end.
pub fn moved(model: &mut Model, action: Action) {
    let Some(logs) = model.logs.as_mut().filter(|logs| matches!(logs.about, Subject::Screen(_))) else { return };
    match action {
        Action::Up | Action::PageUp | Action::Top if !logs.is_held() => logs.hold(true),
        Action::Bottom if logs.is_held() => logs.hold(false),
        _ => return,
    }
    model.needs(Rebuild::Rows);
}

/// Scrolls or wraps long lines.
pub fn adjust_view(model: &mut Model, action: Action) {
    let Some(logs) = &mut model.logs else { return };
    match action {
        Action::Wrap => {
            logs.wraps = !logs.wraps;
            logs.shift = 0;
        }
        Action::Right => {
            logs.wraps = false;
            logs.shift += SIDEWAYS;
        }
        _ => logs.shift = logs.shift.saturating_sub(SIDEWAYS),
    }
}

pub fn find(model: &mut Model, text: &str) {
    if let Some(logs) = &mut model.logs {
        logs.find(text);
    }
}

/// Selects the next hit: an older line, or a newer one. After the last hit comes the first one.
pub fn next_hit(model: &mut Model, older: bool) {
    let at = model.list(ListId::Logs).and_then(List::position).unwrap_or(0);
    let Some(logs) = &mut model.logs else { return };
    let first = logs.numbers().start;
    let hits = logs.hits();
    let selected = first + u64::try_from(at).unwrap_or(0);
    let next = if older {
        hits.iter().rev().find(|hit| **hit < selected).or(hits.last())
    } else {
        hits.iter().find(|hit| **hit > selected).or(hits.first())
    };
    let Some(next) = next.copied() else {
        let text = if logs.search().is_empty() { "/ searches the logs" } else { "no line contains this text" };
        return model.show_message(Level::Info, text);
    };
    if !logs.is_held() {
        logs.hold(true);
        model.needs(Rebuild::Rows);
        rebuild_rows(model);
    }
    model.list_mut(ListId::Logs).select(&next.to_string());
}

/// Opens the output of the selected service or task.
pub fn open(model: &mut Model) {
    let task = selection::of(model).task.map(|task| (task.service_id.clone(), Some(task.id.clone())));
    let found = task.or_else(|| Some((selection::service(model)?.id.clone(), None)));
    match found {
        Some((service, task)) => super::navigation::show(model, ScreenId::Logs { service, task }),
        None => model.show_message(Level::Info, "no service or task is selected: screen 5 lists the services"),
    }
}
