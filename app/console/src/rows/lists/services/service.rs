//! Describes the lists of the services, and of one service's tasks and grants.

use std::cell::OnceCell;

use wardroom_api::Word;
use wardroom_api::v1::{Grant, OnChange, RotationProgress, Service};
use wardroom_spec::compose::NAMESPACE;
use wardroom_view::order::Natural;
use wardroom_view::service_status::{self, ServiceStatus};
use wardroom_view::{format, grants, members, rotations, secrets, time};

use crate::input::{char_key, ctrl};
use crate::model::activity::Event;
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding};
use crate::rows::lists::actions;
use crate::rows::lists::services::tasks;
use crate::rows::{Cell, Description, Destination, Fold, Row, Status, Table, cells};
use crate::theme::{Tone, sign};
use crate::widgets::{Column, Text, bar, dim, good, plain, strong, warning};

pub static SERVICES: Description = Description {
    tabs: &[Tab::new(5, "Services", ScreenId::Services).noun("service").aliases(&["svc", "deploy", "dp"])],
    select: |model, row| row.service = model.cluster.services.get(row.key),
    open: Destination::service,
    actions: &[
        actions::OPEN,
        Binding::change("new", &[char_key('n')], OperationId::CreateService).bar("new").help("a new service"),
        actions::SERVICE_LOGS,
        actions::SCALE_SERVICE,
        actions::EDIT_SERVICE,
        actions::RESTART_SERVICE,
        actions::GRANT_A_SECRET,
        actions::ROLL_BACK_SERVICE,
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveService)
            .bar("remove")
            .help("stop its tasks, and erase their files"),
        Binding::new("matrix", &[char_key('m')], Action::Matrix)
            .menu("matrix of access")
            .help("which service may read which secret"),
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
    ..Description::new(|model| tasks::table(model, |task| task.service_id == model.screen().object_id()))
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

/// From this number on, the overview folds the services that run as they should.
const LISTED: usize = 12;

/// The heading of the files that tasks see.
pub fn files_heading<'a>(mut grants: impl Iterator<Item = &'a Grant>) -> &'static str {
    if grants.any(|grant| grant.target.starts_with('/')) { "FILE" } else { "IN /run/secrets" }
}

pub fn status_text(verdict: &ServiceStatus) -> Text {
    let word = verdict.word();
    let status = match verdict {
        ServiceStatus::Settled => Status::new(sign::GOOD, Tone::Good, word),
        ServiceStatus::Done => Status::new(sign::GOOD, Tone::Dim, word),
        ServiceStatus::Waiting(wait) if wait.failed_before.is_some() => Status::new(sign::WARNING, Tone::Warning, word),
        ServiceStatus::Waiting(_) => Status::new(sign::UNDER_WAY, Tone::Accent, word),
        _ => Status::new(sign::BAD, Tone::Bad, word),
    };
    status.text()
}

/// The progress of a running rotation in the service.
fn rotation_of<'a>(model: &'a Model, id: &str) -> Option<&'a RotationProgress> {
    let mut running = model.cluster.rotations.values().filter(|rotation| rotations::is_running(rotation));
    running.find_map(|rotation| rotation.services.iter().find(|part| part.service_id == id))
}

