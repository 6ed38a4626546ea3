//! Draws the tree of everyone who can read a secret: services with their files and tasks, then people and runners.
//!
//! The secret is the root, on the left. A vertical line, the trunk, leads from it to one branch for each grant and each
//! person.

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
use crate::screens::parts::layout::{HEADINGS_HEIGHT, MARGIN, blank_line_if, scroll_offset, wrap_width};
use crate::screens::parts::text::{first_that_fits, horizontal_rule};
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Column, Text, bad, below, dim, line, names, plain, strong, styled, table, to_u16, warning};

/// The maximum width of the column with the names of people.
const MAX_NAME_WIDTH: usize = 28;
/// The minimum width of the horizontal line after a service or file name, as in `web ── db_password`, with its spaces.
const CONNECTOR_WIDTH: usize = 4;
/// The extra width of the line between a file name and its tasks, which is needed for the junction at which it splits.
const TASK_FORK_WIDTH: usize = 2;
/// The width of the columns after the name of a task: its worker, its version and its last read.
const TASK_DETAILS_WIDTH: usize = 28;

/// One branch of the tree of readers. It shows either a service with one of its secret files, or some people.
struct Branch {
    /// The table cells of each screen line that this branch of the tree takes up.
    rows: Vec<Vec<Text>>,
    /// Whether this branch of the tree shows the service that is selected in the grant matrix.
    is_selected: bool,
    /// Whether the branch is drawn with a dashed line, because it shows people who can no longer read the secret.
    is_dashed: bool,
}

/// The widths of the service, file and task names in the detailed form of the tree. Lines connect these names, so all
/// three are drawn into the table's first column and have to be aligned by hand.
#[derive(Clone, Copy)]
struct Widths {
    service: usize,
    file: usize,
    task: usize,
}

/// Draws the tree of everyone who can read the secret. It has a row for each task if that fits, and otherwise one
/// summary row for each service and file name.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, secret: &Secret, is_spacious: bool) {
    let readers = readers::find_readers(model, &secret.id);
    let readers_by_file: Vec<&[Reader<'_>]> = readers.chunk_by(Reader::has_same_file).collect();
    let people = people::with_access_to(model, secret);

    // A narrow screen has no room for the secret's name and version at the root of the tree, so the version goes into
    // the heading instead.
    let has_root = area.width >= WIDE;
    let title = format!("Who can read {}", secret.name);
    let version = if has_root { Text::default() } else { current_version(secret) + "   ".into() };
    // The tasks of a lost worker are no longer listed once they are replaced.
    let unknown = match model.states.files_of_secret(&secret.id).unknown {
        0 => Text::default(),
        count => warning(format!("{} {} unknown   ", symbol::UNKNOWN, format::count(count, "file"))),
    };
    let version = version + unknown;
    let notes = [&people[..], &[]].map(|people| version.clone() + reader_counts(&readers, people));
    let note = first_that_fits(notes, wrap_width(area).saturating_sub(title.len() + CONNECTOR_WIDTH));
    let inner = canvas.section(area, title, note.unwrap_or(version));

    let people_branches = people_branches(&people);
    // In the detailed form, each file takes a line per task, but at least two, because its permissions are shown below
    // its name.
    let detailed_height =
        readers_by_file.iter().map(|file_readers| file_readers.len().max(2)).sum::<usize>() + people_branches.len();
    let has_spare_line = detailed_height + usize::from(HEADINGS_HEIGHT) < usize::from(inner.height);
    let inner = below(inner, blank_line_if(is_spacious && has_spare_line));
    let height = usize::from(inner.height.saturating_sub(HEADINGS_HEIGHT));
    if height == 0 {
        return;
    }

    let (root, root_heading) =
        if has_root { (root_label(model, secret, area.width), "SECRET") } else { (Text::default(), "") };
    let trunk_width = trunk_x(&root) + CONNECTOR_WIDTH;
    let trunk_heading = format!("{root_heading:<trunk_width$}");
    let file_heading = files_heading(readers.iter().map(|reader| (reader.service, reader.grant)));
    let widths = Widths::new(model, &readers_by_file, file_heading, area.width.into());
    let details_fit = detailed_height <= height && trunk_width + widths.total() <= usize::from(area.width);

    let (columns, branches) = if readers_by_file.is_empty() {
        let columns = vec![Column::new(format!("{trunk_heading}WHO")), Column::untitled()];
        (columns, compact_branches(model, secret, &[], people_branches, height))
    } else if details_fit {
        let has_gaps = detailed_height + readers_by_file.len() <= height;
        let mut branches = detailed_branches(model, &readers_by_file, widths, has_gaps);
        branches.extend(people_branches);
        (detailed_columns(&trunk_heading, widths, file_heading), branches)
    } else {
        (compact_columns(&trunk_heading), compact_branches(model, secret, &readers_by_file, people_branches, height))
    };
    table::draw(canvas, inner, &columns, &attach_to_trunk(&root, branches));

    let has_value = secret.current != 0;
    let root_area = Rect::new(inner.x + MARGIN, inner.y + HEADINGS_HEIGHT, to_u16(root.width()), 1);
    canvas.tint(root_area, if has_value { Tint::Good } else { Tint::Bad });
}

