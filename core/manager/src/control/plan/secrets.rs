//! Plans the rotation and the revocation of a secret, and the pruning of its old versions.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ValueCheck;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_state::State;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::secret::{Secret, Version, VersionState};
use wardroom_state::model::service::{Grant, OnChange, Service};
use wardroom_state::refusal::Refusal;

use crate::control::plan::cluster::Managers;
use crate::control::plan::{
    Health, Plan, WorkersWithValue, counted, credentials, hostnames, live_tasks, nodes_of, outages,
    secret_fingerprint_inputs, services, swarms, unconfirmed_copies,
};
use crate::reconcile::rollout_queue::running_update;
use crate::sources::{database_path, issuing_source_path};
use crate::wire;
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
    services::add_auto_restart_steps(plan, state, service, &service.spec, &auto_targets);
    if service.spec.grants.iter().any(|grant| grant.secret == secret.id && grant.pinned.is_none()) {
        outages::add_hook_step(plan, state, service, &service.spec);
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
            plan.add_step(PlanAction::Restart, subject, format!("{count}{on_hosts} replaced, {pace}"));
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
fn services_with_files<'a>(state: &'a State, secret: &SecretId) -> BTreeMap<&'a ServiceId, &'a Service> {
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

/// Plans the revocation of one version or of the whole secret. With `shred`, the managers also replace their disk keys,
/// so that remains of the value on their disks become unreadable.
pub(crate) fn revocation(
    state: &State,
    secret: &Secret,
    version: Option<u32>,
    shred: bool,
    health: &Health,
) -> Result<Plan, Failure> {
    let versions = versions_to_revoke(secret, version)?;
    let mut plan = Plan::new(state, health);
    let mut services = services_with_files(state, &secret.id);
    services.extend(state.services_with(&secret.id).map(|service| (&service.id, service)));
    for service in services.into_values() {
        add_service_revocation(&mut plan, state, service, secret, version, &versions);
    }
    let swarm_copies = swarms::synced_copies(state, &secret.id, version);
    swarms::add_revocation_steps(&mut plan, &swarm_copies);
    let holders = WorkersWithValue::find(state, &secret.id, |number| contains_version(&versions, number));
    for hostname in &holders.connected {
        plan.add_step(PlanAction::Erase, hostname, "overwrites and removes the files, then confirms the erasure");
    }
    for version in &versions {
        let detail = "the encrypted value is deleted immediately and cannot be restored";
        plan.add_step(PlanAction::Destroy, format!("version {}", version.number), detail);
    }
    credentials::add_revocation_steps(&mut plan, state, secret, version);

    holders.add_reachability_check(&mut plan);
    if !swarm_copies.is_empty() {
        plan.add_check(CheckLevel::Warn, swarms::UNCONFIRMED_ERASURE);
        plan.add_check(CheckLevel::Warn, swarms::RESTORED_FROM_FILE);
    }
    unconfirmed_copies::warn_about_lost_copies(&mut plan, state, &secret.id, |number| {
        version.is_none_or(|revoked| revoked == number)
    });
    if let Some(number) = version {
        warn_about_same_value(&mut plan, state, secret, number);
        if secret.current == Some(number) {
            plan.add_check(
                CheckLevel::Warn,
                "this is the current version, so new tasks wait until the secret is rotated",
            );
        }
    }
    // Revoking a value a second time is refused, unless the request shreds it or retries the withdrawal of credentials.
    if shred {
        add_shredding(&mut plan, state, health);
    } else if let Some(refusal) = already_revoked_refusal(state, secret, version, &versions)
        && !repeats_revocation(state, secret, version)
    {
        plan.add_check(CheckLevel::Blocked, refusal.to_string());
    }

    let verb = if shred { "shred" } else { "revoke" };
    let subject = match version {
        Some(number) => format!("{verb} {number}"),
        None => verb.to_owned(),
    };
    holders.list_hosts_in_plan(&mut plan);
    Ok(plan.finish_with_fingerprint(&subject, secret_fingerprint_inputs(state, secret)))
}

/// Adds the steps that say which grants and files one service loses. `requested_version` is `None` if the whole secret
/// is revoked, and `versions` are those that lose their value.
fn add_service_revocation(
    plan: &mut Plan,
    state: &State,
    service: &Service,
    secret: &Secret,
    requested_version: Option<u32>,
    versions: &[&Version],
) {
    let affected_tasks = live_tasks(state, service)
        .iter()
        .filter(|task| {
            task.files.iter().any(|file| file.secret == secret.id && contains_version(versions, file.version))
        })
        .count();
    let subject = format!("service {}", service.spec.name);
    let effect = if service.spec.run.executor.is_swarm() {
        "it is no longer synced".to_owned()
    } else {
        describe_lost_files(affected_tasks)
    };
    if requested_version.is_none() {
        plan.add_step(PlanAction::Cut, subject, format!("the grant is removed; {effect}"));
    } else if affected_tasks > 0 {
        plan.add_step(PlanAction::Cut, subject, format!("{effect}; the grant stays"));
    }
    if affected_tasks == 0 {
        return;
    }
    if let Some(hook) = wire::spec_to_proto(state, &service.spec).reload_hook() {
        for unit in hook.restarted_units() {
            let machines = counted(affected_tasks, "machine");
            let text =
                format!("unit {unit} stops on {machines}, with any dependent units, until it has the file again");
            plan.add_check(CheckLevel::Warn, text);
        }
        for unit in hook.reloaded_units() {
            let text = format!("if unit {unit} cannot reload without the file, it stays down after its next stop");
            plan.add_check(CheckLevel::Warn, text);
        }
        if hook.restarted_units().is_empty() {
            let text = format!(
                "the reload hook of {} runs without the file; unless it checks that, a program may have no password",
                service.spec.name
            );
            plan.add_check(CheckLevel::Warn, text);
        }
    }

    for grant in service.spec.grants.iter().filter(|grant| grant.secret == secret.id) {
        for template in state.templates_with_value_of(service, grant) {
            let subject = format!("template {} of {}", template.target, service.spec.name);
            plan.add_step(PlanAction::Cut, subject, "its file is erased too, and no new task starts without the value");
        }
    }
}

fn contains_version(versions: &[&Version], number: u32) -> bool {
    versions.iter().any(|version| version.number == number)
}

/// Adds what shredding does beyond a revocation: every manager replaces the key that encrypts its disk.
fn add_shredding(plan: &mut Plan, state: &State, health: &Health) {
    let managers = Managers::by_reachability(state, health);
    managers.add_dek_steps(plan);
    let detail = "earlier copies of the value on the managers' disks become unreadable";
    plan.add_step(PlanAction::Destroy, "old records", detail);
    managers.add_reachability_check(plan);
    plan.add_check(CheckLevel::Warn, "earlier backups still contain the value");
}

/// Whether the value is already revoked, but its database account or key may still work. Revoking it again is then not
/// an error: it retries disabling the account or key. `version` is `None` for the whole secret.
pub(crate) fn repeats_revocation(state: &State, secret: &Secret, version: Option<u32>) -> bool {
    let Ok(versions) = versions_to_revoke(secret, version) else { return false };
    let has_pending_withdrawal =
        state.old_credentials(&secret.id).any(|(key, _)| version.is_none_or(|number| number == key.version));
    // A source may have created accounts that are not on record. Only revoking the whole secret disables those.
    let may_have_accounts = version.is_none() && issuing_source_path(secret).is_some()
        || state.database_check(&secret.id).is_some_and(|check| !check.enabled_again.is_empty());
    (has_pending_withdrawal || may_have_accounts)
        && already_revoked_refusal(state, secret, version, &versions).is_some()
}

/// Warns if other versions still store the value of the revoked version `number`, as they do after a rollback.
fn warn_about_same_value(plan: &mut Plan, state: &State, secret: &Secret, number: u32) {
    let Some(revoked) = secret.versions.get(&number) else { return };
    let identity = state.fingerprint_ignoring_trim(&secret.id, revoked);
    let others: Vec<String> = secret
        .versions
        .values()
        .filter(|other| other.number != number && other.encrypted.is_some())
        .filter(|other| state.fingerprint_ignoring_trim(&secret.id, other) == identity)
        .map(|other| format!("v{}", other.number))
        .collect();
    if !others.is_empty() {
        let others = others.join(" and ");
        let text = format!("the same value is still stored in {others}; if the value has leaked, revoke it there too");
        plan.add_check(CheckLevel::Warn, text);
    }
}

fn describe_lost_files(tasks: usize) -> String {
    match tasks {
        0 => "no task has the file".to_owned(),
        1 => "1 task loses the file, and its program may fail".to_owned(),
        count => format!("{count} tasks lose the file, and their programs may fail"),
    }
}

/// Returns the requested version, or all versions for `None`, without those that are already revoked or destroyed.
fn versions_to_revoke(secret: &Secret, requested_version: Option<u32>) -> Result<Vec<&Version>, Failure> {
    if let Some(number) = requested_version
        && !secret.versions.contains_key(&number)
    {
        return Err(Refusal::VersionNotFound { secret: secret.name.to_string(), version: number }.into());
    }
    let versions = secret
        .versions
        .values()
        .filter(|version| requested_version.is_none_or(|number| number == version.number))
        .filter(|version| !matches!(version.state, VersionState::Revoked | VersionState::Destroyed));
    Ok(versions.collect())
}

/// Returns an "already revoked" error if the revocation would do nothing, because no version is left to revoke and no
/// grant to remove.
fn already_revoked_refusal(
    state: &State,
    secret: &Secret,
    version: Option<u32>,
    versions_to_revoke: &[&Version],
) -> Option<Refusal> {
    let removes_grants = version.is_none() && state.services_with(&secret.id).next().is_some();
    if !versions_to_revoke.is_empty() || removes_grants {
        return None;
    }
    Some(match version {
        None => Refusal::AlreadyRevoked { secret: secret.name.to_string() },
        Some(version) => Refusal::VersionAlreadyRevoked { secret: secret.name.to_string(), version },
    })
}

/// The versions of one secret that a prune destroys.
#[derive(Debug, PartialEq)]
pub(crate) struct Pruned {
    pub(crate) secret: SecretId,
    /// Number and name of each version, oldest first.
    pub(crate) versions: Vec<(u32, String)>,
}

/// Which old versions a prune keeps, in addition to those that are in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionRule {
    /// How many of the newest old versions stay.
    pub(crate) keep_newest: u32,
    /// Old versions of the secret are not pruned if they were replaced at this time or later, in Unix milliseconds.
    pub(crate) keep_replaced_since_ms: i64,
}

