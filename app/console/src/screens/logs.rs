//! Draws the output of tasks: the time and the task of every line, and as much of its text as fits. Rotations of the
//! service's secrets are shown between the lines. While the user reads older lines, the view does not scroll.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use unicode_width::UnicodeWidthChar;
use wardroom_api::v1::RotationPhase;
use wardroom_view::{format, time};

use super::Canvas;
use super::parts::layout::{
    COLUMN_GAP, MARGIN, TITLE_HEIGHT, blank_line_if, content_width, draw_flowing, first_lines, width_from, wrap_width,
};
use super::parts::list;
use super::parts::page::{draw_page_title, is_spacious_page};
use super::parts::text::{horizontal_rule, wrap_styled};
use crate::model::geometry::NO_ROW;
use crate::model::logs::{Line, LoggedTask, Logs, Stream, Subject};
use crate::model::{List, ListId, Model, ScreenId};
use crate::theme::{Tone, symbol};
use crate::widgets::{SafeText, Text, accent, bad, below, dim, good, plain, styled, to_u16, warning};

/// The width of a timestamp, such as `12:04:11`.
const TIME_WIDTH: u16 = 8;
/// The width of the coloured bar in front of a log line, whose colour shows which task printed the line.
const TASK_MARKER_WIDTH: u16 = 1;
/// The maximum width of the task name in front of each log line.
const MAX_NAME_WIDTH: usize = 12;
/// The maximum height of the legend that shows the colour of each task. On a small screen, the legend has only one
/// line.
const MAX_LEGEND_HEIGHT: u16 = 3;
/// Lines are never wrapped at fewer columns than this.
const MIN_WRAP_WIDTH: usize = 8;
/// The maximum height of the section with the last output of failed tasks.
const MAX_FAILURE_OUTPUT_HEIGHT: u16 = 12;
const TASK_TONES: [Tone; 4] = [Tone::FirstSeries, Tone::SecondSeries, Tone::ThirdSeries, Tone::FourthSeries];
/// The log levels that are highlighted in the output of programs.
const LOG_LEVELS: [(&str, Tone); 6] = [
    ("FATAL", Tone::Bad),
    ("PANIC", Tone::Bad),
    ("CRITICAL", Tone::Bad),
    ("ERROR", Tone::Bad),
    ("WARNING", Tone::Warning),
    ("WARN", Tone::Warning),
];

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let ScreenId::Logs { service, task } = model.screen() else { return };
    let name = page_name(model, service, task.as_ref());
    // The open log stream may instead be one that reads the last output of failed tasks for another screen.
    let logs = match model.logs.as_deref() {
        Some(logs) if matches!(logs.subject, Subject::Screen(_)) => logs,
        _ => {
            let area = draw_page_title(canvas, area, "Services", &name, dim("logs"));
            canvas.focused_section(area, "Logs", dim("opening"));
            return;
        }
    };

    // A single task is described in the title. Several tasks get a legend with their colours.
    let summary = match logs.tasks.as_slice() {
        [only_task] => dim("logs of ") + task_description(model, only_task),
        _ => dim("logs"),
    };
    let mut area = draw_page_title(canvas, area, "Services", &name, summary);
    if logs.tasks.len() > 1 {
        area = draw_legend(canvas, area, model, &logs.tasks);
    }

    if let Some(list) = model.list(ListId::Logs)
        && !list.keys.is_empty()
    {
        let inner = canvas.focused_section(area, "Logs", status_note(logs, list.selected.as_deref()));
        Output::new(inner, model, logs, list).draw(canvas);
    } else if let Stream::Broken(reason) = &logs.stream {
        let inner = canvas.focused_section(area, "Logs", bad("cannot be read"));
        canvas.lines(inner, wrap_styled(reason, wrap_width(inner), Tone::Bad));
    } else {
        let inner = canvas.focused_section(area, "Logs", status_note(logs, None));
        canvas.lines(inner, [dim("no output yet")]);
    }
}

