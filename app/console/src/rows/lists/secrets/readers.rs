//! Describes the list of services and tasks that read a secret, with file, worker and state.

use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::{FileRecordState, Grant, Reading, Secret, SecretFile, Service, Task};
use wardroom_view::copies::swarm::{self, SwarmServiceUse};
use wardroom_view::order::Natural;
use wardroom_view::{Capabilities, evidence, format, members, rotations, secrets, time};

use super::reader_summary;
use crate::input::char_key;
use crate::model::Model;
use crate::model::size::{WIDE, WIDEST};
use crate::operations::OperationId;
use crate::rows::binding::Binding;
use crate::rows::by_stack::ByStack;
use crate::rows::lists::actions;
use crate::rows::lists::cluster::files::FileState;
use crate::rows::lists::services::swarm::caveat;
use crate::rows::lists::services::{service, tasks};
use crate::rows::{Cell, Description, Destination, Row, Selection, Table, cells};
use crate::theme::symbol;
use crate::widgets::{Column, SafeText, Text, accent, bad, dim, good, line, plain, strong, warning};

/// If any service in the list has a name longer than this, task names are shortened, for example from `api.1` to `1`.
const SHORT_SERVICE_NAME_MAX: usize = 14;
/// A long service name is shortened to a quarter of the screen's width, but never to less than this.
const NAME_MIN: usize = 20;
/// If a secret is granted under more service and file name combinations than this, the list has one summary row for
/// each combination instead of one row for each task.
const TREE_FILES_MAX: usize = 6;
/// The width of the tree line between a file's name and a task, including the spaces around it.
const BRANCH_WIDTH: usize = 4;

pub static READERS: Description = Description {
    select,
    details: tasks::details,
    open: Destination::service,
    actions: &[
        actions::ROTATE_SECRET,
        actions::GRANT_TO_SERVICE,
        actions::ROLL_BACK_SECRET,
        Binding::change("withdraw", &[char_key('x')], OperationId::WithdrawSecret)
            .bar("remove access")
            .help("stop this service from reading it")
            .only_if(|_, row| row.service.is_some()),
        actions::EDIT_SECRET,
        actions::SHOW_LEAK,
        actions::WRITE_OFF_COPIES,
        actions::USED_BY,
        actions::PAUSE_ROTATION,
        actions::CANCEL_ROTATION,
    ],
    ..Description::new(|model| table(model, model.screen().object_id()))
};

/// One consumer of a secret: a task, or a service in a Docker Swarm to which wardroom syncs the secret. If both `task`
/// and `in_swarm` are `None`, it stands for a service that was granted the secret but has no active task.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub service: &'a Service,
    pub grant: &'a Grant,
    pub task: Option<&'a Task>,
    pub in_swarm: Option<SwarmServiceUse<'a>>,
}

impl Reader<'_> {
    /// Returns the row key, `SERVICE_ID/TASK_ID/FILE`. For a service in a Docker Swarm, that service's name and the
    /// version of its secret are appended.
    fn key(&self) -> String {
        let task_id = self.task.map_or_default(|task| task.id.as_str());
        let swarm_suffix = match self.in_swarm {
            Some(user) => format!("/{}/{}", user.service.name, user.file_record.version),
            None => String::new(),
        };
        format!("{}/{task_id}/{}{swarm_suffix}", self.service.id, self.grant.target)
    }

    /// Whether both consumers of a secret, such as two tasks, have the same service and the same file name for it.
    pub fn has_same_file(&self, other: &Self) -> bool {
        self.service.id == other.service.id && self.grant.target == other.grant.target
    }

    /// Finds the task's secret file that has the file name given in `self.grant`.
    fn file_in<'t>(&self, task: &'t Task) -> Option<&'t SecretFile> {
        task.files.iter().find(|file| file.target == self.grant.target)
    }
}

fn reader_row<'a>(reader: &Reader<'a>) -> Row<'a> {
    Row::new(reader.key(), format::service_name(reader.service))
}