/// Plans the pruning of old versions. Also returns the versions to destroy, for each secret that has any.
pub(crate) fn pruning(
    state: &State,
    secrets: &[SecretId],
    rule: RetentionRule,
    health: &Health,
) -> Result<(Plan, Vec<Pruned>), Failure> {
    let mut plan = Plan::new(state, health);
    let mut pruned = Vec::new();
    // The plan's fingerprint is computed from these texts. If they change, the user has to confirm a new plan.
    let mut inputs = Vec::new();
    for id in secrets {
        let secret = state.find_secret(id.as_str())?;
        let mut to_destroy = Vec::new();
        for (version, reason_to_keep) in apply_retention_rule(state, secret, rule) {
            let subject = format!("{} (version {} of {})", version.name, version.number, secret.name);
            if let Some(reason) = reason_to_keep {
                plan.add_step(PlanAction::Keep, subject, reason);
            } else {
                let detail = "its encrypted value is deleted and cannot be restored";
                plan.add_step(PlanAction::Destroy, subject, detail);
                to_destroy.push((version.number, version.name.to_string()));
            }
        }

        let numbers: Vec<u32> = to_destroy.iter().map(|(number, _)| *number).collect();
        unconfirmed_copies::warn_about_lost_copies(&mut plan, state, id, |number| numbers.contains(&number));
        inputs.push(format!("{numbers:?}"));
        inputs.extend(secret_fingerprint_inputs(state, secret));
        if !to_destroy.is_empty() {
            pruned.push(Pruned { secret: id.clone(), versions: to_destroy });
        }
    }
    if plan.proto.steps.is_empty() {
        plan.add_step(PlanAction::Keep, "secrets", "none of the secrets has old versions");
    }
    Ok((plan.finish_with_fingerprint("prune", inputs), pruned))
}