/// Returns the name for the page's title. That is the task's name if the page shows the logs of one task that still
/// exists, and otherwise the service's name.
fn page_name(model: &Model, service_id: &str, task_id: Option<&String>) -> String {
    if let Some(task) = task_id.and_then(|id| model.cluster.tasks.get(id)) {
        format::with_hostnames(&model.cluster, &task.name)
    } else if let Some(service) = model.cluster.services.get(service_id) {
        format::service_name(service).to_owned()
    } else {
        "a removed service".to_owned()
    }
}

/// Draws the legend that shows which colour stands for which task. Returns the area below.
fn draw_legend(canvas: &mut Canvas<'_>, area: Rect, model: &Model, tasks: &[LoggedTask]) -> Rect {
    let is_spacious = is_spacious_page(area);
    let legend_area = first_lines(area, if is_spacious { MAX_LEGEND_HEIGHT } else { 1 });
    let items = tasks.iter().enumerate().map(|(index, task)| task_marker(index) + task_description(model, task));
    let used_height = draw_flowing(canvas, legend_area, items);
    below(area, used_height + blank_line_if(is_spacious))
}

/// A bar in the colour of the task with this index.
fn task_marker(task_index: usize) -> Text {
    styled(symbol::FOCUS.to_string(), TASK_TONES[task_index % TASK_TONES.len()])
}

/// Returns the name of a task and of its worker. If the task has exited, the reason follows.
fn task_description(model: &Model, task: &LoggedTask) -> Text {
    let view = &model.cluster;
    let worker = if task.node_id.is_empty() { "" } else { view.hostname(&task.node_id) };
    let description = plain(format::with_hostnames(view, &task.name)) + dim(format!(" {worker}"));
    match &task.exit_note {
        Some(exit_reason) => description + dim(format!(" {} {exit_reason}", symbol::NOTHING)),
        None => description,
    }
}

/// Returns the note for the heading of the logs. It says whether they are live, paused or interrupted. During a search,
/// it also shows the search text and the number of matches.
fn status_note(logs: &Logs, selected_key: Option<&str>) -> Text {
    let state = match &logs.stream {
        Stream::Broken(reason) => bad(format!("interrupted: {reason}")),
        Stream::Ended => dim("end of the logs"),
        Stream::Open if logs.is_held() => {
            warning(format!("paused; {} unseen; space resumes", format::count(logs.unseen_count(), "line")))
        }
        Stream::Open => good("live"),
    };
    if logs.search().is_empty() {
        return state;
    }

    let matching_lines = logs.hits();
    let selected_line: Option<u64> = selected_key.and_then(|key| key.parse().ok());
    let count = match matching_lines.iter().position(|number| Some(*number) == selected_line) {
        Some(index) => format!("match {} of {}", index + 1, matching_lines.len()),
        None => format::count(matching_lines.len(), "matching line"),
    };
    styled(format!("/{}", logs.search()), Tone::Hit) + dim(format!("  {count}   ")) + state
}

/// An event that is shown between a service's log lines: the start or the failure of a rotation of one of its secrets.
struct RotationEvent {
    at_ms: i64,
    text: Text,
}

/// Returns the starts and failures of all rotations that have affected the service whose logs are shown, oldest first.
fn rotation_events(model: &Model) -> Vec<RotationEvent> {
    let view = &model.cluster;
    let ScreenId::Logs { service: service_id, .. } = model.screen() else { return Vec::new() };
    let Some(spec) = view.services.get(service_id).and_then(|service| service.spec.as_ref()) else { return Vec::new() };
    let secret_ids: BTreeSet<&str> = spec.grants.iter().map(|grant| grant.secret_id.as_str()).collect();

    let mut events = Vec::new();
    for rotation in secret_ids.into_iter().flat_map(|id| view.rotations.owned_by(id)) {
        if rotation.services.iter().all(|service| service.service_id != *service_id) {
            continue;
        }
        let name = &rotation.secret_name;
        let start = accent(format!("{} rotation of {name} to v{} started", symbol::RENEWED, rotation.to));
        events.push(RotationEvent { at_ms: rotation.started_at_ms, text: start });
        let failure = match rotation.phase() {
            RotationPhase::RolledBack => format!("{name} rolled back to v{}", rotation.from),
            RotationPhase::Failed => format!("rotation of {name} failed"),
            _ => continue,
        };
        events.push(RotationEvent { at_ms: rotation.finished_at_ms, text: bad(format!("{} {failure}", symbol::BAD)) });
    }
    events.sort_by_key(|event| event.at_ms);
    events
}

