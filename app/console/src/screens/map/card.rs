//! Draws one worker as a card: a box with its tasks and their files. The files of the selected secret are highlighted.

use ratatui::layout::Rect;
use wardroom_api::Labeled;
use wardroom_api::v1::{Availability, Node, NodeState, Task, TaskState};
use wardroom_spec::config_name::display_name;
use wardroom_view::{format, time};

use super::DrawContext;
use super::file_look::{erasure_animation, fade_out, file_status, file_tint};
use crate::model::ListId;
use crate::model::map::Machine;
use crate::rows::lists::cluster::files::{self, Distribution, File, FileState};
use crate::rows::lists::cluster::machines::{MapTask, tasks_on};
use crate::screens::Canvas;
use crate::screens::parts::layout::{
    BORDER, MARGIN, content_width, first_lines, line_at, rows_that_fit, scroll_offset,
};
use crate::screens::parts::text::first_that_fits;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, Text, accent, bad, dim, good, names, plain, strong, styled, to_u16, warning};

/// A card must be at least this wide to list each file on a line of its own.
const MIN_WIDTH_FOR_FILE_LINES: u16 = 24;
/// If a card is at least this wide, a task that does not have the selected secret shows the names of the secrets that
/// it does have.
const MIN_WIDTH_FOR_OTHER_SECRETS: u16 = 30;
/// If a card is at least this wide, a secret's line also shows the file name under which the task sees it, if that
/// differs from the secret's name.
const MIN_WIDTH_FOR_TARGETS: u16 = 46;
/// The height of the summary, such as `5 files in memory`, on the last line inside a worker's card.
const SUMMARY_HEIGHT: u16 = 1;
/// The lines of a card that are not available for tasks.
const FRAME_HEIGHT: u16 = 2 * BORDER + SUMMARY_HEIGHT;
const MIN_HEIGHT: u16 = 7;
/// The part of a task's line that stays empty: both margins, and the gap between the name on the left and the status on
/// the right.
const LINE_SPACING: usize = 4;

/// The level of detail of a worker's card, from least to most. It decides which secret files are listed on lines of
/// their own below their tasks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListedFiles {
    None,
    /// Below each task, lists only its files of the secret that the user has selected.
    OfSelectedSecret,
    /// All files of the tasks that have the selected secret.
    OfTasksWithSelectedSecret,
    All,
}

/// One line inside a worker's card, with a left-aligned and a right-aligned text.
struct Line {
    left: Text,
    right: Text,
    tint: Option<Tint>,
    /// The index of the task that the line names. `None` for other lines, such as those of files.
    task_index: Option<usize>,
}

/// The height at which the worker's card has a line for every task and every file.
pub fn preferred_height(context: &DrawContext<'_>, node: &Node) -> u16 {
    let tasks = tasks_on(context.model, &node.id, context.selected_secret_files.as_ref());
    to_u16(height_with_all_files(context, &tasks)).saturating_add(FRAME_HEIGHT).max(MIN_HEIGHT)
}

/// Decides which secret files the worker's box (card) can list below its tasks if it is `card_height` lines high.
pub fn listed_files_that_fit(context: &DrawContext<'_>, node: &Node, card_height: u16) -> ListedFiles {
    let tasks = tasks_on(context.model, &node.id, context.selected_secret_files.as_ref());
    // The highlighted tasks, which have or had the selected secret, come first.
    let (with_secret, other_tasks) = tasks.split_at(tasks.partition_point(|task| task.is_highlighted));
    let height = usize::from(card_height.saturating_sub(FRAME_HEIGHT));
    if height_with_all_files(context, &tasks) <= height {
        ListedFiles::All
    } else if height_with_all_files(context, with_secret) + other_tasks.len() <= height {
        ListedFiles::OfTasksWithSelectedSecret
    } else if tasks.len() + context.selected_files_on(&node.id).len() <= height {
        ListedFiles::OfSelectedSecret
    } else {
        ListedFiles::None
    }
}

/// The number of lines that these tasks need if each of their files has a line too.
fn height_with_all_files(context: &DrawContext<'_>, tasks: &[MapTask<'_>]) -> usize {
    let mut height = 0;
    for task in tasks {
        let file_count = find_task(context, task).map_or_default(|task| task.files.len());
        // A highlighted task has or had the selected secret. That file gets a line even if the task no longer exists.
        let file_line_count = if task.is_highlighted { file_count.max(1) } else { file_count };
        height += 1 + file_line_count;
    }
    height
}

/// Looks up the task in the cluster. `None` if the task is gone, and only the record of one of its files remains.
fn find_task<'a>(context: &DrawContext<'a>, task: &MapTask<'_>) -> Option<&'a Task> {
    context.model.cluster.tasks.get(task.id)
}