/// Returns the old versions that still have a value, oldest first, each with the reason to keep it, if there is one.
fn apply_retention_rule<'a>(
    state: &State,
    secret: &'a Secret,
    rule: RetentionRule,
) -> Vec<(&'a Version, Option<String>)> {
    let keep_count = usize::try_from(rule.keep_newest).unwrap_or(usize::MAX);
    let newest_first = secret.versions.values().rev().filter(|version| version.is_old());
    let mut versions = Vec::new();
    for (position, version) in newest_first.enumerate() {
        let reason_to_keep = if position < keep_count {
            Some(format!("one of the newest {keep_count} versions"))
        } else if version.state_since_ms >= rule.keep_replaced_since_ms {
            Some("not old enough".to_owned())
        } else {
            state.reason_to_keep(&secret.id, version.number)
        };
        versions.push((version, reason_to_keep));
    }
    versions.reverse();
    versions
}

#[cfg(test)]
mod revocation_tests {
    use super::*;

    #[test]
    fn the_text_uses_singular_and_plural() {
        assert_eq!(describe_lost_files(0), "no task has the file");
        assert_eq!(describe_lost_files(1), "1 task loses the file, and its program may fail");
        assert_eq!(describe_lost_files(3), "3 tasks lose the file, and their programs may fail");
    }
}

