//! Describes the list of services and tasks that read a secret, with file, worker and state.

use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::{FileRecordState, Grant, Reading, Secret, Service, Task};
use wardroom_view::copies::swarm::{self, SwarmUser};
use wardroom_view::order::Natural;
use wardroom_view::{format, rotations, secrets, time};

use super::reader_summary;
use crate::input::char_key;
use crate::model::Model;
use crate::model::size::{WIDE, WIDEST};
use crate::operations::OperationId;
use crate::rows::binding::Binding;
use crate::rows::lists::actions;
use crate::rows::lists::cluster::files::FileState;
use crate::rows::lists::services::swarm::caveat;
use crate::rows::lists::services::{service, tasks};
use crate::rows::{Cell, Description, Destination, Row, Selection, Table, cells};
use crate::theme::symbol;
use crate::widgets::names;
use crate::widgets::{Column, Text, accent, bad, dim, good, line, plain, strong, warning};

/// If a service has a longer name, the tasks are shown without the names of their services.
const REPEATED_MAX: usize = 14;
/// A longer name of a service is shortened to a quarter of the screen.
const NAME_MIN: usize = 20;
/// With more files than this, each has one row for all its tasks.
const FILES_WITH_TASKS: usize = 6;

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
            .help("stop this service from reading it"),
        actions::EDIT_SECRET,
        actions::SHOW_LEAK,
        actions::WRITE_OFF_COPIES,
        actions::USED_BY,
        actions::PAUSE_ROTATION,
        actions::CANCEL_ROTATION,
    ],
    ..Description::new(|model| table(model, model.screen().object_id()))
};

/// One file in one task or in a service of a synced Docker Swarm, or a file of a service without tasks.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub service: &'a Service,
    pub grant: &'a Grant,
    pub task: Option<&'a Task>,
    pub in_swarm: Option<SwarmUser<'a>>,
}

impl Reader<'_> {
    fn key(&self) -> String {
        let task = self.task.map_or("", |task| &task.id);
        let user =
            self.in_swarm.map(|it| format!("/{}/{}", it.service.name, it.file_record.version)).unwrap_or_default();
        format!("{}/{task}/{}{user}", self.service.id, self.grant.target)
    }

    pub fn has_same_file(&self, other: &Self) -> bool {
        (&self.service.id, &self.grant.target) == (&other.service.id, &other.grant.target)
    }
}

/// Returns the readers, sorted by service, file and task.
pub fn readers<'a>(model: &'a Model, secret_id: &str) -> Vec<Reader<'a>> {
    let view = &model.cluster;
    let mut found = Vec::new();
    let services =
        view.services.values().filter(|service| service.spec.as_ref().is_some_and(|it| it.grants_secret(secret_id)));
    let mut services: Vec<&Service> = services.collect();
    services.sort_by_key(|service| Natural(format::service_name(service)));
    for service in services {
        let mut tasks: Vec<&Task> = view.tasks_of_service(&service.id).filter(|task| format::is_active(task)).collect();
        tasks.sort_by_key(|task| (task.slot, &task.name));
        let grants = service.spec.iter().flat_map(|spec| &spec.grants);
        for grant in grants.filter(|grant| grant.secret_id == secret_id) {
            let reader = |task| Reader { service, grant, task, in_swarm: None };
            found.extend(tasks.iter().map(|task| reader(Some(*task))));
            found.extend(tasks.is_empty().then(|| reader(None)));
            if swarm::syncs(service) {
                let mut users = swarm::users_of(view, secret_id, format::service_name(service));
                users.sort_by_key(|user| (Natural(&user.service.name), user.file_record.version));
                found.extend(users.into_iter().map(|user| Reader { in_swarm: Some(user), ..reader(None) }));
            }
        }
    }
    found
}