pub fn draw(
    canvas: &mut Canvas<'_>,
    area: Rect,
    context: &DrawContext<'_>,
    node: &Node,
    mut listed_files: ListedFiles,
) {
    let inner = draw_frame(canvas, area, context, node);
    if inner.height == 0 {
        return;
    }
    let width = content_width(inner);
    let tasks_area = first_lines(inner, inner.height - SUMMARY_HEIGHT);
    let mut tasks = tasks_on(context.model, &node.id, context.selected_secret_files.as_ref());
    let mut last_line = summary(context, node, width);
    let mut empty_message = crate::rows::lists::cluster::nodes::no_tasks_note(context.model, node);

    // A small card lists only the tasks that have the selected secret or are in an unusual state. But if the focus is
    // on this worker, all tasks are listed, so that the user can select any of them. An unreachable worker also lists
    // all of them, because their states are unknown.
    let is_small = !context.is_spacious || tasks.len() > usize::from(tasks_area.height);
    let needs_all_tasks = context.has_focus_within(node) || context.is_unreachable(node);
    if let Some(distribution) = &context.selected_secret_files
        && is_small
        && !needs_all_tasks
        && !tasks.is_empty()
    {
        tasks.retain(|task| task.is_highlighted || unusual_task_state(context, node, task).is_some());
        // The last line now counts the files that are left out. The summary is shown only if no task is listed.
        empty_message = last_line;
        last_line = other_files_note(context, distribution, node);
        listed_files = ListedFiles::None;
    }

    canvas.text((inner.x + MARGIN, tasks_area.bottom()), width, last_line);
    if tasks.is_empty() {
        canvas.lines(tasks_area, [empty_message]);
    } else {
        draw_tasks(canvas, tasks_area, context, node, &tasks, listed_files);
    }
}

/// Draws the border of the card with the worker's name and status. Returns the area inside.
fn draw_frame(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>, node: &Node) -> Rect {
    let is_unreachable = context.is_unreachable(node);
    let border = if is_unreachable {
        Border::Broken(Tone::Bad)
    } else if context.has_selected_secret(node) {
        Border::Solid(Tone::Accent)
    } else {
        Border::Solid(Tone::Line)
    };
    let (marker, status) = node_status(context, node);
    let inner = canvas.draw_box(area, border, marker + " ".into() + strong(&node.hostname), status);
    if context.is_selected(Machine::Worker(&node.id)) {
        canvas.select(line_at(area, area.y));
    }
    inner
}

/// Returns a note such as `4 other files`, which counts the worker's files of secrets other than the selected one.
pub fn other_files_note(context: &DrawContext<'_>, distribution: &Distribution<'_>, node: &Node) -> Text {
    let states = &context.model.states;
    let selected_count = states.files_of_secret_on_node(&distribution.secret.id, &node.id).held();
    match states.files_of_node(&node.id).held() - selected_count {
        0 => dim("no other files"),
        count => dim(format::count(count, "other file")),
    }
}

