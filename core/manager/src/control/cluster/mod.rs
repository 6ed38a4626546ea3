//! Handles the calls about the cluster as a whole.
//!
//! This file changes the cluster's settings, and rotates its root certificate.

pub(crate) mod backups;
pub(crate) mod key_rotation;
pub(crate) mod unlock_key;

use futures_util::future::join_all;
use wardroom_api::v1;
use wardroom_ca::Root;
use wardroom_state::command::{Command, RotateRoot, TeamChange, UpdateCluster};
use wardroom_state::model::node::Role;
use wardroom_state::model::rotation::RotationCause;
use wardroom_state::model::secret::Secret;
use wardroom_state::validate;

use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::issuer::{Issuer, cluster};
use crate::control::nodes::join_tokens;
use crate::control::{plan, teams};
use crate::sources::{self, accounts, scheduled_rotations};
use crate::wire;
use crate::wire::error::Failure;

/// Operators without the role admin may only create and remove networks, which their services need.
fn check_may_update(call: &Call, request: &v1::UpdateClusterRequest) -> Result<(), Failure> {
    let networks = v1::UpdateClusterRequest {
        network_add: request.network_add.clone(),
        network_rm: request.network_rm.clone(),
        plan_only: request.plan_only,
        plan_basis: request.plan_basis.clone(),
        ..Default::default()
    };
    let changes_networks = !request.network_add.is_empty() || !request.network_rm.is_empty();
    if changes_networks && *request == networks {
        return Ok(());
    }
    call.check_admin("change the settings of the cluster")
}

pub(super) async fn update(call: Call, request: v1::UpdateClusterRequest) -> CallResult<v1::UpdateClusterResponse> {
    check_may_update(&call, &request)?;
    if request.group_admins.is_some() {
        teams::check_format(&call)?;
    }
    // Check the values first, so that no proposal is made that the state would refuse.
    request.certificate_lifetime_ms.map_or(Ok(()), validate::certificate_lifetime)?;
    request.heartbeat_ms.map_or(Ok(()), validate::heartbeat)?;
    request.snapshot_every.map_or(Ok(()), validate::snapshot_every)?;
    for network in &request.network_add {
        let others = call.replica.read(|state| state.networks().len());
        validate::new_network(&network.name, &wire::network_settings(network.clone()), others)?;
        if let Some(mistake) = network.network.iter().flat_map(wardroom_api::spec::mistakes::of_network).next() {
            return Err(Failure::invalid(mistake.to_string()));
        }
    }
    let lock = key_rotation::AutolockSettings::of(&call)?;
    let plan = call.plan(&request.plan_basis, |state, health| plan::cluster_update(state, &request, health))?;
    // The autolock command comes first, because it is bound to the cluster's version, which every other command
    // changes.
    let plan_only = request.plan_only;
    let confirmed = !request.plan_basis.is_empty();
    let lock = request.autolock.map(|on| lock.turn(&call, on, confirmed));
    let is_confirming = request.old_cluster_gone && !plan_only && plan.0.runnable;
    let rotations = if is_confirming { replace_refused_accounts(&call).await? } else { Vec::new() };
    let commands = lock.into_iter().chain(settings(&request)).chain(policies(request)).chain(rotations);
    let index = call.carry_out(&plan, plan_only, commands.collect()).await?;
    Ok(v1::UpdateClusterResponse { index, plan: Some(plan.0) })
}

/// Rotates the restored database secrets that no longer work, in the change that confirms the restore. Otherwise a sync
/// would first push them into services that work.
async fn replace_refused_accounts(call: &Call) -> Result<Vec<Command>, Failure> {
    let secrets: Vec<Secret> = call.replica.read(|state| {
        let held = state.scheduled_secrets().filter(|_| state.outside_held_since_ms().is_some());
        held.filter(|secret| sources::database_of(state, secret).is_some()).cloned().collect()
    });
    let replies = join_all(secrets.iter().map(|secret| accounts::replace_if_refused(call, secret))).await;
    let mut commands = Vec::new();
    for (secret, reply) in secrets.iter().zip(replies) {
        let name = &secret.name;
        let reply = reply.map_err(|failure| {
            Failure::precondition(format!(
                "cannot make sure that the restored {name} works: {failure}; fix that and confirm again, or run \
                 `wardroom secret update --rotate-off {name}` first"
            ))
        })?;
        if let Some(reply) = reply {
            commands.extend(scheduled_rotations::rotation(call, secret, &reply, RotationCause::Operator));
        }
    }
    Ok(commands)
}

