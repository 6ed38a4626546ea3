//! Draws one worker as a box with its tasks and their files. The files of the selected secret are lit.

use ratatui::layout::Rect;
use wardroom_api::Word;
use wardroom_api::v1::{Availability, Node, NodeState, Reading, Task, TaskState};
use wardroom_spec::config_name::shown;
use wardroom_view::{format, members, secrets, time};

use super::DrawContext;
use crate::model::ListId;
use crate::model::map::Machine;
use crate::model::motion::{Motion, Progress};
use crate::rows::lists::cluster::files::{self, Distribution, File, FileState};
use crate::rows::lists::cluster::machines::{ShownTask, tasks_on};
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, SafeText, Text, accent, bad, dim, good, names, plain, strong, styled, to_u16, warning};

/// From this width on, a file has a line of its own, and from the next one also its path.
const FOR_FILES: u16 = 24;
/// From this width on, a task without the selected secret names its own secrets.
const FOR_OTHERS: u16 = 30;
const FOR_PATHS: u16 = 46;
/// The border and the last line.
const FRAME_LINES: u16 = 3;
const HEIGHT_MIN: u16 = 7;

/// The files that get a line of their own, if they fit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileLines {
    None,
    Lit,
    /// All files of the tasks that have the selected secret.
    OfHolders,
    All,
}

/// One line inside the box.
struct Line {
    left: Text,
    right: Text,
    tint: Option<Tint>,
    /// The index of the task that it names. `None` for one of its files.
    task: Option<usize>,
}

/// The height at which every file has a line.
pub fn wanted_height(draw_context: &DrawContext<'_>, node: &Node) -> u16 {
    let tasks = tasks_on(draw_context.model, &node.id, draw_context.distribution.as_ref());
    to_u16(lines_with_files(draw_context, &tasks)).saturating_add(FRAME_LINES).max(HEIGHT_MIN)
}

/// The most detail that fits into a card of this height.
pub fn fitting_files(draw_context: &DrawContext<'_>, node: &Node, height: u16) -> FileLines {
    let tasks = tasks_on(draw_context.model, &node.id, draw_context.distribution.as_ref());
    let lit = draw_context.distribution.as_ref().map_or(0, |distribution| distribution.on(&node.id).len());
    let holders = tasks.partition_point(|task| task.is_lit);
    let room = usize::from(height.saturating_sub(FRAME_LINES));
    if lines_with_files(draw_context, &tasks) <= room {
        FileLines::All
    } else if lines_with_files(draw_context, &tasks[..holders]) + tasks.len() - holders <= room {
        FileLines::OfHolders
    } else if tasks.len() + lit <= room {
        FileLines::Lit
    } else {
        FileLines::None
    }
}

fn lines_with_files(draw_context: &DrawContext<'_>, tasks: &[ShownTask<'_>]) -> usize {
    let files = |shown: &ShownTask<'_>| task_of(draw_context, shown).map_or(0, |task| task.files.len());
    tasks.iter().map(|shown| 1 + files(shown).max(usize::from(shown.is_lit))).sum()
}

