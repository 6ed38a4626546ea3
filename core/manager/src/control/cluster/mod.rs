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
use crate::control::issuer::{Issuer, read_cluster};
use crate::control::nodes::join_tokens;
use crate::control::plan;
use crate::sources::{self, accounts, scheduled_rotations};
use crate::wire;
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

/// Requires the admin role, unless the request only creates or removes networks. Operators may do that, because their
/// services need networks.
fn check_may_update(call: &Call, request: &v1::UpdateClusterRequest) -> Result<(), Failure> {
    let networks_only = v1::UpdateClusterRequest {
        network_add: request.network_add.clone(),
        network_rm: request.network_rm.clone(),
        plan_only: request.plan_only,
        plan_basis: request.plan_basis.clone(),
        ..Default::default()
    };
    let changes_networks = !request.network_add.is_empty() || !request.network_rm.is_empty();
    if changes_networks && *request == networks_only {
        return Ok(());
    }
    call.check_admin("change the settings of the cluster")
}

pub(super) async fn update(call: Call, request: v1::UpdateClusterRequest) -> CallResult<v1::UpdateClusterResponse> {
    check_may_update(&call, &request)?;
    if request.group_admins.is_some() {
        call.require(NeedsUpgrade::Teams)?;
    }
    validate_update(&call, &request)?;
    let autolock_settings = key_rotation::AutolockSettings::read(&call)?;
    let plan = call.make_plan(&request.plan_basis, |state, health| plan::cluster_update(state, &request, health))?;
    let plan_only = request.plan_only;

    // The autolock command must come first. It may check that the cluster object still has the version that we read,
    // and the other commands change that version.
    let mut commands = Vec::new();
    if let Some(autolock) = request.autolock {
        let is_confirmed = !request.plan_basis.is_empty();
        commands.push(autolock_settings.switch_command(&call, autolock, is_confirmed));
    }
    let confirms_restore = request.old_cluster_gone && !plan_only && plan.proto.runnable;
    let rotations = if confirms_restore { rotations_of_outdated_passwords(&call).await? } else { Vec::new() };
    commands.extend(settings_commands(request));
    commands.extend(rotations);

    let index = call.carry_out(&plan, plan_only, commands).await?;
    Ok(v1::UpdateClusterResponse { index, plan: Some(plan.proto) })
}

/// Checks the values in the request, so that nothing is proposed that the state would refuse.
fn validate_update(call: &Call, request: &v1::UpdateClusterRequest) -> Result<(), Failure> {
    if let Some(lifetime_ms) = request.certificate_lifetime_ms {
        validate::certificate_lifetime(lifetime_ms)?;
    }
    if let Some(heartbeat_ms) = request.heartbeat_ms {
        validate::heartbeat(heartbeat_ms)?;
    }
    if let Some(snapshot_every) = request.snapshot_every {
        validate::snapshot_every(snapshot_every)?;
    }
    for network in &request.network_add {
        let network_count = call.replica.read(|state| state.networks().len());
        validate::new_network(&network.name, &wire::encode_network_settings(network.clone()), network_count)?;
        if let Some(settings) = &network.network
            && let Some(mistake) = wardroom_api::spec::mistakes::find_in_network(settings).into_iter().next()
        {
            return Err(Failure::invalid(mistake.to_string()));
        }
    }
    Ok(())
}

/// After a restore from a backup, some database passwords may be outdated. This returns commands that rotate each
/// secret whose password the database no longer accepts.
///
/// The commands must be part of the same change that confirms the restore. Otherwise syncing would resume first, and
/// push the outdated passwords into services that still work.
async fn rotations_of_outdated_passwords(call: &Call) -> Result<Vec<Command>, Failure> {
    let secrets: Vec<Secret> = call.replica.read(|state| {
        let awaits_confirmation = state.outside_held_since_ms().is_some();
        if !awaits_confirmation {
            return Vec::new();
        }
        state.scheduled_secrets().filter(|secret| sources::database_path(state, secret).is_some()).cloned().collect()
    });

    let replies = join_all(secrets.iter().map(|secret| accounts::replace_if_refused(call, secret))).await;
    let mut commands = Vec::new();
    for (secret, reply) in secrets.iter().zip(replies) {
        let name = &secret.name;
        let replacement = reply.map_err(|failure| {
            Failure::precondition(format!(
                "cannot make sure that the restored {name} works: {failure}; fix that and confirm again, or run \
                 `wardroom secret update --rotate-off {name}` first"
            ))
        })?;
        if let Some(replacement) = replacement {
            commands.extend(scheduled_rotations::rotation_commands(
                call,
                secret,
                &replacement,
                RotationCause::Operator,
            ));
        }
    }
    Ok(commands)
}

