//! The steps and warnings of plans that concern a Docker Swarm which a service syncs.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{CheckLevel, PlanAction, PlanCheck, PlanStep};
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::service::{Grant, Service};
use wardroom_state::model::unconfirmed_copy::SwarmCopy;

use super::{check, counted, step};

/// The number of tasks of each of the Swarm's services that have one of the copies.
fn users<'a>(copies: impl Iterator<Item = &'a SwarmCopy>) -> BTreeMap<&'a str, usize> {
    let mut users = BTreeMap::new();
    for user in copies.flat_map(|copy| &copy.services) {
        *users.entry(user.name.as_str()).or_default() += usize::try_from(user.tasks).unwrap_or(usize::MAX);
    }
    users
}

/// What a new version of the grant's secret does to the Swarm.
pub(super) fn rotation_step(state: &State, service: &Service, grant: &Grant) -> PlanStep {
    let subject = format!("service {}", service.spec.name);
    let copies = state.swarm_copies_of(&grant.secret).map(|(_, copy)| copy);
    let mut users = users(copies.filter(|copy| copy.service == service.spec.name));
    users.retain(|_, tasks| *tasks > 0);
    let target = &grant.target;
    if users.is_empty() {
        let detail = format!("{target} gets a new version in the Docker Swarm, where no task runs with it");
        return step(PlanAction::Swap, subject, detail);
    }
    let users: Vec<String> =
        users.iter().map(|(name, tasks)| format!("{name} ({})", counted(*tasks, "task"))).collect();
    let detail = format!("{target} gets a new version in the Docker Swarm, which restarts {}", users.join(", "));
    step(PlanAction::Restart, subject, detail)
}

/// The Swarms' services that could not get a new version of the secret now.
pub(super) fn rotation_checks(state: &State, secret: &SecretId) -> Vec<PlanCheck> {
    let copies = state.swarm_copies_of(secret).map(|(_, copy)| copy);
    let users =
        copies.filter(|copy| !copy.revoked && state.service_of_copy(copy).is_some()).flat_map(|it| &it.services);
    let problems: BTreeSet<&String> = users.map(|user| &user.problem).filter(|problem| !problem.is_empty()).collect();
    problems.into_iter().map(|problem| check(CheckLevel::Warn, format!("Docker Swarm: {problem}"))).collect()
}

/// What the revoke of these versions does to the Swarms that are synced, and what nobody can confirm there.
pub(super) fn revocation(
    state: &State,
    secret: &SecretId,
    is_revoked: impl Fn(u32) -> bool,
) -> (Vec<PlanStep>, Option<PlanCheck>) {
    let copies = state.swarm_copies_of(secret);
    let copies = copies.filter(|(key, copy)| is_revoked(key.version) && state.service_of_copy(copy).is_some());
    let copies: Vec<&SwarmCopy> = copies.map(|(_, copy)| copy).collect();
    if copies.is_empty() {
        return (Vec::new(), None);
    }
    let mut steps = Vec::new();
    for (name, tasks) in users(copies.iter().copied()) {
        let detail = format!("Docker restarts {} without the secret, so the service may fail", counted(tasks, "task"));
        steps.push(step(PlanAction::Cut, format!("Swarm service {name}"), detail));
    }
    let names: Vec<&str> = copies.iter().flat_map(|copy| &copy.names).map(String::as_str).collect();
    if !names.is_empty() {
        steps.push(step(PlanAction::Erase, "Docker's store", format!("{} removed", names.join(", "))));
    }
    let text =
        "Docker does not confirm erasure: the Swarm's managers keep the value in their Raft log until it is compacted";
    (steps, Some(check(CheckLevel::Warn, text)))
}

/// The step for a grant that a service of the swarm executor loses.
pub(super) fn release_step(secret: &str, grant: &Grant) -> PlanStep {
    let detail = format!(
        "{} stays in the Docker Swarm but receives no new versions; revoke the secret to remove it",
        grant.target
    );
    step(PlanAction::Keep, format!("secret {secret}"), detail)
}
