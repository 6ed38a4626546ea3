//! Adds to plans what happens in the Docker Swarms into which services sync secrets.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ValueCheck;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::service::{Grant, Service};
use wardroom_state::model::unconfirmed_copy::SwarmCopy;

use super::{Plan, counted};

/// The warning for revoking a value that is synced into a Docker Swarm.
pub(super) const UNCONFIRMED_ERASURE: &str =
    "Docker does not confirm erasure: the Swarm's managers keep the value in their Raft log until it is compacted";
/// The warning that a stack file can undo such a revocation. Docker never returns a value, so nobody would notice.
pub(super) const RESTORED_FROM_FILE: &str =
    "`docker stack deploy` restores the value if a stack takes it from a `file`; use `external: true`";

/// Maps the name of each Docker Swarm service that uses one of these synced secret values to the number of its tasks
/// that have them.
fn count_tasks_by_service<'a>(copies: impl Iterator<Item = &'a SwarmCopy>) -> BTreeMap<&'a str, usize> {
    let mut task_counts = BTreeMap::new();
    for service in copies.flat_map(|copy| &copy.services) {
        *task_counts.entry(service.name.as_str()).or_default() += usize::try_from(service.tasks).unwrap_or(usize::MAX);
    }
    task_counts
}

/// Adds the step that says which Swarm services restart when `service` syncs a new version of the grant's secret.
pub(super) fn add_rotation_step(plan: &mut Plan, state: &State, service: &Service, grant: &Grant) {
    let copies = state.swarm_copies_of(&grant.secret).map(|(_, copy)| copy);
    let restarted: Vec<String> = count_tasks_by_service(copies.filter(|copy| copy.service == service.spec.name))
        .into_iter()
        .filter(|(_, tasks)| *tasks > 0)
        .map(|(name, tasks)| format!("{name} ({})", counted(tasks, "task")))
        .collect();

    let subject = format!("service {}", service.spec.name);
    let target = &grant.target;
    if restarted.is_empty() {
        let detail = format!("{target} gets a new version in the Docker Swarm, where no task runs with it");
        plan.add_step(PlanAction::Swap, subject, detail);
    } else {
        let detail =
            format!("{target} gets a new version in the Docker Swarm, which restarts {}", restarted.join(", "));
        plan.add_step(PlanAction::Restart, subject, detail);
    }
}

/// Warns about each problem that would keep a Swarm service from getting a new version of the secret.
pub(super) fn add_rotation_warnings(plan: &mut Plan, state: &State, secret: &SecretId) {
    let problems: BTreeSet<&str> = synced_copies(state, secret, None)
        .into_iter()
        .filter(|copy| !copy.revoked)
        .flat_map(|copy| &copy.services)
        .flat_map(|service| service.problem.lines())
        .filter(|problem| !problem.is_empty())
        .collect();
    for problem in problems {
        plan.add_check(CheckLevel::Warn, format!("Docker Swarm: {problem}"));
    }
    let users = count_tasks_by_service(synced_copies(state, secret, None).into_iter());
    if let Some(name) = users.keys().next().filter(|_| users.values().all(|tasks| *tasks == 0)) {
        let problem = format!("is not tested in the Docker Swarm, because {name} runs no task");
        plan.add_check(CheckLevel::Warn, ValueCheck::Problem(&problem).to_string());
    }
}

/// The records of where Docker Swarms hold one version of the secret, or any version for `None`. Swarms that no service
/// of this cluster syncs any more are left out.
pub(super) fn synced_copies<'a>(state: &'a State, secret: &'a SecretId, version: Option<u32>) -> Vec<&'a SwarmCopy> {
    state
        .swarm_copies_of(secret)
        .filter(|(key, _)| version.is_none_or(|number| number == key.version))
        .map(|(_, copy)| copy)
        .filter(|copy| state.service_of_copy(copy).is_some())
        .collect()
}

/// Adds the plan steps that take a revoked value from the Docker Swarm services that use it, and delete the Docker
/// secrets that hold it.
pub(super) fn add_revocation_steps(plan: &mut Plan, copies: &[&SwarmCopy]) {
    for (name, tasks) in count_tasks_by_service(copies.iter().copied()) {
        let detail = format!(
            "Docker restarts {} without the secret; if the new tasks fail, it may keep old ones",
            counted(tasks, "task")
        );
        plan.add_step(PlanAction::Cut, format!("Swarm service {name}"), detail);
    }
    let names: Vec<&str> = copies.iter().flat_map(|copy| &copy.names).map(String::as_str).collect();
    if !names.is_empty() {
        plan.add_step(PlanAction::Erase, "Docker's store", format!("{} removed", names.join(", ")));
    }
}

/// The plan text for removing a grant from a service that syncs secrets into a Docker Swarm.
pub(super) fn describe_removed_grant(grant: &Grant) -> String {
    format!("{} stays in the Docker Swarm but receives no new versions; revoke the secret to remove it", grant.target)
}