/// Returns the readers of the secret, sorted by service, file and task.
pub fn find_readers<'a>(model: &'a Model, secret_id: &str) -> Vec<Reader<'a>> {
    let view = &model.cluster;
    let mut services: Vec<&Service> = view
        .services
        .values()
        .filter(|service| service.spec.as_ref().is_some_and(|spec| spec.grants_secret(secret_id)))
        .collect();
    services.sort_by_key(|service| Natural(format::service_name(service)));

    let mut readers = Vec::new();
    for service in services {
        // A task on an unreachable worker may still have its files, also after it was replaced.
        let may_run = |task: &&Task| format::is_active(task) || members::is_task_unreachable(view, task);
        let mut tasks: Vec<&Task> = view.tasks_of_service(&service.id).filter(may_run).collect();
        tasks.sort_by_key(|task| (task.slot, &task.name));
        for grant in wardroom_view::grants::of_service(service).iter().filter(|grant| grant.secret_id == secret_id) {
            let without_task = Reader { service, grant, task: None, in_swarm: None };
            if tasks.is_empty() {
                readers.push(without_task);
            }
            readers.extend(tasks.iter().map(|task| Reader { task: Some(task), ..without_task }));
            if swarm::is_sync_service(service) {
                let mut users = swarm::users_of_secret(view, secret_id, format::service_name(service));
                users.sort_by_key(|user| (Natural(&user.service.name), user.file_record.version));
                readers.extend(users.into_iter().map(|user| Reader { in_swarm: Some(user), ..without_task }));
            }
        }
    }
    readers
}

fn files_heading(readers: &[Reader<'_>]) -> &'static str {
    service::files_heading(readers.iter().map(|reader| (reader.service, reader.grant)))
}

/// Builds the table of a secret's readers. It has a row for each task, unless there are too many files for that.
pub fn table<'a>(model: &'a Model, secret_id: &str) -> Table<'a> {
    let readers = find_readers(model, secret_id);
    let secret = model.cluster.secrets.get(secret_id);
    // The tree has no room for a name that is long because of its stack.
    let has_long_name_in_stack = readers.iter().any(|reader| {
        format::stack_name(reader.service).is_some() && format::service_name(reader.service).len() > NAME_MIN
    });
    if let Some(secret) = secret
        && (readers.chunk_by(Reader::has_same_file).count() > TREE_FILES_MAX || has_long_name_in_stack)
    {
        return summary_table(model, secret, &readers);
    }

    let table = tree_table(model, &readers);
    if secret.is_some_and(|secret| secret.current > 0) {
        table.with_empty_hint("no service may read this secret", 'a', "to grant access")
    } else {
        table.with_empty_hint("this secret has no value", 'r', "to set one")
    }
}

/// Builds a table with a row for each task that gets the secret. Tree lines connect each file name to its tasks.
fn tree_table<'a>(model: &'a Model, readers: &[Reader<'a>]) -> Table<'a> {
    let layout = TreeLayout::of(readers);
    // The file name and the task share one column, so that a tree line can be drawn from the file to its tasks.
    let task_offset = layout.file_width + BRANCH_WIDTH;
    let file_and_task = format!("{:<task_offset$}TASK", files_heading(readers));
    let columns = vec![
        Column::new("SERVICE"),
        Column::new(file_and_task),
        Column::new("WORKER").optional(1),
        Column::new("HAS"),
        Column::new("READ").optional(2).requires(|cluster| cluster.tracks_reads),
        Column::new("ON ROTATION").optional(3),
    ];
    Table::from_objects(
        columns,
        with_positions(readers),
        |(reader, _)| reader_row(reader),
        move |(reader, position)| reader_cells(model, reader, *position, layout),
    )
}

/// Builds a table with one row for each service and file name under which the secret is granted, summing up its tasks.
fn summary_table<'a>(model: &'a Model, secret: &'a Secret, readers: &[Reader<'a>]) -> Table<'a> {
    let mut columns = vec![
        Column::new("SERVICE"),
        Column::new("TASKS"),
        Column::new("HAS"),
        Column::new("WORKERS").optional(3),
        Column::new("FIRST READ").optional(1).requires(|cluster| cluster.tracks_reads),
        Column::new("ON ROTATION").optional(2),
    ];
    // A file is usually named after its secret. Show a column of file names only if some file is not.
    let shows_files = readers.iter().any(|reader| reader.grant.target != secret.name);
    if shows_files {
        columns.push(Column::new(files_heading(readers)).optional(4));
    }
    let readers_by_file: Vec<Vec<Reader<'a>>> = readers.chunk_by(Reader::has_same_file).map(<[_]>::to_vec).collect();
    let all_readers = readers.to_vec();
    let summary = move |stack: &str| {
        let mut readers = all_readers.clone();
        readers.retain(|reader| format::stack_name(reader.service) == Some(stack) && reader.in_swarm.is_none());
        reader_summary::cells(model, secret, &readers)
    };
    let stack_of = |key: &str| format::stack_name(model.cluster.services.get(key.split('/').next()?)?);
    let name_width = usize::from(model.size.width) * 2 / 5;
    Table::from_objects(
        columns,
        readers_by_file,
        |readers| {
            let lacks_file =
                |reader: &Reader<'_>| reader.task.is_some() && !reader_summary::is_verified(model, secret, reader);
            reader_row(&Reader { task: None, in_swarm: None, ..readers[0] })
                .with_problem_flag(readers.iter().any(lacks_file))
        },
        move |readers| summary_cells(model, secret, readers, shows_files),
    )
    .with_stacks(ByStack {
        stack_of: Box::new(stack_of),
        summary: Box::new(summary),
        name_width,
        height: usize::from(model.size.height) / 3,
    })
}

