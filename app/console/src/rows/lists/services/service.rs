//! Describes the lists of the services, grouped by stack, and of one service's tasks and grants.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use wardroom_api::Labeled;
use wardroom_api::v1::{Executor, Grant, OnChange, Reload, RotationProgress, Service, Task};
use wardroom_view::copies::swarm;
use wardroom_view::order::Natural;
use wardroom_view::service_status::{self, ServiceStatus};
use wardroom_view::{format, grants, members, rotations, secrets, time};

use crate::input::{char_key, ctrl};
use crate::model::size::{WIDE, WIDEST, lists_width};
use crate::model::{List, ListId, Model, ScreenId, Tab, group_key, group_name};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding};
use crate::rows::lists::actions;
use crate::rows::lists::secrets::readers;
use crate::rows::lists::services::{stacks, tasks};
use crate::rows::{Cell, Columns, Description, Destination, Row, Status, Table, cells, filtering};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, bar, dim, good, plain, strong, warning};

pub static SERVICES: Description = Description {
    tabs: &[Tab::new(5, "Services", ScreenId::Services).noun("service").aliases(&["svc", "deploy", "dp"])],
    group_list: Some(ListId::Stacks),
    gather: stacks::gather,
    needs_older_records: true,
    set_rows,
    initial_row: first_service,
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
        let width = if model.size.width < WIDEST { model.size.width } else { lists_width(model.size.width) };
        tasks_table(model, model.screen().object_id(), width)
    })
};

pub static GRANTS: Description = Description {
    select: |model, row| {
        row.secret = find_grant(model, row.key).and_then(|(_, grant)| model.cluster.secrets.get(&grant.secret_id));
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

/// A service with at most this many tasks shows one dot for each. With more, it shows a bar of this width.
const TASK_DOTS_MAX: usize = 10;
const ROTATION_BAR_WIDTH: usize = 6;
/// If the cluster has at least this many services, each stack is collapsed into one row that the user can expand.
const SERVICES_TO_FOLD_MIN: usize = 20;

/// Builds the table of one service's tasks. Only a wide table has time lines, because in a narrow one they would push
/// out the column that says why a task has failed.
pub fn tasks_table<'a>(model: &'a Model, service_id: &'a str, width: u16) -> Table<'a> {
    let time_lines = (width >= WIDE).then(|| time_lines(model, service_id, width));
    tasks::table(model, move |task| task.service_id == service_id, time_lines)
}

pub fn time_lines(model: &Model, service_id: &str, table_width: u16) -> tasks::TimeLines {
    tasks::TimeLines::new(model, model.cluster.services.get(service_id).into_iter(), table_width)
}

/// Returns the title of the column with the grants' file names. It names the default directory, unless a grant has an
/// absolute path.
pub fn files_heading<'a>(mut grants: impl Iterator<Item = (&'a Service, &'a Grant)>) -> &'static str {
    let is_on_host = |service: &Service| service.spec.as_ref().is_some_and(|spec| spec.executor() == Executor::Files);
    if grants.any(|(service, grant)| is_on_host(service) || grant.target.starts_with('/')) {
        "FILE"
    } else {
        "IN /run/secrets"
    }
}

pub fn status_text(model: &Model, service: &Service, status: &ServiceStatus) -> Text {
    if status.is_unknown(&model.cluster, service) {
        return Status::new(symbol::UNKNOWN, Tone::Warning, "unknown").text();
    }
    let needs_worker = matches!(status, ServiceStatus::Waiting(_) | ServiceStatus::Failed(_));
    if needs_worker && model.cluster.nodes.values().all(|node| !node.runs_tasks || members::is_down(node)) {
        return Status::new(symbol::BAD, Tone::Bad, "no worker").text();
    }
    let (symbol, tone) = match status {
        ServiceStatus::Settled => (symbol::GOOD, Tone::Good),
        ServiceStatus::Delivered | ServiceStatus::Stopped | ServiceStatus::Done => (symbol::GOOD, Tone::Dim),
        ServiceStatus::Waiting(wait) if wait.previous_failure.is_some() => (symbol::WARNING, Tone::Warning),
        ServiceStatus::Waiting(_) => (symbol::UNDER_WAY, Tone::Accent),
        ServiceStatus::Failed(_) | ServiceStatus::Paused(_) | ServiceStatus::RolledBack(_) => (symbol::BAD, Tone::Bad),
    };
    Status::new(symbol, tone, status.label()).text()
}

/// Returns the service's progress in a running rotation, if it takes part in one.
fn rotation_progress<'a>(model: &'a Model, service_id: &str) -> Option<&'a RotationProgress> {
    let running = model.cluster.rotations.values().filter(|rotation| rotations::is_running(rotation));
    running.flat_map(|rotation| &rotation.services).find(|progress| progress.service_id == service_id)
}

