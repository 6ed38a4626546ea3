//! `wardroom service ls` and `wardroom service ps`: print services and their tasks. The tables are Docker's, plus a
//! column for secrets.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::Labeled;
use wardroom_api::v1::{self, Executor, Kind, TaskState};
use wardroom_docker::is_internal_label;
use wardroom_report::Report;
use wardroom_spec::enum_names;
use wardroom_view::format::{image_name, service_name};
use wardroom_view::service_status::{self, ServiceStatus};

use crate::arguments::{List, TaskListing};
use crate::filter::Filters;
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::tasks;
use crate::time;

pub const FILTERS: [&str; 4] = ["id", "name", "label", "mode"];

/// Which command's table of services to print. The commands show different columns.
#[derive(Clone, Copy)]
pub enum Layout {
    ServiceLs,
    /// Has only the columns of `docker stack services`.
    StackServices,
}

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, &FILTERS)?;
    print(session.services().await?, &filters, list.quiet, Layout::ServiceLs, document, session).await
}

/// Prints the services that match the filters, sorted by name. `document` builds the JSON of one service.
pub async fn print(
    mut services: Vec<v1::Service>,
    filters: &Filters,
    is_quiet: bool,
    layout: Layout,
    document: fn(&v1::Service, &StatusByService) -> Value,
    session: &mut Session,
) -> Result<(), Report> {
    services.retain(|service| is_selected(service, filters));
    services.sort_by(|a, b| natural_order(service_name(a), service_name(b)));
    let statuses = if is_quiet { StatusByService::new() } else { read_statuses(session).await? };
    session.output.list(
        &services,
        is_quiet,
        |service| &service.id,
        |service| document(service, &statuses),
        || table(&services, &statuses, layout),
    )
}

fn is_selected(service: &v1::Service, filters: &Filters) -> bool {
    let spec = service.spec.clone().unwrap_or_default();
    filters.matches_any("id", |id| service.id.starts_with(id))
        && filters.matches_any("name", |name| spec.name.to_lowercase().starts_with(&name.to_lowercase()))
        && filters.matches_any("mode", |mode| spec.mode() == mode.replace(' ', "-"))
        && filters.matches_labels("label", &spec.labels)
}

fn table(services: &[v1::Service], statuses: &StatusByService, layout: Layout) -> Table {
    let services: Vec<_> = services.iter().filter_map(|service| Some((service, service.spec.as_ref()?))).collect();
    let table = Table::with_rows(&services)
        .column("ID", |(service, _)| tasks::short_id(&service.id))
        .column("NAME", |(_, spec)| &spec.name)
        .column("MODE", |(_, spec)| mode(spec))
        .column("REPLICAS", |(service, _)| replicas_text(service, statuses))
        .column("IMAGE", |(_, spec)| image(spec));
    match layout {
        Layout::StackServices => table.column("PORTS", |(_, spec)| ports_text(spec)).build(),
        Layout::ServiceLs => table
            .column("SECRETS", |(_, spec)| grants_text(spec))
            .column("COMMAND", |(_, spec)| abbreviated(&spec.command().join(" ")))
            .column("PORTS", |(_, spec)| ports_text(spec))
            .column("STATE", |(service, _)| statuses.get(&service.id).map_or_default(|status| status.state))
            .build(),
    }
}

pub fn document(service: &v1::Service, statuses: &StatusByService) -> Value {
    let spec = service.spec.clone().unwrap_or_default();
    let status = statuses.get(&service.id).cloned().unwrap_or_default();
    json!({
        "id": service.id,
        "name": spec.name,
        "mode": mode(&spec),
        "replicas": if spec.global { status.desired_tasks.into() } else { Value::from(spec.replicas) },
        "running": status.running_tasks,
        "state": status.state,
        "reason": status.reason,
        "secrets": spec.grants.iter().map(|grant| grant.secret_name.clone()).collect::<Vec<_>>(),
        "executor": spec.executor().label(),
        "image": image_without_digest(&spec),
        "command": spec.command(),
        "ports": ports_text(&spec),
        "labels": spec.labels.iter().filter(|(label, _)| !is_internal_label(label)).collect::<BTreeMap<_, _>>(),
        "update": service.update_status.as_ref().map(|status| status.state().label()),
    })
}

/// How many tasks of a service are running, and why any are missing.
#[derive(Clone, Debug, Default)]
pub struct ReplicaStatus {
    pub running_tasks: usize,
    pub desired_tasks: usize,
    /// The text of the STATE column.
    pub state: &'static str,
    /// Whether the service has finished its work, as a job does.
    pub is_done: bool,
    /// If some tasks aren't running, the reason why.
    pub reason: Option<String>,
}

/// The status of each service, by its id.
pub type StatusByService = BTreeMap<String, ReplicaStatus>;

async fn read_statuses(session: &Session) -> Result<StatusByService, Report> {
    let kinds = [Kind::Service, Kind::Task, Kind::FileRecord, Kind::Node, Kind::Rotation];
    let view = session.view(&kinds).await?;
    let tasks_by_service = service_status::tasks_by_service(&view);
    let mut statuses = StatusByService::new();
    for service in view.services.values() {
        let tasks = tasks_by_service.get(service.id.as_str()).map_or_default(Vec::as_slice);
        statuses.insert(service.id.clone(), replica_status(&view, service, tasks));
    }
    Ok(statuses)
}

