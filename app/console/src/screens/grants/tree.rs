//! Draws the tree of everyone who can read a secret: services with their files and tasks, then people and runners.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::v1::{Secret, Task};
use wardroom_view::{format, grants, time};

use super::cell::{Reads, is_revoked};
use crate::model::size::WIDE;
use crate::model::{ListId, Model};
use crate::rows::lists::secrets::readers::{self, Delivery, Reader};
use crate::rows::lists::services::grants::people::{self, Person};
use crate::rows::lists::services::service::files_heading;
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, sign};
use crate::widgets::{
    Column, SafeText, Text, bad, below, dim, extent, good, line, plain, strong, table, toned, warning,
};

/// The most columns for the name of the secret, and for aligning the names of people.
const NAME_MAX: usize = 28;
/// The columns of a joint, with the space behind it.
const JOINT: usize = 4;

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
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret, is_roomy: bool) {
    let readers = readers::readers(model, &secret.id);
    let files: Vec<&[Reader<'_>]> = readers.chunk_by(Reader::has_same_file).collect();
    let people = people::of(model, secret);
    let has_root = area.width >= WIDE;
    let note = if has_root { Text::default() } else { version(secret) };
    let inner = canvas.section(area, format!("Who can read {}", secret.name), note, false);
    let inner = below(inner, u16::from(is_roomy));
    let height = usize::from(inner.height.saturating_sub(1));
    if height == 0 {
        return;
    }

    let file_heading = files_heading(readers.iter().map(|reader| reader.grant));
    let widths = Widths::of(&files, file_heading, area.width.into());
    let branches = branches(model, secret, &files, &people, widths, height);
    let name = SafeText::new(&secret.name).cut_middle(NAME_MAX);
    let root =
        if has_root { plain(" ") + strong(name) + " ".into() + version(secret) + " ".into() } else { Text::default() };
    let columns = columns(&root, widths, file_heading, !files.is_empty());
    table::draw(canvas, inner, &columns, &on_trunk(&root, branches));
    let tint = if secret.current == 0 { Tint::Bad } else { Tint::Good };
    canvas.tint(Rect::new(inner.x + 1, inner.y + 1, extent(root.width()), 1), tint);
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
    fn of(files: &[&[Reader<'_>]], file_heading: &str, screen: usize) -> Self {
        let most = screen / 5;
        let mut widths = Self { service: "SERVICE".len().max(screen / 12), file: file_heading.len().max(screen / 6) };
        for Reader { service, grant, .. } in files.iter().map(|file| file[0]) {
            widths.service = widths.service.max(plain(format::service_name(service)).width().min(most));
            widths.file = widths.file.max(plain(&grant.target).width().min(most));
        }
        widths
    }
}

fn columns(root: &Text, widths: Widths, file_heading: &str, has_services: bool) -> Vec<Column> {
    let secret = if root.width() == 0 { "" } else { "SECRET" };
    let trunk = format!("{secret:<0$}", trunk_x(root) + JOINT);
    if !has_services {
        return vec![Column::new(format!("{trunk}WHO")), Column::untitled()];
    }
    let (service, file) = (widths.service + JOINT, widths.file + JOINT + 2);
    vec![
        Column::new(format!("{trunk}{:<service$}{file_heading:<file$}TASK", "SERVICE")),
        Column::new("WORKER").optional(2),
        Column::new("HAS"),
        Column::new("READ").optional(1).unknown_to_docker(),
    ]
}

/// Fits the branches into `height` lines. It first drops the empty lines, then joins the tasks of a file into one line,
/// and then leaves out the last services and people.
fn branches(
    model: &Model,
    secret: &Secret,
    files: &[&[Reader<'_>]],
    people: &[Person],
    widths: Widths,
    height: usize,
) -> Vec<Branch> {
    let selected = model.selected(ListId::Matrix);
    let is_selected = |file: &[Reader<'_>]| selected == Some(file[0].service.id.as_str());
    let whole = files.iter().map(|file| file.len().max(2)).sum::<usize>() + people.len();
    let is_cut = files.len() + people.len() > height;
    // Services and people share the lines, so that many of one kind do not hide the other.
    let lines = if is_cut { height - 1 } else { height };
    let people_shown = people.len().min((lines / 2).max(lines.saturating_sub(files.len())));
    let files_shown = files.len().min(lines - people_shown);
    // The selected service stays in view.
    let from = files.iter().position(|file| is_selected(file)).map_or(0, |at| (at + 1).saturating_sub(files_shown));

    let mut branches = Vec::new();
    let mut spare = height.saturating_sub(files.len() + people.len());
    for file in files.iter().skip(from).take(files_shown) {
        let tone = if is_selected(file) { Tone::Accent } else { Tone::Line };
        let more = file.len().max(2) - 1;
        let mut rows = if more <= spare {
            spare -= more;
            task_rows(model, file, widths, tone)
        } else {
            vec![summary_row(model, secret, file, widths, tone)]
        };
        if whole + files.len() <= height {
            rows.push(vec![Text::default()]);
        }
        branches.push(Branch { rows, tone, is_broken: false });
    }
    let name_width = people.iter().map(|person| plain(&person.name).width()).max().unwrap_or(0).min(NAME_MAX);
    for person in &people[..people_shown] {
        let name = if person.is_former { dim(&person.name) } else { plain(&person.name) };
        let row = name.padded(name_width) + "  ".into() + person.reason.clone();
        branches.push(Branch { rows: vec![vec![row]], tone: Tone::Line, is_broken: person.is_former });
    }
    if is_cut {
        let hidden = format::number(files.len() + people.len() - files_shown - people_shown);
        let row = dim(format!("{hidden} more; the details show the full list"));
        branches.push(Branch { rows: vec![vec![row]], tone: Tone::Line, is_broken: false });
    }
    branches
}

fn rule(width: usize, tone: Tone) -> Text {
    toned(sign::RULE.to_string().repeat(width), tone)
}

/// `web ──── db_password ───`, up to the joint of the tasks.
fn service_and_file(reader: &Reader<'_>, widths: Widths, tone: Tone) -> Text {
    let linked = |name: &str, name_tone: Tone, width: usize| {
        let name = SafeText::new(name).cut_middle(width);
        let rule = rule(width.saturating_sub(name.width()) + 2, tone);
        toned(name, name_tone) + " ".into() + rule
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
        let stem = before + toned(format!("{}{} ", joint(at, file.len()), sign::RULE), tone);
        if let Some(user) = &reader.in_swarm {
            let [name, place, has] = readers::swarm_cells(model, user);
            rows.push(vec![stem + name, place, has]);
            continue;
        }
        rows.push(match reader.task {
            Some(task) => vec![
                stem + plain(format::with_hostnames(&model.cluster, &task.name)),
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
fn summary_row(model: &Model, secret: &Secret, file: &[Reader<'_>], widths: Widths, tone: Tone) -> Vec<Text> {
    if file.len() == 1 {
        return task_rows(model, file, widths, tone).swap_remove(0);
    }
    let view = &model.cluster;
    let grant = file[0].grant;
    let stem = service_and_file(&file[0], widths, tone) + rule(2, tone) + " ".into();
    let users: Vec<_> = file.iter().filter_map(|reader| reader.in_swarm).collect();
    if let Some(oldest) = users.iter().min_by_key(|user| user.holding.version) {
        let names: BTreeSet<&String> = users.iter().map(|user| &user.service.name).collect();
        let [_, place, has] = readers::swarm_cells(model, oldest);
        return vec![stem + plain(format::count(names.len(), "service")), place, has];
    }
    let tasks: Vec<&Task> = file.iter().filter_map(|reader| reader.task).collect();
    let workers: BTreeSet<&str> = tasks.iter().map(|task| task.node_id.as_str()).filter(|id| !id.is_empty()).collect();
    let version = grants::version(secret, grant);
    let has = match grants::proven(view, &tasks, grant, version) {
        _ if is_revoked(secret, version) => bad(format!("{} revoked", sign::BAD)),
        _ if version == 0 => warning("no value"),
        verified if verified == tasks.len() => plain(format!("v{version} ")) + good(sign::GOOD),
        verified => plain(format!("v{version} ")) + warning(format!("{} in {verified}", sign::WAITING)),
    };
    let read = match Reads::of(view, &tasks, &secret.id) {
        Reads::Last(at_ms) => plain(time::clock_or_day(model.now_ms, at_ms)),
        Reads::None => dim("not yet"),
        Reads::Unknown => dim("-"),
    };
    vec![stem + plain(format::count(tasks.len(), "task")), plain(format::count(workers.len(), "worker")), has, read]
}

/// Where one of several branches leaves a line that comes from the left.
fn joint(at: usize, count: usize) -> char {
    let [.., down, _, across] = sign::JOINTS;
    match (at == 0, at + 1 == count) {
        (true, true) => across,
        (true, false) => down,
        (false, false) => first_char(sign::BRANCH),
        (false, true) => first_char(sign::LAST_BRANCH),
    }
}

fn first_char(sign: &str) -> char {
    sign.chars().next().unwrap_or(' ')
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
        let across = if branch.is_broken { sign::BROKEN_RULE } else { sign::RULE };
        let arm = toned(format!("{across}{across} "), branch.tone);
        let is_corner = at == 0 && count > 1 && x == 0;
        let joint = if is_corner { sign::JOINTS[0] } else { joint(at, count) };
        let mut trunk = before.padded(x) + toned(joint.to_string(), tone_until(at)) + arm;
        for mut row in branch.rows {
            row[0] = trunk + std::mem::take(&mut row[0]);
            rows.push(row);
            let down = if at + 1 == count { line(" ") } else { toned(sign::VERTICAL, tone_until(at + 1)) };
            trunk = (Text::default().padded(x) + down).padded(x + JOINT);
        }
    }
    rows
}
