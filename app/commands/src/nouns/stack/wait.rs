//! Waits for the rotations and services of a deployment, and then reports on which machines the services run.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::Stack;
use wardroom_view::attention::placement_findings;

use super::completed::{CompletedAction, CompletedStep};
use crate::follow::Verbosity;
use crate::follow::change::Watch;
use crate::follow::service::ServiceChange;
use crate::output::Change;
use crate::session::Session;
use crate::verdict::State;
use crate::{batch, follow};

/// Waits until the tasks have the new versions of secrets, and then until the services run. After a failure, it
/// keeps waiting for the other changes, so that all failures are reported.
pub async fn for_deployment(
    stack: &Stack,
    completed: &[CompletedStep],
    unchanged_service_ids: &[String],
    existing_secrets: &[v1::Secret],
    session: &mut Session,
) -> Result<(), Report> {
    let mut errors = Vec::new();
    for step in completed.iter().filter(|step| !step.rotation_id.is_empty()) {
        let secret = existing_secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(&step.name));
        let secret_id = secret.map_or_default(|secret| secret.id.clone());
        let change = Change::Rotation { id: step.rotation_id.clone(), secret_id, is_cancelled: false };
        let command = format!("wardroom rotation inspect {}", step.rotation_id);
        let (verdict, _) = follow::change::wait(&change, step.index, &command, session).await?;
        batch::collect_error(&mut errors, rotation_result(verdict.state, &step.name))?;
    }

    let mut watch = Watch::default();
    for change in services_to_wait_for(completed, unchanged_service_ids) {
        batch::collect_error(
            &mut errors,
            follow::service::wait(&change, &mut watch, Verbosity::Normal, session).await,
        )?;
    }
    note_network_hosts(stack, session).await?;
    batch::combine_errors(errors)
}

/// Lists the services to wait for: first those that were created or updated, and then the unchanged ones. We
/// include the unchanged ones because they may not be running either.
fn services_to_wait_for(completed: &[CompletedStep], unchanged_service_ids: &[String]) -> Vec<ServiceChange> {
    let mut changes = Vec::new();
    for step in completed {
        if matches!(step.action, CompletedAction::ServiceCreated | CompletedAction::ServiceUpdated) {
            let before = step.previous_update.clone();
            changes.push(ServiceChange { service_id: step.id.clone(), index: step.index, before });
        }
    }
    for id in unchanged_service_ids {
        // Index 0 means that there is no change to wait for, only the service's current state to check.
        changes.push(ServiceChange { service_id: id.clone(), index: 0, before: None });
    }
    changes
}

/// Prints, for each of the stack's networks, the machines on which its services run. Also prints any problems with
/// their placement. This matters because services can only reach each other on the same machine.
async fn note_network_hosts(stack: &Stack, session: &mut Session) -> Result<(), Report> {
    let view = session.view(&[Kind::Cluster, Kind::Task, Kind::Node, Kind::Service]).await?;
    let findings = placement_findings(&view);
    for (network, hosts) in hosts_by_network(stack, &view) {
        if !hosts.is_empty() {
            let hosts = Vec::from_iter(hosts).join(", ");
            session.output.info(&format!("network {network}: on {hosts}"));
        }
    }
    for finding in findings {
        if stack.services.iter().any(|service| finding.object_name() == Some(&service.value.name)) {
            session.output.note(&format!("{} (`{}`)", finding.text(), finding.command));
        }
    }
    Ok(())
}

/// Converts the final state of a secret's rotation into a result for the deployment.
fn rotation_result(state: State, secret_name: &str) -> Result<(), Report> {
    match state {
        State::Failed(error) => Err(error.hint(format!(
            "find the cause with `wardroom secret holders {secret_name}`, correct the file, then deploy again"
        ))),
        // A stalled or paused rotation can still succeed, so it is reported as a timeout.
        State::Stalled(error) => Err(Report { exit: Exit::Timeout, ..error }),
        State::UnderWay { .. } | State::Deferred | State::Done => Ok(()),
    }
}

/// For each network that the stack defines, collects the hostnames of the nodes that run a task on that network.
fn hosts_by_network(stack: &Stack, view: &ClusterView) -> BTreeMap<String, BTreeSet<String>> {
    let mut hosts_by_network: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for spec in stack.services.iter().map(|service| &service.value) {
        let Some(run) = &spec.run else { continue };
        let Some(options) = &run.options else { continue };
        let Some(service) = view.service_named(&spec.name) else { continue };
        let hosts: BTreeSet<String> = view
            .tasks
            .values()
            .filter(|task| task.service_id == service.id && task.state() == v1::TaskState::Running)
            .map(|task| view.hostname(&task.node_id).to_owned())
            .collect();
        // `own` is the definition of a network that the stack creates itself.
        for network in options.networks.iter().filter(|network| network.own.is_some()) {
            hosts_by_network.entry(network.name.clone()).or_default().extend(hosts.clone());
        }
    }
    hosts_by_network
}
