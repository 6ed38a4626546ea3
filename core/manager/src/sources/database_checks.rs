//! Asks each database again whether its accounts are as wardroom has left them. A restore or a failover can bring a
//! leaked password back. That is only reported, because an admin may have enabled the account on purpose.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use wardroom_state::command::CredentialChange;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::credential::{Credential, DatabaseCheck, Identity, Kind, Stage, is_same_role};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::Version;
use wardroom_state::validate::SOURCE_PREFIX;
use wardroom_state::{Feature, State};

use crate::context::Context;
use crate::hooks::SourceOperation;
use crate::replica::next_change;
use crate::sources::requests::{SourcePath, source_name};
use crate::sources::{expiry, identities, withdrawals};
use crate::wire;
use crate::wire::error::Failure;
use crate::worklist::{earliest, time_until};

const INTERVAL_MS: i64 = 300_000;
/// The least time between two rounds. It is also enough for a rotation to store the account that it has just enabled.
const PAUSE: Duration = Duration::from_secs(1);
const CONCURRENT_CHECKS: usize = 4;

/// Checks each secret with database accounts at an interval, after a rotation, and after a change of its source. Runs
/// while this manager leads.
pub(super) async fn keep_checking(context: &Context) {
    let mut applied = context.replica.subscribe();
    // For each secret, what its last check was based on, and when the next check is due.
    let mut schedule: BTreeMap<SecretId, (_, i64)> = BTreeMap::new();
    loop {
        let now_ms = context.now_ms();
        let mut due = Vec::new();
        context.replica.read(|state| {
            let roles = roles(state);
            schedule.retain(|id, _| roles.contains_key(id));
            for (id, from) in roles {
                let Some(secret) = state.secrets().get(&id) else { continue };
                let source = state.find_secret(&format!("{SOURCE_PREFIX}{}", source_name(&from)));
                let postponement_times = expiry::postponement_times(state, &id);
                let postpone_ms = postponement_times.iter().copied().filter(|at_ms| *at_ms > now_ms).min();
                // Any change may have fixed a known problem.
                let inputs = (
                    secret.current,
                    source.ok().and_then(|source| source.current),
                    postponement_times,
                    state.database_check(&id).map(|_| secret.version_index),
                );
                if schedule.get(&id).is_none_or(|(checked, due_ms)| *checked != inputs || *due_ms <= now_ms) {
                    let next_ms = earliest(postpone_ms, Some(now_ms + INTERVAL_MS)).unwrap_or(now_ms);
                    schedule.insert(id.clone(), (inputs, next_ms));
                    due.push((id, from));
                }
            }
        });
        stream::iter(due)
            .for_each_concurrent(CONCURRENT_CHECKS, |(id, from)| async move {
                let postponed = expiry::postpone(context, &id, &from).await;
                if let Err(error) = postponed.and(check(context, &id, &from, None).await) {
                    tracing::warn!(from, %error, "cannot check the accounts of a database");
                }
            })
            .await;

        let change = next_change(&mut applied, |applied| {
            applied.touches(|key| matches!(key, ObjectKey::Secret(_) | ObjectKey::Cluster))
        });
        match schedule.values().map(|(_, due_ms)| *due_ms).min() {
            Some(due_ms) => _ = tokio::time::timeout(time_until(due_ms, context.now_ms()), change).await,
            None => _ = change.await,
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The `SOURCE:ROLE` of each secret's newest account. After a restore, the old cluster may be changing the accounts.
pub(super) fn roles(state: &State) -> BTreeMap<SecretId, String> {
    if !state.supports(Feature::DATABASE_CHECKS) || state.outside_held_since_ms().is_some() {
        return BTreeMap::new();
    }
    let accounts =
        state.credentials().filter_map(|(key, credential)| Some((&key.secret, credential.identity.source_path()?)));
    accounts.collect::<BTreeMap<_, _>>().into_iter().map(|(id, from)| (id.clone(), from.to_owned())).collect()
}

/// Checks the secrets of a role, or of a whole source, for `source test`. Fails with the first problem.
pub(crate) async fn test(context: &Context, tested: &str) -> Result<(), Failure> {
    for (id, from) in context.replica.read(roles) {
        if !is_same_role(&from, tested) && !source_name(&from).eq_ignore_ascii_case(tested) {
            continue;
        }
        let check = check(context, &id, &from, None).await?;
        let found = context.replica.read(|state| {
            state.secrets().get(&id).map(|secret| wire::credentials::database_check_to_proto(state, secret, &check))
        });
        let found = found.unwrap_or_default();
        if !found.reverted.is_empty() {
            return Err(Failure::precondition(format!("{}; next step: `{}`", found.reverted, found.fix)));
        }
        if !found.expiry.is_empty() {
            return Err(Failure::precondition(found.expiry));
        }
    }
    Ok(())
}

/// Compares the secret's accounts with the database, and records the result if it has changed. `withdrawn` are
/// accounts whose withdrawal has just finished, but is not recorded yet.
pub(super) async fn check(
    context: &Context,
    id: &SecretId,
    from: &str,
    withdrawn: Option<&Identity>,
) -> Result<DatabaseCheck, Failure> {
    let Some(expected) = context.replica.read(|state| Some(state.secrets().get(id)?.version_index)) else {
        return Ok(DatabaseCheck::default());
    };
    let recorded = context.replica.read(|state| state.database_check(id).cloned()).unwrap_or_default();
    let mut check = compare(context, id, from, &recorded).await?;
    if !check.enabled_again.is_subset(&recorded.enabled_again) {
        tokio::time::sleep(PAUSE).await;
        check = compare(context, id, from, &recorded).await?;
    }
    // An account is not tested while it is being withdrawn, but a revived password may still have sessions there.
    let is_unfinished = |account: &Credential| {
        account.identity.kind() == Kind::Account
            && account.stage == Stage::Unused
            && !withdrawn.is_some_and(|done| done.covers(&account.identity))
    };
    if context.replica.read(|state| state.credentials_of(id).any(|(_, account)| is_unfinished(account))) {
        check.refused_version = check.refused_version.or(recorded.refused_version);
        check.enabled_again.extend(recorded.enabled_again.iter().cloned());
    }
    if check != recorded {
        withdrawals::record(
            context,
            CredentialChange::NoteCheck { secret: id.clone(), check: check.clone(), expected },
        )
        .await;
    }
    Ok(check)
}

async fn compare(
    context: &Context,
    id: &SecretId,
    from: &str,
    recorded: &DatabaseCheck,
) -> Result<DatabaseCheck, Failure> {
    // Once its source is removed, a database is no longer ours to check.
    let Ok(source) = SourcePath::resolve(context, from) else { return Ok(DatabaseCheck::default()) };
    let found = source.request(context, SourceOperation::Inspect).await?.inspection;
    let mut refused_version = None;
    for version in context.replica.read(|state| valid_passwords(state, id, context.time.now_ms(state))) {
        let Some(value) = identities::decrypt_version(context, id, &version) else { continue };
        let is_refused =
            match SourcePath::resolve(context, from)?.request(context, SourceOperation::TestLogin(value)).await {
                Ok(reply) => reply.is_login_refused,
                // The programs may have used up the account's connections.
                Err(_) => recorded.refused_version == Some(version.number),
            };
        // The leader may have begun to disable the account meanwhile.
        if is_refused && context.replica.read(|state| must_work(state, id, version.number)) {
            refused_version = Some(version.number);
        }
    }
    let mut enabled = found.enabled_accounts;
    context.replica.read(|state| enabled.retain(|account| should_be_disabled(state, from, account)));
    Ok(DatabaseCheck {
        enabled_again: enabled.into_iter().collect(),
        refused_version,
        role_login: found.role_login,
        expiry: found.expiry,
    })
}

/// The versions whose passwords the database should accept, each password once, and the current one first. If it
/// refuses one, that account may have an earlier password again.
fn valid_passwords(state: &State, id: &SecretId, now_ms: i64) -> Vec<Version> {
    let Some(secret) = state.secrets().get(id) else { return Vec::new() };
    let mut versions: Vec<Version> = Vec::new();
    for version in secret.versions.values().rev().filter(|version| must_work(state, id, version.number)) {
        let has_expired = state.value_expiry(id, version.number).is_some_and(|expiry| expiry.at_ms <= now_ms);
        if !has_expired && versions.iter().all(|newer| newer.fingerprint != version.fingerprint) {
            versions.push(version.clone());
        }
    }
    versions.sort_by_key(|version| Some(version.number) != secret.current);
    versions
}

fn must_work(state: &State, id: &SecretId, version: u32) -> bool {
    state
        .credential_of(id, version, Kind::Account)
        .is_some_and(|account| account.stage == Stage::InUse && account.must_keep_working())
}

/// Whether wardroom has disabled the account, and no secret has been given it since.
fn should_be_disabled(state: &State, from: &str, account: &str) -> bool {
    let credentials =
        state.credentials().map(|(_, credential)| credential).filter(|Credential { identity, .. }| {
            identity.accounts().contains(&account)
                && identity.source_path().is_some_and(|path| is_same_role(path, from))
        });
    let latest = credentials.max_by_key(|credential| (credential.works(), credential.since_ms));
    latest.is_some_and(|credential| matches!(credential.stage, Stage::Disabled | Stage::Closed))
}
