//! Lists everything that may still use a version, so that a credential in use is never withdrawn.
//!
//! Each place that has ever got the value counts until there is proof of the opposite. Where none can come, only an
//! operator ends the wait, by revoking the version or by writing off the copy.

use std::collections::BTreeSet;

use wardroom_api::{DEFAULT_RETIRE_AFTER_MS, LostSwarmNode};
use wardroom_state::model::credential::{Credential, CredentialKey, Kind, Stage, Use};
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, MemoryCopy, Readers};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::{Node, NodeState};
use wardroom_state::model::rotation::RotationPhase;
use wardroom_state::model::secret::{Secret, Version};
use wardroom_state::model::service::ServiceSpec;
use wardroom_state::model::task::Task;
use wardroom_state::model::unconfirmed_copy::{Holder, UnconfirmedCopy};
use wardroom_state::{Feature, State};

use crate::stale_values::PROOF_DELAY_MS;
use crate::wire::hours::rotation_time_ms;
use crate::wire::value_origin::ValueOrigin;
use crate::worklist::earliest;

/// The old value counts as in use for this long after a rotation has ended, because a program may have just read it and
/// be about to use it.
const GRACE_MS: i64 = 1_000;
/// At most this many of the things that still use an old credential are recorded and shown to operators.
pub(super) const RECORDED_USES_MAX: usize = 5;

/// Lists what may still use an old database account or key. It may be withdrawn only if the list is empty.
///
/// Several versions of a secret can hold the same account or key, so the uses of all those versions count.
pub(crate) fn uses_of_credential(state: &State, key: &CredentialKey, now_ms: i64) -> Vec<Use> {
    // After a restore from a backup, the original cluster may still be running and use any credential.
    let is_restored_cluster = state.outside_held_since_ms().is_some();
    if is_restored_cluster {
        return vec![Use::OldCluster];
    }
    let (Some(secret), Some(credential)) = (state.secrets().get(&key.secret), state.credential(key)) else {
        return Vec::new();
    };

    let mut uses = BTreeSet::new();
    if credential.must_keep_working() {
        // Finding equal values needs the plaintext, so `withdrawals` does it. Here they only have to stay in use.
        uses.extend(credential.uses.iter().filter(|reason| is_used_in_other_secret(state, reason, now_ms)).cloned());
        let settings = state.shared_settings(&key.secret).filter(|(shared, _)| shared.version == key.version);
        uses.extend(settings.map(|(_, location)| Use::Setting { location }));
        if lacks_successor(state, secret, key) {
            uses.insert(Use::NoSuccessor);
        }
        if key.kind == Kind::Key && may_current_key_be_revoked(state, secret) {
            uses.insert(Use::FailedRotation);
        }
        if let Some(until_ms) = valid_until_ms(state, secret, key, now_ms).filter(|until_ms| *until_ms > now_ms) {
            uses.insert(Use::TimeToGoBack { until_ms });
        }
    }
    // Collect the uses of the versions that have the same key or account, including the version of `key` itself. Skip
    // those that have stopped working, were revoked, or are already being withdrawn.
    for (other_key, other) in state.credentials_of(&key.secret) {
        if other.must_keep_working() && other.identity.overlaps(&credential.identity) {
            uses.extend(uses_of_version(state, secret, other_key.version, key.kind, now_ms));
        }
    }
    for version in unmanaged_versions_with_same_value(state, secret, key) {
        // If an operator has revoked this credential, wait only for versions that still have their value. The operator
        // can end that wait by revoking those versions too.
        if !credential.is_revoked || version.encrypted.is_some() {
            uses.extend(uses_of_version(state, secret, version.number, key.kind, now_ms));
        }
    }
    most_important_uses(uses)
}

/// Whether `reason` names a version of another secret that is still in use, or kept valid for a rollback.
pub(super) fn is_used_in_other_secret(state: &State, reason: &Use, now_ms: i64) -> bool {
    if let Use::RemovedSecret { id, version, .. } = reason {
        return memory_copy_of(state, id, *version).is_some();
    }
    let Use::OtherSecret { id, version, .. } = reason else { return false };
    let Some(other) = state.secrets().get(id) else { return false };
    let key = CredentialKey { secret: id.clone(), version: *version, kind: Kind::Key };

    let waits_there = state.credential(&key).is_some_and(Credential::must_keep_working)
        && (lacks_successor(state, other, &key) || valid_until_ms(state, other, &key, now_ms) > Some(now_ms));
    waits_there
        || uses_of_version(state, other, *version, Kind::Key, now_ms)
            .iter()
            .any(|reason| *reason != Use::FailedRotation)
}

