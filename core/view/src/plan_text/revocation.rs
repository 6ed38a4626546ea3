//! Summarizes the plan of a revocation with one line per kind of effect (destroy, erase and so on), no matter how many
//! versions, workers and services are affected.

use std::collections::BTreeSet;

use wardroom_api::v1::{Plan, PlanAction, PlanStep, Role, Secret};
use wardroom_api::{ClusterView, VersionScope};

use super::subject::StepSubject;
use super::{PlanLine, Verb};
use crate::copies::swarm;
use crate::{Capabilities, evidence, format, secrets, sources};

/// If there are more workers or secrets than this, a line counts them instead of naming them.
const MAX_NAMES: usize = 3;

/// A secret that a change revokes, or one version of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedRevocation {
    pub secret_id: String,
    pub version: VersionScope,
}

/// A secret that a planned change revokes, together with which of its versions.
struct RevokedVersions<'a> {
    secret: &'a Secret,
    version: VersionScope,
}

/// Removes the steps of the revocations from the plan, and returns lines that summarize them. Steps that are not
/// summarized stay in the plan, so nothing is hidden. If the view lacks one of the secrets, the plan is left unchanged.
pub fn condense(plan: &mut Plan, revocations: &[PlannedRevocation], view: &ClusterView) -> Vec<PlanLine> {
    let mut revoked = Vec::new();
    for revocation in revocations {
        let Some(secret) = view.secrets.get(&revocation.secret_id) else { return Vec::new() };
        revoked.push(RevokedVersions { secret, version: revocation.version });
    }
    if revoked.is_empty() {
        return Vec::new();
    }

    let mut lines = Vec::new();
    // A Docker Swarm deletes whole secrets and replaces whole tasks, which the steps of its plan already describe.
    if Capabilities::of(view).destroys_revoked_values {
        if let Some(line) = condense_destroyed_versions(plan, &revoked, view) {
            lines.push(line);
        }
        if let Some(line) = condense_erased_files(plan, &revoked, view) {
            lines.push(line);
        }
        if let Some(line) = condense_affected_services(plan, &revoked, view) {
            lines.push(line);
        }
    }

    // A `Cut` step ends a use of the secret: it takes the secret from a service, or disables an account or key.
    for step in plan.steps.extract_if(.., |step| step.action() == PlanAction::Cut) {
        let disables_credential = revoked.iter().any(|revocation| is_about_credential(&step, revocation.secret));
        let verb = if disables_credential { Verb::Disables } else { Verb::TakesFrom };
        lines.push(PlanLine::new(verb, step.subject, step.detail));
    }
    lines
}

/// Removes and returns the steps that have this action and one of these subjects.
fn remove_steps(plan: &mut Plan, action: PlanAction, subjects: &BTreeSet<StepSubject<'_>>) -> Vec<PlanStep> {
    plan.steps.extract_if(.., |step| step.action() == action && subjects.contains(&StepSubject::of(step))).collect()
}