/// Returns a text such as `4 services, 9 tasks, 5 people`. Only named operators count as people, not runners, local
/// admins or those who have lost access.
fn reader_counts(readers: &[Reader<'_>], people: &[Person]) -> Text {
    let services: BTreeSet<&String> = readers.iter().map(|reader| &reader.service.id).collect();
    let tasks: BTreeSet<&String> = readers.iter().filter_map(|reader| Some(&reader.task?.id)).collect();
    let people = match people.iter().filter(|person| person.kind == Kind::Named).count() {
        0 => String::new(),
        1 => ", 1 person".to_owned(),
        count => format!(", {} people", format::number(count)),
    };
    dim(format!("{}, {}{people}", format::count(services.len(), "service"), format::count(tasks.len(), "task")))
}

fn root_label(model: &Model, secret: &Secret, screen_width: u16) -> Text {
    let name = model.split_stack(secret).map_or(secret.name.as_str(), |(_, name)| name);
    let name = names::shortened(name, usize::from(screen_width) * 3 / 10);
    plain(" ") + strong(name) + " ".into() + current_version(secret) + " ".into()
}

fn current_version(secret: &Secret) -> Text {
    let has_value = secret.current != 0;
    if is_revoked(secret, secret.current) {
        bad("revoked")
    } else if !has_value {
        warning("no value")
    } else {
        plain(format!("v{}", secret.current))
    }
}

impl Widths {
    /// Makes each column as wide as its longest name, within limits that grow with the width of the screen.
    fn new(model: &Model, readers_by_file: &[&[Reader<'_>]], file_heading: &str, screen_width: usize) -> Self {
        let min_service_width = "SERVICE".len().max(screen_width / 12);
        let min_file_width = file_heading.len().max(screen_width / 6);
        let max_name_width = screen_width / 5;
        let max_task_width = screen_width / 7;

        let mut widths = Self { service: min_service_width, file: min_file_width, task: 0 };
        for Reader { service, grant, .. } in readers_by_file.iter().map(|file_readers| file_readers[0]) {
            widths.service = widths.service.max(plain(format::service_name(service)).width().min(max_name_width));
            widths.file = widths.file.max(plain(&grant.target).width().min(max_name_width));
        }
        // Measure only the last task of each file. It has the highest replica number, as in `api.10`, and so usually
        // the longest name.
        for task in readers_by_file.iter().filter_map(|file_readers| file_readers.last()?.task) {
            let name_width = format::with_hostnames(&model.cluster, &task.name).len() + 1;
            widths.task = widths.task.max(name_width).min(max_task_width);
        }
        widths
    }

    /// The width from the start of the service's name to the start of the file's name.
    fn service_column(self) -> usize {
        self.service + CONNECTOR_WIDTH
    }

    /// The width from the start of the file's name to the start of the task's name.
    fn file_column(self) -> usize {
        self.file + CONNECTOR_WIDTH + TASK_FORK_WIDTH
    }

    /// The width of a row that shows a service, its secret file and one task, excluding the tree's root and vertical
    /// line.
    fn total(self) -> usize {
        self.service_column() + self.file_column() + self.task + TASK_DETAILS_WIDTH
    }
}

/// The columns of the detailed tree. Tree lines connect the service, the file and the task, so these share the first
/// column, whose title is padded to look like separate headings.
fn detailed_columns(trunk_heading: &str, widths: Widths, file_heading: &str) -> Vec<Column> {
    let service_width = widths.service_column();
    let file_width = widths.file_column();
    vec![
        Column::new(format!("{trunk_heading}{:<service_width$}{file_heading:<file_width$}TASK", "SERVICE")),
        Column::new("WORKER").optional(2),
        Column::new("HAS"),
        Column::new("READ").optional(1).requires(|cluster| cluster.tracks_reads),
    ]
}

/// The columns of the tree of readers when it has one row per service and file. `trunk_heading` is the padded heading
/// above the tree's root and vertical line, which share the first column with the service.
fn compact_columns(trunk_heading: &str) -> Vec<Column> {
    vec![
        Column::new(format!("{trunk_heading}SERVICE")),
        Column::new("TASKS"),
        Column::new("HAS"),
        Column::new("WORKERS").optional(2),
        Column::new("FIRST READ").optional(1).requires(|cluster| cluster.tracks_reads),
    ]
}

fn is_service_selected(model: &Model, file_readers: &[Reader<'_>]) -> bool {
    model.selected(ListId::Matrix) == Some(&file_readers[0].service.id)
}

fn line_tone(is_highlighted: bool) -> Tone {
    if is_highlighted { Tone::Accent } else { Tone::Line }
}

/// Builds the branches of the detailed tree: one for each service and file name, with a row for each task. If
/// `has_gaps` is true, a blank line follows each branch.
fn detailed_branches(model: &Model, readers_by_file: &[&[Reader<'_>]], widths: Widths, has_gaps: bool) -> Vec<Branch> {
    let mut branches = Vec::new();
    for file_readers in readers_by_file {
        let is_selected = is_service_selected(model, file_readers);
        let mut rows = task_rows(model, file_readers, widths, is_selected);
        if has_gaps {
            rows.push(vec![Text::default()]);
        }
        branches.push(Branch { rows, is_selected, is_dashed: false });
    }
    branches
}

/// Builds the branches of the compact tree: a single row for each service and file name, followed by the people. The
/// rows of a stack share a branch, and are listed if there is room. The last line says how many rows are left out.
fn compact_branches(
    model: &Model,
    secret: &Secret,
    readers_by_file: &[&[Reader<'_>]],
    people: Vec<Branch>,
    height: usize,
) -> Vec<Branch> {
    let groups: Vec<_> = readers_by_file.chunk_by(|a, b| stack_of(a).is_some() && stack_of(a) == stack_of(b)).collect();
    let open_height = readers_by_file.len() + groups.iter().filter(|group| group.len() > 1).count();
    let has_more_note = open_height + people.len() > height;
    let line_count = if has_more_note { height - 1 } else { height };
    // People get at least a third of the lines, so that a large number of services does not hide them.
    let visible_people = people.len().min((line_count / 3).max(line_count.saturating_sub(open_height)));
    let visible_groups = groups.len().min(line_count - visible_people);
    let selected_file = |group: &[&[Reader<'_>]]| group.iter().position(|readers| is_service_selected(model, readers));
    let selected_group = groups.iter().position(|group| selected_file(group).is_some());

    // The selected service's stack gets the spare lines first.
    let spare_lines = line_count - visible_people - visible_groups;
    let selected_lines = selected_group.map(|index| groups[index].len()).filter(|count| *count > 1).unwrap_or(0);
    let mut other_lines = spare_lines.saturating_sub(selected_lines);
    let mut hidden_count = readers_by_file.len() + people.len() - visible_people;
    let mut branches = Vec::new();
    for group in groups.iter().skip(scroll_offset(selected_group, visible_groups)).take(visible_groups) {
        let selected = selected_file(group);
        let mut rows = Vec::new();
        if let [readers] = group {
            rows.push(compact_row(model, secret, readers, None));
            hidden_count -= 1;
        } else {
            let count = group.len().min(if selected.is_some() { spare_lines } else { other_lines });
            if selected.is_none() {
                other_lines -= count;
            }
            rows.push(stack_row(model, secret, group));
            let listed = group.iter().skip(scroll_offset(selected, count)).take(count);
            rows.extend(listed.map(|readers| compact_row(model, secret, readers, stack_of(readers))));
            hidden_count -= count;
        }
        branches.push(Branch { rows, is_selected: selected.is_some(), is_dashed: false });
    }
    branches.extend(people.into_iter().take(visible_people));
    if has_more_note {
        let note = dim(format!("and {}: d lists all", format::count(hidden_count, "more row")));
        branches.push(Branch { rows: vec![vec![note]], is_selected: false, is_dashed: false });
    }
    branches
}

fn stack_of<'a>(file_readers: &[Reader<'a>]) -> Option<&'a str> {
    format::stack_name(file_readers[0].service)
}

/// Builds the row that sums up the services of one stack.
fn stack_row(model: &Model, secret: &Secret, readers_by_file: &[&[Reader<'_>]]) -> Vec<Text> {
    let mut readers = readers_by_file.concat();
    readers.retain(|reader| reader.in_swarm.is_none());
    let count = dim(format!(" {}{}", symbol::TIMES, readers_by_file.len()));
    let mut row = vec![strong(stack_of(readers_by_file[0]).unwrap_or_default()) + count];
    row.extend(reader_summary::cells(model, secret, &readers));
    row
}

/// The branches for people. People who have access for the same reason share a branch, as long as their names fit.
fn people_branches(people: &[Person]) -> Vec<Branch> {
    // Each group is a comma-separated list of names, together with its first person, whose reason for access applies to
    // all.
    let mut groups: Vec<(String, &Person)> = Vec::new();
    for person in people {
        let group = groups.iter_mut().find(|(names, first)| {
            first.reason == person.reason && names.len() + ", ".len() + person.name.len() <= MAX_NAME_WIDTH
        });
        match group {
            Some((names, _)) => *names = format!("{names}, {}", person.name),
            None => groups.push((person.name.clone(), person)),
        }
    }

    let names_width = groups.iter().map(|(names, _)| plain(names).width()).max().unwrap_or(0).min(MAX_NAME_WIDTH);
    let mut branches = Vec::new();
    for (names, first) in groups {
        let has_lost_access = first.kind == Kind::Former;
        let names = if has_lost_access { dim(names) } else { plain(names) };
        let text = names.padded(names_width) + "  ".into() + first.reason.clone();
        branches.push(Branch { rows: vec![vec![text]], is_selected: false, is_dashed: has_lost_access });
    }
    branches
}

/// Returns the start of a service's branch, up to where it splits into its tasks. For example,
/// `web ──── db_password ───`.
fn service_and_file(reader: &Reader<'_>, widths: Widths, is_selected: bool) -> Text {
    let service_tone = if is_selected { Tone::Strong } else { Tone::Plain };
    let rule_tone = line_tone(is_selected);
    let service = name_with_rule(format::service_name(reader.service), widths.service, service_tone, rule_tone);
    let file = name_with_rule(&reader.grant.target, widths.file, Tone::Plain, rule_tone);
    service + " ".into() + file
}

/// Shortens a name to `name_width` cells and appends a horizontal line. The line is longer after a shorter name, so
/// that all such lines end in the same column.
fn name_with_rule(name: &str, name_width: usize, name_tone: Tone, rule_tone: Tone) -> Text {
    const MIN_RULE_WIDTH: usize = 2;

    let name = names::shortened(name, name_width);
    let rule = horizontal_rule(name_width.saturating_sub(name.width()) + MIN_RULE_WIDTH, rule_tone);
    styled(name, name_tone) + " ".into() + rule
}

/// Builds the rows of one service's branch, one for each task. The first row also names the service and the file, and
/// the second shows the file's permissions below the file name.
fn task_rows(model: &Model, file_readers: &[Reader<'_>], widths: Widths, is_selected: bool) -> Vec<Vec<Text>> {
    let permissions = dim(readers::permissions(file_readers[0].grant));
    let mut rows = Vec::new();
    for (index, reader) in file_readers.iter().enumerate() {
        let start = match index {
            0 => service_and_file(reader, widths, is_selected),
            1 => align_with_file_name(permissions.clone(), widths),
            _ => align_with_file_name(Text::default(), widths),
        };
        let is_first = index == 0;
        let is_last = index + 1 == file_readers.len();
        // Only the first row connects to the file name on its left. Each row leads to its task on the right.
        let (up, down, left, right) = (!is_first, !is_last, is_first, true);
        let fork = symbol::joint(up, down, left, right);
        let prefix = start + styled(format!("{fork}{} ", symbol::RULE), line_tone(is_selected));

        let mut cells = task_cells(model, reader, widths.task);
        cells[0] = prefix + std::mem::take(&mut cells[0]);
        rows.push(cells);
    }
    if file_readers.len() == 1 {
        rows.push(vec![align_with_file_name(permissions, widths)]);
    }
    rows
}

/// Indents a text so that it starts below the file name, and pads it up to the tree line that leads to the tasks.
fn align_with_file_name(text: Text, widths: Widths) -> Text {
    /// The width of the tree line and the space in front of a task's name, as in `├─ `.
    const TASK_PREFIX_WIDTH: usize = 3;

    let fork_x = widths.service_column() + widths.file_column() - TASK_PREFIX_WIDTH;
    (Text::default().padded(widths.service_column()) + text).padded(fork_x)
}

/// Builds the cells for one task that reads the secret: its name, its worker, the version that it has, and when it last
/// read the file.
fn task_cells(model: &Model, reader: &Reader<'_>, name_width: usize) -> Vec<Text> {
    if let Some(user) = &reader.in_swarm {
        return readers::swarm_cells(model, user).into();
    }
    let Some(task) = reader.task else { return vec![dim("no running task")] };
    vec![
        plain(names::shortened(&format::with_hostnames(&model.cluster, &task.name), name_width)),
        readers::worker_text(model, task),
        Delivery::of(model, reader, task).state,
        readers::read_cell(model, reader, task).text,
    ]
}

/// Builds one row that summarizes all tasks of a service that get the secret under the same file name. `stack` is
/// the stack below whose row it is listed.
fn compact_row(model: &Model, secret: &Secret, file_readers: &[Reader<'_>], stack: Option<&str>) -> Vec<Text> {
    let name = format::strip_stack_prefix(stack, format::service_name(file_readers[0].service));
    let name = names::shortened(name, usize::from(model.size.width) / 3);
    let indent = plain(if stack.is_some() { "  " } else { "" });
    let mut row = vec![indent + if is_service_selected(model, file_readers) { strong(name) } else { plain(name) }];
    row.extend(reader_summary::cells(model, secret, file_readers));
    row
}

/// Returns how far from the left edge the tree's vertical line is drawn. It follows the `root` label and a short
/// horizontal line, or is at the edge if there is no label.
fn trunk_x(root: &Text) -> usize {
    const ROOT_RULE_WIDTH: usize = 2;

    if root.width() == 0 { 0 } else { root.width() + ROOT_RULE_WIDTH }
}

/// Turns the branches of a tree into table rows, by putting the `root` label and the tree's vertical line in front of
/// each row's first cell. The lines from the root to the service that the user has selected are highlighted.
fn attach_to_trunk(root: &Text, branches: Vec<Branch>) -> Vec<Vec<Text>> {
    let x = trunk_x(root);
    let branch_count = branches.len();
    let last_selected = branches.iter().rposition(|branch| branch.is_selected);

    let mut rows = Vec::new();
    for (index, branch) in branches.into_iter().enumerate() {
        let is_first = index == 0;
        let is_last = index + 1 == branch_count;
        let joint_tone = line_tone(last_selected.is_some_and(|selected| index <= selected));
        let tone_below = line_tone(last_selected.is_some_and(|selected| index < selected));

        let start =
            if is_first { root.clone() + horizontal_rule(x - root.width(), joint_tone) } else { Text::default() };
        // The first junction normally connects left, to the root label. If there is no such label, it is a corner
        // instead, or a plain line if this is the only branch.
        let has_root = root.width() > 0;
        let (up, down, left, right) = (!is_first, !is_last, is_first && (has_root || is_last), true);
        let joint = symbol::joint(up, down, left, right);
        let dash = if branch.is_dashed { symbol::BROKEN_RULE } else { symbol::RULE };
        let arm = styled(format!("{dash}{dash} "), line_tone(branch.is_selected));

        // The first row of a branch starts with the junction. In its other rows, the trunk only passes by.
        let mut prefix = start.padded(x) + styled(joint.to_string(), joint_tone) + arm;
        for mut row in branch.rows {
            row[0] = prefix + std::mem::take(&mut row[0]);
            rows.push(row);
            let trunk = if is_last { line(" ") } else { styled(symbol::VERTICAL, tone_below) };
            prefix = (Text::default().padded(x) + trunk).padded(x + CONNECTOR_WIDTH);
        }
    }
    rows
}