/// All tasks, by the id of their service.
type TasksByService<'a> = BTreeMap<&'a str, Vec<&'a Task>>;

fn tasks_of<'a, 'b>(all_tasks: &'b TasksByService<'a>, service: &Service) -> &'b [&'a Task] {
    all_tasks.get(service.id.as_str()).map_or_default(Vec::as_slice)
}

fn status_of(model: &Model, all_tasks: &TasksByService<'_>, service: &Service) -> ServiceStatus {
    service_status::evaluate(&model.cluster, service, tasks_of(all_tasks, service), None, model.now_ms)
}

/// Returns the name of the stack below which the service is listed.
fn listed_stack<'a>(model: &Model, service: &'a Service) -> Option<&'a str> {
    let stack = format::stack_name(service)?;
    model.screen_cache.stacks.contains_key(stack).then_some(stack)
}

/// Returns the key of the first service in the list, skipping the headings of stacks. Most actions need a service, so
/// the selection should start on one. Returns `None`, which selects the top row, if there are no stacks.
fn first_service(model: &Model) -> Option<String> {
    if model.screen_cache.stacks.is_empty() {
        return None;
    }
    let row = rows(model).into_iter().find(|row| group_name(&row.key).is_none())?;
    Some(row.key.into_owned())
}

/// Lists each stack followed by its services, and then the services without a stack.
fn rows(model: &Model) -> Vec<Row<'_>> {
    let all_tasks = service_status::tasks_by_service(&model.cluster);
    let mut stacks: Vec<_> = model.screen_cache.stacks.iter().collect();
    stacks.sort_by_key(|(name, _)| Natural(*name));

    let mut rows = Vec::new();
    for (name, stack) in stacks {
        let service_rows = service_rows(model, &all_tasks, stacks::services(model, stack));
        let has_problem = service_rows.iter().any(|row| row.has_problem);
        rows.push(Row::new(group_key(name), name).with_problem_flag(has_problem));
        rows.extend(service_rows);
    }

    let without_stack = model.cluster.services.values().filter(|service| listed_stack(model, service).is_none());
    let mut other_rows = service_rows(model, &all_tasks, without_stack);
    other_rows.sort_by(|a, b| Natural(&a.name).cmp(&Natural(&b.name)));
    rows.extend(other_rows);
    rows
}

/// Builds a row for each service, and flags the services that have failed.
fn service_rows<'a>(
    model: &Model,
    all_tasks: &TasksByService<'_>,
    services: impl IntoIterator<Item = &'a Service>,
) -> Vec<Row<'a>> {
    let rows = services.into_iter().map(|service| {
        let has_failed = status_of(model, all_tasks, service).failure().is_some();
        service_row(service).with_problem_flag(has_failed)
    });
    rows.collect()
}

pub fn service_row(service: &Service) -> Row<'_> {
    let labels = service.spec.as_ref().map(|spec| &spec.labels);
    Row::new(&service.id, format::service_name(service)).with_sort_time(service.created_at_ms).labels(labels)
}

