//! Plans the rotation and the revocation of a secret, and the pruning of its old versions.

use std::collections::BTreeSet;

use wardroom_api::v1;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_api::{Insertion, ValueCheck};
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Secret, Version, VersionState};
use wardroom_state::model::service::{Grant, OnChange, Service, UpdateState};
use wardroom_state::model::task::Task;
use wardroom_state::refusal::Refusal;

use crate::control::plan::cluster::Managers;
use crate::control::plan::{
    Health, Holders, Plan, check, counted, credentials, hostnames, nodes_of, parts_of_secret, services, step, swarms,
    tasks,
};
use crate::sources::{database_of, logins};
use crate::wire::error::Failure;

/// `fingerprint` is that of the new value, if the value is already known. With `erase_old`, the current version is
/// destroyed at the end.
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
    plan.step(PlanAction::Create, format!("version {next}"), detail);
    let mut arrives = BTreeSet::new();
    let mut followers = 0;
    for service in state.services_with(&secret.id) {
        let mut auto_targets = Vec::new();
        for grant in service.spec.grants.iter().filter(|grant| grant.secret == secret.id) {
            plan.0.steps.push(grant_step(state, service, grant));
            if grant.pinned.is_none() {
                followers += 1;
                arrives.extend(nodes_of(&tasks(state, service)));
                for template in state.templates_with(service, grant) {
                    plan.0.steps.push(grant_step(state, service, &Grant { pinned: None, ..template.clone() }));
                    if template.on_change == OnChange::Auto {
                        auto_targets.push(Insertion { template: &template.target, input: &grant.target }.target());
                    }
                }
                if grant.on_change == OnChange::Auto {
                    auto_targets.push(grant.target.clone());
                }
            }
        }
        plan.0.checks.extend(unfinished_update(service, secret));
        let targets: Vec<&str> = auto_targets.iter().map(String::as_str).collect();
        plan.0.steps.extend(services::reader_steps(state, service, &service.spec, &targets));
    }
    plan.0.steps.extend(match state.retire_hooks().get(&secret.id) {
        Some(hook) => retired(state, secret, &hook.name),
        None if database_of(state, secret).is_some() => disabled(secret),
        None => kept_and_destroyed(secret, erase_old),
    });

    let holders = Holders::of(state, &secret.id, |version| Some(version) == secret.current);
    plan.0.checks.push(holders.check());
    // The change also reports the copies of earlier values.
    plan.0.checks.extend(super::unconfirmed_copies::check_lost(state, &secret.id, |_| erase_old));
    match followers {
        0 => plan.check(CheckLevel::Warn, "no service uses the current version, so no task receives the new version"),
        1 => plan.check(CheckLevel::Ok, "1 grant uses the current version"),
        several => plan.check(CheckLevel::Ok, format!("{several} grants use the current version")),
    }
    plan.0.checks.extend(swarms::rotation_checks(state, &secret.id));
    plan.0.checks.extend(running(state, secret));
    plan.0.checks.extend(fingerprint.and_then(|fingerprint| same_value(secret, fingerprint)));
    credentials::add_to_rotation(&mut plan, state, secret, erase_old);
    plan.0.leaves = holders.connected;
    plan.0.stays = holders.unreachable;
    plan.0.arrives = hostnames(state, &arrives);
    Ok(plan.on_basis("rotate", parts_of_secret(state, secret)))
}

fn grant_step(state: &State, service: &Service, grant: &Grant) -> v1::PlanStep {
    let subject = format!("service {}", service.spec.name);
    if let Some(version) = grant.pinned {
        return step(
            PlanAction::Keep,
            subject,
            format!("{} stays at version {version}, because it is pinned", grant.target),
        );
    }
    if service.spec.run.executor.is_swarm() {
        return swarms::rotation_step(state, service, grant);
    }
    let running = tasks(state, service);
    let places = hostnames(state, &nodes_of(&running)).join(", ");
    let on = if places.is_empty() { String::new() } else { format!(" on {places}") };
    let count = counted(running.len(), "task");
    match &grant.on_change {
        OnChange::Swap | OnChange::Auto => {
            let speed = if services::is_checked(service) {
                format!(", {}", services::in_place(&service.spec.update))
            } else {
                String::new()
            };
            let detail = format!("{} changes in place in {count}{on}{speed}", grant.target);
            step(PlanAction::Swap, subject, detail)
        }
        OnChange::Signal(signal) => {
            let speed = services::in_place(&service.spec.update);
            let detail = format!("{} changes in place in {count}{on}, then {signal}, {speed}", grant.target);
            step(PlanAction::Signal, subject, detail)
        }
        OnChange::Restart => {
            let speed = services::replacing(&service.spec.update);
            step(PlanAction::Restart, subject, format!("{count}{on} replaced, {speed}"))
        }
    }
}