/// Builds the row that sums up the tasks (`readers`) of one service that get the secret under the same file name.
fn summary_cells(model: &Model, secret: &Secret, readers: &[Reader<'_>], shows_file: bool) -> Vec<Text> {
    let Reader { service, grant, .. } = readers[0];
    let mut cells = vec![plain(format::service_name(service))];
    cells.extend(reader_summary::cells(model, secret, readers));
    // Pad a short summary with empty cells, so that the following cells stay in their columns.
    cells.resize(1 + reader_summary::MAX_CELLS, Text::default());
    cells.push(dim(service::rotation_effect(service, grant)));
    if shows_file {
        cells.push(plain(&grant.target));
    }
    cells
}

/// The layout decisions that apply to all rows in the tree of a secret's readers.
#[derive(Clone, Copy)]
struct TreeLayout {
    /// The width of the longest file name, or of the column heading above the file names if that is wider.
    file_width: usize,
    /// Whether some service in the table has a long name, so that task names and delivery states have to be
    /// abbreviated.
    has_long_name: bool,
}

impl TreeLayout {
    fn of(readers: &[Reader<'_>]) -> Self {
        let longest_file = readers.iter().map(|reader| reader.grant.target.chars().count()).max().unwrap_or(0);
        Self {
            file_width: longest_file.max(files_heading(readers).len()),
            has_long_name: readers
                .iter()
                .any(|reader| format::service_name(reader.service).len() > SHORT_SERVICE_NAME_MAX),
        }
    }
}

/// Where a row lies in the tree of services, files and tasks. This decides which lines and labels the row gets.
#[derive(Clone, Copy)]
struct TreePosition {
    is_first_of_service: bool,
    /// The row's index among the tasks of one service that get the secret under the same file name.
    index: usize,
    is_last_of_file: bool,
}

/// Pairs each consumer of a secret, usually a task, with its position in the tree of services, files and tasks.
/// `readers` must be sorted by service and file name.
fn with_positions<'a>(readers: &[Reader<'a>]) -> Vec<(Reader<'a>, TreePosition)> {
    let mut positioned = Vec::new();
    for service_readers in readers.chunk_by(|a, b| a.service.id == b.service.id) {
        for (file_index, file_readers) in service_readers.chunk_by(Reader::has_same_file).enumerate() {
            for (index, reader) in file_readers.iter().enumerate() {
                let is_first_of_service = file_index == 0 && index == 0;
                let is_last_of_file = index + 1 == file_readers.len();
                positioned.push((*reader, TreePosition { is_first_of_service, index, is_last_of_file }));
            }
        }
    }
    positioned
}