/// Returns the commands for all requested changes except autolock.
fn settings_commands(request: v1::UpdateClusterRequest) -> Vec<Command> {
    let mut commands = Vec::new();
    let update = UpdateCluster {
        certificate_lifetime_ms: request.certificate_lifetime_ms,
        heartbeat_ms: request.heartbeat_ms,
        task_history: request.task_history,
        snapshot_every: request.snapshot_every,
    };
    if update != UpdateCluster::default() {
        commands.push(Command::UpdateCluster(update));
    }
    if let Some(refuse_env) = request.refuse_env {
        commands.push(Command::SetPolicy { refuse_env });
    }
    if let Some(allowed) = request.operators_on_managers {
        commands.push(Command::AllowOperatorsOnManagers { allowed });
    }
    if let Some(refuse) = request.refuse_runners {
        commands.push(Command::AllowRunners { allowed: !refuse });
    }
    if let Some(allowed) = request.group_admins {
        commands.push(Command::Team(TeamChange::AllowGroupAdmins { allowed }));
    }
    if request.old_cluster_gone {
        commands.push(Command::ConfirmOldClusterGone);
    }
    for name in request.network_rm {
        commands.push(Command::RemoveNetwork { name });
    }
    for network in request.network_add {
        commands.push(Command::CreateNetwork {
            name: network.name.clone(),
            settings: wire::encode_network_settings(network),
        });
    }
    commands
}

/// Replaces the root certificate. The old root cross-signs the new one, so that nodes accept the certificates of both
/// roots until all certificates have been renewed.
pub(super) async fn rotate_root(call: Call, request: v1::RotateRootRequest) -> CallResult<v1::RotateRootResponse> {
    if let Some(lifetime_ms) = request.certificate_lifetime_ms {
        validate::certificate_lifetime(lifetime_ms)?;
    }
    let now_ms = call.clock.now_ms();
    let plan = call.make_plan(&request.plan_basis, |state, health| plan::root_rotation(state, now_ms, health))?;
    let changes_lifetime = match request.certificate_lifetime_ms {
        Some(lifetime_ms) => read_cluster(&call).is_ok_and(|cluster| cluster.certificate_lifetime_ms != lifetime_ms),
        None => false,
    };

    // The root rotation must come first. It checks that the cluster object still has the version that we read, and the
    // other command changes that version.
    let (root, rotation) = create_next_root(&call)?;
    let mut commands = vec![rotation];
    if changes_lifetime {
        let certificate_lifetime_ms = request.certificate_lifetime_ms;
        commands.push(Command::UpdateCluster(UpdateCluster { certificate_lifetime_ms, ..UpdateCluster::default() }));
    }

    let index = call.carry_out(&plan, request.plan_only, commands).await?;
    if request.plan_only {
        return Ok(v1::RotateRootResponse { index, plan: Some(plan.proto), ..Default::default() });
    }
    Ok(v1::RotateRootResponse {
        plan: Some(plan.proto),
        fingerprint: root.fingerprint().to_owned(),
        root_certificate: root.certificate_pem().to_owned(),
        index,
    })
}

/// Creates a new root, and the command that installs it together with the old root's signature and new join tokens.
fn create_next_root(context: &Context) -> Result<(Root, Command), Failure> {
    let issuer = Issuer::load(context)?;
    let cluster = &issuer.cluster;
    let root = Root::create(cluster.id.as_str(), &*context.clock, &*context.random)
        .map_err(|error| Failure::precondition(error.to_string()))?;
    let cross_signed = issuer.root.cross_sign(&root).map_err(|error| Failure::precondition(error.to_string()))?;
    let master_key = context.keyring.master_key();
    let command = Command::RotateRoot(RotateRoot {
        root_certificate: root.certificate_pem().to_owned(),
        root_fingerprint: root.fingerprint().to_owned(),
        root_key_id: root.key_id().to_owned(),
        root_not_after_ms: root.certificate_info().not_after_ms,
        encrypted_root_key: master_key.encrypt_root_key(&*context.random, cluster.id.as_str(), root.key_der()),
        cross_signed,
        worker_token: join_tokens::generate(context, cluster, root.certificate_der(), Role::Worker).stored,
        manager_token: join_tokens::generate(context, cluster, root.certificate_der(), Role::Manager).stored,
        // If two rotations run at once, this makes the second one fail. Its new root was cross-signed by a root that
        // the first rotation has already replaced.
        expected: Some(cluster.version_index),
    });
    Ok((root, command))
}
