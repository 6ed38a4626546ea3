//! Describes the lists of the services, grouped by stack, and of one service's tasks and grants.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use wardroom_api::Word;
use wardroom_api::v1::{Grant, OnChange, RotationProgress, Service, Task};
use wardroom_view::copies::swarm;
use wardroom_view::order::Natural;
use wardroom_view::service_status::{self, ServiceStatus};
use wardroom_view::{access, format, grants, members, rotations, secrets, time};

use crate::input::{char_key, ctrl};
use crate::model::size::{WIDE, WIDEST, left_width};
use crate::model::{List, ListId, Model, ScreenId, Tab, group_key, group_name};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding};
use crate::rows::lists::actions;
use crate::rows::lists::secrets::readers;
use crate::rows::lists::services::{stacks, tasks};
use crate::rows::{Cell, Description, Destination, Row, Status, Table, cells, filtering};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, bar, dim, good, plain, strong, warning};

pub static SERVICES: Description = Description {
    tabs: &[Tab::new(5, "Services", ScreenId::Services).noun("service").aliases(&["svc", "deploy", "dp"])],
    groups: Some(ListId::Stacks),
    gather: stacks::gather,
    needs_older_records: true,
    set_rows,
    first_row: first_service,
    select: |model, row| row.service = model.cluster.services.get(row.key),
    open: Destination::service,
    actions: &[
        actions::OPEN,
        Binding::change("new", &[char_key('n')], OperationId::CreateService).bar("new").help("create a service"),
        actions::SERVICE_LOGS,
        actions::SCALE_SERVICE,
        actions::EDIT_SERVICE,
        actions::RESTART_SERVICE,
        Binding::change("new-group", &[char_key('+')], OperationId::DeployStack)
            .bar("new stack")
            .help("deploy a stack file"),
        actions::GRANT_A_SECRET,
        actions::ROLL_BACK_SERVICE,
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveService)
            .bar("remove")
            .help("stop the service's tasks and erase their files"),
        SHOW_GRANTS,
        actions::MARK,
        actions::MARK_ALL,
        actions::BREAK_NODE,
    ],
    ..Description::new(table)
};

pub static TASKS: Description = Description {
    select: |model, row| row.task = model.cluster.tasks.get(row.key),
    details: tasks::details,
    actions: &[
        actions::SERVICE_LOGS,
        actions::SCALE_SERVICE,
        actions::EDIT_SERVICE,
        actions::RESTART_SERVICE,
        actions::GRANT_A_SECRET,
        actions::ROLL_BACK_SERVICE,
    ],
    ..Description::new(|model| {
        let width = if model.size.width < WIDEST { model.size.width } else { left_width(model.size.width) };
        tasks_table(model, model.screen().object_id(), width)
    })
};

pub static GRANTS: Description = Description {
    select: |model, row| {
        row.secret = grant_of(model, row.key).and_then(|(_, grant)| model.cluster.secrets.get(&grant.secret_id));
    },
    open: Destination::secret,
    actions: &[
        actions::SERVICE_LOGS,
        actions::SCALE_SERVICE,
        actions::EDIT_SERVICE,
        actions::ROTATE_SECRET,
        actions::GRANT_A_SECRET,
        Binding::change("withdraw", &[char_key('x'), ctrl('d')], OperationId::WithdrawSecret)
            .bar("remove access")
            .help("stop the service from reading this secret"),
        actions::ROLL_BACK_SERVICE,
    ],
    ..Description::new(|model| grants_table(model, model.screen().object_id()))
};

pub const SHOW_GRANTS: Binding = Binding::new("matrix", &[char_key('m')], Action::Matrix)
    .menu("access matrix")
    .help("which service may read which secret");

/// Up to this number, each task is one dot. More tasks are shown as a bar.
const DOTS: usize = 10;
/// From this number of services on, stacks are folded.
const FOLDED_FROM: usize = 20;

