//! Lays out the outline of a rotation: the new versioned name behind the same files, and the steps ahead.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::TaskState;
use wardroom_view::plan_text::{Outline, PlannedStep, StableFile};
use wardroom_view::{format, members};

use crate::screens::parts::layout::rows_that_fit;
use crate::screens::parts::text::{horizontal_rule, join_texts};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{SafeText, Text, accent, bad, dim, heading, line, plain, strong, styled, warning};

const MAX_BRANCHES: usize = 12;
const MAX_TASK_DOTS: usize = 4;
const MAX_STEP_WIDTH: usize = 32;
/// The lines that the steps usually take, and the least that the diagram of the files needs.
const STEPS_HEIGHT: usize = 4;
const MIN_FILES_HEIGHT: usize = 3;
const GAP: usize = 2;
const SECRETS_DIRECTORY: &str = "/run/secrets/";

/// One branch of the diagram: a file of a service, or all those of a stack.
struct Branch {
    name: Text,
    tasks: Text,
    path: String,
    effect: String,
}

/// Returns the diagram of the files and the steps, in as much detail as fits into `height` lines.
pub fn parts(view: &ClusterView, outline: &Outline, width: usize, height: usize) -> [Vec<Text>; 2] {
    let mut files = files(view, outline, width, height.saturating_sub(STEPS_HEIGHT + GAP));
    let mut steps = steps(outline, width, height > files.len() + STEPS_HEIGHT + GAP);
    if files.len() + steps.len() > height {
        let titles = outline.steps.iter().map(|step| step_mark(step) + strong(format!(" {}", step.title)));
        steps = vec![strong("Steps  ") + join_texts(titles, &format!(" {} ", symbol::TO))];
    }
    if height <= MIN_FILES_HEIGHT {
        files = vec![dim(format!("{} ", symbol::ARROW)) + versioned(&outline.new_name, strong, accent)];
    }
    [files, steps]
}

/// Draws the old and the new name, and a branch from the new name to each file, in about `height` lines.
fn files(view: &ClusterView, outline: &Outline, width: usize, height: usize) -> Vec<Text> {
    let (old_name, new_name) =
        (versioned(&outline.old_name, dim, warning), versioned(&outline.new_name, strong, accent));
    let names_in_line = old_name.clone() + dim(format!(" {} ", symbol::ARROW)) + new_name.clone();
    if outline.files.is_empty() {
        return vec![names_in_line, dim("no service reads it yet")];
    }
    let branches = branches(view, &outline.files, height.saturating_sub(1), width);

    let names_width = old_name.width().max(new_name.width()) + GAP + 2;
    let wire = |name: Text, glyph: char, tone: fn(String) -> Text| {
        let length = names_width - name.width() - 1;
        name + tone(format!(" {}", glyph.to_string().repeat(length)))
    };
    let mut stems =
        vec![wire(old_name.clone(), symbol::BROKEN_RULE, line), wire(new_name.clone(), symbol::RULE, accent)];
    stems.resize(branches.len() + 1, plain("").padded(names_width));
    let has_one_path = outline.files.iter().all(|file| file.path == outline.files[0].path);
    let beside = |shows_paths| -> Option<Vec<Text>> {
        let rows = stems.iter().zip(table(&branches, true, shows_paths)).map(|(stem, row)| stem.clone() + row);
        Some(Vec::from_iter(rows)).filter(|rows| rows.iter().all(|row| row.width() <= width))
    };
    if let Some(lines) = beside(true) {
        return lines;
    }
    // A path that all branches share gets a line of its own. If that is not enough, so do the names.
    let path_line = has_one_path.then(|| dim("the file stays ") + path_text(&outline.files[0].path));
    if let Some(lines) = beside(false).filter(|lines| has_one_path && lines.len() < height) {
        return lines.into_iter().chain(path_line).collect();
    }
    let mut lines = if names_in_line.width() <= width { vec![names_in_line] } else { vec![old_name, new_name] };
    lines.extend(path_line);
    let branches = self::branches(view, &outline.files, height.saturating_sub(lines.len()), width);
    lines.extend(table(&branches, false, !has_one_path).into_iter().skip(1));
    lines
}

/// Colours the suffix of a name such as `db_v2`.
fn versioned(name: &str, base_tone: fn(String) -> Text, suffix_tone: fn(String) -> Text) -> Text {
    let (base, suffix) = name.split_at(name.rfind("_v").map_or(name.len(), |index| index + 1));
    base_tone(base.to_owned()) + suffix_tone(suffix.to_owned())
}

/// Stresses the file's name, which is what stays.
fn path_text(path: &str) -> Text {
    match path.strip_prefix(SECRETS_DIRECTORY) {
        Some(name) => plain(SECRETS_DIRECTORY) + strong(name),
        None => plain(path),
    }
}

/// Returns a branch for each file or, if there are more than `max_count`, for each stack.
fn branches(view: &ClusterView, files: &[StableFile], max_count: usize, width: usize) -> Vec<Branch> {
    let max_count = max_count.clamp(2, MAX_BRANCHES);
    let mut sorted: Vec<&StableFile> = files.iter().collect();
    sorted.sort_by_key(|file| &file.stack);
    let is_same_stack =
        |a: &&StableFile, b: &&StableFile| files.len() > max_count && a.stack.is_some() && a.stack == b.stack;
    let groups: Vec<&[&StableFile]> = sorted.chunk_by(is_same_stack).collect();

    // One stack says little about many.
    if groups.len() > max_count && max_count <= MIN_FILES_HEIGHT {
        return vec![branch(view, &sorted, Some("services"), width)];
    }
    let (listed, others) = groups.split_at(rows_that_fit(groups.len(), max_count));
    let others = others.concat();
    let mut branches: Vec<Branch> = listed.iter().map(|group| branch(view, group, None, width)).collect();
    if !others.is_empty() {
        branches.push(branch(view, &others, Some("more"), width));
    }
    branches
}