/// All services, by name. Their states are computed together.
pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let view = &model.cluster;
    // The overview begins with the services that fail or change, and folds the others if they are many.
    let folds = *model.screen() == ScreenId::Cluster && view.services.len() > LISTED;
    let rows = move || {
        let tasks = service_status::tasks_by_service(view);
        let row = |service: &'a Service| {
            let tasks = tasks.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
            let verdict = service_status::verdict(view, service, tasks, None, model.now_ms);
            Row::new(&service.id, format::service_name(service))
                .at(service.created_at_ms)
                .problem(verdict.failure().is_some())
                .old(folds && verdict == ServiceStatus::Settled && rotation_of(model, &service.id).is_none())
                .labels(service.spec.as_ref().map(|spec| &spec.labels))
        };
        let mut found: Vec<Row<'a>> = view.services.values().map(row).collect();
        found.sort_by(|a, b| (folds && !a.problem, Natural(&a.name)).cmp(&(folds && !b.problem, Natural(&b.name))));
        found
    };
    let by_service = OnceCell::new();
    let cells = move |id: &str| {
        let service = view.services.get(id)?;
        let spec = service.spec.as_ref()?;
        let tasks = by_service.get_or_init(|| service_status::tasks_by_service(view));
        let tasks = tasks.get(id).map_or(&[][..], Vec::as_slice);
        let active = || tasks.iter().filter(|task| format::is_active(task));
        let running = active().filter(|task| members::is_running(view, task)).count();
        let wanted = if spec.global { active().count() } else { spec.replicas as usize };
        let verdict = service_status::verdict(view, service, tasks, None, model.now_ms);
        let mut secrets: Vec<&str> = spec.grants.iter().map(|grant| grant.secret_name.as_str()).collect();
        secrets.dedup();
        Some(cells![
            plain(&spec.name),
            plain(format!("{running} of {wanted}")).by_number(running),
            rotating(model, id, &verdict).unwrap_or_else(|| status_text(&verdict)),
            tasks::last_hour(model, id, Event::Restart),
            tasks::last_hour(model, id, Event::Read),
            if secrets.is_empty() { dim("-") } else { plain(secrets.join(", ")) },
            spec.labels.get(NAMESPACE).map_or_else(|| dim("-"), plain),
            plain(spec.executor().word()),
            plain(time::age(model.now_ms, service.created_at_ms)).by_age(service.created_at_ms),
            dim(if spec.run.as_ref().is_some_and(|run| !run.image.is_empty()) {
                spec.run.as_ref().map_or_else(String::new, |run| format::image_name(&run.image).to_owned())
            } else {
                spec.command().join(" ")
            }),
        ])
    };
    Table::new(
        vec![
            Column::new("SERVICE"),
            Column::new("TASKS"),
            Column::new("STATE"),
            Column::new("RESTARTS, 1 H").optional(2),
            Column::new("READS, 1 H").optional(5).unknown_to_docker(),
            Column::new("SECRETS").optional(1),
            Column::new("STACK").optional(3),
            Column::new("KIND").optional(4),
            Column::new("AGE").right_aligned().optional(3),
            Column::new("RUNS").optional(6),
        ],
        rows,
        cells,
    )
    .or_empty("there is no service yet: n creates one")
    .folded(Fold { noun: "running service", is_past: false })
}

/// A healthy service is shown as rotating while one of its secrets is rotated.
fn rotating(model: &Model, id: &str, verdict: &ServiceStatus) -> Option<Text> {
    let part = rotation_of(model, id)?;
    let shown = bar(part.proven.into(), part.tasks.max(1).into(), 6, Tone::Accent);
    verdict.failure().is_none().then(|| Status::new(sign::UNDER_WAY, Tone::Accent, "rotating ").text() + shown)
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
    Table::new(columns, rows, cells).or_empty("it reads no secret: a gives access to one")
}

/// What happens to a task when its secret gets a new value.
pub fn on_rotation(grant: &Grant) -> String {
    match grant.on_change() {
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
    let proven = grants::proven(view, tasks, grant, version);
    let figure = format!("v{version} in {proven} of {}", format::count(tasks.len(), "task"));
    let pinned = if grant.pinned == 0 { "" } else { ", pinned" };
    let memory = if proven == tasks.len() && proven > 0 {
        good(sign::GOOD) + plain(format!(" {figure}{pinned}"))
    } else {
        warning(sign::WAITING) + plain(format!(" {figure}{pinned}"))
    };
    cells![
        strong(&grant.secret_name),
        plain(&grant.target),
        memory.by_number(proven),
        plain(on_rotation(grant)),
        dim(format!("{}, {}:{}", format::mode(grant.mode), grant.uid, grant.gid)),
    ]
}