/// The tasks of a service, with their time lines if those leave room for the causes of failures.
pub fn tasks_table<'a>(model: &'a Model, service_id: &'a str, width: u16) -> Table<'a> {
    let is_own = move |task: &Task| task.service_id == service_id;
    if width >= WIDE { tasks::table_with_time_lines(model, is_own, width) } else { tasks::table(model, is_own) }
}

/// The heading of the files that tasks see.
pub fn files_heading<'a>(mut grants: impl Iterator<Item = &'a Grant>) -> &'static str {
    if grants.any(|grant| grant.target.starts_with('/')) { "FILE" } else { "IN /run/secrets" }
}

pub fn status_text(verdict: &ServiceStatus) -> Text {
    let word = verdict.word();
    let status = match verdict {
        ServiceStatus::Settled => Status::new(symbol::GOOD, Tone::Good, word),
        ServiceStatus::Done => Status::new(symbol::GOOD, Tone::Dim, word),
        ServiceStatus::Waiting(wait) if wait.failed_before.is_some() => {
            Status::new(symbol::WARNING, Tone::Warning, word)
        }
        ServiceStatus::Waiting(_) => Status::new(symbol::UNDER_WAY, Tone::Accent, word),
        _ => Status::new(symbol::BAD, Tone::Bad, word),
    };
    status.text()
}

/// The progress of a running rotation in the service.
fn rotation_of<'a>(model: &'a Model, id: &str) -> Option<&'a RotationProgress> {
    let mut running = model.cluster.rotations.values().filter(|rotation| rotations::is_running(rotation));
    running.find_map(|rotation| rotation.services.iter().find(|part| part.service_id == id))
}

type TasksByService<'a> = BTreeMap<&'a str, Vec<&'a Task>>;

fn tasks_of<'a, 'b>(tasks: &'b TasksByService<'a>, service: &Service) -> &'b [&'a Task] {
    tasks.get(service.id.as_str()).map_or(&[], Vec::as_slice)
}

fn verdict(model: &Model, tasks: &TasksByService<'_>, service: &Service) -> ServiceStatus {
    service_status::verdict(&model.cluster, service, tasks_of(tasks, service), None, model.now_ms)
}

/// The stack below which a service is listed.
fn group<'a>(model: &Model, service: &'a Service) -> Option<&'a str> {
    stacks::of_service(service).filter(|stack| model.screen_cache.stacks.contains_key(*stack))
}

/// Most keys act on a service, so the selection does not start on a stack.
fn first_service(model: &Model) -> Option<String> {
    if model.screen_cache.stacks.is_empty() {
        return None;
    }
    Some(rows(model).into_iter().find(|row| group_name(&row.key).is_none())?.key.into_owned())
}

/// Each stack above its services, then the other services.
fn rows<'a>(model: &'a Model) -> Vec<Row<'a>> {
    let view = &model.cluster;
    let tasks = service_status::tasks_by_service(view);
    let row = |service: &'a Service| {
        let verdict = verdict(model, &tasks, service);
        Row::new(&service.id, format::service_name(service))
            .at(service.created_at_ms)
            .problem(verdict.failure().is_some())
            .labels(service.spec.as_ref().map(|spec| &spec.labels))
    };
    let mut stacks: Vec<_> = model.screen_cache.stacks.iter().collect();
    stacks.sort_by_key(|(name, _)| Natural(*name));
    let mut rows = Vec::new();
    for (name, stack) in stacks {
        let services: Vec<Row<'a>> = stacks::services(model, stack).into_iter().map(row).collect();
        rows.push(Row::new(group_key(name), name).problem(services.iter().any(|row| row.problem)));
        rows.extend(services);
    }
    let mut others: Vec<Row<'a>> = view.services.values().filter(|it| group(model, it).is_none()).map(row).collect();
    others.sort_by(|a, b| Natural(&a.name).cmp(&Natural(&b.name)));
    rows.extend(others);
    rows
}