/// Counts the service's running and desired tasks, and works out its overall state.
fn replica_status(view: &ClusterView, service: &v1::Service, tasks: &[&v1::Task]) -> ReplicaStatus {
    // The outcome of the service's last update counts, however old it is.
    let status = service_status::evaluate(view, service, tasks, None, time::now_ms());
    let desired = tasks.iter().filter(|task| task.desired() == TaskState::Running);
    ReplicaStatus {
        running_tasks: desired.filter(|task| wardroom_view::members::is_task_running(view, task)).count(),
        desired_tasks: service_status::desired_tasks(view, service, tasks),
        state: if status.is_unknown(view, service) { "unknown" } else { status.label() },
        is_done: matches!(status, ServiceStatus::Done),
        reason: status.failure().map(|failure| failure.reason.clone()),
    }
}

/// Formats the numbers of running and desired tasks, such as `3/4`. As in Docker, the text also shows the completed
/// tasks of a job and the limit per node.
fn replicas_text(service: &v1::Service, statuses: &StatusByService) -> String {
    let status = statuses.get(&service.id).cloned().unwrap_or_default();
    let spec = service.spec.clone().unwrap_or_default();
    let limit = match spec.max_per_node {
        0 => String::new(),
        max => format!(" (max {max} per node)"),
    };
    let total = if spec.global { status.desired_tasks.to_string() } else { spec.replicas.to_string() };
    let completed = if status.is_done { format!(" ({total}/{total} completed)") } else { String::new() };
    format!("{}/{total}{completed}{limit}", status.running_tasks)
}

fn mode(spec: &v1::ServiceSpec) -> String {
    spec.mode().replace('-', " ")
}

fn image_without_digest(spec: &v1::ServiceSpec) -> &str {
    let image = spec.run.as_ref().map(|run| run.image.as_str());
    image_name(image.unwrap_or_default())
}

/// Returns the text of the IMAGE column, such as `redis:7`, or the executor for a service without an image.
pub fn image(spec: &v1::ServiceSpec) -> &str {
    match spec.executor() {
        Executor::Container => image_without_digest(spec),
        Executor::Files => "(files)",
        Executor::Swarm => "(swarm)",
        _ => "(process)",
    }
}

/// Lists the secrets that a service uses. If a secret's file has a different name, that name follows an arrow. For
/// example, `db_password, tls_key->key.pem`.
pub fn grants_text(spec: &v1::ServiceSpec) -> String {
    spec.grants.iter().map(grant_text).collect::<Vec<_>>().join(", ")
}

fn grant_text(grant: &v1::Grant) -> String {
    if grant.target == grant.secret_name {
        grant.secret_name.clone()
    } else {
        format!("{}->{}", grant.secret_name, grant.target)
    }
}

/// Lists the ports in Docker's format, such as `*:8080->80/tcp`.
fn ports_text(spec: &v1::ServiceSpec) -> String {
    let Some(run) = &spec.run else { return String::new() };
    run.ports.iter().map(port_text).collect::<Vec<_>>().join(", ")
}

fn port_text(port: &v1::Port) -> String {
    let protocol = enum_names::protocol_name(port.protocol);
    match port.published {
        0 => format!("{}/{protocol}", port.target),
        published => format!("*:{published}->{}/{protocol}", port.target),
    }
}

/// Truncates the text of the COMMAND column to 40 characters, ending it with an ellipsis if it was longer.
fn abbreviated(text: &str) -> String {
    const CHARACTERS_MAX: usize = 40;
    if text.chars().count() <= CHARACTERS_MAX {
        text.to_owned()
    } else {
        text.chars().take(CHARACTERS_MAX - 1).chain(['…']).collect()
    }
}

pub async fn tasks(references: &[String], listing: &TaskListing, session: &mut Session) -> Result<(), Report> {
    tasks::print_for_each(references, listing, session, async |session, reference| {
        let service = session.look_up::<v1::Service>(reference).await?.id;
        Ok(v1::ListRequest { service, ..Default::default() })
    })
    .await
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;

    #[test]
    fn replicas_count_running_tasks() {
        let service = |global, max_per_node| {
            testing::service("s", v1::ServiceSpec { global, replicas: 4, max_per_node, ..v1::ServiceSpec::default() })
        };
        let status =
            |running_tasks, state| ReplicaStatus { running_tasks, desired_tasks: 2, state, ..ReplicaStatus::default() };
        let statuses = StatusByService::from([("s".to_owned(), status(1, "starting"))]);
        assert_eq!(replicas_text(&service(false, 0), &statuses), "1/4");
        assert_eq!(replicas_text(&service(false, 2), &statuses), "1/4 (max 2 per node)");
        assert_eq!(replicas_text(&service(true, 0), &statuses), "1/2");
        assert_eq!(replicas_text(&service(false, 0), &StatusByService::new()), "0/4");
        let done = StatusByService::from([("s".to_owned(), ReplicaStatus { is_done: true, ..status(0, "done") })]);
        assert_eq!(replicas_text(&service(false, 0), &done), "0/4 (4/4 completed)");
    }

    #[test]
    fn images_and_ports_are_shown_as_in_docker() {
        let mut spec = v1::ServiceSpec::default();
        assert_eq!((image(&spec), ports_text(&spec).as_str()), ("(process)", ""));
        spec.run = Some(v1::RunSpec {
            executor: Executor::Container.into(),
            image: "redis:7".into(),
            ports: vec![
                v1::Port { published: 8080, target: 80, ..v1::Port::default() },
                v1::Port { target: 53, protocol: v1::Protocol::Udp.into(), ..v1::Port::default() },
            ],
            ..v1::RunSpec::default()
        });
        assert_eq!((image(&spec), ports_text(&spec).as_str()), ("redis:7", "*:8080->80/tcp, 53/udp"));
    }
}