fn task_of<'a>(draw_context: &DrawContext<'a>, shown: &ShownTask<'_>) -> Option<&'a Task> {
    draw_context.model.cluster.tasks.get(shown.id)
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, node: &Node, files: FileLines) {
    let is_cut = members::is_node_unreachable(&draw_context.model.cluster, node);
    let border = if is_cut {
        Border::Broken(Tone::Bad)
    } else {
        Border::Solid(if draw_context.is_lit(&node.id) { Tone::Accent } else { Tone::Line })
    };
    let (symbol, state) = status(node, is_cut);
    let inner = canvas.boxed(area, border, symbol + " ".into() + strong(&node.hostname), state);
    if draw_context.is_selected(Machine::Worker(&node.id)) {
        canvas.select(Rect { height: 1, ..area });
    }
    if inner.height == 0 {
        return;
    }
    let width = inner.width - 2;
    let room = Rect { height: inner.height - 1, ..inner };
    let mut tasks = tasks_on(draw_context.model, &node.id, draw_context.distribution.as_ref());
    let mut last_line = summary(draw_context, node, is_cut, width);
    let mut instead_of_tasks = dim("no tasks");
    let mut files = files;
    // A small card leaves out the tasks that do not have the selected secret.
    let is_small = !draw_context.is_roomy || tasks.len() > usize::from(room.height);
    // Whoever has entered the worker moves among all its tasks.
    let is_entered = draw_context.entered_worker() == Some(&node.id);
    if let Some(distribution) = &draw_context.distribution
        && is_small
        && !(is_entered || is_cut || tasks.is_empty())
    {
        tasks.retain(|task| task.is_lit || task_state(draw_context, task).is_some());
        instead_of_tasks = std::mem::replace(&mut last_line, other_files_on(draw_context, distribution, node));
        files = FileLines::None;
    }
    canvas.text((inner.x + 1, inner.bottom() - 1), width, last_line);
    if tasks.is_empty() {
        return canvas.lines(room, [instead_of_tasks]);
    }
    draw_tasks(canvas, room, draw_context, node, &tasks, files);
}

pub fn other_files_on(draw_context: &DrawContext<'_>, distribution: &Distribution<'_>, node: &Node) -> Text {
    let states = &draw_context.model.states;
    match states.files_of_node(&node.id).sum() - states.files_on(&distribution.secret.id, &node.id).sum() {
        0 => dim("no other files"),
        count => dim(format::count(count, "other file")),
    }
}

