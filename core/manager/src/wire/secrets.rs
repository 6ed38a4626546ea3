//! Converts secrets, rotations and the records of delivered files to API messages. Secret values are never included.

use std::collections::BTreeMap;

use wardroom_api::host_files::CONTAINER;
use wardroom_api::v1;
use wardroom_keys::hex;
use wardroom_state::State;
use wardroom_state::model::credential::Kind;
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, FileRecordState, Readers, Reading};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::Rotation;
use wardroom_state::model::secret::{Schedule, Secret, Template, Version};
use wardroom_state::model::unconfirmed_copy::{Holder, UnconfirmedCopy};

use super::enums::SameNames;
use super::{credentials, hours};
use crate::wire::value_origin::ValueOrigin;

pub(crate) fn secret_to_proto(state: &State, secret: &Secret) -> v1::Object {
    let mut proto = secret_basics_to_proto(secret);
    for version in &mut proto.versions {
        if let Some(expiry) = state.value_expiry(&secret.id, version.number) {
            version.ends_at_ms = expiry.at_ms;
            version.certificate_names.clone_from(&expiry.names);
        }
    }

    // Two values count as the same if they differ only in what `--trim` removes, such as a final newline. If a version
    // matches an earlier one in this way, record the number of the first such version.
    for (version, stored) in proto.versions.iter_mut().zip(secret.versions.values()) {
        // The identity is the fingerprint of the earlier version if there is one, and otherwise the version's own.
        let identity = state.fingerprint_ignoring_trim(&secret.id, stored);
        let matches_earlier_version = identity != stored.fingerprint;
        if matches_earlier_version {
            let first =
                secret.versions.values().find(|other| state.fingerprint_ignoring_trim(&secret.id, other) == identity);
            version.same_trimmed_as = first.map_or_default(|first| first.number);
        }
    }

    proto.retire_hook = retire_hook_to_proto(state, &secret.id);
    let credentials = state.credentials_of(&secret.id);
    proto.credentials =
        credentials.map(|(key, credential)| credentials::credential_to_proto(state, key, credential)).collect();
    state.rotate_hours(&secret.id).unwrap_or_default().clone_into(&mut proto.rotate_hours);
    proto.retire_after_ms = state.retire_after_ms(&secret.id);
    proto.database_check =
        state.database_check(&secret.id).map(|check| credentials::database_check_to_proto(state, secret, check));
    proto.shared_values.extend(state.shared_values(&secret.id).map(|shared| v1::SharedValue {
        version: shared.version,
        other_secret_id: shared.other_secret.to_string(),
        other_version: shared.other_version,
    }));
    let settings = state.shared_settings(&secret.id);
    proto
        .shared_settings
        .extend(settings.map(|(shared, location)| v1::SharedSetting { version: shared.version, location }));
    proto.due_at_ms = hours::rotation_time_ms(state, secret, state.at_ms()).unwrap_or(0);
    proto.into()
}

/// Converts a secret's retire hook, with the versions that it has yet to retire and the last error for each. The error
/// is in the key's credential record or, if an earlier release made no such record, in the hook's own attempts.
fn retire_hook_to_proto(state: &State, id: &SecretId) -> Option<v1::RetireHook> {
    let hook = state.retire_hooks().get(id)?;
    let pending = state.unretired_versions(id).into_iter().map(|number| {
        let error = match state.credential_of(id, number, Kind::Key) {
            Some(credential) => credential.failure.as_ref().map(|failure| &failure.error),
            None => hook.attempts.get(&number).map(|attempt| &attempt.error),
        };
        v1::UnretiredVersion { number, error: error.cloned().unwrap_or_default() }
    });
    Some(v1::RetireHook { name: hook.name.clone(), pending: pending.collect() })
}

/// Converts only what identifies a secret, for a list that shows nothing else.
pub(crate) fn secret_name_to_proto(secret: &Secret) -> v1::Object {
    let (id, name) = (secret.id.as_str().to_owned(), secret.name.as_str().to_owned());
    v1::Secret { id, name, labels: secret.labels.clone(), ..Default::default() }.into()
}