/// The changes that have commands of their own.
fn policies(request: v1::UpdateClusterRequest) -> impl Iterator<Item = Command> {
    let env = request.refuse_env.map(|refuse_env| Command::SetPolicy { refuse_env });
    let operators = request.operators_on_managers.map(|allowed| Command::AllowOperatorsOnManagers { allowed });
    let runners = request.refuse_runners.map(|refuse| Command::AllowRunners { allowed: !refuse });
    let group = request.group_admins.map(|allowed| Command::Team(TeamChange::AllowGroupAdmins { allowed }));
    let gone = request.old_cluster_gone.then_some(Command::ConfirmOldClusterGone);
    let removed = request.network_rm.into_iter().map(|name| Command::RemoveNetwork { name });
    let created = request.network_add.into_iter().map(|network| Command::CreateNetwork {
        name: network.name.clone(),
        settings: wire::network_settings(network),
    });
    env.into_iter().chain(operators).chain(runners).chain(group).chain(gone).chain(removed).chain(created)
}

/// Returns `None` if none of these settings is to change.
fn settings(request: &v1::UpdateClusterRequest) -> Option<Command> {
    let new = UpdateCluster {
        certificate_lifetime_ms: request.certificate_lifetime_ms,
        heartbeat_ms: request.heartbeat_ms,
        task_history: request.task_history,
        snapshot_every: request.snapshot_every,
    };
    (new != UpdateCluster::default()).then_some(Command::UpdateCluster(new))
}

/// Replaces the root certificate. The old root cross-signs the new one. So nodes that trust only one of them accept
/// certificates of both, until every certificate is issued by the new root.
pub(super) async fn rotate_root(call: Call, request: v1::RotateRootRequest) -> CallResult<v1::RotateRootResponse> {
    request.certificate_lifetime_ms.map_or(Ok(()), validate::certificate_lifetime)?;
    let now_ms = call.clock.now_ms();
    let plan = call.plan(&request.plan_basis, |state, health| plan::root_rotation(state, now_ms, health))?;
    let changed = request.certificate_lifetime_ms.filter(|lifetime_ms| {
        let cluster = cluster(&call);
        cluster.is_ok_and(|cluster| cluster.certificate_lifetime_ms != *lifetime_ms)
    });
    let life = changed.map(|lifetime_ms| {
        Command::UpdateCluster(UpdateCluster { certificate_lifetime_ms: Some(lifetime_ms), ..UpdateCluster::default() })
    });
    // The rotation comes first, because it is bound to the cluster's version, which every other command changes.
    let (root, rotation) = next_root(&call)?;
    let commands = std::iter::once(rotation).chain(life).collect();
    let index = call.carry_out(&plan, request.plan_only, commands).await?;
    if request.plan_only {
        return Ok(v1::RotateRootResponse { index, plan: Some(plan.0), ..Default::default() });
    }
    Ok(v1::RotateRootResponse {
        plan: Some(plan.0),
        fingerprint: root.fingerprint().to_owned(),
        root_certificate: root.certificate_pem().to_owned(),
        index,
    })
}

/// Creates a new root, with the old root's signature and with join tokens that name the new root.
fn next_root(context: &Context) -> Result<(Root, Command), Failure> {
    let issuer = Issuer::of(context)?;
    let cluster = &issuer.cluster;
    let failed = |error: wardroom_ca::IssueError| Failure::precondition(error.to_string());
    let root = Root::create(cluster.id.as_str(), &*context.clock, &*context.random).map_err(failed)?;
    let cross_signed = issuer.root.cross_sign(&root).map_err(failed)?;
    let master_key = context.keyring.master_key();
    let token = |role| join_tokens::make(context, cluster, root.certificate_der(), role).1;
    let command = Command::RotateRoot(RotateRoot {
        root_certificate: root.certificate_pem().to_owned(),
        root_fingerprint: root.fingerprint().to_owned(),
        root_key_id: root.key_id().to_owned(),
        root_not_after_ms: root.facts().not_after_ms,
        encrypted_root_key: master_key.encrypt_root_key(&*context.random, cluster.id.as_str(), root.key_der()),
        cross_signed,
        worker_token: token(Role::Worker),
        manager_token: token(Role::Manager),
        // Two rotations at once would create a root without a signature of the one before it.
        expected: Some(cluster.version_index),
    });
    Ok((root, command))
}
