//! Draws the output of tasks: the time and the task of every line, and as much of its text as fits. Rotations of its
//! secrets stand between the lines. While the user reads older lines, the view is held and new lines are collected.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use unicode_width::UnicodeWidthChar;
use wardroom_api::v1::RotationPhase;
use wardroom_view::{format, time};

use super::Canvas;
use super::parts::layout::{flow, subject};
use super::parts::list;
use crate::model::geometry::NO_ROW;
use crate::model::logs::{Line, LoggedTask, Logs, Stream, Subject};
use crate::model::{List, ListId, Model, ScreenId};
use crate::theme::{Tone, symbol};
use crate::widgets::{
    SafeText, Text, accent, bad, below, dim, good, line as rule, plain, styled, to_u16, warning, wrap,
};

/// The width of a time, and of the longest name of a task beside a line.
const TIME: u16 = 8;
const NAME_MAX: usize = 12;
const TASKS: [Tone; 4] = [Tone::FirstTask, Tone::SecondTask, Tone::ThirdTask, Tone::FourthTask];
/// Words at the beginning of a line that say how bad it is.
const LEVELS: [(&str, Tone); 6] = [
    ("FATAL", Tone::Bad),
    ("PANIC", Tone::Bad),
    ("CRITICAL", Tone::Bad),
    ("ERROR", Tone::Bad),
    ("WARNING", Tone::Warning),
    ("WARN", Tone::Warning),
];

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let ScreenId::Logs { service, task } = model.screen() else { return };
    let service = model.cluster.services.get(service).map_or("a removed service", format::service_name);
    let task = task.as_ref().and_then(|id| model.cluster.tasks.get(id));
    let name = task.map_or_else(|| service.to_owned(), |task| format::with_hostnames(&model.cluster, &task.name));
    let logs = model.logs.as_deref().filter(|logs| matches!(logs.about, Subject::Screen(_)));
    // One task needs no legend.
    let (facts, tasks) = match logs.map_or(&[][..], |logs| &logs.tasks) {
        [only] => (dim("logs of ") + about_task(model, only), Vec::new()),
        tasks => (dim("logs"), tasks.iter().enumerate().map(|(at, task)| mark(at) + about_task(model, task)).collect()),
    };
    let area = subject(canvas, area, "Services", &name, facts);
    let Some(logs) = logs else {
        canvas.section(area, "Logs", dim("opening"), true);
        return;
    };
    let head = Rect { height: if area.height > 22 { 3 } else { 1 }.min(area.height), ..area };
    let used = if tasks.is_empty() { 0 } else { flow(canvas, head, tasks) };
    let area = below(area, if area.height > 22 && used > 0 { used + 1 } else { used });
    let list = model.list(ListId::Logs).filter(|list| !list.keys.is_empty());
    if let (None, Stream::Broken(reason)) = (list, &logs.stream) {
        let inner = canvas.section(area, "Logs", bad("cannot be read"), true);
        canvas.lines(inner, wrap(reason, usize::from(inner.width.saturating_sub(2))).into_iter().map(bad));
        return;
    }
    let inner = canvas.section(area, "Logs", note(logs, list), true);
    match list {
        Some(list) => lines(canvas, inner, model, logs, list),
        None => canvas.lines(inner, [dim("no output yet")]),
    }
}

/// The colour of the task at this place.
fn mark(place: usize) -> Text {
    styled(symbol::FOCUS.to_string(), TASKS[place % TASKS.len()])
}

/// The name of a task and its worker, and how it has ended.
fn about_task(model: &Model, task: &LoggedTask) -> Text {
    let view = &model.cluster;
    let worker = if task.node_id.is_empty() { "" } else { view.hostname(&task.node_id) };
    let ended = task.ended.as_ref().map(|how| dim(format!(" {} {how}", symbol::NOTHING)));
    plain(format::with_hostnames(view, &task.name)) + dim(format!(" {worker}")) + ended.unwrap_or_default()
}

fn note(logs: &Logs, list: Option<&List>) -> Text {
    let state = match &logs.stream {
        Stream::Broken(reason) => bad(format!("interrupted: {reason}")),
        Stream::Over => dim("end of the logs"),
        Stream::Open if logs.is_held() => {
            warning(format!("paused; {} unseen; space resumes", format::count(logs.unseen(), "line")))
        }
        Stream::Open => good("live"),
    };
    if logs.search().is_empty() {
        return state;
    }
    let hits = logs.hits();
    let selected: Option<u64> = list.and_then(|list| list.selected.as_ref()?.parse().ok());
    let at = hits.iter().position(|hit| Some(*hit) == selected);
    let count = at
        .map_or_else(|| format::count(hits.len(), "matching line"), |at| format!("match {} of {}", at + 1, hits.len()));
    styled(format!("/{}", logs.search()), Tone::Hit) + dim(format!("  {count}   ")) + state
}

/// A step of a rotation, which stands between the lines of output.
struct Milestone {
    at_ms: i64,
    text: Text,
}

