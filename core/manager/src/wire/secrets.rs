//! Converts secrets, rotations and holdings for clients, never a value.

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_keys::hex;
use wardroom_state::State;
use wardroom_state::model::credential::Kind;
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, FileRecordState, Reading};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::Rotation;
use wardroom_state::model::secret::{Schedule, Secret, Template, Version};
use wardroom_state::model::unconfirmed_copy::{Holder, UnconfirmedCopy};

use super::enums::SameNames;
use super::{credentials, hours};
use crate::wire::value_origin::ValueOrigin;

pub(crate) fn secret(state: &State, secret: &Secret) -> v1::Object {
    let mut shown = secret_without_ends(secret);
    for version in &mut shown.versions {
        if let Some(end) = state.value_end(&secret.id, version.number) {
            version.ends_at_ms = end.at_ms;
            version.certificate_names.clone_from(&end.names);
        }
    }
    for (version, stored) in shown.versions.iter_mut().zip(secret.versions.values()) {
        let identity = state.value_identity(&secret.id, stored);
        if identity != stored.fingerprint {
            let first = secret.versions.values().find(|other| state.value_identity(&secret.id, other) == identity);
            version.same_trimmed_as = first.map_or(0, |first| first.number);
        }
    }
    shown.retire_hook = retire_hook(state, &secret.id);
    let credentials = state.credentials_of(&secret.id);
    shown.credentials = credentials.map(|(key, found)| credentials::credential(state, key, found)).collect();
    state.rotate_hours(&secret.id).unwrap_or_default().clone_into(&mut shown.rotate_hours);
    shown.due_at_ms = hours::rotation_time_ms(state, secret, state.at_ms()).unwrap_or(0);
    shown.into()
}

fn retire_hook(state: &State, id: &SecretId) -> Option<v1::RetireHook> {
    let hook = state.retire_hooks().get(id)?;
    let pending = state.unretired(id).into_iter().map(|number| {
        let error = match state.credential_of(id, number, Kind::Key) {
            Some(credential) => credential.failure.as_ref().map(|failure| &failure.error),
            None => hook.attempts.get(&number).map(|attempt| &attempt.error),
        };
        v1::UnretiredVersion { number, error: error.cloned().unwrap_or_default() }
    });
    Some(v1::RetireHook { name: hook.name.clone(), pending: pending.collect() })
}

pub(crate) fn secret_without_ends(secret: &Secret) -> v1::Secret {
    copied!(secret => v1::Secret [
        labels max_age_ms keep_versions created_at_ms updated_at_ms version_index lease_ms keep_ms
    ] {
        id: secret.id.as_str().to_owned(),
        name: secret.name.as_str().to_owned(),
        current: secret.current.unwrap_or(0),
        versions: versions(secret),
        template_driver: template_driver(secret.template).to_owned(),
        schedule: secret.schedule.as_deref().map(schedule),
        schedule_error: secret.schedule_failure.as_deref().map(|(_, reason)| reason.clone()).unwrap_or_default(),
        schedule_error_at_ms: secret.schedule_failure.as_deref().map_or(0, |(at_ms, _)| *at_ms),
        driver: String::new(),
        retire_hook: None,
        credentials: Vec::new(),
        rotate_hours: String::new(),
        due_at_ms: 0,
    })
}

pub(crate) fn template_driver(template: Template) -> &'static str {
    match template {
        Template::None => "",
        Template::Golang => "golang",
    }
}

fn schedule(schedule: &Schedule) -> v1::Schedule {
    let source = match schedule {
        Schedule::Generate(length) => v1::schedule::Source::Generate(*length),
        Schedule::Hook(name) => v1::schedule::Source::Hook(name.clone()),
        Schedule::Follow { from, every_ms } => {
            v1::schedule::Source::Follow(v1::Follow { from: from.clone(), every_ms: *every_ms })
        }
    };
    v1::Schedule { source: Some(source) }
}

fn versions(secret: &Secret) -> Vec<v1::Version> {
    // Most secrets have one version, and a long list must not allocate a map for each.
    if secret.versions.len() == 1 {
        return secret.versions.values().map(|only| version(only, 0)).collect();
    }
    let mut first_with = BTreeMap::new();
    let convert = |it: &Version| {
        let first = *first_with.entry(it.fingerprint).or_insert(it.number);
        version(it, if first == it.number { 0 } else { first })
    };
    secret.versions.values().map(convert).collect()
}