/// Converts only what the secret itself stores. Expiry dates, credentials, hours and the retire hook stay empty,
/// because the state keeps them elsewhere.
pub(crate) fn secret_basics_to_proto(secret: &Secret) -> v1::Secret {
    let (schedule_error_at_ms, schedule_error) = secret.schedule_failure.as_deref().cloned().unwrap_or_default();
    copy_fields!(secret => v1::Secret [
        labels max_age_ms keep_versions created_at_ms updated_at_ms version_index lease_ms keep_ms
    ] {
        id: secret.id.as_str().to_owned(),
        name: secret.name.as_str().to_owned(),
        current: secret.current.unwrap_or(0),
        versions: versions_to_proto(secret),
        is_synced: false,
        template_driver: template_driver(secret.template).to_owned(),
        schedule: secret.schedule.as_deref().map(schedule_to_proto),
        schedule_error,
        schedule_error_at_ms,
        driver: String::new(),
        retire_hook: None,
        credentials: Vec::new(),
        rotate_hours: String::new(),
        due_at_ms: 0,
        retire_after_ms: None,
        database_check: None,
        shared_values: Vec::new(),
        shared_settings: Vec::new(),
    })
}

pub(crate) fn template_driver(template: Template) -> &'static str {
    match template {
        Template::None => "",
        Template::Golang => "golang",
    }
}

fn schedule_to_proto(schedule: &Schedule) -> v1::Schedule {
    let source = match schedule {
        Schedule::Generate(length) => v1::schedule::Source::Generate(*length),
        Schedule::Hook(name) => v1::schedule::Source::Hook(name.clone()),
        Schedule::Follow { from, every_ms } => {
            v1::schedule::Source::Follow(v1::Follow { from: from.clone(), every_ms: *every_ms })
        }
    };
    v1::Schedule { source: Some(source) }
}

fn versions_to_proto(secret: &Secret) -> Vec<v1::Version> {
    // Fast path: most secrets have one version. Skipping the map below saves an allocation per secret when we list
    // thousands of them.
    if secret.versions.len() == 1 {
        return secret.versions.values().map(|version| version_to_proto(version, 0)).collect();
    }
    let mut first_by_fingerprint = BTreeMap::new();
    let mut versions = Vec::with_capacity(secret.versions.len());
    for version in secret.versions.values() {
        let first = *first_by_fingerprint.entry(version.fingerprint).or_insert(version.number);
        let same_as = if first == version.number { 0 } else { first };
        versions.push(version_to_proto(version, same_as));
    }
    versions
}

/// Converts one version of a secret. `same_as` is the number of the oldest earlier version with the same value, or 0 if
/// there is none. The fields that the version itself does not store stay empty, for [`secret_to_proto`] to fill in.
fn version_to_proto(version: &Version, same_as: u32) -> v1::Version {
    copy_fields!(version => v1::Version [number size created_at_ms state_since_ms] {
        id: version.id.as_str().to_owned(),
        same_as,
        same_trimmed_as: 0,
        may_be_revoked: false,
        ends_at_ms: 0,
        certificate_names: Vec::new(),
        name: version.name.as_str().to_owned(),
        created_by: version.created_by.as_str().to_owned(),
        state: version.state.to_proto().into(),
        generated: ValueOrigin::of_version(&version.id) == ValueOrigin::Generated,
        key_check: version.encrypted.as_ref().map_or_default(|encrypted| hex(&encrypted.key_check)),
    })
}

pub(crate) fn rotation_to_proto(state: &State, rotation: &Rotation) -> v1::Object {
    let services = rotation.progress.iter().map(|progress| {
        let service = state.services().get(&progress.service);
        v1::RotationProgress {
            service_id: progress.service.to_string(),
            service_name: service.map_or_default(|service| service.spec.name.clone()),
            tasks: progress.tasks,
            verified: progress.verified,
            settled: progress.settled,
        }
    });
    copy_fields!(rotation => v1::Rotation [
        to actor message started_at_ms finished_at_ms version_index paused
    ] {
        id: rotation.id.to_string(),
        erases_old: state.erases_old(&rotation.id),
        secret_id: rotation.secret.to_string(),
        secret_name: secret_name(state, &rotation.secret),
        from: rotation.from.unwrap_or(0),
        phase: rotation.phase.to_proto().into(),
        services: services.collect(),
        cause: rotation.cause.to_proto().into(),
    })
    .into()
}

