//! Revokes and removes secrets. Both succeed only once the secret's credentials no longer work.

use wardroom_api::v1;
use wardroom_state::command::Command;
use wardroom_state::model::ids::SecretId;

use crate::control::call::{Call, CallResult};
use crate::control::cluster::key_rotation::order_at;
use crate::control::plan;
use crate::control::secrets::{check_may_change, source_checks, whole_secret};
use crate::sources::{accounts, identities, withdrawals};
use crate::wire::error::Failure;
use crate::{sources, wire};

/// What a revocation has read of its secret.
struct RevokedSecret {
    secret: SecretId,
    /// `None` stands for all versions.
    version: Option<u32>,
    expected: u64,
    /// For an error after the change.
    done: String,
    /// See [`accounts::without_record`].
    database: Option<String>,
    is_repeated: bool,
}

pub(crate) async fn revoke(call: Call, request: v1::RevokeSecretRequest) -> CallResult<v1::RevokeSecretResponse> {
    check_may_change(&call, &request.reference)?;
    let RevokedSecret { secret, version, expected, done, database, is_repeated } = call.replica.read(|state| {
        let secret = state.find_secret(&request.reference)?;
        let named = wire::version_named(secret, &request.reference);
        let version = (request.version != 0).then_some(request.version).or(named);
        source_checks::check_keeps_login(secret, version)?;
        let which = version.map(|number| format!(" v{number}")).unwrap_or_default();
        Ok::<_, Failure>(RevokedSecret {
            secret: secret.id.clone(),
            version,
            expected: secret.version_index,
            done: format!("{}{which} is revoked", secret.name),
            database: accounts::without_record(state, secret).filter(|_| version.is_none()),
            is_repeated: plan::repeats_revocation(state, secret, version),
        })
    })?;
    let plan = call.plan(&request.plan_basis, |state, health| {
        plan::revocation(state, state.find_secret(secret.as_str())?, version, request.shred, health)
    })?;
    let expected = (!request.plan_basis.is_empty()).then_some(expected);
    let mut commands = match version {
        None => identities::track_before_revoke(&call, &secret),
        Some(_) => identities::track_stored(&call, &secret),
    };
    if request.shred {
        commands.push(Command::ShredSecret { secret: secret.clone(), version, expected });
    } else if !is_repeated {
        commands.push(Command::RevokeSecret { secret: secret.clone(), version, expected });
    }
    if is_repeated && call.replica.read(identities::has_records) {
        commands.push(accounts::retry(&secret));
    }
    if request.plan_only {
        call.rehearse(&plan, commands)?;
        return Ok(v1::RevokeSecretResponse { index: plan.0.index, plan: Some(plan.0), order: 0 });
    }
    let index = call.propose_all(commands).await?;
    let order = if request.shred { order_at(&call, index) } else { 0 };
    if let Some(from) = database {
        accounts::close_without_record(&call, &from, &done).await?;
    } else if !request.follows_credentials {
        withdrawals::await_closed(&call, &secret, version, &done).await?;
    }
    Ok(v1::RevokeSecretResponse { plan: Some(plan.0), index, order })
}

pub(crate) async fn remove(call: Call, request: v1::RemoveSecretRequest) -> CallResult<v1::RemoveSecretResponse> {
    check_may_change(&call, &request.reference)?;
    let (secret, done, from, database) = call.replica.read(|state| {
        let found = whole_secret(state, &request.reference)?;
        source_checks::check_is_unused(state, found)?;
        let from = sources::logins(found).map(str::to_owned);
        let done = format!("{} is removed", found.name);
        Ok::<_, Failure>((found.id.clone(), done, from, accounts::without_record(state, found)))
    })?;
    if let Some(from) = &from {
        // The old cluster may still have the secret, and its programs the accounts.
        sources::check_may_change(&call, from)?;
    }
    let mut commands = identities::track_before_revoke(&call, &secret);
    commands.push(Command::RemoveSecret { secret: secret.clone() });
    let index = call.propose_all(commands).await?;
    match database {
        Some(from) => accounts::close_without_record(&call, &from, &done).await?,
        None => withdrawals::await_closed(&call, &secret, None, &done).await?,
    }
    Ok(v1::RemoveSecretResponse { id: secret.to_string(), index })
}