/// Whether the services are listed below their stacks.
fn is_tree(model: &Model, list: &List) -> bool {
    list.sort.is_none() && list.filter.is_empty() && !model.problems_only
}

/// Folds the stacks of a long list. A service that has failed, or is marked or selected, is always listed.
fn set_rows(model: &Model, id: ListId, list: &mut List, most: usize) {
    let selected = list.selected.clone();
    filtering::set_rows(model, id, list, most);
    list.folds.clear();
    if model.cluster.services.len() < FOLDED_FROM || !is_tree(model, list) {
        return;
    }
    let stack_of = |key: &str| Some(group_key(group(model, model.cluster.services.get(key)?)?));
    list.open_folds.extend(selected.as_deref().and_then(stack_of));
    list.folds = model.screen_cache.stacks.keys().map(|name| (group_key(name), Vec::new())).collect();
    let failed: BTreeSet<_> = rows(model).into_iter().filter(|row| row.problem).map(|row| row.key).collect();
    let mut keys = Rc::unwrap_or_clone(std::mem::take(&mut list.keys));
    keys.retain(|key| {
        failed.contains(key.as_str())
            || list.marked.contains(key)
            || stack_of(key).is_none_or(|stack| list.open_folds.contains(&stack))
    });
    list.set_keys(keys, list.total);
}

pub fn table(model: &Model) -> Table<'_> {
    let view = &model.cluster;
    let by_service = OnceCell::new();
    let cells = move |key: &str| {
        let tasks = by_service.get_or_init(|| service_status::tasks_by_service(view));
        match group_name(key) {
            Some(stack) => stack_cells(model, tasks, stack),
            None => service_cells(model, tasks, view.services.get(key)?),
        }
    };
    let columns = [
        Column::new("SERVICE"),
        Column::new("TASKS"),
        Column::new("STATE"),
        Column::new("SECRETS").optional(1),
        Column::new("STACK").optional(3),
        Column::new("KIND").optional(4),
        Column::new("AGE").right_aligned().optional(2),
    ];
    let heading = |key: &str| {
        let is_apart = !model.screen_cache.stacks.is_empty() && group(model, view.services.get(key)?).is_none();
        is_apart.then(|| "No stack".to_owned())
    };
    let parent = |key: &str| {
        let stack = group(model, view.services.get(key)?).unwrap_or_default();
        (!model.screen_cache.stacks.is_empty()).then(|| stack.to_owned())
    };
    Table::new(columns, || rows(model), cells)
        .grouped(heading)
        .with_tree("STACK", parent)
        .or_empty("no services yet: press n to create one, or + to deploy a stack file")
}

/// How many tasks of a service run, and how many should.
struct Replicas {
    running: usize,
    wanted: usize,
}

impl Replicas {
    fn of(model: &Model, service: &Service, tasks: &[&Task]) -> Self {
        let active = || tasks.iter().filter(|task| format::is_active(task));
        let wanted = match &service.spec {
            Some(spec) if !spec.global => spec.replicas as usize,
            _ => active().count(),
        };
        Self { running: active().filter(|task| members::is_running(&model.cluster, task)).count(), wanted }
    }

    /// In a long list, the dots behind it begin in one column.
    fn text(&self, model: &Model) -> Text {
        let width = if model.cluster.services.len() < FOLDED_FROM { 0 } else { "99 of 99".len() };
        plain(format!("{} of {}", format::number(self.running), format::number(self.wanted))).padded(width)
    }
}

