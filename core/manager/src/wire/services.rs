//! Converts services and tasks for clients.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::service::{Grant, Mode, RevokedGrant, Service, ServiceSpec};
use wardroom_state::model::task::{SecretFile, Task};

use super::enums::{SameNames, on_change_to_proto};
use super::run_spec;
use super::secrets::secret_name;

pub(crate) fn service_to_proto(state: &State, service: &Service) -> v1::Object {
    copy_fields!(service => v1::Service [created_at_ms updated_at_ms version_index generation] {
        id: service.id.to_string(),
        hidden: false,
        spec: Some(spec_to_proto(state, &service.spec)),
        previous_spec: service.previous.as_ref().map(|previous| spec_to_proto(state, previous)),
        update_status: service.update_status.as_ref().map(run_spec::update_status_to_proto),
        revoked_grants: state.revoked_grants(&service.id).map(revoked_grant_to_proto).collect(),
        awaited_target: state.awaited_revoked_target(service).unwrap_or_default().to_owned(),
    })
    .into()
}

fn revoked_grant_to_proto((target, &RevokedGrant { uid, gid, mode, .. }): (&String, &RevokedGrant)) -> v1::Grant {
    v1::Grant { target: target.clone(), uid, gid, mode, ..v1::Grant::default() }
}

pub(crate) fn spec_to_proto(state: &State, spec: &ServiceSpec) -> v1::ServiceSpec {
    let (global, replicas) = match spec.mode {
        Mode::Replicated(replicas) => (false, replicas),
        Mode::Global => (true, 0),
    };
    copy_fields!(spec => v1::ServiceSpec [name labels max_per_node one_off] {
        global,
        replicas,
        grants: spec.grants.iter().map(|grant| grant_to_proto(state, grant)).collect(),
        constraints: spec.constraints.iter().map(ToString::to_string).collect(),
        run: Some(run_spec::run_spec_for_clients(&spec.run)),
        restart: Some(run_spec::restart_policy_to_proto(&spec.restart)),
        update: Some(run_spec::roll_settings_to_proto(&spec.update)),
        rollback: Some(run_spec::roll_settings_to_proto(&spec.rollback)),
    })
}

fn grant_to_proto(state: &State, grant: &Grant) -> v1::Grant {
    let (on_change, signal) = on_change_to_proto(&grant.on_change);
    copy_fields!(grant => v1::Grant [target uid gid mode] {
        secret_id: grant.secret.to_string(),
        secret_name: secret_name(state, &grant.secret),
        pinned: grant.pinned.unwrap_or(0),
        on_change: on_change.into(),
        signal,
    })
}

pub(crate) fn task_to_proto(state: &State, task: &Task) -> v1::Object {
    let run = state.services().get(&task.service).and_then(|service| service.run_spec_of(task.generation));
    copy_fields!(task => v1::Task [name slot created_at_ms version_index generation] {
        id: task.id.to_string(),
        hidden: false,
        service_id: task.service.to_string(),
        node_id: task.node.as_ref().map_or_default(ToString::to_string),
        desired: task.desired.to_proto().into(),
        state: task.status.state.to_proto().into(),
        message: task.status.message.clone(),
        error: task.status.error.clone(),
        exit_code: task.status.exit_code,
        pid: task.status.pid,
        secrets_dir: task.status.secrets_dir.clone(),
        files: task.files.iter().map(|file| secret_file_to_proto(state, file)).collect(),
        state_since_ms: task.status.since_ms,
        health: task.status.health.clone(),
        image: run.map_or_default(|run| run.image.clone()),
    })
    .into()
}

pub(crate) fn secret_file_to_proto(state: &State, file: &SecretFile) -> v1::SecretFile {
    let (on_change, signal) = on_change_to_proto(&file.on_change);
    copy_fields!(file => v1::SecretFile [version target uid gid mode] {
        secret_id: file.secret.to_string(),
        secret_name: secret_name(state, &file.secret),
        version_id: file.version_id.to_string(),
        on_change: on_change.into(),
        signal,
    })
}