pub(crate) fn file_record_to_proto(state: &State, key: &FileRecordKey, file_record: &FileRecord) -> v1::Object {
    let record_state = match file_record.state {
        FileRecordState::Pending => v1::FileRecordState::Pending,
        FileRecordState::Present => v1::FileRecordState::Present,
        FileRecordState::Erased => v1::FileRecordState::Erased,
        // The API has no `Unconfirmed` state. We report it as `Failed`, which also tells clients that the file may
        // still exist.
        FileRecordState::Failed | FileRecordState::Unconfirmed => v1::FileRecordState::Failed,
    };
    let (reading, read_at_ms) = match state.reading(key) {
        None => (v1::Reading::Unknown, 0),
        Some(Reading::Watched) => (v1::Reading::Watched, 0),
        Some(Reading::Read(at_ms)) => (v1::Reading::Read, at_ms),
    };
    let is_unconfirmed = file_record.state == FileRecordState::Unconfirmed;
    let copy = is_unconfirmed.then(|| unconfirmed_copy_to_proto(state, key));
    let memory = if file_record.is_live() { None } else { state.memory_copy(key) };
    let memory = memory.map(|copy| v1::MemoryCopy {
        location: copy.location(),
        ends_with_task: copy.readers == Readers::Task,
        units: copy
            .programs
            .iter()
            .filter(|name| {
                name.starts_with(CONTAINER) || name.split(' ').next().is_some_and(|unit| unit.ends_with(".service"))
            })
            .cloned()
            .collect(),
    });
    copy_fields!(file_record => v1::FileRecord [since_ms verified message erasure_pending] {
        node_id: key.node.to_string(),
        task_id: key.task.to_string(),
        secret_id: key.secret.to_string(),
        secret_name: state.secret_name_of_file(key).unwrap_or_default().to_owned(),
        version: key.version,
        target: key.target.clone(),
        state: record_state.into(),
        task_name: task_name(state, key),
        reading: reading.into(),
        read_at_ms,
        // Only the records for a Docker Swarm are assumed. Ours rest on the workers' receipts.
        assumed: false,
        never_confirmed: is_unconfirmed,
        copy,
        memory,
    })
    .into()
}

/// Returns the name of the task that was given the secret file `key`. If the task is gone, the name is known only if
/// the state still lists the file as possibly not erased, and is empty otherwise.
fn task_name(state: &State, key: &FileRecordKey) -> String {
    if let Some(task) = state.tasks().get(&key.task) {
        return task.name.clone();
    }
    if let Some(copy) = state.memory_copy(key) {
        return copy.task_name.clone();
    }
    state.unconfirmed_copy(key).map_or_default(|copy| copy.task_name.clone())
}

fn unconfirmed_copy_to_proto(state: &State, key: &FileRecordKey) -> v1::UnconfirmedCopy {
    let copy = match state.unconfirmed_copy(key) {
        Some(copy) => copy.clone(),
        None => copy_on_removed_node(state, key),
    };
    let location = copy.location();
    let swarm = copy.swarm().map(super::swarm_copies::swarm_copy_to_proto);
    let rendered_files = match copy.holder {
        Holder::RenderedFiles { paths } => paths,
        _ => String::new(),
    };
    v1::UnconfirmedCopy { hostname: copy.hostname, location, rendered_files, swarm }
}

/// Describes a secret file that may remain on a removed node, if the state has stored no such description. It stores
/// none in an older format, or once it has reached its limit of them.
fn copy_on_removed_node(state: &State, key: &FileRecordKey) -> UnconfirmedCopy {
    let hostname = match state.removed().get(key.node.as_str()) {
        Some(node) => node.name.clone(),
        None => key.node.to_string(),
    };
    UnconfirmedCopy {
        secret_name: String::new(),
        hostname,
        task_name: task_name(state, key),
        holder: Holder::RemovedNode,
    }
}

pub(super) fn secret_name(state: &State, id: &SecretId) -> String {
    state.secrets().get(id).map_or_default(|secret| secret.name.to_string())
}

/// If `reference` is the name of one of the secret's versions, such as `db_v2`, returns that version's number. Returns
/// `None` otherwise, in particular for the name of the secret itself.
pub(crate) fn version_named(secret: &Secret, reference: &str) -> Option<u32> {
    if secret.name.eq_ignore_ascii_case(reference) {
        return None;
    }
    secret.versions.values().find(|version| version.name.eq_ignore_ascii_case(reference)).map(|version| version.number)
}