/// A dot for each task, and an empty one for each that is missing.
fn task_symbols(model: &Model, tasks: &[&Task], replicas: &Replicas) -> Text {
    let mut active: Vec<&Task> = tasks.iter().copied().filter(|task| format::is_active(task)).collect();
    if active.len().max(replicas.wanted) > DOTS {
        let tone = if replicas.running < replicas.wanted { Tone::Warning } else { Tone::Good };
        return bar(replicas.running as u64, replicas.wanted as u64, DOTS, tone);
    }
    active.sort_by_key(|task| task.slot);
    let mut dots = Text::default();
    for task in &active {
        let is_running = members::is_running(&model.cluster, task);
        let dot = if members::is_unreachable(&model.cluster, task) || (is_running && !format::is_well(&task.health)) {
            warning(symbol::WARNING)
        } else if is_running {
            good(symbol::GOOD)
        } else {
            accent(symbol::UNDER_WAY)
        };
        dots = dots + dot;
    }
    dots + dim(symbol::WAITING.repeat(replicas.wanted.saturating_sub(active.len())))
}

fn service_cells(model: &Model, tasks: &TasksByService<'_>, service: &Service) -> Option<Vec<Cell>> {
    let spec = service.spec.as_ref()?;
    let verdict = verdict(model, tasks, service);
    let tasks = tasks_of(tasks, service);
    let replicas = Replicas::of(model, service, tasks);
    // Below the row of a stack, names do not repeat it.
    let is_below_stack = model.list(ListId::Services).is_some_and(|list| is_tree(model, list));
    let stack = if is_below_stack { stacks::of_service(service) } else { None };
    let mut secrets: Vec<&str> = spec.grants.iter().map(|grant| stacks::within(stack, &grant.secret_name)).collect();
    secrets.dedup();
    Some(cells![
        plain(stacks::within(stack, &spec.name)),
        (replicas.text(model) + " ".into() + task_symbols(model, tasks, &replicas)).by_number(replicas.running),
        rotating(model, &service.id, &verdict).unwrap_or_else(|| status_text(&verdict)),
        if secrets.is_empty() { dim("-") } else { plain(secrets.join(", ")) },
        stacks::of_service(service).map_or_else(|| dim("-"), plain),
        dim(format!("{} {}", spec.executor().word(), image(service).unwrap_or_default()).trim_end()),
        dim(time::age(model.now_ms, service.created_at_ms)).by_age(service.created_at_ms),
    ])
}

pub fn image(service: &Service) -> Option<&str> {
    let run = service.spec.as_ref()?.run.as_ref()?;
    (!run.image.is_empty()).then(|| format::image_name(&run.image))
}

/// A stack has the state of a service that has failed, else of one that changes, else of any.
fn stack_cells(model: &Model, tasks: &TasksByService<'_>, name: &str) -> Option<Vec<Cell>> {
    let services = stacks::services(model, model.screen_cache.stacks.get(name)?);
    let mut sum = Replicas { running: 0, wanted: 0 };
    for service in &services {
        let replicas = Replicas::of(model, service, tasks_of(tasks, service));
        sum.running += replicas.running;
        sum.wanted += replicas.wanted;
    }
    let worst = services.iter().map(|service| verdict(model, tasks, service)).max_by_key(|state| {
        (state.failure().is_some(), matches!(state, ServiceStatus::Waiting(_)), *state == ServiceStatus::Settled)
    });
    let state = worst.map_or_else(|| dim("no service"), |state| status_text(&state));
    let key = group_key(name);
    let Some(list) = model.list(ListId::Services).filter(|list| list.folds.contains_key(&key)) else {
        return Some(cells![strong(format!("Stack {name}")), sum.text(model), state]);
    };
    let fold = if list.open_folds.contains(&key) { symbol::DOWN } else { symbol::RIGHT };
    let tasks: Vec<&Task> = services.iter().flat_map(|service| tasks_of(tasks, service)).copied().collect();
    let granted: BTreeSet<&str> = services.iter().copied().flat_map(access::granted).collect();
    let mut counts = format::count(granted.len(), "secret");
    if model.size.width >= WIDE {
        counts = format!("{counts} in {}", format::count(services.len(), "service"));
    }
    Some(cells![
        dim(format!("{fold} ")) + strong(name),
        sum.text(model) + " ".into() + task_symbols(model, &tasks, &sum),
        state,
        dim(counts)
    ])
}