/// Whether the services are listed below their stacks, which they are unless the list is sorted or filtered.
fn is_tree(model: &Model, list: &List) -> bool {
    list.sort.is_none() && list.filter.is_empty() && !model.problems_only
}

/// Sets the rows of the list of services. If there are many services, those in a collapsed stack are hidden, unless
/// they have failed or are marked. The stack of the selected service is expanded, and at first as many as fit.
fn set_rows(model: &Model, id: ListId, list: &mut List, max_rows: usize) {
    let previous_selection = list.selected.clone();
    filtering::set_rows(model, id, list, max_rows);
    list.folds.clear();
    // A filter finds services, so that its count is one of services.
    if !list.filter.is_empty() {
        let services = list.keys.iter().filter(|key| model.cluster.services.contains_key(*key));
        list.set_keys(Vec::from_iter(services.cloned()), model.cluster.services.len());
    }
    if model.cluster.services.len() < SERVICES_TO_FOLD_MIN || !is_tree(model, list) {
        return;
    }

    if previous_selection.is_none() {
        let sizes = model.screen_cache.stacks.iter().map(|(name, stack)| (name.as_str(), stack.services.len()));
        let closed_height = list.total - sizes.clone().map(|(_, size)| size).sum::<usize>();
        list.open_folds_that_fit(sizes, usize::from(model.size.height / 2).saturating_sub(closed_height));
    }
    if let Some(selected_id) = previous_selection
        && let Some(stack_key) = stack_row_key(model, &selected_id)
    {
        list.open_folds.insert(stack_key);
    }
    // Make the row of each stack collapsible. Only the audit log uses the values in `folds`.
    list.folds = model.screen_cache.stacks.keys().map(|name| (group_key(name), Vec::new())).collect();

    let failed_keys: BTreeSet<_> = rows(model).into_iter().filter(|row| row.has_problem).map(|row| row.key).collect();
    let mut keys = Rc::unwrap_or_clone(std::mem::take(&mut list.keys));
    keys.retain(|key| {
        let is_in_collapsed_stack =
            stack_row_key(model, key).is_some_and(|stack_key| !list.open_folds.contains(&stack_key));
        !is_in_collapsed_stack || failed_keys.contains(key.as_str()) || list.marked.contains(key)
    });
    list.set_keys(keys, list.total);
}

/// Returns the row key of the stack below which the service is listed.
fn stack_row_key(model: &Model, service_id: &str) -> Option<String> {
    let service = model.cluster.services.get(service_id)?;
    listed_stack(model, service).map(group_key)
}

pub fn table(model: &Model) -> Table<'_> {
    let view = &model.cluster;
    let columns = [
        Column::new("SERVICE"),
        Column::new("TASKS"),
        Column::new("STATE"),
        Column::new("SECRETS").optional(1),
        Column::new("STACK").optional(3),
        Column::new("KIND").optional(4),
        Column::new("AGE").right_aligned().optional(2),
    ];
    // Grouping all tasks by service takes time. Do it only once, and not before the first cell is needed.
    let all_tasks = OnceCell::new();
    let cells = move |key: &str| {
        let all_tasks = all_tasks.get_or_init(|| service_status::tasks_by_service(view));
        match group_name(key) {
            Some(stack) => stack_cells(model, all_tasks, stack),
            None => service_cells(model, all_tasks, view.services.get(key)?),
        }
    };
    Table::new(columns, || rows(model), cells)
        .grouped(|key| group_heading(model, key))
        .with_tree("STACK", |key| tree_parent(model, key))
        .with_empty_hint("no services yet", 'n', "to create one, or + to deploy a stack file")
}

/// Returns the heading that separates the services without a stack from the stacks above them.
fn group_heading(model: &Model, key: &str) -> Option<String> {
    if model.screen_cache.stacks.is_empty() {
        return None;
    }
    let service = model.cluster.services.get(key)?;
    listed_stack(model, service).is_none().then(|| "No stack".to_owned())
}