/// Removes the steps that destroy versions, and returns one line for them. Returns `None` if the plan has none.
fn condense_destroyed_versions(
    plan: &mut Plan,
    revoked: &[RevokedVersions<'_>],
    view: &ClusterView,
) -> Option<PlanLine> {
    let mut numbers = Vec::new();
    for revocation in revoked {
        for version in &revocation.secret.versions {
            if version.has_value() && revocation.version.includes(version.number) {
                numbers.push(version.number);
            }
        }
    }
    let subjects = numbers.iter().copied().map(StepSubject::Version).collect();
    if remove_steps(plan, PlanAction::Destroy, &subjects).is_empty() {
        return None;
    }

    let on_managers = match view.nodes.values().filter(|node| node.role() == Role::Manager).count() {
        0 | 1 => "on the manager".to_owned(),
        count if view.unreachable_managers.is_empty() => format!("on the {count} managers"),
        count => format!("on {} of {count} managers now", count.saturating_sub(view.unreachable_managers.len())),
    };
    let names: Vec<String> = revoked.iter().map(|revocation| revocation.secret.name.clone()).collect();
    let versions = format::count(numbers.len(), "version");
    Some(match names.len() {
        1 => PlanLine::new(Verb::Destroys, secrets::version_names(numbers), on_managers),
        ..=MAX_NAMES => PlanLine::new(Verb::Destroys, versions, format!("of {}", names.join(", "))),
        _ => PlanLine::for_names(Verb::Destroys, names, "secret", format!("{versions}, {on_managers}")),
    })
}

/// Removes the steps that erase files on connected workers, and returns one line for them and for the files of
/// unreachable workers. Returns `None` if there are neither.
fn condense_erased_files(plan: &mut Plan, revoked: &[RevokedVersions<'_>], view: &ClusterView) -> Option<PlanLine> {
    // The subject of a step that erases a worker's files is the worker's hostname.
    let connected_hostnames: BTreeSet<&String> = plan.leaves.iter().collect();
    let hostnames: BTreeSet<String> = plan
        .steps
        .extract_if(.., |step| step.action() == PlanAction::Erase && connected_hostnames.contains(&step.subject))
        .map(|step| step.subject)
        .collect();

    let (mut files, mut later_files) = (0_usize, 0_usize);
    for revocation in revoked {
        let records = view.file_records_of_secret(&revocation.secret.id);
        for file in records.filter(|file| secrets::may_be_in_memory(file) && revocation.version.includes(file.version))
        {
            if hostnames.contains(view.hostname(&file.node_id)) {
                files += 1;
            } else if evidence::was_held(file) {
                later_files += 1;
            }
        }
    }
    if hostnames.is_empty() {
        let files = format::count(later_files, "file");
        return (later_files > 0).then(|| PlanLine::new(Verb::Erases, files, "only later: no worker with it responds"));
    }
    let later =
        if later_files > 0 { format!("; {} more only later", format::number(later_files)) } else { String::new() };
    let workers = match hostnames.len() {
        ..=MAX_NAMES => Vec::from_iter(hostnames).join(", "),
        count => format::count(count, "worker"),
    };
    Some(PlanLine {
        file_count: files,
        ..PlanLine::new(Verb::Erases, format::count(files, "file"), format!("on {workers}{later}"))
    })
}

/// Removes the plan steps that take the secrets away from services, and returns one line that summarizes them, or
/// `None` if there are no such steps. Services that sync secrets into a Docker Swarm keep their own steps.
fn condense_affected_services(
    plan: &mut Plan,
    revoked: &[RevokedVersions<'_>],
    view: &ClusterView,
) -> Option<PlanLine> {
    let mut names: BTreeSet<&str> = revoked
        .iter()
        .flat_map(|revocation| view.services_granted(&revocation.secret.id))
        .filter(|service| !swarm::is_sync_service(service))
        .map(format::service_name)
        .collect();
    let subjects = names.iter().copied().map(StepSubject::Service).collect();
    let removed_steps = remove_steps(plan, PlanAction::Cut, &subjects);
    // A service is affected only if the plan had a step for it.
    let removed_subjects: BTreeSet<StepSubject<'_>> = removed_steps.iter().map(StepSubject::of).collect();
    names.retain(|name| removed_subjects.contains(&StepSubject::Service(name)));

    let removes_grants = revoked.iter().all(|revocation| revocation.version == VersionScope::All);
    let text = match names.len() {
        0 => return None,
        1 if removes_grants => "its grant is removed; its programs may fail",
        1 => "its programs may fail; the grant stays",
        _ if removes_grants => "their grants are removed; programs may fail",
        _ => "their programs may fail; the grants stay",
    };
    Some(PlanLine::for_names(Verb::TakesFrom, names.into_iter().map(str::to_owned).collect(), "service", text))
}

/// Whether the step is about the secret's database accounts, its retire hook, or the path in a source that it follows.
fn is_about_credential(step: &PlanStep, secret: &Secret) -> bool {
    match StepSubject::of(step) {
        StepSubject::Accounts(names) => {
            secret.credentials.iter().any(|credential| credential.accounts.join(" and ") == names)
        }
        StepSubject::RetireHook(name) => secret.retire_hook.as_ref().is_some_and(|hook| hook.name == name),
        StepSubject::Other(path) => sources::external_source_settings(secret).is_some_and(|follow| follow.from == path),
        StepSubject::Version(_) | StepSubject::Service(_) => false,
    }
}