fn heading(all: &[Reader<'_>]) -> &'static str {
    service::files_heading(all.iter().map(|it| it.grant))
}

fn file_width(all: &[Reader<'_>]) -> usize {
    let widest = all.iter().map(|it| it.grant.target.chars().count()).max().unwrap_or(0);
    widest.max(heading(all).len())
}

pub fn table<'a>(model: &'a Model, secret_id: &str) -> Table<'a> {
    let found = readers(model, secret_id);
    if let Some(secret) = model.cluster.secrets.get(secret_id)
        && found.chunk_by(Reader::has_same_file).count() > FILES_WITH_TASKS
    {
        return summary_table(model, secret, &found);
    }
    // The file and the task share a column, in which a branch connects them.
    let file = format!("{:<1$}TASK", heading(&found), file_width(&found) + 4);
    let columns = vec![
        Column::new("SERVICE"),
        Column::new(file),
        Column::new("WORKER").optional(1),
        Column::new("HAS"),
        Column::new("READ").optional(2).requires(|cluster| cluster.tracks_reads),
        Column::new("ON ROTATION").optional(3),
    ];
    let width = file_width(&found);
    let is_brief = found.iter().any(|reader| format::service_name(reader.service).len() > REPEATED_MAX);
    let mut placed = Vec::new();
    for of_service in found.chunk_by(|a, b| a.service.id == b.service.id) {
        for (file, group) in of_service.chunk_by(Reader::has_same_file).enumerate() {
            for (at, reader) in group.iter().enumerate() {
                placed.push((*reader, Place { is_first_of_service: file == 0 && at == 0, at, of: group.len() }));
            }
        }
    }
    let row = |(reader, _): &(Reader<'a>, Place)| Row::new(reader.key(), format::service_name(reader.service));
    let cells = move |(reader, place): &(Reader<'_>, Place)| reader_cells(model, reader, *place, width, is_brief);
    let has_value = model.cluster.secrets.get(secret_id).is_some_and(|secret| secret.current > 0);
    let empty = if has_value {
        "no service may read this secret: press a to grant access"
    } else {
        "this secret has no value: press r to set one"
    };
    Table::of(columns, placed, row, cells).or_empty(empty)
}

fn summary_table<'a>(model: &'a Model, secret: &'a Secret, all: &[Reader<'a>]) -> Table<'a> {
    let mut columns = vec![
        Column::new("SERVICE"),
        Column::new("TASKS"),
        Column::new("HAS"),
        Column::new("WORKERS").optional(3),
        Column::new("LAST READ").optional(1).requires(|cluster| cluster.tracks_reads),
        Column::new("ON ROTATION").optional(2),
    ];
    let has_other_names = all.iter().any(|reader| reader.grant.target != secret.name);
    if has_other_names {
        columns.push(Column::new(heading(all)).optional(4));
    }
    let files: Vec<Vec<Reader<'a>>> = all.chunk_by(Reader::has_same_file).map(<[_]>::to_vec).collect();
    let row = |file: &Vec<Reader<'a>>| {
        let whole = Reader { task: None, in_swarm: None, ..file[0] };
        Row::new(whole.key(), format::service_name(whole.service))
    };
    let cells = move |file: &Vec<Reader<'_>>| {
        let Reader { service, grant, .. } = file[0];
        let name = names::shortened(format::service_name(service), usize::from(model.size.width) * 2 / 5);
        let mut cells = vec![strong(name)];
        cells.extend(reader_summary::cells(model, secret, file));
        cells.resize(1 + reader_summary::CELLS, Text::default());
        cells.push(dim(service::on_rotation(service, grant)));
        if has_other_names {
            cells.push(plain(&grant.target));
        }
        cells
    };
    Table::of(columns, files, row, cells)
}

/// Where a reader is in the tree.
#[derive(Clone, Copy)]
struct Place {
    is_first_of_service: bool,
    /// Its index among the readers of the same file, and their number.
    at: usize,
    of: usize,
}

fn reader_cells(model: &Model, reader: &Reader<'_>, place: Place, file_width: usize, is_brief: bool) -> Vec<Cell> {
    let at = place.at;
    let name = format::service_name(reader.service);
    let grant = reader.grant;
    let file = match at {
        0 => plain(&grant.target),
        1 => dim(permissions(grant)),
        _ => Text::default(),
    };
    let (down, across) = (symbol::BRANCH_DOWN, symbol::RULE);
    let missing = file_width.saturating_sub(file.width());
    let rule = |count: usize| std::iter::repeat_n(across, count).collect::<String>();
    let branch = match (at, place.of) {
        (0, 1) => line(format!(" {} ", rule(missing + 2))),
        (0, _) => line(format!(" {}{down}{across} ", rule(missing))),
        (at, all) => {
            let end = if at + 1 == all { symbol::LAST_BRANCH } else { symbol::BRANCH };
            Text::from(" ".repeat(missing + 1)) + line(end)
        }
    };
    if let Some(user) = &reader.in_swarm {
        let [name, place, has] = swarm_cells(model, user);
        return cells![Text::default(), file + branch + name, place, has + " ".into() + caveat(&model.cluster, user)];
    }
    let Some(task) = reader.task else { return cells![strong(name), file + dim("   no running task")] };
    let mut delivery = Delivery::of(model, reader, task);
    // Beside long names, the sign has to say it alone.
    if is_brief && model.size.width < WIDEST {
        delivery.verification = Text::default();
    }
    let name = names::shortened(name, usize::from(model.size.width / 4).max(NAME_MIN));
    cells![
        if place.is_first_of_service { strong(name) } else { Text::default() },
        file + branch + task_name(model, task, is_brief),
        worker(model, task),
        delivery.state + delivery.verification,
        read(model, reader, task),
        if at == 0 { dim(service::on_rotation(reader.service, grant)) } else { Text::default() },
    ]
}