/// Returns one of the places where programs may have a version.
pub(super) fn memory_copy_of(state: &State, id: &SecretId, version: u32) -> Option<MemoryCopy> {
    state.file_records_of_version(id, version).find_map(|(key, _)| Some(state.memory_copy(key)?.into_owned()))
}

/// Whether the current value cannot take the credential's place, because its issuer has never heard of it.
fn lacks_successor(state: &State, secret: &Secret, key: &CredentialKey) -> bool {
    let Some(current) = secret.current else { return false };
    let is_generated = |number| {
        secret
            .versions
            .get(&number)
            .is_some_and(|version| ValueOrigin::of_version(&version.id) == ValueOrigin::Generated)
    };
    match key.kind {
        Kind::Key => is_generated(current) && !is_generated(key.version),
        Kind::Account => state.credential_of(&secret.id, current, Kind::Account).is_none(),
    }
}

/// Whether a rollback has returned to a key whose retire hook has failed, possibly after revoking it.
fn may_current_key_be_revoked(state: &State, secret: &Secret) -> bool {
    let current = secret.current.and_then(|number| state.credential_of(&secret.id, number, Kind::Key));
    current.is_some_and(|current| {
        state.credentials_of(&secret.id).any(|(_, old)| old.failure.is_some() && old.identity == current.identity)
    })
}

/// Until when a replaced credential stays valid so that an operator can go back to it. Returns `None` if it does not,
/// or while the rotation that decides this is running.
fn valid_until_ms(state: &State, secret: &Secret, key: &CredentialKey, now_ms: i64) -> Option<i64> {
    let version = secret.versions.get(&key.version).filter(|version| version.is_old())?;
    let mut replaced_at_ms = version.state_since_ms;
    let mut has_successor_failed = false;
    for rotation in state.rotations_of(&secret.id) {
        let has_replaced_it = rotation.from == Some(key.version);
        if !rotation.phase.is_final() || (has_replaced_it && state.erases_old(&rotation.id)) {
            return None;
        }
        has_successor_failed |= has_replaced_it && rotation.phase == RotationPhase::Failed;
        if has_replaced_it || rotation.to == key.version {
            replaced_at_ms = replaced_at_ms.max(rotation.finished_at_ms);
        }
    }
    let wait_ms = state.retire_after_ms(&secret.id).unwrap_or(DEFAULT_RETIRE_AFTER_MS);
    let until_ms = replaced_at_ms.saturating_add_unsigned(wait_ms);
    if key.kind == Kind::Key {
        return Some(until_ms);
    }

    // Older managers cannot record that a rotation needs the account.
    let is_needed =
        !state.supports(Feature::RETIRE_AFTER) || state.account_notes(key).is_some_and(|notes| notes.is_needed);
    let refused = state.database_check(&secret.id).and_then(|check| check.refused_version);
    if is_needed || refused == Some(key.version) {
        return None;
    }
    let next_rotation_ms = rotation_time_ms(state, secret, now_ms);
    let may_be_only_working_account = has_successor_failed || (refused.is_some() && refused == secret.current);
    if may_be_only_working_account {
        next_rotation_ms.or(Some(until_ms))
    } else {
        earliest(Some(until_ms), next_rotation_ms)
    }
}

/// Of the things that still use an old database account or key, selects those that are recorded and shown to operators.
/// Uses that end by themselves within seconds come last.
fn most_important_uses(uses: BTreeSet<Use>) -> Vec<Use> {
    // If the value is the secret's current one, no other use is worth showing. `Use::Current` sorts first, so it is
    // enough to look there.
    if let Some(current @ Use::Current { .. }) = uses.first() {
        return vec![current.clone()];
    }
    let mut uses = Vec::from_iter(uses);
    uses.sort_by_key(|reason| (reason.is_transient(), matches!(reason, Use::TimeToGoBack { .. })));
    uses.truncate(RECORDED_USES_MAX);
    uses
}