/// Builds the row for one consumer of a secret, usually a task. The names of its service and file are shown only in the
/// first row that has them.
fn reader_cells(model: &Model, reader: &Reader<'_>, position: TreePosition, layout: TreeLayout) -> Vec<Cell> {
    let service_name = format::service_name(reader.service);
    let grant = reader.grant;
    // A file takes up one row for each of its tasks. The first row shows the file's name, and the second its
    // permissions.
    let file = match position.index {
        0 => plain(&grant.target),
        1 => dim(permissions(grant)),
        _ => Text::default(),
    };
    let branch = tree_branch(position, layout.file_width.saturating_sub(file.width()));

    if let Some(user) = &reader.in_swarm {
        let [name, location, version] = swarm_cells(model, user);
        let state = version + " ".into() + caveat(&model.cluster, user);
        return cells![Text::default(), file + branch + name, location, state];
    }
    let Some(task) = reader.task else { return cells![strong(service_name), file + dim("   no running task")] };

    let mut delivery = Delivery::of(model, reader, task);
    // If service names are long, there is space only for the version and its symbol, so drop the explanation.
    if layout.has_long_name && model.size.width < WIDEST {
        delivery.verification = Text::default();
    }
    let service_name = SafeText::new(service_name).cut_middle(usize::from(model.size.width / 4).max(NAME_MIN));
    cells![
        if position.is_first_of_service { strong(service_name) } else { Text::default() },
        file + branch + task_name(model, task, layout.has_long_name),
        worker_text(model, task),
        delivery.state + delivery.verification,
        read_cell(model, reader, task),
        if position.index == 0 { dim(service::rotation_effect(reader.service, grant)) } else { Text::default() },
    ]
}

/// Draws the line from a file to one of its readers. `padding` is the unused width after the text in the file column.
fn tree_branch(position: TreePosition, padding: usize) -> Text {
    // The row of the first reader has the line that starts at the file's name. The other rows branch off that line.
    if position.index > 0 {
        let corner = if position.is_last_of_file { symbol::LAST_BRANCH } else { symbol::BRANCH };
        Text::from(" ".repeat(padding + 1)) + line(corner)
    } else if position.is_last_of_file {
        // The only reader gets a straight line.
        let spaces_around_line = 2;
        line(format!(" {} ", horizontal_rule(padding + BRANCH_WIDTH - spaces_around_line)))
    } else {
        line(format!(" {}{}{} ", horizontal_rule(padding), symbol::BRANCH_DOWN, symbol::RULE))
    }
}

fn horizontal_rule(width: usize) -> String {
    std::iter::repeat_n(symbol::RULE, width).collect()
}

/// Shows the name of a task, such as `api.1`. With `omits_service`, only the replica number remains, or the worker's
/// hostname if the service runs on every worker.
fn task_name(model: &Model, task: &Task, omits_service: bool) -> Text {
    let name = format::with_hostnames(&model.cluster, &task.name);
    match name.split_once('.') {
        Some((_service, slot)) if omits_service => plain(slot),
        _ => plain(name),
    }
}

/// Returns the name, the location and the version of a service in a synced Docker Swarm.
pub fn swarm_cells(model: &Model, user: &SwarmServiceUse<'_>) -> [Text; 3] {
    let name = plain(&user.service.name) + dim(format!(" {}{}", symbol::TIMES, user.service.tasks));
    let state = FileState::in_swarm(&model.cluster, user.file_record);
    let version = plain(format!("v{} ", user.file_record.version)) + state.symbol();
    [name, dim(DOCKER_SWARM), version]
}

/// Formats the mode and the owner of a grant's file, such as `0440, 33:33`.
pub fn permissions(grant: &Grant) -> String {
    let mode = format::mode(grant.mode);
    if grant.uid == 0 && grant.gid == 0 {
        format!("{mode}, root")
    } else {
        format!("{mode}, {}:{}", grant.uid, grant.gid)
    }
}

/// Shows the hostname of the task's worker, or a dash if the task is not assigned to one.
pub fn worker_text(model: &Model, task: &Task) -> Text {
    plain(if task.node_id.is_empty() { "-" } else { model.cluster.hostname(&task.node_id) })
}

/// The texts that describe the delivery of a file to a task.
pub struct Delivery {
    /// The secret's version with a symbol for whether its delivery is verified, or a problem such as `revoked`.
    pub state: Text,
    /// Whether the file's delivery is verified, in words, and on a wide screen when. Empty if `state` shows a problem.
    verification: Text,
}

