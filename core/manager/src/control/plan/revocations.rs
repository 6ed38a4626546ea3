//! Plans the revocation of a secret or of one version.

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_api::{MAY_FAIL, OUTAGE, WITHOUT_FILE};
use wardroom_state::model::secret::{Secret, Version, VersionState};
use wardroom_state::model::service::{Executor, Service, ServiceSpec};
use wardroom_state::refusal::Refusal;
use wardroom_state::{Feature, State};

use crate::control::plan::cluster::Managers;
use crate::control::plan::outages::older_workers;
use crate::control::plan::secrets::services_with_files;
use crate::control::plan::{
    Health, Plan, WorkersWithValue, counted, credentials, live_tasks, secret_fingerprint_inputs, swarms,
    unconfirmed_copies,
};
use crate::sources::issuing_source_path;
use crate::wire;
use crate::wire::error::Failure;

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
    let mut tasks = live_tasks(state, service);
    tasks.retain(|task| {
        task.files.iter().any(|file| file.secret == secret.id && contains_version(versions, file.version))
    });
    let affected_tasks = tasks.len();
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
                format!("unit {unit} stops on {machines}, with any dependent units, and{OUTAGE}it lacks the file");
            plan.add_check(CheckLevel::Warn, text);
        }
        let name = &service.spec.name;
        if let Some(hosts) = older_workers(state, &tasks) {
            let text = format!(
                "{name}{MAY_FAIL}or have no password on {hosts}, because an older release runs the reload hook without \
                 the file; stop the program there"
            );
            plan.add_check(CheckLevel::Warn, text);
        }
        if hook.only_reloads() {
            let text = format!("the programs of {name} are not reloaded, and keep the value until you stop them");
            plan.add_check(CheckLevel::Warn, text);
        } else if hook.restarted_units().is_empty() {
            let text = format!("{name}{MAY_FAIL}or have no password, unless its reload command checks for the file");
            plan.add_check(CheckLevel::Warn, text);
        }
    } else if requested_version.is_none() && restarts_by_itself(&service.spec) && !has_warned_of_restarts(plan) {
        if state.supports(Feature::REVOKED_GRANTS) && state.is_read_by_task(&service.id, &secret.id) {
            let text =
                format!("new tasks wait until you grant another secret or force an update, because {WITHOUT_FILE}");
            plan.add_check(CheckLevel::Warn, text);
        } else {
            plan.add_check(CheckLevel::Warn, format!("a task that restarts later has no file, and {WITHOUT_FILE}"));
        }
    }

    for grant in service.spec.grants.iter().filter(|grant| grant.secret == secret.id) {
        for template in state.templates_with_value_of(service, grant) {
            let subject = format!("template {} of {}", template.target, service.spec.name);
            plan.add_step(PlanAction::Cut, subject, "its file is erased too, and no new task starts without the value");
        }
    }
}

fn restarts_by_itself(spec: &ServiceSpec) -> bool {
    spec.run.executor != Executor::Files && !spec.run.executor.is_swarm() && !wire::runs_once(spec)
}

fn has_warned_of_restarts(plan: &Plan) -> bool {
    plan.proto.checks.iter().any(|check| check.text.ends_with(WITHOUT_FILE))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_uses_singular_and_plural() {
        assert_eq!(describe_lost_files(0), "no task has the file");
        assert_eq!(describe_lost_files(1), "1 task loses the file, and its program may fail");
        assert_eq!(describe_lost_files(3), "3 tasks lose the file, and their programs may fail");
    }
}