/// Returns the name of the stack below which a service is drawn, or an empty name for a service without a stack.
/// Returns `None` if the cluster has no stacks, or if `key` is not a service.
fn tree_parent(model: &Model, key: &str) -> Option<String> {
    if model.screen_cache.stacks.is_empty() {
        return None;
    }
    let service = model.cluster.services.get(key)?;
    Some(listed_stack(model, service).unwrap_or_default().to_owned())
}

/// How many tasks of a service are running, and how many should be.
struct Replicas {
    running: usize,
    desired: usize,
}

impl Replicas {
    fn count(model: &Model, service: &Service, tasks: &[&Task]) -> Self {
        let running = tasks.iter().filter(|task| format::is_active(task) && tasks::is_known_to_run(model, task));
        Self { running: running.count(), desired: service_status::desired_tasks(&model.cluster, service, tasks) }
    }

    /// Returns a text such as `2 of 3`. In a long list it is padded, so that the task symbols after it line up.
    fn text(&self, model: &Model) -> Text {
        let width = if model.cluster.services.len() < SERVICES_TO_FOLD_MIN { 0 } else { "99 of 99".len() };
        plain(format!("{} of {}", format::number(self.running), format::number(self.desired))).padded(width)
    }
}

/// Draws a dot for each active task, and an empty dot for each missing one. Many tasks are drawn as a bar instead.
fn task_symbols(model: &Model, tasks: &[&Task], replicas: &Replicas) -> Text {
    let mut active_tasks: Vec<&Task> = tasks.iter().copied().filter(|task| format::is_active(task)).collect();
    if active_tasks.len().max(replicas.desired) > TASK_DOTS_MAX {
        let tone = if replicas.running < replicas.desired { Tone::Warning } else { Tone::Good };
        return bar(replicas.running as u64, replicas.desired as u64, TASK_DOTS_MAX, tone);
    }

    active_tasks.sort_by_key(|task| task.slot);
    let mut dots = Text::default();
    for task in &active_tasks {
        dots = dots + task_symbol(model, task);
    }
    let missing_count = replicas.desired.saturating_sub(active_tasks.len());
    dots + dim(symbol::WAITING.repeat(missing_count))
}

fn task_symbol(model: &Model, task: &Task) -> Text {
    let is_running = members::is_task_running(&model.cluster, task);
    let is_unhealthy = is_running && !format::is_health_ok(&task.health);
    if tasks::is_state_unknown(model, task) {
        warning(symbol::UNKNOWN)
    } else if is_unhealthy {
        warning(symbol::WARNING)
    } else if is_running {
        good(symbol::GOOD)
    } else {
        accent(symbol::UNDER_WAY)
    }
}

fn service_cells(model: &Model, all_tasks: &TasksByService<'_>, service: &Service) -> Option<Vec<Cell>> {
    let spec = service.spec.as_ref()?;
    let status = status_of(model, all_tasks, service);
    let tasks = tasks_of(all_tasks, service);
    let replicas = Replicas::count(model, service, tasks);
    let stack = format::stack_name(service);

    // Below the row of a stack, names are shown without the stack's prefix.
    let is_below_stack = model.list(ListId::Services).is_some_and(|list| is_tree(model, list));
    let hidden_prefix = if is_below_stack { stack } else { None };
    let mut secret_names: Vec<&str> =
        spec.grants.iter().map(|grant| format::strip_stack_prefix(hidden_prefix, &grant.secret_name)).collect();
    secret_names.dedup();

    Some(cells![
        plain(format::strip_stack_prefix(hidden_prefix, &spec.name)),
        (replicas.text(model) + " ".into() + task_symbols(model, tasks, &replicas)).by_number(replicas.running),
        service_state(model, service, &status),
        if secret_names.is_empty() { dim("-") } else { plain(secret_names.join(", ")) },
        if let Some(stack) = stack { plain(stack) } else { dim("-") },
        dim(format!("{} {}", spec.executor().label(), image_name(service).unwrap_or_default()).trim_end()),
        dim(time::age(model.now_ms, service.created_at_ms)).by_age(service.created_at_ms),
    ])
}

