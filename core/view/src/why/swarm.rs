//! Follows a secret into a Docker Swarm. Once the service in wardroom that syncs the Swarm has received the value, this
//! checks whether Docker stores it and whether the Swarm's services have it.

use std::collections::BTreeMap;

use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::{FileRecord, Secret, Task};
use wardroom_api::{CONFIG, ClusterView};

use super::{CheckedGrant, Link, Step, StepResult, TaskChain, Why};
use crate::copies::swarm::{self, SwarmServiceUse};
use crate::rotations;

/// Checks whether `task`, which syncs secrets into a Docker Swarm, has put the value of `file` into Docker's store.
pub(super) fn check_docker_store(view: &ClusterView, task: &Task, file: &FileRecord) -> Link {
    let version = file.version;
    let sync_service = wardroom_api::service_of(&task.name);
    // A copy in a Docker Swarm is listed as unconfirmed, with the names under which Docker stores it.
    let docker_names: Vec<String> = view
        .unconfirmed_copies
        .owned_by(&file.secret_id)
        .filter(|copy| copy.version == version)
        .filter_map(swarm::copy_of)
        .filter(|copy| copy.service == sync_service)
        .flat_map(|copy| copy.names.clone())
        .collect();
    if !docker_names.is_empty() {
        let text = format!("Docker stores it as {}; the content is not verified", docker_names.join(" and "));
        return Link::inconclusive(Step::Digest, text).with_short_text("in Docker");
    }

    let link = if !task.error.is_empty() && task.is_syncing() {
        Link::failed(Step::File, format!("the Docker Swarm cannot be synced: {}", task.error))
    } else {
        Link::waiting(Step::File, format!("Docker does not store v{version} yet"))
    };
    link.with_command(format!("wardroom service ps --no-trunc {sync_service}"))
}

/// Checks each Docker Swarm service that has received the secret from the service in wardroom named `synced_by`.
/// Returns one list of results per Swarm service.
pub(super) fn check_swarm_services(
    view: &ClusterView,
    synced_by: &str,
    secret: &Secret,
    checked: CheckedGrant<'_>,
) -> Vec<TaskChain> {
    let mut users_by_service: BTreeMap<&str, Vec<SwarmServiceUse<'_>>> = BTreeMap::new();
    for user in swarm::users_of_secret(view, &secret.id, synced_by) {
        users_by_service.entry(&user.service.name).or_default().push(user);
    }

    let is_rotating = rotations::is_secret_rotating(view, &secret.id);
    users_by_service
        .into_iter()
        .map(|(name, users)| TaskChain {
            task_id: String::new(),
            task_name: name.to_owned(),
            hostname: DOCKER_SWARM.to_owned(),
            target: checked.grant.target.clone(),
            grant_link_index: checked.grant_link_index,
            links: check_swarm_service(name, &users, checked.version, is_rotating),
        })
        .collect()
}

/// Checks whether the Docker Swarm service `name` has the expected `version` of a secret. `users` has one entry for
/// each version of that secret that the service has.
fn check_swarm_service(name: &str, users: &[SwarmServiceUse<'_>], version: u32, is_rotating: bool) -> Vec<Link> {
    let versions: Vec<String> =
        users.iter().map(|user| format!("v{} ({})", user.file_record.version, user.describe_tasks())).collect();
    let text = format!("Swarm service {name} has {}", versions.join(" and "));
    let stuck_user = users.iter().find(|user| user.file_record.version != version && !user.service.problem.is_empty());

    // A service may have other versions next to the expected one on purpose. That is a problem only if a rotation is
    // replacing them, or if the service reports a problem with one.
    let has_version = users.iter().any(|user| user.file_record.version == version);
    let has_unwanted_version = users.len() > 1 && (is_rotating || stuck_user.is_some());
    if has_version && !has_unwanted_version {
        let has_tasks = users.iter().any(|user| user.service.tasks > 0);
        let link =
            if has_tasks { Link::passed(Step::Assignment, text) } else { Link::inconclusive(Step::Assignment, text) };
        return vec![
            link.with_short_text(DOCKER_SWARM),
            Link::inconclusive(Step::Digest, "Docker does not send receipts or report reads")
                .with_short_text("not verified"),
        ];
    }

    let result = if is_rotating { StepResult::Waiting } else { StepResult::Failed };
    let advice = match stuck_user {
        Some(user) => user.service.problem.clone(),
        None => format!("`docker service ps --no-trunc {name}` shows its tasks"),
    };
    vec![Link::new(Step::Assignment, result, format!("{text}; it should have v{version}")).with_advice(advice)]
}

/// Explains how the Docker Swarm service `name` can get a secret that it does not have.
///
/// Returns `None` if the service has no other synced secret either. We then cannot tell which service in wardroom syncs
/// its Swarm.
pub(super) fn explain_missing_secret(view: &ClusterView, name: &str, secret: &Secret) -> Option<Why> {
    // Find the sync service through any other secret that it has delivered to this Swarm service.
    let sync_spec = swarm::users(view.unconfirmed_copies.values())
        .filter(|user| user.service.name == name)
        .filter_map(|user| swarm::sync_service_of(view, user.copy))
        .find_map(|sync_service| sync_service.spec.as_ref())?;

    let secret_name = &secret.name;
    let text = format!("Swarm service {name} does not have {secret_name}");
    let link = match sync_spec.grants.iter().find(|grant| grant.secret_id == secret.id) {
        Some(grant) => {
            let is_config = secret_name.starts_with(CONFIG);
            let option = if is_config { "--config-add" } else { "--secret-add" };
            let command = format!("docker service update {option} {} {name}", grant.target.trim_start_matches('/'));
            let advice = format!("add it to the service's stack file with `external: true`, or run `{command}`");
            Link::failed(Step::Grant, text).with_advice(advice).with_command(command)
        }
        None => Link::failed(Step::Grant, format!("{text}, which is not synced into its Swarm"))
            .with_command(super::service::grant_command(secret_name, &sync_spec.name)),
    };
    let service = name.to_owned();
    Some(Why { index: view.index, service, secret: secret_name.clone(), links: vec![link], tasks: Vec::new() })
}