/// A healthy service is shown as rotating while one of its secrets is rotated.
fn rotating(model: &Model, id: &str, verdict: &ServiceStatus) -> Option<Text> {
    let part = rotation_of(model, id)?;
    let shown = bar(part.verified.into(), part.tasks.max(1).into(), 6, Tone::Accent);
    verdict.failure().is_none().then(|| Status::new(symbol::UNDER_WAY, Tone::Accent, "rotating ").text() + shown)
}

/// Returns the service and the grant of a row, from its key `service/target`.
fn grant_of<'a>(model: &'a Model, key: &str) -> Option<(&'a Service, &'a Grant)> {
    let (service, target) = key.split_once('/')?;
    let service = model.cluster.services.get(service)?;
    let mut granted = service.spec.as_ref()?.grants.iter();
    granted.find(|grant| grant.target == target).map(|grant| (service, grant))
}

pub fn grants_table<'a>(model: &'a Model, service_id: &str) -> Table<'a> {
    let service = model.cluster.services.get(service_id);
    let rows =
        move || {
            let granted = service.into_iter().flat_map(|service| {
                let grants = service.spec.iter().flat_map(|spec| &spec.grants);
                grants.map(move |grant| (service, grant))
            });
            let row =
                |(service, grant): (&'a Service, &'a Grant)| {
                    Row::new(format!("{}/{}", service.id, grant.target), &grant.secret_name)
                        .problem(!secrets::is_mounted(&model.cluster, service, grant))
                };
            granted.map(row).collect()
        };
    let cells = |key: &str| {
        let (service, grant) = grant_of(model, key)?;
        Some(grant_cells(model, service, grant))
    };
    let columns = vec![
        Column::new("SECRET"),
        Column::new(files_heading(service.iter().flat_map(|it| &it.spec).flat_map(|spec| &spec.grants))),
        Column::new("IN MEMORY"),
        Column::new("ROTATION").optional(1),
        Column::new("MODE").optional(2),
    ];
    Table::new(columns, rows, cells).or_empty("this service has no secrets: press a to grant one")
}

/// What happens to a task when its secret gets a new value.
pub fn on_rotation(service: &Service, grant: &Grant) -> String {
    match grant.on_change() {
        _ if grant.pinned > 0 => format!("pinned to v{}", grant.pinned),
        _ if swarm::syncs(service) => "Docker replaces tasks".to_owned(),
        OnChange::Unspecified | OnChange::Auto => "restarts if not re-read".to_owned(),
        OnChange::Swap => "no restart".to_owned(),
        OnChange::Restart => "restarts".to_owned(),
        OnChange::Signal if grant.signal.is_empty() => "sends SIGHUP".to_owned(),
        OnChange::Signal => format!("sends {}", grant.signal),
    }
}

fn grant_cells(model: &Model, service: &Service, grant: &Grant) -> Vec<Cell> {
    let view = &model.cluster;
    let version = view.secrets.get(&grant.secret_id).map_or(0, |secret| grants::version(secret, grant));
    let tasks = grants::Tasks::of(view, |id| id == service.id);
    let tasks = tasks.of_service(&service.id);
    let verified = grants::verified(view, tasks, grant, version);
    let figure = format!("v{version} in {verified} of {}", format::count(tasks.len(), "task"));
    let pinned = if grant.pinned == 0 { "" } else { ", pinned" };
    let memory = if version == 0 {
        bad(symbol::BAD) + plain(" revoked")
    } else if verified == tasks.len() && verified > 0 {
        good(symbol::GOOD) + plain(format!(" {figure}{pinned}"))
    } else {
        warning(symbol::WAITING) + plain(format!(" {figure}{pinned}"))
    };
    cells![
        strong(&grant.secret_name),
        plain(&grant.target),
        memory.by_number(verified),
        plain(on_rotation(service, grant)),
        dim(readers::permissions(grant)),
    ]
}
