//! `wardroom service ls` and `wardroom service ps`: print services and their tasks. The tables are Docker's, plus a
//! column for secrets.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use wardroom_api::Word;
use wardroom_api::v1::{self, Executor, Kind, TaskState};
use wardroom_docker::is_own_label;
use wardroom_report::Report;
use wardroom_spec::enum_names;
use wardroom_view::format::{image_name, service_name};
use wardroom_view::service_status;

use crate::arguments::{List, TaskListing};
use crate::filter::Filters;
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::tasks;
use crate::time;

pub const FILTERS: [&str; 4] = ["id", "name", "label", "mode"];

/// The command whose table is printed.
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

/// Prints the services that match the filters, sorted by name.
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
    let running = if is_quiet { StatusByService::new() } else { running(session).await? };
    let table = || table(&services, &running, layout);
    session.output.list(&services, is_quiet, |service| &service.id, |service| document(service, &running), table)
}

fn is_selected(service: &v1::Service, filters: &Filters) -> bool {
    let spec = service.spec.clone().unwrap_or_default();
    filters.any("id", |id| service.id.starts_with(id))
        && filters.any("name", |name| spec.name.to_lowercase().starts_with(&name.to_lowercase()))
        && filters.any("mode", |wanted| spec.mode() == wanted.replace(' ', "-"))
        && filters.labels("label", &spec.labels)
}

fn table(services: &[v1::Service], running: &StatusByService, layout: Layout) -> Table {
    let services: Vec<_> = services.iter().filter_map(|service| Some((service, service.spec.as_ref()?))).collect();
    let table = Table::with_rows(&services)
        .column("ID", |(service, _)| tasks::short(&service.id))
        .column("NAME", |(_, spec)| &spec.name)
        .column("MODE", |(_, spec)| mode(spec))
        .column("REPLICAS", |(service, _)| replicas(service, running))
        .column("IMAGE", |(_, spec)| image(spec));
    match layout {
        Layout::StackServices => table.column("PORTS", |(_, spec)| ports(spec)).build(),
        Layout::ServiceLs => table
            .column("SECRETS", |(_, spec)| grants(spec))
            .column("COMMAND", |(_, spec)| abbreviated(&spec.command().join(" ")))
            .column("PORTS", |(_, spec)| ports(spec))
            .column("STATE", |(service, _)| running.get(&service.id).map_or("", |status| status.state))
            .build(),
    }
}

pub fn document(service: &v1::Service, running: &StatusByService) -> Value {
    let spec = service.spec.clone().unwrap_or_default();
    let status = running.get(&service.id).cloned().unwrap_or_default();
    json!({
        "id": service.id,
        "name": spec.name,
        "mode": mode(&spec),
        "replicas": if spec.global { status.wanted.into() } else { Value::from(spec.replicas) },
        "running": status.up,
        "state": status.state,
        "reason": status.reason,
        "secrets": spec.grants.iter().map(|grant| grant.secret_name.clone()).collect::<Vec<_>>(),
        "executor": spec.executor().word(),
        "image": image_name(spec.run.as_ref().map_or("", |run| &run.image)),
        "command": spec.command(),
        "ports": ports(&spec),
        "labels": spec.labels.iter().filter(|(label, _)| !is_own_label(label)).collect::<BTreeMap<_, _>>(),
        "update": service.update_status.as_ref().map(|status| status.state().word()),
    })
}

/// How many tasks of a service run, and why not all.
#[derive(Clone, Debug, Default)]
pub struct ReplicaStatus {
    /// The running tasks.
    pub up: usize,
    pub wanted: usize,
    pub state: &'static str,
    /// The cause if tasks are missing.
    pub reason: Option<String>,
}

/// The state of each service, by its id.
pub type StatusByService = BTreeMap<String, ReplicaStatus>;

async fn running(session: &Session) -> Result<StatusByService, Report> {
    let kinds = [Kind::Service, Kind::Task, Kind::FileRecord, Kind::Node, Kind::Rotation];
    let view = session.view(&kinds).await?;
    let tasks = service_status::tasks_by_service(&view);
    let status = |service: &v1::Service| {
        let tasks = tasks.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
        let verdict = service_status::verdict(&view, service, tasks, None, time::now_ms());
        let wanted = || tasks.iter().filter(|task| task.desired() == TaskState::Running);
        ReplicaStatus {
            up: wanted().filter(|task| wardroom_view::members::is_running(&view, task)).count(),
            wanted: wanted().count(),
            state: verdict.word(),
            reason: verdict.failure().map(|failure| failure.reason.clone()),
        }
    };
    Ok(view.services.values().map(|service| (service.id.clone(), status(service))).collect())
}