/// Builds the `STATE` cell of a service. While one of its secrets is being rotated, the cell shows the rotation's
/// progress instead of the status, unless the service has failed.
fn service_state(model: &Model, service: &Service, status: &ServiceStatus) -> Text {
    if status.failure().is_none()
        && let Some(progress) = rotation_progress(model, &service.id)
    {
        let bar = bar(progress.verified.into(), progress.tasks.max(1).into(), ROTATION_BAR_WIDTH, Tone::Accent);
        return Status::new(symbol::UNDER_WAY, Tone::Accent, "rotating ").text() + bar;
    }
    status_text(model, service, status)
}

/// Returns the name of the service's container image, if it has one.
pub fn image_name(service: &Service) -> Option<&str> {
    let run = service.spec.as_ref()?.run.as_ref()?;
    (!run.image.is_empty()).then(|| format::image_name(&run.image))
}

/// Builds the row of a stack, which sums up its services. If the stack can be folded, the row also shows their tasks
/// and the number of their secrets.
fn stack_cells(model: &Model, all_tasks: &TasksByService<'_>, name: &str) -> Option<Vec<Cell>> {
    let stack = model.screen_cache.stacks.get(name)?;
    let services = stacks::services(model, stack);
    let mut total = Replicas { running: 0, desired: 0 };
    for service in &services {
        let replicas = Replicas::count(model, service, tasks_of(all_tasks, service));
        total.running += replicas.running;
        total.desired += replicas.desired;
    }
    let state = stack_state(model, all_tasks, &services);

    let key = group_key(name);
    let list = match model.list(ListId::Services) {
        Some(list) if list.folds.contains_key(&key) => list,
        _ => return Some(cells![strong(format!("Stack {name}")), total.text(model), state]),
    };
    let arrow = if list.open_folds.contains(&key) { symbol::DOWN } else { symbol::RIGHT };
    let tasks: Vec<&Task> = services.iter().flat_map(|service| tasks_of(all_tasks, service)).copied().collect();
    let mut counts = format::count(stack.secret_count, "secret");
    if model.size.width >= WIDE {
        counts = format!("{counts}, {}", format::count(services.len(), "service"));
    }
    Some(cells![
        dim(format!("{arrow} ")) + strong(name),
        total.text(model) + " ".into() + task_symbols(model, &tasks, &total),
        state,
        dim(counts)
    ])
}

/// Returns the status to show for a whole stack, which is the most important status among its services: failed, then
/// unknown, then waiting, then running normally, then any other.
fn stack_state(model: &Model, all_tasks: &TasksByService<'_>, services: &[&Service]) -> Text {
    let statuses = services.iter().map(|service| (service, status_of(model, all_tasks, service)));
    let most_important = statuses.max_by_key(|(service, status)| {
        let is_unknown = members::cut_off_tasks(&model.cluster, &service.id).next().is_some();
        let is_waiting = matches!(status, ServiceStatus::Waiting(_));
        (status.failure().is_some(), is_unknown, is_waiting, *status == ServiceStatus::Settled)
    });
    match most_important {
        Some((service, status)) => status_text(model, service, &status),
        None => dim("no service"),
    }
}

/// Finds the service and the grant of a row by its key, `SERVICE_ID/TARGET`.
fn find_grant<'a>(model: &'a Model, key: &str) -> Option<(&'a Service, &'a Grant)> {
    let (service_id, target) = key.split_once('/')?;
    let service = model.cluster.services.get(service_id)?;
    let grant = grants::of_service(service).iter().find(|grant| grant.target == target)?;
    Some((service, grant))
}

