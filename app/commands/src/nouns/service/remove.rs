//! `wardroom service rm`: removes services. Its plan lists the tasks that stop, and the secrets and volumes that stay.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::{self, Kind, MountKind, PlanAction};
use wardroom_report::Report;
use wardroom_spec::config_name::display_name;
use wardroom_view::copies::{self, swarm};
use wardroom_view::format::{count, is_active, service_name};

use crate::batch;
use crate::output::{Ask, Plan};
use crate::session::{Calls, Session};

const SYNCED_SECRETS_REMAIN: &str =
    "keeps any secrets that it still has, but no longer receives new versions or revocations";

pub async fn run(references: &[String], session: &mut Session) -> Result<(), Report> {
    batch::change(references, session, async |session, reference| {
        let message = v1::RemoveServiceRequest { reference: reference.to_owned() };
        if !session.approve(Ask::Never, Calls::of(&message), plan(reference, session)).await? {
            return Ok(None);
        }
        let service = session.find::<v1::Service>(reference).await.unwrap_or_default();
        let answer = session.call_about(message, Kind::Service, reference).await?;
        for text in stopped_units(&service, " on its machines") {
            session.output.warn(&text);
        }
        if swarm::is_sync_service(&service) {
            session.output.note(&format!("the Docker Swarm {SYNCED_SECRETS_REMAIN}"));
        }
        session.output.done(format!("removed service {reference}"));
        Ok(Some(answer.id))
    })
    .await
}

/// Unlike a task's own program, a unit does not obviously end with the service.
fn stopped_units(service: &v1::Service, on_hosts: &str) -> Vec<String> {
    let units = service.spec.iter().filter_map(v1::ServiceSpec::reload_hook).flat_map(v1::Reload::restarted_units);
    units.map(|unit| format!("unit {unit} stops{on_hosts}, with any dependent units")).collect()
}

async fn plan(reference: &str, session: &Session) -> Result<Plan, Report> {
    let services = [session.service(reference).await?];
    let name = service_name(&services[0]);
    let view = session.view_for_plan(&[Kind::Service, Kind::Task, Kind::Node]).await?;
    let mut plan = Plan::new(format!("Remove the service {name}"), "remove it", name);
    add_to_plan(&services, &[], &view, &mut plan);
    Ok(plan)
}

/// Adds the effects of removing the services to the plan: the tasks that stop, and the volumes and secrets that stay.
/// Secrets in `removed_too` are left out, because the same command removes them.
pub fn add_to_plan(services: &[v1::Service], removed_too: &[v1::Secret], view: &ClusterView, plan: &mut Plan) {
    let mut secrets = BTreeSet::new();
    let mut volumes = BTreeSet::new();
    for service in services {
        let tasks: Vec<&v1::Task> = view.tasks_of_service(&service.id).filter(|task| is_active(task)).collect();
        let assigned_tasks = tasks.iter().filter(|task| !task.node_id.is_empty());
        let hosts: BTreeSet<String> = assigned_tasks.map(|task| view.hostname(&task.node_id).to_owned()).collect();
        let on_hosts = if hosts.is_empty() {
            String::new()
        } else {
            format!(" on {}", copies::abbreviated_list(&Vec::from_iter(hosts)))
        };
        plan.step(PlanAction::Cut, service_name(service), format!("{}{on_hosts}", count(tasks.len(), "task")));
        if swarm::is_sync_service(service) {
            plan.step(PlanAction::Keep, DOCKER_SWARM, SYNCED_SECRETS_REMAIN);
        }
        let Some(spec) = &service.spec else { continue };
        for text in stopped_units(service, &on_hosts).into_iter().filter(|_| !tasks.is_empty()) {
            plan.warn(text);
        }
        secrets.extend(spec.grants.iter().map(|grant| (&grant.secret_name, &grant.secret_id)));
        let Some(run) = &spec.run else { continue };
        for mount in &run.mounts {
            let is_named_volume = mount.kind() == MountKind::Volume && !mount.source.is_empty();
            if is_named_volume {
                volumes.insert((&mount.source, on_hosts.clone()));
            }
        }
    }

    for (name, id) in secrets {
        if removed_too.iter().any(|removed| removed.id == *id) {
            continue;
        }
        let others = view.services_granted(id).filter(|user| services.iter().all(|removed| removed.id != user.id));
        let others: Vec<String> = others.map(|user| service_name(user).to_owned()).collect();
        let users = match others.len() {
            0 => "no other service uses it".to_owned(),
            1 | 2 => format!("also used by {}", others.join(" and ")),
            several => format!("used by {}", count(several, "other service")),
        };
        plan.step(PlanAction::Keep, display_name(name), users);
    }
    for (name, on_hosts) in volumes {
        plan.step(PlanAction::Keep, name, format!("a volume{on_hosts}"));
    }
}