/// When the rotations of the service's secrets have started, and when they have failed. Oldest first.
fn milestones(model: &Model) -> Vec<Milestone> {
    let view = &model.cluster;
    let ScreenId::Logs { service, .. } = model.screen() else { return Vec::new() };
    let grants = view.services.get(service).and_then(|it| it.spec.as_ref()).into_iter().flat_map(|spec| &spec.grants);
    let secret_ids: BTreeSet<&str> = grants.map(|grant| grant.secret_id.as_str()).collect();
    let mut found = Vec::new();
    for rotation in secret_ids.into_iter().flat_map(|id| view.rotations.of(id)) {
        if rotation.services.iter().all(|part| part.service_id != *service) {
            continue;
        }
        let name = &rotation.secret_name;
        let started = accent(format!("{} rotation of {name} to v{} started", symbol::RENEWED, rotation.to));
        found.push(Milestone { at_ms: rotation.started_at_ms, text: started });
        let failure = match rotation.phase() {
            RotationPhase::RolledBack => format!("{name} rolled back to v{}", rotation.from),
            RotationPhase::Failed => format!("rotation of {name} failed"),
            _ => continue,
        };
        found.push(Milestone { at_ms: rotation.finished_at_ms, text: bad(format!("{} {failure}", symbol::BAD)) });
    }
    found.sort_by_key(|milestone| milestone.at_ms);
    found
}

/// The milestones between a line and the next one.
fn milestones_after<'a>(all: &'a [Milestone], logs: &Logs, key: &str) -> &'a [Milestone] {
    let Ok(number) = key.parse::<u64>() else { return &[] };
    let Some(line) = logs.get(number) else { return &[] };
    let until_ms = match logs.get(number + 1) {
        Some(next) => next.at_ms,
        // Lines that are not shown yet may come before them.
        None if logs.is_held() => return &[],
        None => i64::MAX,
    };
    let first = all.partition_point(|milestone| milestone.at_ms < line.at_ms);
    let end = all.partition_point(|milestone| milestone.at_ms < until_ms);
    all.get(first..end).unwrap_or_default()
}

/// Draws as many lines as fit. The selected line is always shown.
fn lines(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs, list: &List) {
    // The part that differs from the others of the service: `3` for `web.3`.
    let short = |task: &LoggedTask| {
        let part = task.name.rsplit_once('.').map_or(task.name.as_str(), |(_, part)| part);
        SafeText::new(model.cluster.hostname(part)).cut(NAME_MAX)
    };
    let names: Vec<SafeText> = logs.tasks.iter().map(short).collect();
    let widest = names.iter().map(SafeText::width).max().unwrap_or(0);
    let name_width = to_u16(widest);
    let tells_tasks_apart = names.len() > 1;
    let text_x = area.x + 1 + TIME + 2 + if tells_tasks_apart { name_width + 2 } else { 0 };
    let width = usize::from(area.right().saturating_sub(text_x + 1));
    let line = |key: &String| logs.get(key.parse().ok()?);
    let parts = |key: &String| {
        let text = line(key).map_or("", |line| line.text.as_str());
        if logs.wraps { broken(text, width) } else { vec![scrolled(text, logs.shift)] }
    };
    let milestones = milestones(model);
    let room = usize::from(area.height);
    let at = list.position().unwrap_or(0);
    let mut from = canvas.geometry.viewport(ListId::Logs, list).scroll_to(Some(at), list.keys.len(), room);
    let mut needed = 0;
    for row in (from..=at).rev() {
        needed += parts(&list.keys[row]).len() + milestones_after(&milestones, logs, &list.keys[row]).len();
        if needed > room {
            from = (row + 1).min(at);
            break;
        }
    }
    let mut shown = Vec::new();
    for (row, key) in list.keys.iter().enumerate().skip(from) {
        if shown.len() >= room {
            break;
        }
        let Some(line) = line(key) else { continue };
        for (number, part) in parts(key).into_iter().enumerate() {
            let y = area.y + to_u16(shown.len());
            if y >= area.bottom() {
                break;
            }
            shown.push(row);
            if number == 0 {
                canvas.text((area.x + 1, y), TIME, dim(time::clock(line.at_ms)));
            }
            let place = logs.place_of(&line.task);
            if tells_tasks_apart && !line.task.is_empty() {
                canvas.text((area.x + TIME + 3, y), 1, mark(place));
                let name = names.get(place).filter(|_| number == 0);
                canvas.text((area.x + TIME + 4, y), name_width, name.cloned().map_or_else(Text::default, dim));
            }
            let before = if line.lost && number == 0 { warning("(earlier lines were lost) ") } else { Text::default() };
            let text = if line.ended {
                let name = format::with_hostnames(&model.cluster, &line.task);
                ruled(dim(SafeText::prose(&format!("{name} stopped: {part}"))), width)
            } else {
                levels(part).marked(logs.search())
            };
            canvas.text((text_x, y), to_u16(width), before + text);
        }
        for milestone in milestones_after(&milestones, logs, key).iter().take(room - shown.len()) {
            let text = dim(time::clock(milestone.at_ms)) + "  ".into();
            let width = usize::from(area.width.saturating_sub(TIME + 4));
            canvas.lines(below(area, to_u16(shown.len())), [text + ruled(milestone.text.clone(), width)]);
            shown.push(NO_ROW);
        }
    }
    canvas.geometry.viewport(ListId::Logs, list).set_lines(area, shown);
    list::select(canvas, area, ListId::Logs, list, true);
}