pub fn grants_table<'a>(model: &'a Model, service_id: &str) -> Table<'a> {
    let service = model.cluster.services.get(service_id);
    let grants =
        service.into_iter().flat_map(|service| grants::of_service(service).iter().map(move |grant| (service, grant)));
    let (columns, cells) = Columns::<(&Service, &Grant)>::new()
        .with(Column::new("SECRET"), |(_, grant)| strong(&grant.secret_name))
        .with(Column::new(files_heading(grants)), |(_, grant)| plain(&grant.target))
        .with(Column::new("IN MEMORY"), |(service, grant)| in_memory_cell(model, service, grant))
        .with(Column::new("ROTATION").optional(1), |(service, grant)| plain(rotation_effect(service, grant)))
        .with(Column::new("MODE").optional(2), |(_, grant)| dim(readers::permissions(grant)))
        .into_columns_and_cell_builder();
    Table::new(columns, move || grant_rows(model, service), move |key| Some(cells(&find_grant(model, key)?)))
        .with_empty_hint("this service has no secrets", 'a', "to grant one")
}

fn grant_rows<'a>(model: &Model, service: Option<&'a Service>) -> Vec<Row<'a>> {
    let Some(service) = service else { return Vec::new() };
    let mut rows = Vec::new();
    for grant in grants::of_service(service) {
        let key = format!("{}/{}", service.id, grant.target);
        let is_delivered = secrets::is_grant_delivered(&model.cluster, service, grant);
        rows.push(Row::new(key, &grant.secret_name).with_problem_flag(!is_delivered));
    }
    rows
}

/// Describes what happens to the service's tasks when the granted secret gets a new value.
pub fn rotation_effect(service: &Service, grant: &Grant) -> String {
    if grant.pinned > 0 {
        return format!("pinned to v{}", grant.pinned);
    }
    if swarm::is_sync_service(service) {
        return "Docker replaces tasks".to_owned();
    }
    if let Some(spec) = service.spec.as_ref().filter(|spec| spec.executor() == Executor::Files && !spec.one_off) {
        let effect = |hook: &Reload| if hook.restarts() { "restarts" } else { "reloads" };
        return spec.reload_hook().map_or("no restart", effect).to_owned();
    }
    match grant.on_change() {
        OnChange::Unspecified | OnChange::Auto => "restart if stale".to_owned(),
        OnChange::Swap => "no restart".to_owned(),
        OnChange::Restart => "restarts".to_owned(),
        OnChange::Signal if grant.signal.is_empty() => "sends SIGHUP".to_owned(),
        OnChange::Signal => format!("sends {}", grant.signal),
    }
}

/// Shows which version of the granted secret the service should have, and in how many of its tasks the delivery is
/// verified. For example, `v4 in 2 of 3 tasks`.
fn in_memory_cell(model: &Model, service: &Service, grant: &Grant) -> Cell {
    let view = &model.cluster;
    let version = view.secrets.get(&grant.secret_id).map_or_default(|secret| grants::effective_version(secret, grant));
    let task_index = grants::ActiveTasks::collect(view, |id| id == service.id);
    let tasks = task_index.of_service(&service.id);
    let verified_count = grants::count_verified_tasks(view, tasks, grant, version);

    let summary = format!("v{version} in {verified_count} of {}", format::count(tasks.len(), "task"));
    let pinned = if grant.pinned == 0 { "" } else { ", pinned" };
    let has_no_value = version == 0;
    let text = if has_no_value {
        bad(symbol::BAD) + plain(" revoked")
    } else if tasks.iter().any(|task| tasks::is_state_unknown(model, task)) {
        let seen =
            if verified_count == 0 { format!("v{version} not confirmed") } else { format!("last seen {summary}") };
        warning(symbol::UNKNOWN) + plain(format!(" {seen}{pinned}"))
    } else if verified_count == tasks.len() && verified_count > 0 {
        good(symbol::GOOD) + plain(format!(" {summary}{pinned}"))
    } else {
        warning(symbol::WAITING) + plain(format!(" {summary}{pinned}"))
    };
    text.by_number(verified_count)
}