/// The layout of the scrollable output. Each row of `list` is one log line, and its key is the number of that line.
struct Output<'a> {
    area: Rect,
    model: &'a Model,
    logs: &'a Logs,
    list: &'a List,
    rotation_events: Vec<RotationEvent>,
    /// The short name of each task, in the order of `logs.tasks`.
    task_names: Vec<SafeText>,
    name_width: u16,
    /// The column at which the text of each line starts.
    text_x: u16,
}

impl<'a> Output<'a> {
    fn new(area: Rect, model: &'a Model, logs: &'a Logs, list: &'a List) -> Self {
        let task_names: Vec<SafeText> = logs.tasks.iter().map(|task| short_task_name(model, task)).collect();
        let name_width = to_u16(task_names.iter().map(SafeText::width).max().unwrap_or(0));
        let mut text_x = x_after_time(area);
        if task_names.len() > 1 {
            text_x += TASK_MARKER_WIDTH + name_width + MARGIN;
        }
        Self { area, model, logs, list, rotation_events: rotation_events(model), task_names, name_width, text_x }
    }

    /// Draws as many lines as fit. The selected line is always among them.
    fn draw(&self, canvas: &mut Canvas<'_>) {
        let height = usize::from(self.area.height);
        let first_row = self.scroll_to_selection(canvas);
        // This has an entry for each screen line that is drawn, so its length is the height used so far.
        let mut row_of_line = Vec::new();
        for (row, key) in self.list.keys.iter().enumerate().skip(first_row) {
            if row_of_line.len() >= height {
                break;
            }
            let Some(line) = self.line(key) else { continue };
            for (index, part) in self.text_parts(key).into_iter().take(height - row_of_line.len()).enumerate() {
                let y = self.area.y + to_u16(row_of_line.len());
                let is_first_part = index == 0;
                self.draw_part(canvas, y, line, part, is_first_part);
                row_of_line.push(row);
            }
            for event in self.rotation_events_after(key).iter().take(height - row_of_line.len()) {
                draw_rotation_event(canvas, below(self.area, to_u16(row_of_line.len())), event);
                row_of_line.push(NO_ROW);
            }
        }
        canvas.geometry.viewport(ListId::Logs, self.list).set_lines(self.area, row_of_line);
        list::highlight_selected(canvas, self.area, ListId::Logs, self.list);
    }

    /// Scrolls so that the selected log line is visible, and returns the index of the first log line to draw.
    ///
    /// The viewport assumes that each log line takes one screen line. Wrapped lines and rotation events take more, so
    /// this may have to scroll further than the viewport does.
    fn scroll_to_selection(&self, canvas: &mut Canvas<'_>) -> usize {
        let height = usize::from(self.area.height);
        let selected_row = self.list.position().unwrap_or(0);
        let viewport = canvas.geometry.viewport(ListId::Logs, self.list);
        let first_row = viewport.scroll_to(Some(selected_row), self.list.keys.len(), height);

        // Go upwards from the selected row, and start below the first row that no longer fits.
        let mut needed_height = 0;
        for row in (first_row..=selected_row).rev() {
            let key = &self.list.keys[row];
            needed_height += self.text_parts(key).len() + self.rotation_events_after(key).len();
            if needed_height > height {
                return (row + 1).min(selected_row);
            }
        }
        first_row
    }

