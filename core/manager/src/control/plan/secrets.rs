//! Plans the rotation of a secret.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ValueCheck;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_state::State;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::secret::{Secret, Version, VersionState};
use wardroom_state::model::service::{Grant, OnChange, Service};

use crate::control::plan::{
    Health, Plan, WorkersWithValue, counted, credentials, hostnames, live_tasks, nodes_of, outages,
    secret_fingerprint_inputs, services, swarms, unconfirmed_copies,
};
use crate::reconcile::rollout_queue::running_update;
use crate::sources::database_path;
use crate::wire::error::Failure;
use crate::wire::runs_once;

/// Plans the rotation of a secret. `fingerprint` is that of the new value, if the value is already known. With
/// `erase_old`, the current version is destroyed when the rotation finishes.
pub(crate) fn rotation(
    state: &State,
    secret: &Secret,
    fingerprint: Option<[u8; 32]>,
    erase_old: bool,
    health: &Health,
) -> Result<Plan, Failure> {
    let (next, name) = state.next_version(secret)?;
    let mut plan = Plan::new(state, health);
    let detail = format!("{name} becomes the current version of {}", secret.name);
    plan.add_step(PlanAction::Create, format!("version {next}"), detail);

    let mut receiving_nodes = BTreeSet::new();
    let mut unpinned_grants = 0;
    for service in state.services_with(&secret.id) {
        add_service_rotation(&mut plan, state, service, secret);
        let count =
            service.spec.grants.iter().filter(|grant| grant.secret == secret.id && grant.pinned.is_none()).count();
        if count > 0 {
            unpinned_grants += count;
            receiving_nodes.extend(nodes_of(&live_tasks(state, service)));
            warn_about_unfinished_update(&mut plan, service);
        }
    }
    let lacks_grant = |service: &&Service| service.spec.grants.iter().all(|grant| grant.secret != secret.id);
    for service in services_with_files(state, &secret.id).into_values().filter(lacks_grant) {
        let name = &service.spec.name;
        let text =
            format!("service {name} has lost its grant, but keeps an earlier value until its update is complete");
        plan.add_check(CheckLevel::Warn, text);
    }
    add_old_version_steps(&mut plan, state, secret, erase_old);

    let holders = WorkersWithValue::find(state, &secret.id, |version| Some(version) == secret.current);
    holders.add_reachability_check(&mut plan);
    if erase_old {
        // A rotation that erases the old value also checks for copies of all earlier values. So the warning covers
        // every version, not only the current one.
        unconfirmed_copies::warn_about_lost_copies(&mut plan, state, &secret.id, |_| true);
    }
    match unpinned_grants {
        0 => {
            plan.add_check(
                CheckLevel::Warn,
                "no service uses the current version, so no task receives the new version",
            );
        }
        1 => plan.add_check(CheckLevel::Ok, "1 grant uses the current version"),
        count => plan.add_check(CheckLevel::Ok, format!("{count} grants use the current version")),
    }
    swarms::add_rotation_warnings(&mut plan, state, &secret.id);
    if let Some(running) = state.running_rotation(&secret.id) {
        let text = format!("the rotation to version {} is still running; this rotation replaces it", running.to);
        plan.add_check(CheckLevel::Warn, text);
    }
    if let Some(fingerprint) = fingerprint {
        add_reused_value_check(&mut plan, secret, fingerprint);
    }
    credentials::add_rotation_warnings(&mut plan, state, secret, erase_old);

    holders.list_hosts_in_plan(&mut plan);
    plan.proto.arrives = hostnames(state, &receiving_nodes);
    Ok(plan.finish_with_fingerprint("rotate", secret_fingerprint_inputs(state, secret)))
}

/// Adds the plan steps that say how a new version of the secret affects one service. They cover the secret's own files,
/// the templates that include its value, and the tasks that `on-change=auto` may restart.
fn add_service_rotation(plan: &mut Plan, state: &State, service: &Service, secret: &Secret) {
    let first_step = plan.proto.steps.len();
    let mut auto_targets = Vec::new();
    for grant in service.spec.grants.iter().filter(|grant| grant.secret == secret.id) {
        add_grant_step(plan, state, service, grant);
        if grant.pinned.is_some() {
            continue;
        }
        for template in state.templates_with_value_of(service, grant) {
            // A template's file is rewritten when a value in it changes, even if the grant of the template is pinned.
            // So describe it as unpinned.
            add_grant_step(plan, state, service, &Grant { pinned: None, ..template.clone() });
            if template.on_change == OnChange::Auto {
                auto_targets.push(services::target_of_value_in_template(template, grant));
            }
        }
        if grant.on_change == OnChange::Auto {
            auto_targets.push(grant.target.clone());
        }
    }
    services::add_auto_restart_steps(plan, state, service, &service.spec, &auto_targets, Some(secret));
    if service.spec.grants.iter().any(|grant| grant.secret == secret.id && grant.pinned.is_none()) {
        outages::add_hook_step(plan, state, service, &service.spec, Some(&secret.id));
    }
    outages::warn_about_outage(plan, first_step, state, service, &service.spec);
}