/// Finds the versions that have the same value as the credential `key`, but that wardroom will never withdraw itself.
///
/// These are versions that are not tracked as credentials, for example because they are older than the retire hook, and
/// versions whose withdrawal an operator has given up on.
fn unmanaged_versions_with_same_value<'a>(state: &State, secret: &'a Secret, key: &CredentialKey) -> Vec<&'a Version> {
    let Some(credential_version) = secret.versions.get(&key.version) else { return Vec::new() };
    let value = state.fingerprint_ignoring_trim(&secret.id, credential_version);
    let mut unmanaged = Vec::new();
    for version in
        secret.versions.values().filter(|version| state.fingerprint_ignoring_trim(&secret.id, version) == value)
    {
        let credential = state.credential_of(&secret.id, version.number, key.kind);
        if credential.is_none_or(|credential| credential.stage == Stage::WrittenOff) {
            unmanaged.push(version);
        }
    }
    unmanaged
}

/// Lists everything that may still use one version, including a rotation that could return to it.
pub(crate) fn uses_of_version(state: &State, secret: &Secret, version: u32, kind: Kind, now_ms: i64) -> BTreeSet<Use> {
    if secret.current == Some(version) {
        return BTreeSet::from([Use::Current { version }]);
    }
    if state.running_rotation(&secret.id).is_some() {
        return BTreeSet::from([Use::Rotation]);
    }

    let mut uses = holders_of_version(state, &secret.id, version, now_ms);
    if grace_ends_ms(state, &secret.id) > now_ms {
        uses.insert(Use::Rotation);
    }

    // A backup knows nothing of the deliveries that came after it.
    let is_restored =
        secret.versions.get(&version).is_some_and(|stored| stored.created_at_ms < state.restore_confirmed_at_ms());
    if is_restored && state.credential_of(&secret.id, version, kind).is_some_and(Credential::must_keep_working) {
        uses.insert(Use::InMemory { location: "a program from before the restore".to_owned(), service: None });
    }

    // Keep an old key if the last rotation has failed or the secret has no current version, because it may be the only
    // key that works. An account cannot wait like this, because the next rotation needs it; see `valid_until_ms`.
    let last_rotation = state.rotations_of(&secret.id).max_by_key(|rotation| rotation.to);
    let last_rotation_failed = last_rotation.is_some_and(|rotation| rotation.phase == RotationPhase::Failed);
    if kind == Kind::Key && (secret.current.is_none() || last_rotation_failed) {
        uses.insert(Use::FailedRotation);
    }
    uses
}

/// Returns the next time at which one of the secret's `uses` times out, or `None` if none of them will.
pub(crate) fn next_timeout_ms(state: &State, id: &SecretId, uses: &[Use], now_ms: i64) -> Option<i64> {
    let mut times = vec![grace_ends_ms(state, id)];
    for reason in uses {
        match reason {
            Use::TimeToGoBack { until_ms } => times.push(*until_ms),
            Use::Rotation if state.running_rotation(id).is_none() => {
                times.extend(state.file_records_of_secret(id).map(|(_, record)| proof_due_ms(record)));
            }
            Use::OtherSecret { id, version, .. } => {
                let key = CredentialKey { secret: id.clone(), version: *version, kind: Kind::Key };
                times.push(grace_ends_ms(state, id));
                times.extend(state.secrets().get(id).and_then(|other| valid_until_ms(state, other, &key, now_ms)));
            }
            _ => {}
        }
    }
    times.into_iter().filter(|at_ms| *at_ms > now_ms).min()
}

/// Until when the secret's old value counts as in use just because a rotation has ended moments ago. Returns 0 if the
/// secret has no rotations.
fn grace_ends_ms(state: &State, id: &SecretId) -> i64 {
    let end_times = state.rotations_of(id).map(|rotation| rotation.finished_at_ms.saturating_add(GRACE_MS));
    end_times.max().unwrap_or(0)
}