fn branch(view: &ClusterView, files: &[&StableFile], label: Option<&str>, width: usize) -> Branch {
    let services: BTreeSet<(&str, usize)> = files.iter().map(|file| (&*file.service, file.running_tasks)).collect();
    let count = format::number(services.len());
    let name = match (label, &files[0].stack) {
        (Some(label), _) => dim(format!("{count} {label}")),
        (None, Some(stack)) if services.len() > 1 => strong(stack) + dim(format!(" {}{count}", symbol::TIMES)),
        _ => strong(SafeText::new(&files[0].service).cut_middle(width / 2)),
    };
    let cut_off = services.iter().filter_map(|(name, _)| view.service_named(name));
    let cut_off = cut_off.flat_map(|service| members::cut_off_tasks(view, &service.id));
    let unknown = cut_off.filter(|task| task.state() == TaskState::Running).count();
    let running = services.iter().map(|(_, tasks)| tasks).sum::<usize>().saturating_sub(unknown);
    let tasks = [
        Dots { count: running, symbol: symbol::GOOD, tone: Tone::Good },
        Dots { count: unknown, symbol: symbol::UNKNOWN, tone: Tone::Warning },
    ];
    let common = |value: fn(&StableFile) -> &str, otherwise: &str| {
        let is_common = files.iter().all(|file| value(file) == value(files[0]));
        if is_common { value(files[0]) } else { otherwise }.to_owned()
    };
    let restarts = files.iter().any(|file| file.effect.starts_with("restart"));
    Branch {
        name,
        tasks: dots(&tasks, MAX_TASK_DOTS),
        path: common(|file| &file.path, "several files"),
        effect: common(|file| &file.effect, if restarts { "some restart" } else { "it depends; see below" }),
    }
}

/// The headings, and a row for each branch. With `has_junction`, the branches start at the two names on the left.
fn table(branches: &[Branch], has_junction: bool, shows_paths: bool) -> Vec<Text> {
    let tasks_x = branches.iter().map(|branch| branch.name.width()).max().unwrap_or(0) + GAP;
    let name_width =
        branches.iter().map(|branch| tasks_x + branch.tasks.width()).fold("SERVICE".len(), usize::max) + GAP;
    let path_width = branches.iter().map(|branch| branch.path.len()).fold("FILE".len(), usize::max) + GAP;
    let row = |joint: Text, name: Text, path: Text, effect: Text| {
        joint + name.padded(name_width) + if shows_paths { path.padded(path_width) } else { Text::default() } + effect
    };
    let [_, top_right, ..] = symbol::CORNERS;
    let mut rows = vec![row(line(format!("{top_right}   ")), heading("SERVICE"), heading("FILE"), heading("THEN"))];
    for (index, Branch { name, tasks, path, effect }) in branches.iter().enumerate() {
        let joint = symbol::joint(true, index + 1 < branches.len(), has_junction && index == 0, true);
        let name = name.clone().padded(tasks_x) + tasks.clone();
        rows.push(row(accent(format!("{joint}{} ", symbol::TO)), name, path_text(path), dim(effect)));
    }
    rows
}

fn step_mark(step: &PlannedStep) -> Text {
    if step.destroys { bad(symbol::WAITING) } else { accent(symbol::WAITING) }
}

/// Draws the steps on a line from left to right, and what happens if one fails: in the title, or in a line of its own
/// below the steps that it covers.
fn steps(outline: &Outline, width: usize, has_spare_line: bool) -> Vec<Text> {
    let step_width = (width / 4).min(MAX_STEP_WIDTH);
    let mut note = outline.fallback.as_ref().map_or_default(|text| dim(format!(" {text}")));
    let mut bracket = None;
    // The bracket spans the two steps in the middle.
    if let Some(spare) = (2 * step_width).checked_sub(note.width() + "( ) ".len())
        && has_spare_line
        && outline.fallback.is_some()
    {
        let [.., right, left] = symbol::CORNERS;
        let start = plain("").padded(1 + step_width) + line(left) + horizontal_rule(spare / 2, Tone::Line);
        let end = plain(" ") + horizontal_rule(spare.div_ceil(2), Tone::Line) + line(right);
        bracket = Some(start + std::mem::take(&mut note) + end);
    }
    let title = strong("Steps ");
    let rule = horizontal_rule(width.saturating_sub(title.width() + note.width()), Tone::Line);
    let [mut track, mut titles, mut details] = [" "; 3].map(plain);
    for (index, step) in outline.steps.iter().enumerate() {
        let x = 1 + index * step_width;
        let rule = horizontal_rule(x - track.width(), Tone::Line);
        track = track + rule + step_mark(step);
        titles = titles.padded(x) + strong(&step.title);
        details =
            details.padded(x) + styled(format!("{} ", step.detail), if step.destroys { Tone::Bad } else { Tone::Dim });
    }
    [title + rule + note, track, titles, details].into_iter().chain(bracket).collect()
}