fn draw_tasks(
    canvas: &mut Canvas<'_>,
    room: Rect,
    draw_context: &DrawContext<'_>,
    node: &Node,
    tasks: &[ShownTask<'_>],
    files: FileLines,
) {
    let model = draw_context.model;
    let is_entered = draw_context.entered_worker() == Some(&node.id);
    let selected =
        model.selected(ListId::MachineTasks).filter(|_| is_entered && model.focused() == ListId::MachineTasks);
    let selected = selected.and_then(|id| tasks.iter().position(|task| task.id == id));
    let lines = lines(draw_context, node, tasks, room, selected, files);
    let is_cut = members::is_node_unreachable(&model.cluster, node);
    let mut rows = Vec::new();
    for (y, line) in (room.y..room.bottom()).zip(lines) {
        let width = room.width - 2;
        let from = canvas.right((room.x + 1, y), width, line.right);
        let left = from.saturating_sub(room.x + 2);
        canvas.text((room.x + 1, y), left, if line.task.is_some() { shortened(line.left, left) } else { line.left });
        let row = Rect { y, height: 1, ..room };
        // What an unreachable worker has is only what it said last.
        if let Some(tint) = line.tint.filter(|tint| !is_cut || *tint == Tint::Bad) {
            canvas.tint(row, tint);
        }
        if line.task.is_some() && line.task == selected {
            canvas.select(row);
        }
        rows.extend(line.task.or(rows.last().copied()));
    }
    if let Some(list) = model.list(ListId::MachineTasks).filter(|_| is_entered) {
        canvas.geometry.viewport(ListId::MachineTasks, list).set_lines(room, rows);
    }
}

/// The name of a task keeps its end, which has the slot.
fn shortened(name: Text, width: u16) -> Text {
    Text(name.0.into_iter().map(|(part, tone)| (names::shortened(part.as_str(), width.into()), tone)).collect())
}

/// As much as fits: a line for every file, only for those of the selected secret, or one line for each task.
fn lines(
    draw_context: &DrawContext<'_>,
    node: &Node,
    tasks: &[ShownTask<'_>],
    room: Rect,
    selected: Option<usize>,
    files: FileLines,
) -> Vec<Line> {
    let height = usize::from(room.height);
    let one_line = |(at, task)| task_in_one_line(draw_context, node, task, at, room.width);
    if files != FileLines::None && room.width >= FOR_FILES && tasks.len() < height {
        for files in [files, FileLines::Lit] {
            let mut lines = Vec::new();
            for (at, task) in tasks.iter().enumerate() {
                let has_room = task_of(draw_context, task).is_none_or(|task| task.files.len() < height);
                let has_all_files = files == FileLines::All || (files == FileLines::OfHolders && task.is_lit);
                if has_room && has_all_files {
                    lines.extend(task_with_lit_files(draw_context, node, task, at, room.width));
                    lines.extend(other_file_lines(draw_context, task, room.width));
                } else if task.is_lit {
                    lines.extend(task_with_lit_files(draw_context, node, task, at, room.width));
                } else {
                    lines.push(one_line((at, task)));
                }
            }
            if lines.len() <= height {
                return lines;
            }
        }
    }
    let shown = if tasks.len() > height { height.saturating_sub(1).max(1) } else { height };
    let first = selected.map_or(0, |at| (at + 1).saturating_sub(shown));
    let mut lines: Vec<Line> = tasks.iter().enumerate().skip(first).take(shown).map(one_line).collect();
    if tasks.len() > shown {
        let left = dim(format!("and {} more", format::number(tasks.len() - shown)));
        lines.push(Line { left, right: Text::default(), tint: None, task: None });
    }
    lines
}

fn status(node: &Node, is_cut: bool) -> (Text, Text) {
    match (node.state(), node.availability()) {
        _ if node.has_left() => (dim(symbol::NOTHING), dim("has left")),
        _ if is_cut => (bad(symbol::BAD), Text::default()),
        (NodeState::Ready, Availability::Drain) => (warning(symbol::WAITING), warning("drained")),
        (NodeState::Ready, Availability::Pause) => (warning(symbol::WAITING), warning("paused")),
        (NodeState::Ready, _) => (good(symbol::GOOD), dim(if node.runner { "runner" } else { "" })),
        _ => (dim(symbol::WAITING), dim("no status yet")),
    }
}

/// The last line: the longest sentence that fits.
fn summary(draw_context: &DrawContext<'_>, node: &Node, is_cut: bool, width: u16) -> Text {
    let held = draw_context.model.states.files_of_node(&node.id);
    let files = format::count(held.sum(), "file");
    let (tone, choices) = match &draw_context.distribution {
        _ if is_cut => {
            let since_ms = if node.state() == NodeState::Down { node.state_since_ms } else { 0 };
            let long =
                (since_ms > 0).then(|| format!("unreachable for {}", time::age(draw_context.model.now_ms, since_ms)));
            (Tone::Bad, long.into_iter().chain(["unreachable".to_owned()]).collect())
        }
        Some(distribution) if !distribution.is_on(&node.id) => {
            let name = shown(&distribution.secret.name);
            let verb = if distribution.was_erased_on(&draw_context.model.cluster, &node.id) {
                "has erased"
            } else {
                "does not have"
            };
            (Tone::Dim, vec![format!("{verb} {name}"), format!("{verb} it"), "no copy".to_owned()])
        }
        _ if held.sum() == 0 => (Tone::Dim, vec!["no secrets in memory".to_owned(), "no secrets".to_owned()]),
        _ => (Tone::Dim, vec![format!("{files} in memory"), files]),
    };
    let fitting = choices.into_iter().find(|text| SafeText::new(text).width() <= usize::from(width));
    styled(fitting.unwrap_or_default(), tone)
}

/// The task of a global service is named after its node, which the map names already.
fn short_name<'a>(task: &'a str, node: &Node) -> &'a str {
    task.strip_suffix(&node.id).map_or(task, |service| service.trim_end_matches('.'))
}

fn task_name(draw_context: &DrawContext<'_>, node: &Node, task: &ShownTask<'_>) -> Text {
    let name = short_name(task.name, node);
    if task.is_lit || draw_context.distribution.is_none() { plain(name) } else { dim(name) }
}