    fn line(&self, key: &str) -> Option<&'a Line> {
        self.logs.get(key.parse().ok()?)
    }

    /// Returns the text of a log line, split into one part for each screen line that it takes up.
    fn text_parts(&self, key: &str) -> Vec<&'a str> {
        let text = self.line(key).map_or_default(|line| line.text.as_str());
        if self.logs.wraps {
            wrap_line(text, width_from(self.area, self.text_x).into())
        } else {
            vec![skip_columns(text, self.logs.scrolled_columns)]
        }
    }

    /// Returns the rotation events that happened between the log line with this key and the next log line.
    fn rotation_events_after(&self, key: &str) -> &[RotationEvent] {
        let Ok(number) = key.parse::<u64>() else { return &[] };
        let Some(line) = self.logs.get(number) else { return &[] };
        let until_ms = match self.logs.get(number + 1) {
            Some(next_line) => next_line.at_ms,
            // This is the last line shown. But while the view is paused, newer lines are held back, and they may be
            // older than some of the events. So show no events yet.
            None if self.logs.is_held() => return &[],
            None => i64::MAX,
        };
        let start = self.rotation_events.partition_point(|event| event.at_ms < line.at_ms);
        let end = self.rotation_events.partition_point(|event| event.at_ms < until_ms);
        self.rotation_events.get(start..end).unwrap_or_default()
    }

    /// Draws one screen line of a log line, which may be wrapped over several. Only the first has the time and the name
    /// of the task.
    fn draw_part(&self, canvas: &mut Canvas<'_>, y: u16, line: &Line, part: &str, is_first_part: bool) {
        if is_first_part {
            canvas.text((self.area.x + MARGIN, y), TIME_WIDTH, dim(time::clock(line.at_ms)));
        }
        if self.task_names.len() > 1 && !line.task.is_empty() {
            let task_index = self.logs.task_index(&line.task);
            let marker_x = x_after_time(self.area);
            canvas.text((marker_x, y), TASK_MARKER_WIDTH, task_marker(task_index));
            if is_first_part && let Some(name) = self.task_names.get(task_index) {
                canvas.text((marker_x + TASK_MARKER_WIDTH, y), self.name_width, dim(name.clone()));
            }
        }

        let width = width_from(self.area, self.text_x);
        let prefix =
            if line.follows_gap && is_first_part { warning("(earlier lines were lost) ") } else { Text::default() };
        let text = if line.is_exit_note {
            let name = format::with_hostnames(&self.model.cluster, &line.task);
            message_on_rule(dim(SafeText::prose(&format!("{name} stopped: {part}"))), width.into())
        } else {
            highlight_log_level(part).highlight_matches(self.logs.search())
        };
        canvas.text((self.text_x, y), width, prefix + text);
    }
}

/// The first column after the timestamp and the gap that follows it.
fn x_after_time(area: Rect) -> u16 {
    area.x + MARGIN + TIME_WIDTH + COLUMN_GAP
}

/// Returns the part of a task's name that sets it apart within its service. That is `3` for `web.3`, or the worker's
/// hostname if the service runs on every worker.
fn short_task_name(model: &Model, task: &LoggedTask) -> SafeText {
    let suffix = match task.name.rsplit_once('.') {
        Some((_, suffix)) => suffix,
        None => &task.name,
    };
    SafeText::new(model.cluster.hostname(suffix)).cut(MAX_NAME_WIDTH)
}

fn draw_rotation_event(canvas: &mut Canvas<'_>, area: Rect, event: &RotationEvent) {
    let timestamp = dim(time::clock(event.at_ms)) + "  ".into();
    let width = width_from(area, x_after_time(area));
    canvas.lines(area, [timestamp + message_on_rule(event.text.clone(), width.into())]);
}

/// Puts a message on a horizontal rule, which sets it apart from the output of the tasks.
fn message_on_rule(message: Text, width: usize) -> Text {
    const LEADING_RULE_WIDTH: usize = 2;

    let start = horizontal_rule(LEADING_RULE_WIDTH, Tone::Line) + " ".into() + message + " ".into();
    let remaining_width = width.saturating_sub(start.width());
    start + horizontal_rule(remaining_width, Tone::Line)
}

/// Colours the first log level in a line, such as `ERROR`.
///
/// The line is sanitized with `SafeText::prose`, which keeps combining accents. Names have those escaped so that one
/// name cannot pass for another, but that is no concern for a program's output.
fn highlight_log_level(text: &str) -> Text {
    let matches = LOG_LEVELS.iter().filter_map(|(level, tone)| Some((text.find(level)?, *level, *tone)));
    // At the same position, the longer level wins: `WARNING` rather than `WARN`.
    let first_match = matches.min_by_key(|(start, level, _)| (*start, std::cmp::Reverse(level.len())));
    let Some((start, level, tone)) = first_match else { return plain(SafeText::prose(text)) };
    let before = &text[..start];
    let after = &text[start + level.len()..];
    plain(SafeText::prose(before)) + styled(level, tone) + plain(SafeText::prose(after))
}