/// A brief name is the slot, or the worker of a global service's task.
fn task_name(model: &Model, task: &Task, is_brief: bool) -> Text {
    let name = format::with_hostnames(&model.cluster, &task.name);
    match name.split_once('.') {
        Some((_, end)) if is_brief => plain(end),
        _ => plain(name),
    }
}

/// The name, the place and the version of a Swarm's service.
pub fn swarm_cells(model: &Model, user: &SwarmUser<'_>) -> [Text; 3] {
    let name = plain(&user.service.name) + dim(format!(" {}{}", symbol::TIMES, user.service.tasks));
    let has = plain(format!("v{} ", user.file_record.version))
        + FileState::in_swarm(&model.cluster, user.file_record).symbol();
    [name, dim(DOCKER_SWARM), has]
}

/// `0440, 33:33`
pub fn permissions(grant: &Grant) -> String {
    let mode = format::mode(grant.mode);
    if (grant.uid, grant.gid) == (0, 0) {
        format!("{mode}, root")
    } else {
        format!("{mode}, {}:{}", grant.uid, grant.gid)
    }
}

pub fn worker(model: &Model, task: &Task) -> Text {
    plain(if task.node_id.is_empty() { "-" } else { model.cluster.hostname(&task.node_id) })
}

/// What is in a task's file.
pub struct Delivery {
    /// The version with a sign, or what is wrong.
    pub state: Text,
    /// The words for the sign in `state`, such as the time at which the worker has verified the file.
    verification: Text,
}

impl Delivery {
    pub fn of(model: &Model, reader: &Reader<'_>, task: &Task) -> Self {
        let view = &model.cluster;
        let problem = |state| Self { state, verification: Text::default() };
        let Some(file) = task.files.iter().find(|file| file.target == reader.grant.target) else {
            return problem(warning(symbol::WAITING) + " waiting".into());
        };
        if file.version == 0 {
            return problem(bad(format!("{} revoked", symbol::BAD)));
        }
        let rotation = view.rotation_of_secret(&file.secret_id).filter(|it| rotations::is_running(it));
        let version = format!("v{} ", file.version);
        let version = match rotation {
            Some(rotation) if rotation.to == file.version => accent(version),
            _ if view.secrets.get(&file.secret_id).is_some_and(|secret| file.version < secret.current) => {
                warning(version)
            }
            _ => plain(version),
        };
        match secrets::file_record(view, task, file) {
            Some(held) if held.state() == FileRecordState::Failed => {
                problem(version + bad(format!("{} {}", symbol::BAD, held.message)))
            }
            Some(held) if held.told && held.erasure_pending => {
                problem(version + bad(format!("{} revoked", symbol::BAD)))
            }
            Some(held) if secrets::is_proof(held) => {
                let mut verification = plain(format!(" {}", secrets::verified(view)));
                // The time of the read matters more.
                if model.size.width >= WIDE {
                    verification =
                        verification + plain(format!(" {}", time::clock_or_day(model.now_ms, held.since_ms)));
                }
                Self { state: version + good(symbol::GOOD), verification }
            }
            _ => {
                let verification = plain(format!(" {}", secrets::not_verified(view)));
                Self { state: version + warning(symbol::WAITING), verification }
            }
        }
    }
}

/// Whether the task's own program has read its version.
pub fn read(model: &Model, reader: &Reader<'_>, task: &Task) -> Cell {
    let file = task.files.iter().find(|file| file.target == reader.grant.target);
    let held = file.and_then(|file| secrets::file_record(&model.cluster, task, file));
    match held.map(|held| (held.reading(), held.read_at_ms)) {
        Some((Reading::Read, at_ms)) => plain(time::clock_or_day(model.now_ms, at_ms)).by_time(at_ms),
        Some((Reading::Watched, _)) => dim("not yet").into(),
        _ => dim("-").into(),
    }
}

/// Reads what [`Reader::key`] has written.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    let mut ids = row.key.split('/');
    row.service = ids.next().and_then(|id| model.cluster.services.get(id));
    row.task = ids.next().and_then(|id| model.cluster.tasks.get(id));
}