/// The files of the selected secret in this task.
fn lit_files<'a>(draw_context: &DrawContext<'a>, node: &Node, task: &ShownTask<'_>) -> Vec<File<'a>> {
    let on_node = draw_context.distribution.iter().flat_map(|distribution| distribution.on(&node.id));
    on_node.filter(|file| file.file_record.task_id == task.id).copied().collect()
}

/// What is unusual about a task. `None` while it simply runs.
fn task_state(draw_context: &DrawContext<'_>, shown: &ShownTask<'_>) -> Option<Text> {
    let Some(task) = task_of(draw_context, shown) else { return Some(dim("exited")) };
    match task.state() {
        // Nobody knows what a task on an unreachable worker does.
        _ if draw_context.model.cluster.nodes.get(&task.node_id).is_some_and(members::is_down) => None,
        TaskState::Running if !format::is_well(&task.health) => Some(warning("unhealthy")),
        TaskState::Running => None,
        TaskState::Failed | TaskState::Rejected => Some(bad(task.state().word())),
        state if state < TaskState::Running => Some(accent("starting")),
        _ => Some(dim("exited")),
    }
}

/// What a task does with its file of the selected secret.
fn file_word(draw_context: &DrawContext<'_>, file: &File<'_>) -> Text {
    match (file.state, file.file_record.reading()) {
        (FileState::MustBeErased, _) => bad("must erase it"),
        (FileState::Failed, _) => bad("failed"),
        (FileState::Unknown, _) => warning("unknown"),
        (FileState::Arriving, _) => accent("receiving"),
        (FileState::Monitored, _) => accent("monitored"),
        (FileState::Stopping, _) => {
            accent(files::stopping_word(&draw_context.model.cluster, &file.file_record.secret_id))
        }
        (FileState::Old, _) if files::is_pinned(&draw_context.model.cluster, file.file_record) => warning("pinned"),
        (FileState::Old, _) => warning("old version"),
        (FileState::Erased, _) => good("erased"),
        (FileState::Verified, Reading::Read) => dim("has read it"),
        (FileState::Verified, Reading::Watched) => dim("not read yet"),
        (FileState::Verified, Reading::Unknown) | (FileState::Unverified, _) => Text::default(),
    }
}

fn erasing(draw_context: &DrawContext<'_>, file: &File<'_>) -> Option<Progress> {
    let motion =
        Motion::Erased { secret_id: file.file_record.secret_id.clone(), task_id: file.file_record.task_id.clone() };
    draw_context.model.motions.progress(&motion, draw_context.model.now_ms).filter(|_| !file.is_in_memory())
}

fn has_just_arrived(draw_context: &DrawContext<'_>, file: &File<'_>) -> bool {
    let motion =
        Motion::Delivered { secret_id: file.file_record.secret_id.clone(), node_id: file.file_record.node_id.clone() };
    file.state == FileState::Verified
        && draw_context.model.motions.progress(&motion, draw_context.model.now_ms).is_some()
}

fn tint(draw_context: &DrawContext<'_>, file: &File<'_>, is_lit: bool) -> Option<Tint> {
    if has_just_arrived(draw_context, file) {
        Some(Tint::Accent)
    } else if erasing(draw_context, file).is_some_and(|progress| progress.of(2) == 0) {
        Some(Tint::Bad)
    } else if is_lit || file.state <= FileState::Failed {
        file.state.tint()
    } else {
        None
    }
}

/// The name of an erased file turns into dots, letter by letter.
fn fading(name: &str, progress: Progress) -> String {
    let gone = progress.of(name.chars().count()) + 1;
    symbol::NOTHING.repeat(gone) + &name.chars().skip(gone).collect::<String>()
}

fn task_with_lit_files(
    draw_context: &DrawContext<'_>,
    node: &Node,
    task: &ShownTask<'_>,
    at: usize,
    width: u16,
) -> Vec<Line> {
    let lit = lit_files(draw_context, node, task);
    let right = task_state(draw_context, task)
        .or_else(|| lit.first().map(|file| file_word(draw_context, file)))
        .unwrap_or_default();
    let mut lines = vec![Line { left: task_name(draw_context, node, task), right, tint: None, task: Some(at) }];
    lines.extend(lit.iter().map(|file| file_line(draw_context, file, true, width)));
    lines
}