/// Lists the services, tasks, programs and other places that may still hold this version of the secret. Unlike
/// `uses_of_version`, it does not count a rotation that could go back to the version.
pub(crate) fn holders_of_version(state: &State, id: &SecretId, version: u32, now_ms: i64) -> BTreeSet<Use> {
    let mut uses = BTreeSet::new();
    for service in state.services_with(id) {
        if pins_version(&service.spec, id, version) {
            uses.insert(Use::Pin { service: service.spec.name.clone() });
        } else if service.previous.as_ref().is_some_and(|previous| pins_version(previous, id, version)) {
            uses.insert(Use::PreviousPin { service: service.spec.name.clone() });
        }
    }

    // A task that is not assigned to a node yet has no file records, so the loop over file records below would miss it.
    for task in state.tasks_without_node() {
        if task.files.iter().any(|file| file.secret == *id && file.version == version) {
            uses.insert(Use::Task { service: service_name(state, task) });
        }
    }

    for (key, record) in state.file_records_of_version(id, version) {
        // An unconfirmed copy is one that no worker controls, such as a rendered file or a Docker Swarm's secret.
        if let Some(copy) = state.unconfirmed_copy(key) {
            uses.extend(uses_of_unconfirmed_copy(copy));
        } else {
            uses.extend(use_of_file(state, key, record, now_ms));
        }
    }
    uses
}

fn pins_version(spec: &ServiceSpec, secret: &SecretId, version: u32) -> bool {
    spec.grants.iter().any(|grant| grant.secret == *secret && grant.pinned == Some(version))
}

/// Lists what may still use a copy of a value outside the workers' control, such as a rendered file or a Docker Swarm's
/// secret.
fn uses_of_unconfirmed_copy(copy: &UnconfirmedCopy) -> Vec<Use> {
    match &copy.holder {
        // `Others` stands for the copies that are too many to list, which may include rendered files.
        Holder::RenderedFiles { .. } | Holder::Others { .. } => vec![Use::RenderedFile { location: copy.location() }],
        // A Swarm service counts even if it has no containers, because it starts its next ones with the same value.
        Holder::Swarm(swarm) => {
            let services = swarm.services.iter().map(|service| Use::SwarmService { name: service.name.clone() });
            let nodes = swarm.unreachable.iter().map(|node| {
                if LostSwarmNode::parse(node).is_removed {
                    // Removing a node that is cut off stops none of its containers.
                    Use::InMemory { location: format!("a container on Docker Swarm node {node}"), service: None }
                } else {
                    Use::SwarmNode { hostname: node.clone() }
                }
            });
            services.chain(nodes).collect()
        }
        Holder::RemovedNode | Holder::LostRunner { .. } => vec![Use::LostCopy { location: copy.location() }],
    }
}

/// Returns how the value of a file may still be in use: the file exists, or a program may have it in memory.
fn use_of_file(state: &State, key: &FileRecordKey, record: &FileRecord, now_ms: i64) -> Option<Use> {
    let in_memory = if record.is_live() { None } else { Some(state.memory_copy(key)?) };
    if let Some(node) = state.nodes().get(&key.node)
        && node.state == NodeState::Down
        && !node.has_left()
    {
        return Some(Use::NodeDown { hostname: node.hostname.clone() });
    }
    let task = state.tasks().get(&key.task);
    let Some(copy) = in_memory else { return task.map(|task| Use::Task { service: service_name(state, task) }) };
    if now_ms < proof_due_ms(record) {
        return Some(Use::Rotation);
    }
    if copy.readers.are_watched() && state.nodes().get(&key.node).is_none_or(Node::has_left) {
        return Some(Use::LostCopy { location: copy.location() });
    }
    let service = match task.filter(|task| copy.readers == Readers::Task && !task.status.state.is_final()) {
        Some(stopping) if !stopping.is_live() => return Some(Use::Task { service: service_name(state, stopping) }),
        Some(task) => state.services().get(&task.service).filter(|service| !service.spec.one_off),
        None => None,
    };
    Some(Use::InMemory { location: copy.location(), service: service.map(|service| service.spec.name.clone()) })
}

/// Until when the proof about an erased file may be on its way, so that no operator should be asked to act.
fn proof_due_ms(record: &FileRecord) -> i64 {
    record.since_ms.saturating_add(PROOF_DELAY_MS)
}

/// The name of the task's service. If the service was removed, the name is derived from the task's name.
fn service_name(state: &State, task: &Task) -> String {
    match state.services().get(&task.service) {
        Some(service) => service.spec.name.clone(),
        None => wardroom_api::service_of(&task.name).to_owned(),
    }
}