impl Delivery {
    /// Describes whether `task` has received and verified the secret file that `reader.grant` gives it.
    pub fn of(model: &Model, reader: &Reader<'_>, task: &Task) -> Self {
        let view = &model.cluster;
        let held = secrets::file_records_of_task(view, task)
            .filter(|record| record.secret_id == reader.grant.secret_id && evidence::was_held(record));
        let held_version = held.map(|record| record.version).max();
        if tasks::is_state_unknown(model, task) {
            return Self::problem(match held_version {
                Some(version) => plain(format!("had v{version} ")) + warning(symbol::UNKNOWN),
                None => warning(format!("{} unknown", symbol::UNKNOWN)),
            });
        }
        let Some(file) = reader.file_in(task).filter(|_| !task.node_id.is_empty()) else {
            return Self::problem(warning(symbol::WAITING) + " waiting".into());
        };
        // Version 0 means that the secret has no value left to deliver.
        if file.version == 0 {
            return Self::problem(bad(format!("{} revoked", symbol::BAD)));
        }

        let version = version_text(model, file);
        match secrets::file_record(view, task, file) {
            Some(record) if record.state() == FileRecordState::Failed => {
                Self::problem(version + bad(format!("{} {}", symbol::BAD, record.message)))
            }
            // A Docker Swarm sends no receipts. Its running containers are assumed to keep even a revoked file.
            Some(record) if record.assumed && record.erasure_pending => {
                Self::problem(version + bad(format!("{} revoked", symbol::BAD)))
            }
            Some(record) if secrets::is_verified_delivery(record) => {
                let mut verification = plain(format!(" {}", secrets::verified_label(view)));
                // On a narrow screen, omit when the file was verified. That leaves room for the `READ` column, which
                // matters more.
                if model.size.width >= WIDE {
                    let verified_at = time::clock_or_day(model.now_ms, record.since_ms);
                    verification = verification + plain(format!(" {verified_at}"));
                }
                Self { state: version + good(symbol::GOOD), verification }
            }
            _ if held_version != Some(file.version) && Capabilities::of(view).verifies_deliveries => {
                let held = held_version.map_or_else(|| "none".to_owned(), |version| format!("v{version}"));
                Self::problem(
                    plain(format!("{held} ")) + accent(format!("{} v{} sent", symbol::UNDER_WAY, file.version)),
                )
            }
            _ => {
                let verification = plain(format!(" {}", secrets::not_verified_label(view)));
                Self { state: version + warning(symbol::WAITING), verification }
            }
        }
    }

    fn problem(state: Text) -> Self {
        Self { state, verification: Text::default() }
    }
}

/// Shows the version of a file. It is highlighted while a rotation delivers it, and is a warning if it is outdated.
fn version_text(model: &Model, file: &SecretFile) -> Text {
    let view = &model.cluster;
    let text = format!("v{} ", file.version);
    if let Some(rotation) = view.rotation_of_secret(&file.secret_id)
        && rotations::is_running(rotation)
        && rotation.to == file.version
    {
        return accent(text);
    }
    let is_outdated = view.secrets.get(&file.secret_id).is_some_and(|secret| file.version < secret.current);
    if is_outdated { warning(text) } else { plain(text) }
}

/// Shows whether and when the task's own program has read the file. Shows a dash if that is unknown.
pub fn read_cell(model: &Model, reader: &Reader<'_>, task: &Task) -> Cell {
    match reader.file_in(task).and_then(|file| secrets::file_record(&model.cluster, task, file)) {
        Some(record) if record.reading() == Reading::Read => {
            plain(time::clock_or_day(model.now_ms, record.read_at_ms)).by_time(record.read_at_ms)
        }
        Some(record) if evidence::reading(&model.cluster, record) == Reading::Watched => dim("not yet").into(),
        _ => dim("-").into(),
    }
}

/// Selects the service and the task whose ids are in the row's key. [`Reader::key`] defines its format.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    let mut ids = row.key.split('/');
    row.service = ids.next().and_then(|id| model.cluster.services.get(id));
    row.task = ids.next().and_then(|id| model.cluster.tasks.get(id));
}
