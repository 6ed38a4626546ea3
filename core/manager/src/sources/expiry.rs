//! Keeps the passwords of a source with `--expire-accounts` from expiring while wardroom itself holds on to them. They
//! still expire if wardroom is down, or if rotations fail.

use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::credential::Kind;
use wardroom_state::model::ids::{SecretId, VersionId};
use wardroom_state::model::secret::ValueExpiry;

use crate::context::Context;
use crate::hooks::SourceOperation;
use crate::sources::accounts::previous_account;
use crate::sources::requests::SourcePath;
use crate::wire::error::Failure;

struct Postponement {
    at_ms: i64,
    version: VersionId,
    account: String,
    /// Determines the password's new lifetime. With 0, it no longer expires.
    max_age_ms: u64,
}

/// While the previous account is in use, it must keep working, and the current one cannot be replaced. After
/// `--rotate-off` or `--max-age 0`, nothing replaces the current one at all.
fn postponements(state: &State, id: &SecretId) -> Vec<Postponement> {
    let Some(secret) = state.secrets().get(id) else { return Vec::new() };
    let max_age_ms = if secret.schedule.is_some() { secret.max_age_ms } else { 0 };
    let previous = previous_account(state, id).filter(|(_, account)| !account.uses.is_empty());
    let current = secret.current.filter(|_| previous.is_some() || max_age_ms == 0);
    let previous = previous.filter(|(_, account)| account.must_keep_working()).map(|(key, _)| key.version);

    let postponement = |number| {
        let version = secret.versions.get(&number)?;
        let expires_at_ms = state.value_expiry(id, number)?.at_ms;
        let margin_ms = (max_age_ms / 2).min(expires_at_ms.abs_diff(version.created_at_ms) / 4);
        let at_ms = if max_age_ms == 0 { 0 } else { expires_at_ms.saturating_sub_unsigned(margin_ms) };
        let account = state.credential_of(id, number, Kind::Account)?.identity.accounts().pop()?.to_owned();
        Some(Postponement { at_ms, version: version.id.clone(), account, max_age_ms })
    };
    previous.into_iter().chain(current).filter_map(postponement).collect()
}

/// When [`postpone`] has work to do for the secret.
pub(super) fn postponement_times(state: &State, id: &SecretId) -> Vec<i64> {
    postponements(state, id).iter().map(|postponement| postponement.at_ms).collect()
}

/// Makes the postponements that are due, at the database and in the state.
pub(super) async fn postpone(context: &Context, id: &SecretId, from: &str) -> Result<(), Failure> {
    let now_ms = context.now_ms();
    let mut due = context.replica.read(|state| postponements(state, id));
    due.retain(|postponement| postponement.at_ms <= now_ms);
    for Postponement { version, account, max_age_ms, .. } in due {
        let source = SourcePath::resolve(context, from)?;
        let reply = source.request(context, SourceOperation::PostponeExpiry { account: &account, max_age_ms }).await?;
        let expiry = reply.value_expires_at_ms.map(|at_ms| ValueExpiry { at_ms, names: Vec::new() });
        context.proposer.propose_as_system(Command::SetValueExpiry { secret: id.clone(), version, expiry }).await?;
    }
    Ok(())
}