fn retired(state: &State, secret: &Secret, hook: &str) -> Vec<v1::PlanStep> {
    let detail = format!("retired by hook {hook} once unused, and then cannot be restored");
    let versions = secret.current.into_iter().chain(state.unretired(&secret.id));
    versions.map(|number| step(PlanAction::Destroy, format!("version {number}"), detail.clone())).collect()
}

fn disabled(secret: &Secret) -> Vec<v1::PlanStep> {
    let detail = "once unused, its account is disabled and its sessions are ended";
    secret.current.iter().map(|number| step(PlanAction::Destroy, format!("version {number}"), detail)).collect()
}

fn kept_and_destroyed(secret: &Secret, erase_old: bool) -> Vec<v1::PlanStep> {
    let spare = |version: &&Version| {
        let kept = [VersionState::Current, VersionState::Superseded, VersionState::Failed];
        version.encrypted.is_some() && kept.contains(&version.state)
    };
    let keep = usize::try_from(secret.keep_versions).unwrap_or(usize::MAX);
    let spare: Vec<&Version> = secret.versions.values().rev().filter(spare).collect();
    let (kept, surplus) = spare.split_at(keep.min(spare.len()));
    let current = kept.first().filter(|version| Some(version.number) == secret.current);
    let keeps = current.map(|version| {
        let subject = format!("version {}", version.number);
        if erase_old {
            step(PlanAction::Destroy, subject, "once every task has confirmed the new version")
        } else {
            step(PlanAction::Keep, subject, "kept encrypted for a rollback")
        }
    });
    let same = kept.iter().filter(|it| erase_old && Some(it.number) != secret.current && has_current_value(secret, it));
    let same = same.map(|version| {
        let detail = "has the same value; destroyed once nothing uses it";
        step(PlanAction::Destroy, format!("version {}", version.number), detail)
    });
    let destroys = surplus.iter().map(|version| {
        let detail = format!("not among the newest {keep} versions; destroyed once nothing uses it");
        step(PlanAction::Destroy, format!("version {}", version.number), detail)
    });
    keeps.into_iter().chain(same).chain(destroys).collect()
}

fn has_current_value(secret: &Secret, version: &Version) -> bool {
    let current = secret.current.and_then(|number| secret.versions.get(&number));
    current.is_some_and(|current| current.fingerprint == version.fingerprint)
}

/// The service may be another team's, and its update may never end.
fn unfinished_update(service: &Service, secret: &Secret) -> Option<v1::PlanCheck> {
    let state = service.update_status.as_ref()?.state;
    let follows = service.spec.grants.iter().any(|grant| grant.secret == secret.id && grant.pinned.is_none());
    if !follows || !matches!(state, UpdateState::Updating | UpdateState::RollbackStarted) {
        return None;
    }
    Some(check(
        CheckLevel::Warn,
        format!("the rotation waits until the update of service {} finishes", service.spec.name),
    ))
}

fn running(state: &State, secret: &Secret) -> Option<v1::PlanCheck> {
    let running = state.running_rotation(&secret.id)?;
    Some(check(
        CheckLevel::Warn,
        format!("the rotation to version {} is still running; this rotation replaces it", running.to),
    ))
}

/// Blocks a rotation to the current value, and warns about a value of an earlier version.
fn same_value(secret: &Secret, fingerprint: [u8; 32]) -> Option<v1::PlanCheck> {
    let same = |version: &&Version| version.fingerprint == fingerprint;
    let version = secret.versions.values().rev().find(same)?;
    Some(if Some(version.number) == secret.current {
        let text = format!("the value is the same as in the current version {}; provide a new value", version.number);
        check(CheckLevel::Blocked, text)
    } else {
        check(CheckLevel::Warn, ValueCheck::UsedBefore { version: version.number }.to_string())
    })
}

