//! Checks what follows the delivery to a task of the swarm executor: Docker's store, and the Swarm's services.

use std::collections::BTreeMap;

use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::{FileRecord, Grant, Secret, Task};
use wardroom_api::{CONFIG, ClusterView};

use super::{Link, Step, StepResult, TaskChain, Why};
use crate::copies::swarm::{self, SwarmUser};
use crate::rotations;

/// Whether Docker's store has the value of the task's file.
pub(super) fn stored(view: &ClusterView, task: &Task, file: &FileRecord) -> Link {
    let version = file.version;
    let service = wardroom_api::service_of(&task.name);
    let copies =
        view.unconfirmed_copies.of(&file.secret_id).filter(|copy| copy.version == version).filter_map(swarm::copy_of);
    let names: Vec<String> = copies.filter(|copy| copy.service == service).flat_map(|it| it.names.clone()).collect();
    let command = format!("wardroom service ps --no-trunc {service}");
    if !task.error.is_empty() && task.is_syncing() && names.is_empty() {
        Link::new(Step::File, StepResult::No, format!("the Docker Swarm cannot be synced: {}", task.error))
            .command(command)
    } else if names.is_empty() {
        Link::new(Step::File, StepResult::NotYet, format!("Docker does not store v{version} yet")).command(command)
    } else {
        let text = format!("Docker stores it as {}; the content is not verified", names.join(" and "));
        Link::new(Step::Digest, StepResult::Open, text).short("in Docker")
    }
}

/// A chain for each of the Swarm's services that has a version of the secret. `version` is the one that it should have.
pub(super) fn chains(
    view: &ClusterView,
    synced_by: &str,
    secret: &Secret,
    (at, grant): (usize, &Grant),
    version: u32,
) -> Vec<TaskChain> {
    let mut by_service: BTreeMap<&str, Vec<SwarmUser<'_>>> = BTreeMap::new();
    for user in swarm::users_of(view, &secret.id, synced_by) {
        by_service.entry(&user.service.name).or_default().push(user);
    }
    let is_rotated = view.rotation_of_secret(&secret.id).is_some_and(rotations::is_running);
    let chain = |(name, users): (&str, Vec<SwarmUser<'_>>)| {
        let has: Vec<String> = users.iter().map(|it| format!("v{} ({})", it.file_record.version, it.tasks())).collect();
        let text = format!("Swarm service {name} has {}", has.join(" and "));
        let has_version = users.iter().any(|user| user.file_record.version == version);
        let mut behind = users.iter().filter(|user| user.file_record.version != version);
        let problem = behind.find(|user| !user.service.problem.is_empty()).map(|user| user.service.problem.clone());
        let is_stuck = problem.is_some();
        let advice = problem.unwrap_or_else(|| format!("`docker service ps --no-trunc {name}` shows its tasks"));
        let links = if has_version && (users.len() == 1 || !(is_rotated || is_stuck)) {
            let unverified = Link::new(Step::Digest, StepResult::Open, "Docker does not send receipts or report reads");
            vec![Link::yes(Step::Assignment, text).short(DOCKER_SWARM), unverified.short("not verified")]
        } else {
            let holds = if is_rotated { StepResult::NotYet } else { StepResult::No };
            vec![Link::new(Step::Assignment, holds, format!("{text}; it should have v{version}")).next(advice)]
        };
        TaskChain {
            task_id: String::new(),
            task: name.to_owned(),
            node: DOCKER_SWARM.to_owned(),
            target: grant.target.clone(),
            grant: at,
            links,
        }
    };
    by_service.into_iter().map(chain).collect()
}

/// The answer for a Swarm's service that has other synced secrets, but not this one.
pub(super) fn without_secret(view: &ClusterView, name: &str, secret: &Secret) -> Option<Why> {
    let users = swarm::users(view.unconfirmed_copies.values()).filter(|user| user.service.name == name);
    let sync = users.filter_map(|user| swarm::service_of(view, user.copy)).find_map(|sync| sync.spec.as_ref())?;
    let secret_name = &secret.name;
    let text = format!("Swarm service {name} does not have {secret_name}");
    let link = match sync.grants.iter().find(|grant| grant.secret_id == secret.id) {
        Some(grant) => {
            let option = if secret_name.starts_with(CONFIG) { "--config-add" } else { "--secret-add" };
            let command = format!("docker service update {option} {} {name}", grant.target.trim_start_matches('/'));
            let next = format!("add it to the service's stack file with `external: true`, or run `{command}`");
            Link::new(Step::Grant, StepResult::No, text).next(next).command(command)
        }
        None => Link::new(Step::Grant, StepResult::No, format!("{text}, which is not synced into its Swarm"))
            .command(super::service::grant_command(secret_name, &sync.name)),
    };
    let service = name.to_owned();
    Some(Why { index: view.index, service, secret: secret_name.clone(), links: vec![link], tasks: Vec::new() })
}