/// A rule across the output with a message that no task has written.
fn ruled(message: Text, width: usize) -> Text {
    let dashes = |length: usize| rule(std::iter::repeat_n(symbol::RULE, length).collect::<String>());
    let rest = width.saturating_sub(message.width() + 4);
    dashes(2) + " ".into() + message + " ".into() + dashes(rest)
}

/// Marks the word that says how bad a line is. Accents on letters are drawn, because the output of programs is not a
/// name that could be mistaken for another.
fn levels(text: &str) -> Text {
    let found = LEVELS.iter().filter_map(|(word, tone)| Some((text.find(word)?, word.len(), *tone)));
    match found.min_by_key(|(at, length, _)| (*at, std::cmp::Reverse(*length))) {
        Some((at, length, tone)) => {
            let (before, rest) = text.split_at(at);
            let (word, after) = rest.split_at(length);
            plain(SafeText::prose(before)) + styled(word, tone) + plain(SafeText::prose(after))
        }
        None => plain(SafeText::prose(text)),
    }
}

/// The text without its first columns.
fn scrolled(text: &str, shift: usize) -> &str {
    let mut used = 0;
    let start = text.char_indices().find(|(_, character)| {
        let is_start = used >= shift;
        used += character.width().unwrap_or(0);
        is_start
    });
    if shift == 0 { text } else { start.map_or("", |(at, _)| &text[at..]) }
}

/// Breaks a text into parts of at most `width` columns: after a space if there is one near the end.
fn broken(text: &str, width: usize) -> Vec<&str> {
    let width = width.max(8);
    let mut parts = Vec::new();
    let mut rest = text;
    loop {
        let mut used = 0;
        let end = rest.char_indices().find(|(_, character)| {
            used += character.width().unwrap_or(0);
            used > width
        });
        let Some((end, _)) = end else {
            parts.push(rest);
            return parts;
        };
        let space = rest[..end].rfind(' ').map(|at| at + 1).filter(|at| *at > end * 2 / 3);
        let (part, after) = rest.split_at(space.unwrap_or(end));
        parts.push(part);
        rest = after;
    }
}

/// Draws the last lines of the service's failed tasks, if they are known.
pub fn last_lines(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some((logs, failed)) = failures(model) else { return };
    // A title without a line would say nothing.
    if area.height < 2 {
        return;
    }
    let names = logs.tasks.iter().map(|task| format::with_hostnames(&model.cluster, &task.name));
    let names: Vec<String> = names.collect();
    let title = match names.as_slice() {
        [one] => format!("Last output of {one}"),
        _ => format!("Last output of {}", format::count(failed, "failed task")),
    };
    let inner = canvas.section(area, title, Text::default(), false);
    let numbers = logs.numbers().rev().take(usize::from(inner.height));
    let shown: Vec<&Line> = numbers.filter_map(|number| logs.get(number)).collect();
    for (y, line) in (inner.y..inner.bottom()).zip(shown.into_iter().rev()) {
        let place = logs.place_of(&line.task);
        let name = if names.len() > 1 { names.get(place).map_or("", String::as_str) } else { "" };
        let text =
            dim(time::clock(line.at_ms)) + "  ".into() + mark(place) + dim(name) + " ".into() + levels(&line.text);
        canvas.text((inner.x + 1, y), inner.width.saturating_sub(2), text);
    }
}

fn failures(model: &Model) -> Option<(&Logs, usize)> {
    let logs = model.logs.as_deref()?;
    match &logs.about {
        Subject::Failures(tasks) if !logs.tasks.is_empty() => Some((logs, tasks.len())),
        _ => None,
    }
}

/// The height that the last lines of failed tasks need; 0 if there are none.
pub fn last_lines_height(model: &Model) -> u16 {
    failures(model).map_or(0, |(logs, _)| to_u16(logs.numbers().count()).saturating_add(1).min(12))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_broken_between_words_or_scrolled() {
        assert_eq!(broken("one two three four", 10), ["one two ", "three four"]);
        assert_eq!(broken("aaaaaaaaaaaa", 8), ["aaaaaaaa", "aaaa"]);
        assert_eq!(broken("", 8), [""]);
        assert_eq!((scrolled("abcdef", 2), scrolled("ab", 20), scrolled("鍵鍵a", 2)), ("cdef", "", "鍵a"));
    }
}
