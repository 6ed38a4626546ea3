//! Summarizes the plan of a revocation with one line per kind of effect (destroy, erase and so on), no matter how many
//! versions, workers and services are affected.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Plan, PlanAction, Role, Secret};

use super::{PlanLine, Verb};
use crate::copies::swarm;
use crate::secrets::{ALL_VERSIONS, matches_version};
use crate::{Capabilities, format, secrets, sources};

/// If there are more workers or secrets than this, a line counts them instead of naming them.
const MAX_NAMES: usize = 3;

/// A secret that a change revokes, or one version of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedRevocation {
    pub secret_id: String,
    /// The version to revoke, or 0 for all versions.
    pub version: u32,
}

/// A planned revocation whose secret was found in the view.
struct Target<'a> {
    secret: &'a Secret,
    /// The version to revoke, or 0 for all versions.
    version: u32,
}

/// Removes the steps of the revocations from the plan, and returns lines that summarize them. Steps that are not
/// summarized stay in the plan, so nothing is hidden. If the view lacks one of the secrets, the plan is left unchanged.
pub fn condense(plan: &mut Plan, revocations: &[PlannedRevocation], view: &ClusterView) -> Vec<PlanLine> {
    let mut targets = Vec::new();
    for revocation in revocations {
        let Some(secret) = view.secrets.get(&revocation.secret_id) else { return Vec::new() };
        targets.push(Target { secret, version: revocation.version });
    }
    if targets.is_empty() {
        return Vec::new();
    }

    let mut lines = Vec::new();
    // A Docker Swarm destroys nothing and replaces whole tasks, which the steps of its plan already describe.
    if Capabilities::of(view).destroys_revoked_values {
        if let Some(line) = condense_destroyed_versions(plan, &targets, view) {
            lines.push(line);
        }
        if let Some(line) = condense_erased_files(plan, &targets, view) {
            lines.push(line);
        }
        if let Some(line) = condense_affected_services(plan, &targets, view) {
            lines.push(line);
        }
    }

    let credential_subjects = credential_step_subjects(&targets);
    for step in plan.steps.extract_if(.., |step| step.action() == PlanAction::Cut) {
        let verb = if credential_subjects.contains(&step.subject) { Verb::Disables } else { Verb::TakesFrom };
        lines.push(PlanLine::new(verb, step.subject, step.detail));
    }
    lines
}

/// Removes the steps that have this action and one of these subjects. Returns the subjects of the removed steps.
fn remove_steps(plan: &mut Plan, action: PlanAction, subjects: &BTreeSet<String>) -> BTreeSet<String> {
    let removed_steps = plan.steps.extract_if(.., |step| step.action() == action && subjects.contains(&step.subject));
    removed_steps.map(|step| step.subject).collect()
}

/// Removes the steps that destroy versions, and returns one line for them. Returns `None` if the plan has none.
fn condense_destroyed_versions(plan: &mut Plan, targets: &[Target<'_>], view: &ClusterView) -> Option<PlanLine> {
    let mut numbers = Vec::new();
    for target in targets {
        for version in &target.secret.versions {
            if version.has_value() && matches_version(target.version, version.number) {
                numbers.push(version.number);
            }
        }
    }
    let subjects = numbers.iter().map(|number| format!("version {number}")).collect();
    if remove_steps(plan, PlanAction::Destroy, &subjects).is_empty() {
        return None;
    }

    let on_managers = match view.nodes.values().filter(|node| node.role() == Role::Manager).count() {
        0 | 1 => "on the manager".to_owned(),
        count => format!("on the {count} managers"),
    };
    let names: Vec<String> = targets.iter().map(|target| target.secret.name.clone()).collect();
    let versions = format::count(numbers.len(), "version");
    Some(match names.len() {
        1 => PlanLine::new(Verb::Destroys, secrets::version_names(numbers), on_managers),
        ..=MAX_NAMES => PlanLine::new(Verb::Destroys, versions, format!("of {}", names.join(", "))),
        _ => PlanLine::for_names(Verb::Destroys, names, "secret", format!("{versions}, {on_managers}")),
    })
}

/// Removes the steps that erase files on connected workers, and returns one line for them. Returns `None` if the plan
/// has none.
fn condense_erased_files(plan: &mut Plan, targets: &[Target<'_>], view: &ClusterView) -> Option<PlanLine> {
    let connected_hostnames = plan.leaves.iter().cloned().collect();
    let hostnames = remove_steps(plan, PlanAction::Erase, &connected_hostnames);
    if hostnames.is_empty() {
        return None;
    }

    let mut files = 0;
    for target in targets {
        files += view
            .file_records_of_secret(&target.secret.id)
            .filter(|file| secrets::may_be_in_memory(file) && matches_version(target.version, file.version))
            .filter(|file| hostnames.contains(view.hostname(&file.node_id)))
            .count();
    }
    let workers = match hostnames.len() {
        ..=MAX_NAMES => Vec::from_iter(hostnames).join(", "),
        count => format::count(count, "worker"),
    };
    Some(PlanLine {
        file_count: files,
        ..PlanLine::new(Verb::Erases, format::count(files, "file"), format!("on {workers}"))
    })
}

/// Removes the plan steps that take the secrets away from services, and returns one line that summarizes them, or
/// `None` if there are no such steps. Services that sync secrets into a Docker Swarm keep their own steps.
fn condense_affected_services(plan: &mut Plan, targets: &[Target<'_>], view: &ClusterView) -> Option<PlanLine> {
    let mut names: BTreeSet<&str> = targets
        .iter()
        .flat_map(|target| view.services_granted(&target.secret.id))
        .filter(|service| !swarm::is_sync_service(service))
        .map(format::service_name)
        .collect();
    let subjects = names.iter().map(|name| format!("service {name}")).collect();
    let removed_subjects = remove_steps(plan, PlanAction::Cut, &subjects);
    names.retain(|name| removed_subjects.contains(&format!("service {name}")));

    let removes_grants = targets.iter().all(|target| target.version == ALL_VERSIONS);
    let text = match names.len() {
        0 => return None,
        1 if removes_grants => "its grant is removed; its programs may fail",
        1 => "its programs may fail; the grant stays",
        _ if removes_grants => "their grants are removed; programs may fail",
        _ => "their programs may fail; the grants stay",
    };
    Some(PlanLine::for_names(Verb::TakesFrom, names.into_iter().map(str::to_owned).collect(), "service", text))
}

/// The subjects under which a plan lists the steps for these secrets' database accounts and retire hooks, such as
/// `account app_1`. The caller uses them to recognize those steps.
fn credential_step_subjects(targets: &[Target<'_>]) -> BTreeSet<String> {
    let mut subjects = BTreeSet::new();
    for Target { secret, .. } in targets {
        if let Some(follow) = sources::follow_settings(secret) {
            subjects.insert(follow.from.clone());
        }
        if let Some(hook) = &secret.retire_hook {
            subjects.insert(format!("hook {}", hook.name));
        }
        for credential in &secret.credentials {
            subjects.insert(format!("account {}", credential.accounts.join(" and ")));
        }
    }
    subjects
}
