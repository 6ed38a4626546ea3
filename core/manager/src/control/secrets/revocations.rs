//! Revokes and removes secrets. Both succeed only once the secret's credentials no longer work.

use wardroom_api::{MAY_FAIL, v1};
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::ids::SecretId;

use super::shared_values;
use crate::control::call::{Call, CallResult};
use crate::control::cluster::key_rotation::dek_rotation_started_by;
use crate::control::plan;
use crate::control::secrets::{check_may_change, find_whole_secret, source_checks};
use crate::sources::{accounts, identities, legacy, withdrawals};
use crate::wire::error::Failure;
use crate::{sources, wire};

/// The fields of a secret that a revocation needs, copied out of the state.
struct RevokedSecret {
    id: SecretId,
    /// The number of the version to revoke, or `None` to revoke all versions.
    version: Option<u32>,
    version_index: u64,
    /// A text such as `db v2 is revoked`. If disabling the secret's accounts or keys fails afterwards, the error
    /// includes this text, so that the user knows which part succeeded.
    success_note: String,
    /// The source path of the secret's database, if this request has to disable the accounts itself instead of leaving
    /// that to the leader. See [`legacy::database_with_untracked_accounts`].
    untracked_database: Option<String>,
    /// Whether the value is already revoked, so that the call only retries the withdrawal of its credentials.
    is_retry: bool,
}

impl RevokedSecret {
    /// Looks up the secret and the version that the request revokes. The version is given by number, or else by a name
    /// such as `db_v2`. Without either, all versions are revoked.
    ///
    /// Fails if that would revoke the credentials with which the managers currently log in to a source.
    fn read(state: &State, request: &v1::RevokeSecretRequest) -> Result<Self, Failure> {
        let secret = state.find_secret(&request.reference)?;
        let version = match request.version {
            0 => wire::version_named(secret, &request.reference),
            number => Some(number),
        };
        source_checks::check_keeps_source_credentials(secret, version)?;
        let version_suffix = version.map_or_default(|number| format!(" v{number}"));
        Ok(Self {
            id: secret.id.clone(),
            version,
            version_index: secret.version_index,
            success_note: format!("{}{version_suffix} is revoked", secret.name),
            untracked_database: if version.is_none() {
                legacy::database_with_untracked_accounts(state, secret)
            } else {
                None
            },
            is_retry: plan::repeats_revocation(state, secret, version),
        })
    }
}

/// Revokes or shreds one version of a secret, or all versions.
///
/// Then waits until the secret's database accounts and keys are disabled, unless the client will track that itself
/// (`follows_credentials`).
pub(crate) async fn revoke(call: Call, request: v1::RevokeSecretRequest) -> CallResult<v1::RevokeSecretResponse> {
    check_may_change(&call, &request.reference)?;
    let RevokedSecret { id: secret, version, version_index, success_note, untracked_database, is_retry } =
        call.replica.read(|state| RevokedSecret::read(state, &request))?;
    let shared = shared_values::find(&call, &secret, |number| version.is_none_or(|revoked| revoked == number));
    let effect = format!("stops working there too, so its programs{MAY_FAIL}at once");
    let warnings = shared_values::warnings(&call, &secret, &shared, &effect);
    let plan = call.make_plan(&request.plan_basis, |state, health| {
        let mut plan = plan::revocation(state, state.find_secret(secret.as_str())?, version, request.shred, health)?;
        for text in warnings {
            plan.add_check(v1::CheckLevel::Warn, text);
        }
        Ok(plan)
    })?;

    // If the user has confirmed a plan, the revocation must fail if the secret has changed since we read it.
    let expected = (!request.plan_basis.is_empty()).then_some(version_index);
    // First record the accounts and keys that have no record yet, because they cannot be identified without the values.
    let mut commands = match version {
        None => identities::track_before_revoke(&call, &secret),
        Some(_) => identities::track_stored_versions(&call, &secret),
    };
    commands.extend(shared_values::record_commands(&call, &secret, shared));
    if request.shred {
        commands.push(Command::ShredSecret { secret: secret.clone(), version, expected });
    } else if !is_retry {
        commands.push(Command::RevokeSecret { secret: secret.clone(), version, expected });
    }
    if is_retry && call.replica.read(identities::supports_credential_records) {
        commands.push(accounts::retry_withdrawal_command(&secret));
    }
    if request.plan_only {
        call.check_commands_on_copy(&plan, commands)?;
        return Ok(v1::RevokeSecretResponse { index: plan.proto.index, plan: Some(plan.proto), order: 0 });
    }

    let index = call.propose_all(commands).await?;
    let dek_order = if request.shred { dek_rotation_started_by(&call, index) } else { 0 };
    // The leader disables the accounts, unless the state's format is too old to record them.
    if let Some(from) = untracked_database {
        legacy::disable_untracked_accounts(&call, &from, &success_note).await?;
    } else if !request.follows_credentials {
        withdrawals::wait_until_withdrawn(&call, &secret, version, &success_note).await?;
    }
    Ok(v1::RevokeSecretResponse { plan: Some(plan.proto), index, order: dek_order })
}

/// The fields of a secret that a removal needs, copied out of the state.
struct RemovedSecret {
    id: SecretId,
    /// A text such as `db is removed`. If disabling the secret's accounts or keys fails afterwards, the error includes
    /// this text, so that the user knows which part succeeded.
    success_note: String,
    /// The path of the source that creates the secret's accounts or certificates, if there is one.
    source_path: Option<String>,
    /// The source path of the secret's database, if this request has to disable the accounts itself instead of leaving
    /// that to the leader. See [`legacy::database_with_untracked_accounts`].
    untracked_database: Option<String>,
}

/// Removes a secret, and waits until its database accounts are disabled and its keys are revoked at their provider.
pub(crate) async fn remove(call: Call, request: v1::RemoveSecretRequest) -> CallResult<v1::RemoveSecretResponse> {
    check_may_change(&call, &request.reference)?;
    let RemovedSecret { id: secret, success_note, source_path, untracked_database } = call.replica.read(|state| {
        let secret = find_whole_secret(state, &request.reference)?;
        source_checks::check_is_unused(state, secret)?;
        Ok::<_, Failure>(RemovedSecret {
            id: secret.id.clone(),
            success_note: format!("{} is removed", secret.name),
            source_path: sources::issuing_source_path(secret).map(str::to_owned),
            untracked_database: legacy::database_with_untracked_accounts(state, secret),
        })
    })?;
    if let Some(from) = &source_path {
        // Removing the secret disables its accounts. Refuse that if this cluster was restored from a backup and the
        // original may still be running, because programs there may still use the accounts.
        sources::check_may_change_credentials(&call, from)?;
    }
    sources::removal::check(&call, &secret).await?;

    // First record the accounts and keys that have no record yet, because they cannot be identified without the values.
    let mut commands = identities::track_before_revoke(&call, &secret);
    commands.extend(call.replica.read(|state| source_checks::give_up_accounts(state, &secret)));
    commands.push(Command::RemoveSecret { secret: secret.clone() });
    let index = call.propose_all(commands).await?;
    // The leader disables the accounts, unless the state's format is too old to record them.
    match untracked_database {
        Some(from) => legacy::disable_untracked_accounts(&call, &from, &success_note).await?,
        None => withdrawals::wait_until_withdrawn(&call, &secret, None, &success_note).await?,
    }
    Ok(v1::RemoveSecretResponse { id: secret.to_string(), index })
}