/// `3/4`. A global service wants one task on each of its nodes. For a job, this also shows the completed tasks, as in
/// Docker.
fn replicas(service: &v1::Service, running: &StatusByService) -> String {
    let status = running.get(&service.id).cloned().unwrap_or_default();
    let spec = service.spec.clone().unwrap_or_default();
    let most = match spec.max_per_node {
        0 => String::new(),
        most => format!(" (max {most} per node)"),
    };
    let all = if spec.global { status.wanted.to_string() } else { spec.replicas.to_string() };
    let complete = if status.state == "done" { format!(" ({all}/{all} completed)") } else { String::new() };
    format!("{}/{all}{complete}{most}", status.up)
}

fn mode(spec: &v1::ServiceSpec) -> String {
    spec.mode().replace('-', " ")
}

/// `redis:7`, or a placeholder for a service without an image.
pub fn image(spec: &v1::ServiceSpec) -> &str {
    match spec.executor() {
        Executor::Container => image_name(spec.run.as_ref().map_or("", |run| &run.image)),
        Executor::Files => "(files)",
        Executor::Swarm => "(swarm)",
        _ => "(process)",
    }
}

/// `db_password, tls_key->key.pem`.
pub fn grants(spec: &v1::ServiceSpec) -> String {
    let shown = |grant: &v1::Grant| {
        if grant.target == grant.secret_name {
            grant.secret_name.clone()
        } else {
            format!("{}->{}", grant.secret_name, grant.target)
        }
    };
    spec.grants.iter().map(shown).collect::<Vec<_>>().join(", ")
}

/// `*:8080->80/tcp`, as in Docker.
fn ports(spec: &v1::ServiceSpec) -> String {
    let shown = |port: &v1::Port| {
        let protocol = enum_names::protocol(port.protocol);
        match port.published {
            0 => format!("{}/{protocol}", port.target),
            published => format!("*:{published}->{}/{protocol}", port.target),
        }
    };
    let ports = spec.run.iter().flat_map(|run| &run.ports);
    ports.map(shown).collect::<Vec<_>>().join(", ")
}

fn abbreviated(text: &str) -> String {
    const CHARACTERS_MAX: usize = 40;
    if text.chars().count() <= CHARACTERS_MAX {
        text.to_owned()
    } else {
        text.chars().take(CHARACTERS_MAX - 1).chain(['…']).collect()
    }
}

pub async fn tasks(references: &[String], listing: &TaskListing, session: &mut Session) -> Result<(), Report> {
    tasks::of_each(references, listing, session, async |session, reference| {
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
        let status = |up, state| ReplicaStatus { up, wanted: 2, state, reason: None };
        let running = StatusByService::from([("s".to_owned(), status(1, "starting"))]);
        assert_eq!(replicas(&service(false, 0), &running), "1/4");
        assert_eq!(replicas(&service(false, 2), &running), "1/4 (max 2 per node)");
        assert_eq!(replicas(&service(true, 0), &running), "1/2");
        assert_eq!(replicas(&service(false, 0), &StatusByService::new()), "0/4");
        let done = StatusByService::from([("s".to_owned(), status(0, "done"))]);
        assert_eq!(replicas(&service(false, 0), &done), "0/4 (4/4 completed)");
    }

    #[test]
    fn images_and_ports_are_shown_as_in_docker() {
        let mut spec = v1::ServiceSpec::default();
        assert_eq!((image(&spec), ports(&spec).as_str()), ("(process)", ""));
        spec.run = Some(v1::RunSpec {
            executor: Executor::Container.into(),
            image: "redis:7".into(),
            ports: vec![
                v1::Port { published: 8080, target: 80, ..v1::Port::default() },
                v1::Port { target: 53, protocol: v1::Protocol::Udp.into(), ..v1::Port::default() },
            ],
            ..v1::RunSpec::default()
        });
        assert_eq!((image(&spec), ports(&spec).as_str()), ("redis:7", "*:8080->80/tcp, 53/udp"));
    }
}
