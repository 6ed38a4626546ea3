//! Refuses to remove a secret if a credential in use would then be withdrawn, or one that may still work would be
//! forgotten. The state itself refuses the removal while a service has the secret.

use wardroom_state::State;
use wardroom_state::model::credential::{CredentialKey, Kind, Use};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::SharedValue;
use wardroom_state::validate::SOURCE_PREFIX;

use crate::context::Context;
use crate::sources::requests::source_name;
use crate::sources::{database_checks, equal_values, expiry, identities, uses, withdrawals};
use crate::wire::credentials::describe_use;
use crate::wire::error::Failure;

pub(crate) async fn check(context: &Context, id: &SecretId) -> Result<(), Failure> {
    let name = context.replica.read(|state| state.secret_name(id).to_owned());
    if let Some(source) = name.strip_prefix(SOURCE_PREFIX) {
        return check_no_password_expires(context, source).await;
    }
    if let Some((version, text)) = context.replica.read(|state| open_leak(state, id)) {
        return Err(Failure::precondition(format!(
            "{name} v{version} may still work: {text} Then an admin runs `wardroom secret write-off {name}@{version}`"
        )));
    }
    let credentials: Vec<CredentialKey> = context.replica.read(|state| {
        let was_delivered = state.file_records_of_secret(id).next().is_some();
        let working = state.credentials().filter(|(_, credential)| credential.must_keep_working());
        let keys = working.map(|(key, _)| key);
        keys.filter(|key| key.secret == *id || was_delivered).cloned().collect()
    });
    for key in credentials {
        if key.secret == *id && key.kind == Kind::Key {
            check_key_is_not_shared(context, &name, &key)?;
            continue;
        }
        if key.secret == *id {
            let shared = equal_values::find(context, id, key.version);
            if let Some(reason) = lasting_use(context, id, key.version, &shared).await {
                let text = describe_use(&reason, &name, key.version, key.kind).text;
                return Err(Failure::precondition(format!(
                    "removing {name} disables its account, but {text}; to disable it anyway, first run \
                     `wardroom secret revoke {name}`"
                )));
            }
            continue;
        }
        // Without this secret, nobody could tell that its rendered files have the other one's credential.
        for version in copies_of(context, &key, id) {
            if let Some(reason) = lasting_use(context, id, version, &[]).await {
                let text = describe_use(&reason, &name, version, key.kind).text;
                return Err(Failure::precondition(format!(
                    "{name} v{version} is also a credential of another secret, and {text}; once nothing uses it, an \
                     admin runs `wardroom secret write-off {name}@{version}`"
                )));
            }
        }
    }
    Ok(())
}

/// After `--rotate-off`, the leader needs the source once more, to remove the expiry of the secret's password.
async fn check_no_password_expires(context: &Context, source: &str) -> Result<(), Failure> {
    let find_expiring = |state: &State| {
        let mut roles = database_checks::roles(state).into_iter();
        let (id, _) = roles.find(|(id, from)| {
            source_name(from).eq_ignore_ascii_case(source) && !expiry::postponement_times(state, id).is_empty()
        })?;
        Some(state.secret_name(&id).to_owned())
    };
    withdrawals::wait_briefly_until(context, |state| find_expiring(state).is_none()).await;
    let Some(name) = context.replica.read(find_expiring) else { return Ok(()) };
    Err(Failure::precondition(format!(
        "source {source} is still needed to keep the password of {name} from expiring; check `wardroom source test \
         {source}`, or remove {name} if the database is gone"
    )))
}

/// The state refuses to forget a key that works, but it would suggest a revocation, because it cannot compare values.
fn check_key_is_not_shared(context: &Context, name: &str, key: &CredentialKey) -> Result<(), Failure> {
    let shared = equal_values::find(context, &key.secret, key.version);
    let mut others = shared.iter().filter(|shared| shared.other_secret != key.secret);
    let reason = context.replica.read(|state| {
        let has_hook = state.retire_hooks().contains_key(&key.secret);
        others.find_map(|shared| equal_values::as_use(state, shared, i64::MAX)).filter(|_| has_hook)
    });
    let Some(reason) = reason else { return Ok(()) };
    Err(Failure::precondition(format!(
        "the key of {name} must keep working, because {}; an admin first runs `wardroom secret update --retire-off \
         {name}`",
        describe_use(&reason, name, key.version, key.kind).text
    )))
}

/// A revoked or erased version whose account may still work on another server, and what to do about that.
fn open_leak(state: &State, id: &SecretId) -> Option<(u32, String)> {
    let is_erased = |version| {
        state.rotations_of(id).any(|rotation| rotation.from == Some(version) && state.erases_old(&rotation.id))
    };
    let mut leaked = state.credentials_of(id).filter(|(key, account)| account.is_revoked || is_erased(key.version));
    leaked.find_map(|(key, _)| Some((key.version, state.account_notes(key)?.unreached.first()?.clone())))
}

/// The versions of the secret `id` that have or had the value of a credential.
fn copies_of(context: &Context, key: &CredentialKey, id: &SecretId) -> Vec<u32> {
    let stored = context.replica.read(|state| state.version(&key.secret, key.version).cloned());
    let value = stored.and_then(|stored| identities::decrypt_version(context, &key.secret, &stored));
    value.map_or_default(|value| equal_values::versions_in(context, id, &value))
}

/// Finds a use of the version, or of an equal one in `shared`, that outlasts the secret's services.
async fn lasting_use(context: &Context, id: &SecretId, version: u32, shared: &[SharedValue]) -> Option<Use> {
    let find_use = |state: &State| {
        let mut holders = uses::holders_of_version(state, id, version, i64::MAX).into_iter();
        let holder = holders.find(|reason| {
            matches!(
                reason,
                Use::InMemory { .. } | Use::NodeDown { .. } | Use::LostCopy { .. } | Use::RenderedFile { .. }
            )
        });
        holder.or_else(|| shared.iter().find_map(|shared| equal_values::as_use(state, shared, i64::MAX)))
    };
    // The files of a service that was just removed may still exist, and their proofs may be on their way.
    withdrawals::wait_briefly_until(context, |state| {
        find_use(state).is_none()
            && !state.file_records_of_version(id, version).any(|(_, record)| record.erasure_pending)
    })
    .await;
    context.replica.read(find_use)
}