fn other_file_lines(draw_context: &DrawContext<'_>, task: &ShownTask<'_>, width: u16) -> Vec<Line> {
    let Some(task) = task_of(draw_context, task) else { return Vec::new() };
    let is_lit = |file: &File<'_>| {
        draw_context.distribution.as_ref().is_some_and(|it| it.secret.id == file.file_record.secret_id)
    };
    let mut files = files::of_task(&draw_context.model.cluster, task);
    files.retain(|file| !is_lit(file) && (file.is_in_memory() || erasing(draw_context, file).is_some()));
    files.iter().map(|file| file_line(draw_context, file, false, width)).collect()
}

fn file_line(draw_context: &DrawContext<'_>, file: &File<'_>, is_lit: bool, width: u16) -> Line {
    let name = shown(&file.file_record.secret_name);
    let is_bright = is_lit && file.is_in_memory();
    let tone = if is_bright { Tone::Plain } else { Tone::Dim };
    let symbol = if is_lit || file.state != FileState::Verified { file.state.symbol() } else { dim(symbol::NOTHING) };
    let mut left = Text::from(" ") + symbol + " ".into();
    left = left
        + styled(erasing(draw_context, file).map_or_else(|| name.to_owned(), |progress| fading(name, progress)), tone);
    if width >= FOR_PATHS && file.file_record.target != name {
        left = left + dim(format!("  as {}", file.file_record.target));
    }
    let erased = if file.state == FileState::Erased { " erased" } else { "" };
    let right = styled(format!("v{}{erased}", file.file_record.version), tone);
    Line { left, right, tint: tint(draw_context, file, is_lit), task: None }
}

/// The names of a task's secrets, or their number.
fn other_files(task: &Task, room: usize) -> Text {
    let names: Vec<&str> = task.files.iter().take(room).map(|file| shown(&file.secret_name)).collect();
    let choices = [names.join(", "), format::count(task.files.len(), "file")];
    dim(choices.into_iter().find(|text| text.len() <= room).unwrap_or_default())
}

fn task_in_one_line(draw_context: &DrawContext<'_>, node: &Node, task: &ShownTask<'_>, at: usize, width: u16) -> Line {
    let left = task_name(draw_context, node, task);
    let lit = lit_files(draw_context, node, task);
    let Some(file) = lit.iter().min_by_key(|file| file.state) else {
        let room = usize::from(width).saturating_sub(left.width() + 4);
        let mut file_records = task_of(draw_context, task)
            .into_iter()
            .flat_map(|it| secrets::file_records_of(&draw_context.model.cluster, it));
        if members::is_down(node) && file_records.any(|file_record| file_record.erasure_pending) {
            let right = FileState::MustBeErased.symbol() + bad(" to erase");
            return Line { left, right, tint: None, task: Some(at) };
        }
        let right = match (task_state(draw_context, task), task_of(draw_context, task)) {
            (Some(state), _) => state,
            (None, Some(task)) if width >= FOR_OTHERS || draw_context.distribution.is_none() => other_files(task, room),
            (None, _) => Text::default(),
        };
        return Line { left, right, tint: None, task: Some(at) };
    };
    let version = format!("v{}", file.file_record.version);
    let right = match erasing(draw_context, file) {
        Some(progress) => dim(fading(&version, progress)),
        None if file.is_in_memory() => {
            let state = file.state.symbol() + plain(format!(" {version}"));
            let word = task_state(draw_context, task).unwrap_or_else(|| file_word(draw_context, file));
            let fits = left.width() + word.width() + state.width() + 5 <= usize::from(width);
            if fits { word + " ".into() + state } else { state }
        }
        None => file_word(draw_context, file),
    };
    Line { left, right, tint: tint(draw_context, file, true), task: Some(at) }
}