fn version(version: &Version, same_as: u32) -> v1::Version {
    copied!(version => v1::Version [number size created_at_ms state_since_ms] {
        id: version.id.as_str().to_owned(),
        same_as,
        same_trimmed_as: 0,
        ends_at_ms: 0,
        certificate_names: Vec::new(),
        name: version.name.as_str().to_owned(),
        created_by: version.created_by.as_str().to_owned(),
        state: version.state.wire().into(),
        generated: ValueOrigin::of_version(&version.id) == ValueOrigin::Generated,
        key_check: version.encrypted.as_ref().map(|encrypted| hex(&encrypted.key_check)).unwrap_or_default(),
    })
}

pub(crate) fn rotation(state: &State, rotation: &Rotation) -> v1::Object {
    let service_name = |id| state.services().get(id).map(|service| service.spec.name.clone()).unwrap_or_default();
    copied!(rotation => v1::Rotation [
        to actor message started_at_ms finished_at_ms version_index paused
    ] {
        id: rotation.id.to_string(),
        erases_old: state.erases_old(&rotation.id),
        secret_id: rotation.secret.to_string(),
        secret_name: secret_name(state, &rotation.secret),
        from: rotation.from.unwrap_or(0),
        phase: rotation.phase.wire().into(),
        services: rotation
            .progress
            .iter()
            .map(|progress| v1::RotationProgress {
                service_id: progress.service.to_string(),
                service_name: service_name(&progress.service),
                tasks: progress.tasks,
                verified: progress.verified,
                settled: progress.settled,
            })
            .collect(),
        cause: rotation.cause.wire().into(),
    })
    .into()
}

pub(crate) fn file_record(state: &State, key: &FileRecordKey, file_record: &FileRecord) -> v1::Object {
    let held = match file_record.state {
        FileRecordState::Pending => v1::FileRecordState::Pending,
        FileRecordState::Present => v1::FileRecordState::Present,
        FileRecordState::Erased => v1::FileRecordState::Erased,
        // The erasure will never be confirmed, so the file may still exist.
        FileRecordState::Failed | FileRecordState::Unconfirmed => v1::FileRecordState::Failed,
    };
    let (reading, read_at_ms) = match state.reading(key) {
        None => (v1::Reading::Unknown, 0),
        Some(Reading::Watched) => (v1::Reading::Watched, 0),
        Some(Reading::Read(at_ms)) => (v1::Reading::Read, at_ms),
    };
    let copy = (file_record.state == FileRecordState::Unconfirmed).then(|| unconfirmed_copy(state, key));
    copied!(file_record => v1::FileRecord [since_ms verified message erasure_pending] {
        node_id: key.node.to_string(),
        task_id: key.task.to_string(),
        secret_id: key.secret.to_string(),
        secret_name: state.name_of_held_secret(key).unwrap_or_default().to_owned(),
        version: key.version,
        target: key.target.clone(),
        state: held.into(),
        task_name: task_name(state, key),
        reading: reading.into(),
        read_at_ms,
        told: false,
        never_confirmed: copy.is_some(),
        copy,
    })
    .into()
}

fn task_name(state: &State, key: &FileRecordKey) -> String {
    let recorded = || state.unconfirmed_copy(key).map(|copy| &copy.task_name);
    state.tasks().get(&key.task).map(|task| &task.name).or_else(recorded).cloned().unwrap_or_default()
}

fn unconfirmed_copy(state: &State, key: &FileRecordKey) -> v1::UnconfirmedCopy {
    // Before format 6, and past the limit of records, a lost file is known only as long as its task.
    let of_task = || UnconfirmedCopy {
        secret_name: String::new(),
        hostname: state.removed().get(key.node.as_str()).map_or_else(|| key.node.to_string(), |it| it.name.clone()),
        task_name: task_name(state, key),
        holder: Holder::RemovedNode,
    };
    let copy = state.unconfirmed_copy(key).cloned().unwrap_or_else(of_task);
    let place = copy.place();
    let swarm = copy.swarm().map(super::swarm_copies::swarm_copy);
    let rendered_files = match copy.holder {
        Holder::RenderedFiles { paths } => paths,
        _ => String::new(),
    };
    v1::UnconfirmedCopy { hostname: copy.hostname, place, rendered_files, swarm }
}

pub(super) fn secret_name(state: &State, id: &SecretId) -> String {
    state.secrets().get(id).map(|secret| secret.name.to_string()).unwrap_or_default()
}

/// The number of the version that the reference names, or `None` if it names the secret.
pub(crate) fn version_named(secret: &Secret, reference: &str) -> Option<u32> {
    let names = |name: &str| name.eq_ignore_ascii_case(reference);
    if names(&secret.name) {
        return None;
    }
    secret.versions.values().find(|version| names(&version.name)).map(|version| version.number)
}