/// The text without the characters in its first `count` columns.
fn skip_columns(text: &str, count: usize) -> &str {
    let mut skipped_width = 0;
    for (offset, character) in text.char_indices() {
        if skipped_width >= count {
            return &text[offset..];
        }
        skipped_width += character.width().unwrap_or(0);
    }
    ""
}

/// Breaks a line into parts of at most `width` columns. It breaks after a space if there is one in the last third of
/// the part, and otherwise in the middle of a word.
fn wrap_line(text: &str, width: usize) -> Vec<&str> {
    let width = width.max(MIN_WRAP_WIDTH);
    let mut parts = Vec::new();
    let mut remainder = text;
    while let Some(limit) = first_offset_beyond(remainder, width) {
        let end = match remainder[..limit].rfind(' ') {
            Some(space) if space >= limit * 2 / 3 => space + 1,
            _ => limit,
        };
        parts.push(&remainder[..end]);
        remainder = &remainder[end..];
    }
    parts.push(remainder);
    parts
}

/// The byte offset of the first character that does not fit into `width` columns. `None` if the whole text fits.
fn first_offset_beyond(text: &str, width: usize) -> Option<usize> {
    let mut used_width = 0;
    for (offset, character) in text.char_indices() {
        used_width += character.width().unwrap_or(0);
        if used_width > width {
            return Some(offset);
        }
    }
    None
}

/// Draws the last output of the service's failed tasks, if it has been loaded.
pub fn draw_failure_output(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some((logs, failed_task_count)) = failure_logs(model) else { return };
    if area.height <= TITLE_HEIGHT {
        return;
    }
    let names: Vec<String> = logs.tasks.iter().map(|task| format::with_hostnames(&model.cluster, &task.name)).collect();
    let title = match names.as_slice() {
        [only_name] => format!("Last output of {only_name}"),
        _ => format!("Last output of {}", format::count(failed_task_count, "failed task")),
    };
    let inner = canvas.section(area, title, Text::default());

    let newest_numbers = logs.line_numbers().rev().take(inner.height.into());
    let newest_lines: Vec<&Line> = newest_numbers.filter_map(|number| logs.get(number)).collect();
    for (y, line) in (inner.y..inner.bottom()).zip(newest_lines.into_iter().rev()) {
        let task_index = logs.task_index(&line.task);
        let name = match names.get(task_index) {
            Some(name) if names.len() > 1 => name.as_str(),
            _ => "",
        };
        let prefix = dim(time::clock(line.at_ms)) + "  ".into() + task_marker(task_index) + dim(name) + " ".into();
        canvas.text((inner.x + MARGIN, y), content_width(inner), prefix + highlight_log_level(&line.text));
    }
}

/// The loaded output of failed tasks, and the number of those tasks. `None` if no such output has arrived.
fn failure_logs(model: &Model) -> Option<(&Logs, usize)> {
    let logs = model.logs.as_deref()?;
    match &logs.subject {
        Subject::Failures(task_ids) if !logs.tasks.is_empty() => Some((logs, task_ids.len())),
        _ => None,
    }
}

/// The height that [`draw_failure_output`] needs, or 0 if there is no output to draw.
pub fn failure_output_height(model: &Model) -> u16 {
    let Some((logs, _)) = failure_logs(model) else { return 0 };
    to_u16(logs.line_numbers().count()).saturating_add(TITLE_HEIGHT).min(MAX_FAILURE_OUTPUT_HEIGHT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_broken_between_words_or_scrolled() {
        assert_eq!(wrap_line("one two three four", 10), ["one two ", "three four"]);
        assert_eq!(wrap_line("aaaaaaaaaaaa", 8), ["aaaaaaaa", "aaaa"]);
        assert_eq!(wrap_line("", 8), [""]);
        assert_eq!((skip_columns("abcdef", 2), skip_columns("ab", 20), skip_columns("鍵鍵a", 2)), ("cdef", "", "鍵a"));
    }
}
