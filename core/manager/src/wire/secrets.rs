//! Converts secrets, rotations and holdings for clients, never a value.

use wardroom_api::v1;
use wardroom_keys::hex;
use wardroom_state::State;
use wardroom_state::holding::{Holding, HoldingKey, HoldingState, Reading};
use wardroom_state::ids::SecretId;
use wardroom_state::rotation::Rotation;
use wardroom_state::secret::{Schedule, Secret, Template, Version};

use super::enums::SameNames;
use crate::wire::value_origin::ValueOrigin;

pub(crate) fn secret(secret: &Secret) -> v1::Object {
    copied!(secret => v1::Secret [
        labels max_age_ms keep_versions created_at_ms updated_at_ms version_index lease_ms keep_ms
    ] {
        id: secret.id.as_str().to_owned(),
        name: secret.name.as_str().to_owned(),
        current: secret.current.unwrap_or(0),
        versions: secret.versions.values().map(version).collect(),
        template_driver: template_driver(secret.template).to_owned(),
        schedule: secret.schedule.as_deref().map(schedule),
        schedule_error: secret.schedule_failure.as_deref().map(|(_, reason)| reason.clone()).unwrap_or_default(),
        schedule_error_at_ms: secret.schedule_failure.as_deref().map_or(0, |(at_ms, _)| *at_ms),
    })
    .into()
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

fn version(version: &Version) -> v1::Version {
    copied!(version => v1::Version [number size created_at_ms state_since_ms] {
        id: version.id.as_str().to_owned(),
        name: version.name.as_str().to_owned(),
        created_by: version.created_by.as_str().to_owned(),
        state: version.state.wire().into(),
        generated: ValueOrigin::of_version(&version.id) == ValueOrigin::Generated,
        key_check: version.sealed.as_ref().map(|sealed| hex(&sealed.key_check)).unwrap_or_default(),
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
                proven: progress.proven,
                settled: progress.settled,
            })
            .collect(),
        cause: rotation.cause.wire().into(),
    })
    .into()
}

pub(crate) fn holding(state: &State, key: &HoldingKey, holding: &Holding) -> v1::Object {
    let held = match holding.state {
        HoldingState::Pending => v1::HoldingState::Pending,
        HoldingState::Present => v1::HoldingState::Present,
        HoldingState::Erased => v1::HoldingState::Erased,
        // The erasure will never be confirmed, so the file may still exist.
        HoldingState::Failed | HoldingState::Unconfirmed => v1::HoldingState::Failed,
    };
    let (reading, read_at_ms) = match state.reading(key) {
        None => (v1::Reading::Unknown, 0),
        Some(Reading::Watched) => (v1::Reading::Watched, 0),
        Some(Reading::Read(at_ms)) => (v1::Reading::Read, at_ms),
    };
    copied!(holding => v1::Holding [since_ms proven message owed] {
        node_id: key.node.to_string(),
        task_id: key.task.to_string(),
        secret_id: key.secret.to_string(),
        secret_name: secret_name(state, &key.secret),
        version: key.version,
        target: key.target.clone(),
        state: held.into(),
        task_name: state.tasks().get(&key.task).map(|task| task.name.clone()).unwrap_or_default(),
        reading: reading.into(),
        read_at_ms,
        told: false,
        never_confirmed: holding.state == HoldingState::Unconfirmed,
    })
    .into()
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