/// Adds the step that says what a new version does to the file of one grant, and to the tasks that have it.
fn add_grant_step(plan: &mut Plan, state: &State, service: &Service, grant: &Grant) {
    let subject = format!("service {}", service.spec.name);
    let target = &grant.target;
    if let Some(version) = grant.pinned {
        plan.add_step(PlanAction::Keep, subject, format!("{target} stays at version {version}, because it is pinned"));
        return;
    }
    if service.spec.run.executor.is_swarm() {
        swarms::add_rotation_step(plan, state, service, grant);
        return;
    }

    let tasks = live_tasks(state, service);
    let hosts = hostnames(state, &nodes_of(&tasks)).join(", ");
    let on_hosts = if hosts.is_empty() { String::new() } else { format!(" on {hosts}") };
    let count = counted(tasks.len(), "task");
    match &grant.on_change {
        OnChange::Swap | OnChange::Auto => {
            // With a health check, the file is replaced in a few tasks at a time, so we mention the pace. Without one,
            // there is no pace to mention.
            let pace = if services::has_health_check(service) {
                format!(", {}", services::describe_in_place_pace(&service.spec.update))
            } else {
                String::new()
            };
            plan.add_step(PlanAction::Swap, subject, format!("{target} changes in place in {count}{on_hosts}{pace}"));
        }
        OnChange::Signal(signal) => {
            let pace = services::describe_in_place_pace(&service.spec.update);
            let detail = format!("{target} changes in place in {count}{on_hosts}, then {signal}, {pace}");
            plan.add_step(PlanAction::Signal, subject, detail);
        }
        OnChange::Restart if runs_once(&service.spec) => {
            let detail = format!("{target} changes in place in {count}{on_hosts}, because the service runs once");
            plan.add_step(PlanAction::Swap, subject, detail);
        }
        OnChange::Restart => {
            let pace = services::describe_replacement_pace(&service.spec.update);
            let detail = format!("{count}{on_hosts} replaced, {pace}");
            outages::add_replacement_step(plan, state, service, &service.spec, detail);
        }
    }
}

/// Adds the steps that say what becomes of the secret's existing versions after a rotation.
fn add_old_version_steps(plan: &mut Plan, state: &State, secret: &Secret, erase_old: bool) {
    if let Some(hook) = state.retire_hooks().get(&secret.id) {
        let detail = format!("retired by hook {} once unused, and then cannot be restored", hook.name);
        for number in secret.current.into_iter().chain(state.unretired_versions(&secret.id)) {
            plan.add_step(PlanAction::Destroy, format!("version {number}"), &detail);
        }
    } else if database_path(state, secret).is_some() {
        if let Some(number) = secret.current {
            let detail = "once unused, its account is disabled and its sessions are ended";
            plan.add_step(PlanAction::Destroy, format!("version {number}"), detail);
        }
    } else {
        add_retention_steps(plan, secret, erase_old);
    }
}

/// Adds steps that say which existing versions a rotation keeps for a rollback, and which it destroys.
///
/// The secret keeps its newest `keep_versions` versions. With `erase_old`, the current version is destroyed even so,
/// and with it every other version that has the same value.
fn add_retention_steps(plan: &mut Plan, secret: &Secret, erase_old: bool) {
    let newest_first: Vec<&Version> =
        secret.versions.values().rev().filter(|version| counts_toward_keep_limit(version)).collect();
    let keep_count = usize::try_from(secret.keep_versions).unwrap_or(usize::MAX);
    let (retained, surplus) = newest_first.split_at(keep_count.min(newest_first.len()));

    if let Some(newest) = retained.first()
        && Some(newest.number) == secret.current
    {
        let subject = format!("version {}", newest.number);
        if erase_old {
            plan.add_step(PlanAction::Destroy, subject, "once every task has confirmed the new version");
        } else {
            plan.add_step(PlanAction::Keep, subject, "kept encrypted for a rollback");
        }
    }
    for version in retained {
        if erase_old && Some(version.number) != secret.current && has_current_value(secret, version) {
            let detail = "has the same value; destroyed once nothing uses it";
            plan.add_step(PlanAction::Destroy, format!("version {}", version.number), detail);
        }
    }
    for version in surplus {
        let detail = format!("not among the newest {keep_count} versions; destroyed once nothing uses it");
        plan.add_step(PlanAction::Destroy, format!("version {}", version.number), detail);
    }
}

/// Whether the version still has its value, and so counts toward the number of versions that a secret keeps.
fn counts_toward_keep_limit(version: &Version) -> bool {
    version.encrypted.is_some()
        && matches!(version.state, VersionState::Current | VersionState::Superseded | VersionState::Failed)
}

fn has_current_value(secret: &Secret, version: &Version) -> bool {
    let current = secret.current.and_then(|number| secret.versions.get(&number));
    current.is_some_and(|current| current.fingerprint == version.fingerprint)
}

/// Warns if the service is being updated, because the rotation then has to wait for that update, which may never
/// finish. The caller might not know about the update, since the service can belong to another team.
fn warn_about_unfinished_update(plan: &mut Plan, service: &Service) {
    if running_update(service).is_some() {
        let text = format!("the rotation waits until the update of service {} finishes", service.spec.name);
        plan.add_check(CheckLevel::Warn, text);
    }
}

/// The services with live tasks that have the secret. An unfinished update may have removed their grant.
pub(super) fn services_with_files<'a>(state: &'a State, secret: &SecretId) -> BTreeMap<&'a ServiceId, &'a Service> {
    let tasks = state.tasks_with(secret).filter(|task| task.is_placed_and_live());
    tasks.filter_map(|task| Some((&task.service, state.services().get(&task.service)?))).collect()
}

/// Blocks a rotation to the current value, and warns about a value of an earlier version.
fn add_reused_value_check(plan: &mut Plan, secret: &Secret, fingerprint: [u8; 32]) {
    let Some(version) = secret.versions.values().rfind(|version| version.fingerprint == fingerprint) else { return };
    if Some(version.number) == secret.current {
        let text = format!("the value is the same as in the current version {}; provide a new value", version.number);
        plan.add_check(CheckLevel::Blocked, text);
    } else {
        plan.add_check(CheckLevel::Warn, ValueCheck::UsedBefore { version: version.number }.to_string());
    }
}