#[cfg(test)]
mod pruning_tests {
    use wardroom_api::v1;
    use wardroom_state::command::Command;
    use wardroom_state::model::rotation::RotationPhase;
    use wardroom_state::model::service::{Grant, Mode, OnChange};

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn prune(cluster: &TestCluster, newest: u32, since_ms: i64) -> (v1::Plan, Vec<Pruned>) {
        let rule = RetentionRule { keep_newest: newest, keep_replaced_since_ms: since_ms };
        let ids = [SecretId::new("db")];
        let (plan, pruned) = pruning(&cluster.state, &ids, rule, &Health::default()).unwrap();
        (plan.proto, pruned)
    }

    /// Version 1 is pinned, versions 2 and 3 are unused, version 4 is current.
    fn cluster() -> TestCluster {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        let pinned = Grant { pinned: Some(1), ..TestCluster::grant("db", OnChange::Swap) };
        cluster.service("old", Mode::Replicated(1), vec![pinned]);
        cluster.rotate("db");
        cluster.rotate("db");
        let last = cluster.rotate("db");
        cluster.apply(Command::AdvanceRotation {
            rotation: last,
            phase: RotationPhase::Done,
            progress: Vec::new(),
            message: String::new(),
        });
        cluster
    }

    fn numbers(pruned: &[Pruned]) -> Vec<u32> {
        let versions = pruned.iter().flat_map(|pruned| &pruned.versions);
        versions.map(|(number, _)| *number).collect()
    }

    #[test]
    fn every_old_version_is_destroyed_or_has_a_reason_to_stay() {
        let cluster = cluster();
        let (plan, pruned) = prune(&cluster, 0, i64::MAX);
        assert_eq!(numbers(&pruned), [2, 3]);
        let steps: Vec<_> = plan.steps.iter().map(|step| (step.action(), step.detail.as_str())).collect();
        assert_eq!(steps[0], (PlanAction::Keep, "service old pins it"));
        assert_eq!(steps[1].0, PlanAction::Destroy);
        assert_eq!(steps.len(), 3);
    }

    #[test]
    fn the_newest_and_the_most_recently_replaced_versions_stay() {
        let cluster = cluster();
        assert_eq!(numbers(&prune(&cluster, 1, i64::MAX).1), [2]);
        assert_eq!(numbers(&prune(&cluster, 0, 0).1), [0_u32; 0]);
        let wider = prune(&cluster, 1, i64::MAX).0.basis;
        assert_ne!(prune(&cluster, 0, i64::MAX).0.basis, wider, "the basis differs for another set of versions");
        assert_eq!(prune(&cluster, 1, i64::MAX).0.basis, wider);
    }
}