/// Draws the tasks inside a worker's card, and records which task is on which line, for the mouse.
fn draw_tasks(
    canvas: &mut Canvas<'_>,
    area: Rect,
    context: &DrawContext<'_>,
    node: &Node,
    tasks: &[MapTask<'_>],
    listed_files: ListedFiles,
) {
    let model = context.model;
    let has_focus = context.has_focus_within(node) && model.focused_list() == ListId::MachineTasks;
    let selected_index = match model.selected(ListId::MachineTasks) {
        Some(id) if has_focus => tasks.iter().position(|task| task.id == id),
        _ => None,
    };
    let mut lines = match detailed_lines(context, node, tasks, area, listed_files) {
        Some(lines) => lines,
        None => compact_lines(context, node, tasks, area, selected_index),
    };

    let is_unreachable = context.is_unreachable(node);
    if model.states.files_of_node(&node.id).unknown > 0 {
        let wordings = [dim("as last heard; they may still run"), dim("they may still run")];
        let left = first_that_fits(wordings, content_width(area).saturating_sub(MARGIN).into()).unwrap_or_default();
        lines.push(Line { left, right: Text::default(), tint: None, task_index: None });
    }
    let x = area.x + MARGIN;
    let mut current_task = None;
    for (y, line) in (area.y..area.bottom()).zip(lines) {
        let right_x = canvas.text_right_aligned((x, y), content_width(area), line.right);
        let left_width = right_x.saturating_sub(x + MARGIN);
        let left = if line.task_index.is_some() { shorten_task_name(line.left, left_width) } else { line.left };
        canvas.text((x, y), left_width, left);

        // An unreachable worker's files may be in a different state by now, so give a background colour only to those
        // with a problem.
        if let Some(tint) = line.tint
            && (!is_unreachable || tint == Tint::Bad)
        {
            canvas.tint(line_at(area, y), tint);
        }
        if line.task_index.is_some() {
            current_task = line.task_index;
            if current_task == selected_index {
                canvas.select(line_at(area, y));
            }
        }
        // A click on the line of a file selects the task above it.
        if let Some(index) = current_task {
            canvas.geometry.tasks.push((line_at(area, y), tasks[index].id.to_owned()));
        }
    }
}

/// Shortens the name of a task. The end is kept, because the replica number there, as in `api.2`, is what tells tasks
/// apart.
fn shorten_task_name(name: Text, width: u16) -> Text {
    Text(name.0.into_iter().map(|(part, tone)| (names::shortened(part.as_str(), width.into()), tone)).collect())
}

/// Builds a card's lines with the `requested` level of detail, listing files below their tasks.
///
/// If that takes too many lines, it falls back to listing only the files of the selected secret. Returns `None` if even
/// that does not fit, or if no files are requested.
fn detailed_lines(
    context: &DrawContext<'_>,
    node: &Node,
    tasks: &[MapTask<'_>],
    area: Rect,
    requested: ListedFiles,
) -> Option<Vec<Line>> {
    let height = usize::from(area.height);
    let has_space_for_files = area.width >= MIN_WIDTH_FOR_FILE_LINES && tasks.len() < height;
    if requested == ListedFiles::None || !has_space_for_files {
        return None;
    }
    for listed_files in [requested, ListedFiles::OfSelectedSecret] {
        let mut lines = Vec::new();
        for (index, task) in tasks.iter().enumerate() {
            // A task is highlighted if it has or had the selected secret.
            let wants_all_files = listed_files == ListedFiles::All
                || (listed_files == ListedFiles::OfTasksWithSelectedSecret && task.is_highlighted);
            let has_too_many_files = find_task(context, task).is_some_and(|task| task.files.len() >= height);
            if wants_all_files && !has_too_many_files {
                lines.extend(task_with_selected_files(context, node, task, index, area.width));
                lines.extend(other_file_lines(context, task, area.width));
            } else if task.is_highlighted {
                lines.extend(task_with_selected_files(context, node, task, index, area.width));
            } else {
                lines.push(compact_task_line(context, node, task, index, area.width));
            }
        }
        if lines.len() <= height {
            return Some(lines);
        }
    }
    None
}

/// Builds a card's lines in compact form, with one line for each task, scrolled so that the selected task is visible.
/// If not all tasks fit, the last line says how many are missing.
fn compact_lines(
    context: &DrawContext<'_>,
    node: &Node,
    tasks: &[MapTask<'_>],
    area: Rect,
    selected_index: Option<usize>,
) -> Vec<Line> {
    let visible_count = rows_that_fit(tasks.len(), area.height.into()).max(1);
    let first = scroll_offset(selected_index, visible_count);
    let mut lines = Vec::new();
    for (index, task) in tasks.iter().enumerate().skip(first).take(visible_count) {
        lines.push(compact_task_line(context, node, task, index, area.width));
    }
    if tasks.len() > visible_count {
        let left = dim(format!("and {} more", format::number(tasks.len() - visible_count)));
        lines.push(Line { left, right: Text::default(), tint: None, task_index: None });
    }
    lines
}

/// The symbol before the worker's name, and the label for its state.
fn node_status(context: &DrawContext<'_>, node: &Node) -> (Text, Text) {
    if node.has_left() {
        return (dim(symbol::NOTHING), dim("has left"));
    }
    if context.is_unreachable(node) {
        return (bad(symbol::BAD), Text::default());
    }
    match (node.state(), node.availability()) {
        (NodeState::Ready, Availability::Drain) => (warning(symbol::WAITING), warning("drained")),
        (NodeState::Ready, Availability::Pause) => (warning(symbol::WAITING), warning("paused")),
        (NodeState::Ready, _) if context.model.stale_since_ms().is_some() => (dim(symbol::UNKNOWN), Text::default()),
        (NodeState::Ready, _) => (good(symbol::GOOD), dim(if node.runner { "runner" } else { "" })),
        _ => (dim(symbol::WAITING), dim("no status yet")),
    }
}

/// Returns the last line of a worker's card, in the longest wording that fits into `width`. It says that the worker is
/// unreachable, that it does not have the selected secret, or how many files it has.
fn summary(context: &DrawContext<'_>, node: &Node, width: u16) -> Text {
    let model = context.model;
    if context.is_unreachable(node) {
        let mut wordings = Vec::new();
        if node.state() != NodeState::Ready && node.state_since_ms > 0 {
            let state = if node.state() == NodeState::Down { "down" } else { "unreachable" };
            wordings.push(format!("{state} for {}", time::age(model.now_ms, node.state_since_ms)));
        }
        wordings.push("unreachable".to_owned());
        return first_that_fits(wordings.into_iter().map(bad), width.into()).unwrap_or_default();
    }

    let counts = model.states.files_of_node(&node.id);
    let wordings = if let Some(distribution) = &context.selected_secret_files
        && !distribution.is_on(&node.id)
    {
        let verb = if distribution.was_erased_on(&model.cluster, &node.id) { "has erased" } else { "does not have" };
        vec![format!("{verb} {}", display_name(&distribution.secret.name)), format!("{verb} it"), "no copy".to_owned()]
    } else if counts.total() == 0 {
        vec!["no secrets in memory".to_owned(), "no secrets".to_owned()]
    } else {
        vec![files::describe_counts(counts), format::count(counts.held(), "file")]
    };
    first_that_fits(wordings.into_iter().map(dim), width.into()).unwrap_or_default()
}

/// The name of a task. If a secret is selected, only the tasks that have or had it are highlighted.
fn task_name(context: &DrawContext<'_>, node: &Node, task: &MapTask<'_>) -> Text {
    let name = without_node_id(task.name, &node.id);
    if task.is_highlighted || context.selected_secret_files.is_none() { plain(name) } else { dim(name) }
}

/// If a service runs on every node, its tasks are named `SERVICE.NODE_ID`. The card's title already names the node.
fn without_node_id<'a>(task_name: &'a str, node_id: &str) -> &'a str {
    task_name.strip_suffix(node_id).unwrap_or(task_name).trim_end_matches('.')
}

/// The width of the longest name among the tasks that have the secret.
pub fn task_name_width(distribution: &Distribution<'_>) -> usize {
    let records = distribution.in_memory().map(|file| file.file_record);
    records.map(|record| without_node_id(&record.task_name, &record.node_id).len()).max().unwrap_or(0)
}

/// The task's files of the selected secret.
fn selected_files<'a>(context: &DrawContext<'a>, node: &Node, task: &MapTask<'_>) -> Vec<File<'a>> {
    context.selected_files_on(&node.id).iter().filter(|file| file.file_record.task_id == task.id).copied().collect()
}

/// A label for the task's state. `None` if the task is running and healthy, or if its state is unknown.
fn unusual_task_state(context: &DrawContext<'_>, node: &Node, task: &MapTask<'_>) -> Option<Text> {
    // A task on an unreachable worker may still run, even if the managers have given it up.
    if context.is_unreachable(node) {
        return None;
    }
    let Some(task) = find_task(context, task) else { return Some(dim("exited")) };
    match task.state() {
        TaskState::Running if !format::is_health_ok(&task.health) => Some(warning("unhealthy")),
        TaskState::Running => None,
        TaskState::Failed | TaskState::Rejected => Some(bad(task.state().label())),
        state if state < TaskState::Running => Some(accent("starting")),
        _ => Some(dim("exited")),
    }
}

/// A line for the task, followed by a line for each of its files of the selected secret.
fn task_with_selected_files(
    context: &DrawContext<'_>,
    node: &Node,
    task: &MapTask<'_>,
    index: usize,
    width: u16,
) -> Vec<Line> {
    let files = selected_files(context, node, task);
    let status = if let Some(state) = unusual_task_state(context, node, task) {
        state
    } else if let Some(file) = files.first() {
        file_status(context, file)
    } else {
        Text::default()
    };
    let mut lines =
        vec![Line { left: task_name(context, node, task), right: status, tint: None, task_index: Some(index) }];
    lines.extend(files.iter().map(|file| file_line(context, file, width)));
    lines
}

/// Returns a line for each of the task's files that is in memory or being erased, except those of the selected secret.
fn other_file_lines(context: &DrawContext<'_>, task: &MapTask<'_>, width: u16) -> Vec<Line> {
    let Some(task) = find_task(context, task) else { return Vec::new() };
    let mut lines = Vec::new();
    for file in files::of_task(&context.model.cluster, task) {
        if context.is_selected_secret(&file.file_record.secret_id) {
            continue;
        }
        if file.is_in_memory() || erasure_animation(context, &file).is_some() {
            lines.push(file_line(context, &file, width));
        }
    }
    lines
}

/// Builds the line for one secret file on a card: its state symbol, name and version. It is dimmed unless the file is
/// in memory and belongs to the selected secret.
fn file_line(context: &DrawContext<'_>, file: &File<'_>, width: u16) -> Line {
    let record = file.file_record;
    let is_selected_secret = context.is_selected_secret(&record.secret_id);
    let tone = if is_selected_secret && file.is_in_memory() { Tone::Plain } else { Tone::Dim };
    let marker = if is_selected_secret || file.state != FileState::Verified {
        file.state.symbol()
    } else {
        dim(symbol::NOTHING)
    };

    let name = display_name(&record.secret_name);
    let label = match erasure_animation(context, file) {
        Some(progress) => fade_out(name, progress),
        None => name.to_owned(),
    };
    let mut left = Text::from(" ") + marker + " ".into() + styled(label, tone);
    if width >= MIN_WIDTH_FOR_TARGETS && record.target != name {
        left = left + dim(format!("  as {}", record.target));
    }

    let suffix = match file.state {
        FileState::Erased => " erased",
        FileState::Unanswered => " unconfirmed",
        _ => "",
    };
    let right = styled(format!("v{}{suffix}", record.version), tone);
    Line { left, right, tint: file_tint(context, file), task_index: None }
}

/// Builds a task's line for a card that has no room to list files. If the task has the selected secret, the line shows
/// the state of that file, or of the most urgent one if there are several.
fn compact_task_line(context: &DrawContext<'_>, node: &Node, task: &MapTask<'_>, index: usize, width: u16) -> Line {
    let name = task_name(context, node, task);
    let free_width = usize::from(width).saturating_sub(name.width() + LINE_SPACING);
    let files = selected_files(context, node, task);
    let (right, tint) = match files.iter().min_by_key(|file| file.state) {
        Some(file) => {
            // If `has read it` stood only beside short names, the other tasks would seem not to have read it.
            let is_ordinary = file.state == FileState::Verified && unusual_task_state(context, node, task).is_none();
            let name_width = if is_ordinary { context.task_name_width } else { name.width() };
            let free_width = usize::from(width).saturating_sub(name_width + LINE_SPACING);
            (selected_file_status(context, node, task, file, free_width), file_tint(context, file))
        }
        None => (other_task_status(context, node, task, width, free_width), None),
    };
    Line { left: name, right, tint, task_index: Some(index) }
}

/// Returns the status to show beside a task that has the selected secret, such as `● v4`. A label such as `has read it`
/// is put in front if it fits into `free_width`.
fn selected_file_status(
    context: &DrawContext<'_>,
    node: &Node,
    task: &MapTask<'_>,
    file: &File<'_>,
    free_width: usize,
) -> Text {
    let version = format!("v{}", file.file_record.version);
    if let Some(progress) = erasure_animation(context, file) {
        return dim(fade_out(&version, progress));
    }
    if matches!(file.state, FileState::Erased | FileState::Unanswered) {
        return file_status(context, file);
    }
    let short_status = file.state.symbol() + plain(format!(" {version}"));
    let label = unusual_task_state(context, node, task).unwrap_or_else(|| file_status(context, file));
    let label_fits = label.width() + short_status.width() < free_width;
    if label_fits { label + " ".into() + short_status } else { short_status }
}

/// Returns the status to show beside a task that does not have the selected secret, or beside any task if none is
/// selected. It is the task's state if that is unknown or unusual, or else the names of the task's own secrets.
/// `free_width` is the part of the card's width that is left for it.
fn other_task_status(
    context: &DrawContext<'_>,
    node: &Node,
    task: &MapTask<'_>,
    card_width: u16,
    free_width: usize,
) -> Text {
    let cluster_task = find_task(context, task);
    if context.is_unreachable(node) {
        return dim("unknown");
    }
    if let Some(state) = unusual_task_state(context, node, task) {
        return state;
    }

    // On a narrow card, other secrets would distract from the selected one.
    let has_selected_secret = context.selected_secret_files.is_some();
    if has_selected_secret && card_width < MIN_WIDTH_FOR_OTHER_SECRETS {
        return Text::default();
    }
    match cluster_task {
        Some(task) => secret_names(task, free_width),
        None => Text::default(),
    }
}

/// The names of a task's secrets, or their number if the names do not fit into `width`.
fn secret_names(task: &Task, width: usize) -> Text {
    // More than `width` names can never fit, so there is no need to join them all.
    let names: Vec<&str> = task.files.iter().take(width).map(|file| display_name(&file.secret_name)).collect();
    let wordings = [names.join(", "), format::count(task.files.len(), "file")];
    dim(wordings.into_iter().find(|text| text.len() <= width).unwrap_or_default())
}
