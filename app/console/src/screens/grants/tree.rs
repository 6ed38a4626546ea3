//! Draws the tree of everyone who can read a secret: services with their files and tasks, then people and runners.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::format;

use crate::model::size::WIDE;
use crate::model::{ListId, Model};
use crate::rows::lists::secrets::reader_summary::{self, is_revoked};
use crate::rows::lists::secrets::readers::{self, Delivery, Reader};
use crate::rows::lists::services::grants::people::{self, Kind, Person};
use crate::rows::lists::services::service::files_heading;
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Column, Text, bad, below, dim, line, names, plain, strong, styled, table, to_u16, warning};

/// The most columns for the name of the secret, and for aligning the names of people.
const NAME_MAX: usize = 28;
/// The columns of a joint, with the space behind it.
const JOINT: usize = 4;
/// The columns behind the name of a task: its worker, its version and its last read.
const BEHIND_TASK: usize = 28;

/// What hangs on the trunk: a service with one of its files, or a person. Each row has the cells of a table.
struct Branch {
    rows: Vec<Vec<Text>>,
    tone: Tone,
    is_broken: bool,
}

/// The widths of the names that lines connect. They share the first column of the table.
#[derive(Clone, Copy)]
struct Widths {
    service: usize,
    file: usize,
    task: usize,
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret, is_roomy: bool) {
    let readers = readers::readers(model, &secret.id);
    let files: Vec<&[Reader<'_>]> = readers.chunk_by(Reader::has_same_file).collect();
    let people = people::of(model, secret);
    let has_root = area.width >= WIDE;
    let note = if has_root { Text::default() } else { version(secret) + "   ".into() } + counts(&readers, &people);
    let inner = canvas.section(area, format!("Who can read {}", secret.name), note, false);
    let people = people_branches(&people);
    let whole = files.iter().map(|file| file.len().max(2)).sum::<usize>() + people.len();
    let inner = below(inner, u16::from(is_roomy && whole + 1 < usize::from(inner.height)));
    let height = usize::from(inner.height.saturating_sub(1));
    if height == 0 {
        return;
    }

    let name = names::shortened(&secret.name, NAME_MAX);
    let root =
        if has_root { plain(" ") + strong(name) + " ".into() + version(secret) + " ".into() } else { Text::default() };
    let trunk = format!("{:<1$}", if has_root { "SECRET" } else { "" }, trunk_x(&root) + JOINT);
    let file_heading = files_heading(readers.iter().map(|reader| reader.grant));
    let widths = Widths::of(model, &files, file_heading, area.width.into());
    let (columns, branches) = if files.is_empty() {
        (
            vec![Column::new(format!("{trunk}WHO")), Column::untitled()],
            short_branches(model, secret, &[], people, height),
        )
    } else if whole <= height && trunk.len() + widths.with_tasks() <= usize::from(area.width) {
        let mut branches = task_branches(model, &files, widths, whole + files.len() <= height);
        branches.extend(people);
        (task_columns(&trunk, widths, file_heading), branches)
    } else {
        (short_columns(&trunk), short_branches(model, secret, &files, people, height))
    };
    table::draw(canvas, inner, &columns, &on_trunk(&root, branches));
    let tint = if secret.current == 0 { Tint::Bad } else { Tint::Good };
    canvas.tint(Rect::new(inner.x + 1, inner.y + 1, to_u16(root.width()), 1), tint);
}

/// `4 services, 9 tasks, 5 people`
fn counts(readers: &[Reader<'_>], people: &[Person]) -> Text {
    let services: BTreeSet<&String> = readers.iter().map(|reader| &reader.service.id).collect();
    let tasks: BTreeSet<&String> = readers.iter().filter_map(|reader| Some(&reader.task?.id)).collect();
    let people = match people.iter().filter(|person| person.kind == Kind::Named).count() {
        0 => String::new(),
        1 => ", 1 person".to_owned(),
        count => format!(", {} people", format::number(count)),
    };
    dim(format!("{}, {}{people}", format::count(services.len(), "service"), format::count(tasks.len(), "task")))
}

fn version(secret: &Secret) -> Text {
    match secret.current {
        current if is_revoked(secret, current) => bad("revoked"),
        0 => warning("no value"),
        current => plain(format!("v{current}")),
    }
}

impl Widths {
    /// The lines get longer on a wide screen.
    fn of(model: &Model, files: &[&[Reader<'_>]], file_heading: &str, screen: usize) -> Self {
        let most = screen / 5;
        let mut widths =
            Self { service: "SERVICE".len().max(screen / 12), file: file_heading.len().max(screen / 6), task: 0 };
        for Reader { service, grant, .. } in files.iter().map(|file| file[0]) {
            widths.service = widths.service.max(plain(format::service_name(service)).width().min(most));
            widths.file = widths.file.max(plain(&grant.target).width().min(most));
        }
        for task in files.iter().filter_map(|file| file.last()?.task) {
            widths.task = widths.task.max(format::with_hostnames(&model.cluster, &task.name).len() + 1).min(screen / 7);
        }
        widths
    }

    /// The width of a row for a task, behind the trunk.
    fn with_tasks(self) -> usize {
        self.service + self.file + 2 * JOINT + 2 + self.task + BEHIND_TASK
    }
}

fn task_columns(trunk: &str, widths: Widths, file_heading: &str) -> Vec<Column> {
    let (service, file) = (widths.service + JOINT, widths.file + JOINT + 2);
    vec![
        Column::new(format!("{trunk}{:<service$}{file_heading:<file$}TASK", "SERVICE")),
        Column::new("WORKER").optional(2),
        Column::new("HAS"),
        Column::new("READ").optional(1).requires(|cluster| cluster.tracks_reads),
    ]
}

fn short_columns(trunk: &str) -> Vec<Column> {
    vec![
        Column::new(format!("{trunk}SERVICE")),
        Column::new("TASKS"),
        Column::new("HAS"),
        Column::new("WORKERS").optional(2),
        Column::new("LAST READ").optional(1).requires(|cluster| cluster.tracks_reads),
    ]
}

/// The branch of the selected service is lit.
fn tone_of(model: &Model, file: &[Reader<'_>]) -> Tone {
    if model.selected(ListId::Matrix) == Some(&file[0].service.id) { Tone::Accent } else { Tone::Line }
}

/// A branch for each file, with a row for each task.
fn task_branches(model: &Model, files: &[&[Reader<'_>]], widths: Widths, is_spaced: bool) -> Vec<Branch> {
    let mut branches = Vec::new();
    for file in files {
        let tone = tone_of(model, file);
        let mut rows = task_rows(model, file, widths, tone);
        if is_spaced {
            rows.push(vec![Text::default()]);
        }
        branches.push(Branch { rows, tone, is_broken: false });
    }
    branches
}

/// One row for each file. If those are more than `height` lines, the last services and people are left out.
fn short_branches(
    model: &Model,
    secret: &Secret,
    files: &[&[Reader<'_>]],
    people: Vec<Branch>,
    height: usize,
) -> Vec<Branch> {
    let all = files.len() + people.len();
    // Services and people share the lines, so that many of one kind do not hide the other.
    let lines = if all > height { height - 1 } else { height };
    let people_shown = people.len().min((lines / 3).max(lines.saturating_sub(files.len())));
    let files_shown = files.len().min(lines - people_shown);
    let selected = files.iter().position(|file| tone_of(model, file) == Tone::Accent);
    let from = selected.map_or(0, |at| (at + 1).saturating_sub(files_shown));

    let mut branches = Vec::new();
    for file in files.iter().skip(from).take(files_shown) {
        let tone = tone_of(model, file);
        branches.push(Branch { rows: vec![short_row(model, secret, file, tone)], tone, is_broken: false });
    }
    branches.extend(people.into_iter().take(people_shown));
    if all > height {
        let row = dim(format!("and {} more: d lists all", format::number(all - files_shown - people_shown)));
        branches.push(Branch { rows: vec![vec![row]], tone: Tone::Line, is_broken: false });
    }
    branches
}

/// A few people with the same reason share a row.
fn people_branches(people: &[Person]) -> Vec<Branch> {
    let mut groups: Vec<(String, &Person)> = Vec::new();
    for person in people {
        let has_room = |names: &str| names.len() + person.name.len() + 2 <= NAME_MAX;
        match groups.iter_mut().find(|(names, first)| first.reason == person.reason && has_room(names)) {
            Some((names, _)) => *names = format!("{names}, {}", person.name),
            None => groups.push((person.name.clone(), person)),
        }
    }
    let width = groups.iter().map(|(names, _)| plain(names).width()).max().unwrap_or(0).min(NAME_MAX);
    let mut branches = Vec::new();
    for (names, first) in groups {
        let is_broken = first.kind == Kind::Former;
        let names = if is_broken { dim(names) } else { plain(names) };
        let row = names.padded(width) + "  ".into() + first.reason.clone();
        branches.push(Branch { rows: vec![vec![row]], tone: Tone::Line, is_broken });
    }
    branches
}

fn rule(width: usize, tone: Tone) -> Text {
    styled(symbol::RULE.to_string().repeat(width), tone)
}

/// `web ──── db_password ───`, up to the joint of the tasks.
fn service_and_file(reader: &Reader<'_>, widths: Widths, tone: Tone) -> Text {
    let linked = |name: &str, name_tone: Tone, width: usize| {
        let name = names::shortened(name, width);
        let rule = rule(width.saturating_sub(name.width()) + 2, tone);
        styled(name, name_tone) + " ".into() + rule
    };
    let name_tone = if tone == Tone::Accent { Tone::Strong } else { Tone::Plain };
    linked(format::service_name(reader.service), name_tone, widths.service)
        + " ".into()
        + linked(&reader.grant.target, Tone::Plain, widths.file)
}

/// A row for each task. The second row has the file's permissions.
fn task_rows(model: &Model, file: &[Reader<'_>], widths: Widths, tone: Tone) -> Vec<Vec<Text>> {
    let under_file = |text: Text| {
        (Text::default().padded(widths.service + JOINT) + text).padded(widths.service + widths.file + JOINT + 3)
    };
    let permissions = || under_file(dim(readers::permissions(file[0].grant)));
    let mut rows = Vec::new();
    for (at, reader) in file.iter().enumerate() {
        let before = match at {
            0 => service_and_file(reader, widths, tone),
            1 => permissions(),
            _ => under_file(Text::default()),
        };
        let joint = symbol::joint(at > 0, at + 1 < file.len(), at == 0, true);
        let stem = before + styled(format!("{joint}{} ", symbol::RULE), tone);
        if let Some(user) = &reader.in_swarm {
            let [name, place, has] = readers::swarm_cells(model, user);
            rows.push(vec![stem + name, place, has]);
            continue;
        }
        rows.push(match reader.task {
            Some(task) => vec![
                stem + plain(names::shortened(&format::with_hostnames(&model.cluster, &task.name), widths.task)),
                readers::worker(model, task),
                Delivery::of(model, reader, task).state,
                readers::read(model, reader, task).text,
            ],
            None => vec![stem + dim("no running task")],
        });
    }
    if file.len() == 1 {
        rows.push(vec![permissions()]);
    }
    rows
}

/// One row for all tasks of a file.
fn short_row(model: &Model, secret: &Secret, file: &[Reader<'_>], tone: Tone) -> Vec<Text> {
    let name = names::shortened(format::service_name(file[0].service), usize::from(model.size.width) / 3);
    let mut row = vec![if tone == Tone::Accent { strong(name) } else { plain(name) }];
    row.extend(reader_summary::cells(model, secret, file));
    row
}

/// The column of the trunk, behind the root and a short line.
fn trunk_x(root: &Text) -> usize {
    if root.width() == 0 { 0 } else { root.width() + 2 }
}

/// Puts the root and the trunk before the rows of the branches.
fn on_trunk(root: &Text, branches: Vec<Branch>) -> Vec<Vec<Text>> {
    let x = trunk_x(root);
    let count = branches.len();
    let selected = branches.iter().rposition(|branch| branch.tone == Tone::Accent);
    let mut rows = Vec::new();
    for (at, branch) in branches.into_iter().enumerate() {
        // The path from the root to the selected service is lit.
        let tone_until = |end: usize| if selected.is_some_and(|it| end <= it) { Tone::Accent } else { Tone::Line };
        let before = if at == 0 { root.clone() + rule(x - root.width(), tone_until(0)) } else { Text::default() };
        let across = if branch.is_broken { symbol::BROKEN_RULE } else { symbol::RULE };
        let arm = styled(format!("{across}{across} "), branch.tone);
        let is_corner = at == 0 && count > 1 && x == 0;
        let joint = symbol::joint(at > 0, at + 1 < count, at == 0 && !is_corner, true);
        let mut trunk = before.padded(x) + styled(joint.to_string(), tone_until(at)) + arm;
        for mut row in branch.rows {
            row[0] = trunk + std::mem::take(&mut row[0]);
            rows.push(row);
            let down = if at + 1 == count { line(" ") } else { styled(symbol::VERTICAL, tone_until(at + 1)) };
            trunk = (Text::default().padded(x) + down).padded(x + JOINT);
        }
    }
    rows
}