/// Plans the revocation of one version or of the whole secret. `shred` also makes earlier records of the value
/// unreadable.
pub(crate) fn revocation(
    state: &State,
    secret: &Secret,
    version: Option<u32>,
    shred: bool,
    health: &Health,
) -> Result<Plan, Failure> {
    let going = going(secret, version)?;
    let is_removed = |number: u32| going.iter().any(|version| version.number == number);
    let mut plan = Plan::new(state, health);
    for service in state.services_with(&secret.id) {
        let file_record = tasks(state, service);
        let has = |task: &&&Task| task.files.iter().any(|file| file.secret == secret.id && is_removed(file.version));
        let affected = file_record.iter().filter(has).count();
        let subject = format!("service {}", service.spec.name);
        let is_swarm = service.spec.run.executor.is_swarm();
        let lose = if is_swarm { "it is no longer synced".to_owned() } else { lose(affected) };
        if version.is_none() {
            plan.step(PlanAction::Cut, subject, format!("the grant is removed; {lose}"));
        } else if affected > 0 {
            plan.step(PlanAction::Cut, subject, format!("{lose}; the grant stays"));
        }
        let inputs = service.spec.grants.iter().filter(|grant| affected > 0 && grant.secret == secret.id);
        for template in inputs.flat_map(|input| state.templates_with(service, input)) {
            let subject = format!("template {} of {}", template.target, service.spec.name);
            plan.step(PlanAction::Cut, subject, "its file is erased too, and no new task starts without the value");
        }
    }
    let is_revoked = |number| version.is_none_or(|version| version == number);
    let (in_swarms, unconfirmed) = swarms::revocation(state, &secret.id, is_revoked);
    plan.0.steps.extend(in_swarms);
    let holders = Holders::of(state, &secret.id, is_removed);
    for hostname in &holders.connected {
        plan.step(PlanAction::Erase, hostname, "overwrites and removes the files, then confirms the erasure");
    }
    for version in &going {
        let detail = "the encrypted value is deleted immediately and cannot be restored";
        plan.step(PlanAction::Destroy, format!("version {}", version.number), detail);
    }
    credentials::add_to_revocation(&mut plan, state, secret, version);

    plan.0.checks.push(holders.check());
    plan.0.checks.extend(unconfirmed);
    plan.0.checks.extend(super::unconfirmed_copies::check_lost(state, &secret.id, is_revoked));
    plan.0.checks.extend(version.and_then(|number| stays_elsewhere(state, secret, number)));
    if version.is_some() && version == secret.current {
        plan.check(CheckLevel::Warn, "this is the current version, so new tasks wait until the secret is rotated");
    }
    if shred {
        let managers = Managers::of(state, health);
        managers.fresh_deks(&mut plan);
        let detail = "earlier copies of the value on the managers' disks become unreadable";
        plan.step(PlanAction::Destroy, "old records", detail);
        plan.0.checks.push(managers.check());
        plan.check(CheckLevel::Warn, "earlier backups still contain the value");
    } else if let Some(text) = nothing_left(state, secret, version, &going)
        && !repeats_revocation(state, secret, version)
    {
        plan.check(CheckLevel::Blocked, text);
    }
    let verb = if shred { "shred" } else { "revoke" };
    let subject = version.map_or_else(|| verb.to_owned(), |number| format!("{verb} {number}"));
    plan.0.leaves = holders.connected;
    plan.0.stays = holders.unreachable;
    Ok(plan.on_basis(&subject, parts_of_secret(state, secret)))
}

/// Whether the value is revoked already, so that another revoke only tries its steps at other systems again.
pub(crate) fn repeats_revocation(state: &State, secret: &Secret, version: Option<u32>) -> bool {
    let Ok(going) = going(secret, version) else { return false };
    let mut open = state.old_credentials(&secret.id);
    let has_steps = open.any(|(key, _)| version.is_none_or(|number| number == key.version))
        || (version.is_none() && logins(secret).is_some());
    has_steps && nothing_left(state, secret, version, &going).is_some()
}

/// Warns if other versions keep the value of a revoked one, as after a rollback.
fn stays_elsewhere(state: &State, secret: &Secret, number: u32) -> Option<v1::PlanCheck> {
    let identity = state.value_identity(&secret.id, secret.versions.get(&number)?);
    let keeps = |other: &&Version| {
        other.number != number && state.value_identity(&secret.id, other) == identity && other.encrypted.is_some()
    };
    let others: Vec<String> =
        secret.versions.values().filter(keeps).map(|other| format!("v{}", other.number)).collect();
    let text = format!(
        "the same value is still stored in {}; if the value has leaked, revoke it there too",
        others.join(" and ")
    );
    (!others.is_empty()).then(|| check(CheckLevel::Warn, text))
}

fn lose(tasks: usize) -> String {
    match tasks {
        0 => "no task has the file".to_owned(),
        1 => "1 task loses the file, and its program may fail".to_owned(),
        several => format!("{several} tasks lose the file, and their programs may fail"),
    }
}

fn going(secret: &Secret, version: Option<u32>) -> Result<Vec<&Version>, Failure> {
    if let Some(number) = version.filter(|number| !secret.versions.contains_key(number)) {
        return Err(Refusal::VersionNotFound { secret: secret.name.to_string(), version: number }.into());
    }
    let gone = |state| matches!(state, VersionState::Revoked | VersionState::Destroyed);
    let named = |found: &&Version| version.is_none_or(|number| number == found.number);
    Ok(secret.versions.values().filter(named).filter(|found| !gone(found.state)).collect())
}

fn nothing_left(state: &State, secret: &Secret, version: Option<u32>, going: &[&Version]) -> Option<String> {
    let granted = version.is_none() && state.services_with(&secret.id).next().is_some();
    if !going.is_empty() || granted {
        return None;
    }
    let refusal = match version {
        None => Refusal::AlreadyRevoked { secret: secret.name.to_string() },
        Some(version) => Refusal::VersionAlreadyRevoked { secret: secret.name.to_string(), version },
    };
    Some(refusal.to_string())
}

#[derive(Debug, PartialEq)]
pub(crate) struct Pruned {
    pub(crate) secret: SecretId,
    /// Number and name of each version, oldest first.
    pub(crate) versions: Vec<(u32, String)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionRule {
    /// How many of the newest old versions stay.
    pub(crate) newest: u32,
    /// Versions that were replaced at this time or later stay too. In Unix milliseconds.
    pub(crate) since_ms: i64,
}

pub(crate) fn pruning(
    state: &State,
    secrets: &[SecretId],
    rule: RetentionRule,
    health: &Health,
) -> Result<(Plan, Vec<Pruned>), Failure> {
    let mut plan = Plan::new(state, health);
    let mut pruned = Vec::new();
    let mut parts = Vec::new();
    for id in secrets {
        let secret = state.find_secret(id.as_str())?;
        let mut is_removed = Vec::new();
        for (version, stays) in judged(state, secret, rule) {
            let subject = format!("{} (version {} of {})", version.name, version.number, secret.name);
            if let Some(why) = stays {
                plan.step(PlanAction::Keep, subject, why);
            } else {
                let detail = "its encrypted value is deleted and cannot be restored";
                plan.step(PlanAction::Destroy, subject, detail);
                is_removed.push((version.number, version.name.to_string()));
            }
        }
        let numbers: Vec<u32> = is_removed.iter().map(|(number, _)| *number).collect();
        plan.0.checks.extend(super::unconfirmed_copies::check_lost(state, id, |number| numbers.contains(&number)));
        parts.push(format!("{numbers:?}"));
        parts.extend(parts_of_secret(state, secret));
        if !is_removed.is_empty() {
            pruned.push(Pruned { secret: id.clone(), versions: is_removed });
        }
    }
    if plan.0.steps.is_empty() {
        plan.step(PlanAction::Keep, "secrets", "none of the secrets has old versions");
    }
    let plan = plan.on_basis("prune", parts);
    Ok((plan, pruned))
}

/// The old versions that still have a value, oldest first, each with the reason to keep it, if any.
fn judged<'a>(state: &State, secret: &'a Secret, rule: RetentionRule) -> Vec<(&'a Version, Option<String>)> {
    let newest = usize::try_from(rule.newest).unwrap_or(usize::MAX);
    let judge = |(place, version): (usize, &'a Version)| {
        let stays = if place < newest {
            Some(format!("one of the newest {newest} versions"))
        } else if version.state_since_ms >= rule.since_ms {
            Some("not old enough".to_owned())
        } else {
            state.reason_to_keep(&secret.id, version.number)
        };
        (version, stays)
    };
    let mut judged: Vec<_> =
        secret.versions.values().rev().filter(|version| version.is_old()).enumerate().map(judge).collect();
    judged.reverse();
    judged
}

#[cfg(test)]
mod revocation_tests {
    use super::*;

    #[test]
    fn the_text_uses_singular_and_plural() {
        assert_eq!(lose(0), "no task has the file");
        assert_eq!(lose(1), "1 task loses the file, and its program may fail");
        assert_eq!(lose(3), "3 tasks lose the file, and their programs may fail");
    }
}

#[cfg(test)]
mod pruning_tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use wardroom_state::command::Command;
    use wardroom_state::model::rotation::RotationPhase;
    use wardroom_state::model::service::{Grant, Mode, OnChange};

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn prune(cluster: &TestCluster, newest: u32, since_ms: i64) -> (v1::Plan, Vec<Pruned>) {
        let rule = RetentionRule { newest, since_ms };
        let ids = [SecretId::new("db")];
        let (plan, pruned) = pruning(&cluster.state, &ids, rule, &Health::default()).unwrap();
        (plan.0, pruned)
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
