//! Requests the next value of a secret from a source. A database role has two accounts that take turns, so its next
//! value has to wait until the previous account is disabled.

use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::credential::{Credential, CredentialKey, Kind, Use, is_same_role};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Schedule, Secret};
use wardroom_state::refusal::Refusal;
use wardroom_state::validate::SOURCE_PREFIX;
use wardroom_view::sources::ADDRESS_LABEL;

use crate::context::Context;
use crate::hooks::{SourceOperation, SourceReply};
use crate::sources::requests::{
    SourcePath, check_may_change_credentials, current_value, issues_certificates, issuing_source_path,
};
use crate::sources::{identities, uses, withdrawals};
use crate::wire;
use crate::wire::error::Failure;

/// Gets the next value for a secret from `from`, which has the form `SOURCE:PATH`.
///
/// A secret store is simply read. A source that creates values, such as a database, is asked for a new one. `secret` is
/// `None` for the first value of a new secret.
pub(crate) async fn next_value(
    context: &Context,
    from: &str,
    secret: Option<&SecretId>,
    max_age_ms: u64,
) -> Result<SourceReply, Failure> {
    let source = SourcePath::resolve(context, from)?;
    if !context.hooks.generates_values(&source.definition) {
        return source.request_and_record_status(context, SourceOperation::Read).await;
    }

    check_may_issue(context, &source, from, secret, max_age_ms)?;
    if let Some(id) = secret
        && let Some(problem) = context.replica.read(|state| why_previous_account_is_enabled(state, id))
    {
        // Test the connection first. If the database is unreachable, that is the real reason why the account is still
        // enabled, and the error has its own exit code.
        source.request_and_record_status(context, SourceOperation::Read).await?;
        return Err(Failure::precondition(problem));
    }

    let current = match secret {
        Some(id) => current_value(context, id)?,
        None => None,
    };
    // The source creates the value from this seed. Deriving it makes a repeated request produce the same password.
    let seed = match (secret, &current) {
        (Some(id), Some(current_value)) => derived_seed(context, id, current_value),
        _ => random_seed(context),
    };
    source.request_and_record_status(context, SourceOperation::Generate { current, entropy: &seed, max_age_ms }).await
}

/// Checks that a new secret could get its first value from `from`, without changing anything at the source.
pub(crate) async fn check_first_value(context: &Context, from: &str, max_age_ms: u64) -> Result<(), Failure> {
    let source = SourcePath::resolve(context, from)?;
    if context.hooks.generates_values(&source.definition) {
        check_may_issue(context, &source, from, None, max_age_ms)?;
    }
    // Do not record the result in the source's status. This is only a preview, and the operator may still be typing the
    // path.
    source.request(context, SourceOperation::Read).await?;
    Ok(())
}

/// Checks that a secret could get its next value from its external source, without changing anything there.
///
/// Returns warnings for the operator. There can be some only if the source creates values, as a database does.
pub(crate) async fn check_next_value(context: &Context, id: &SecretId) -> Result<Vec<String>, Failure> {
    let schedule = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let Schedule::Follow { from, .. } = secret.schedule.as_deref()? else { return None };
        Some((from.clone(), secret.max_age_ms))
    });
    let Some((from, max_age_ms)) = schedule else { return Ok(Vec::new()) };

    let source = SourcePath::resolve(context, &from)?;
    if !context.hooks.generates_values(&source.definition) {
        let value = source.request_and_record_status(context, SourceOperation::Read).await?.value;
        let key = identities::key_fingerprint(context, id, &value);
        context.replica.read(|state| state.check_key_not_retired(id, key))?;
        return Ok(Vec::new());
    }
    check_may_issue(context, &source, &from, Some(id), max_age_ms)?;
    // Reading tests the access to the source, and creates no value. Each line of the remark is a warning.
    let reply = source.request_and_record_status(context, SourceOperation::Read).await?;

    let mut warnings: Vec<String> = reply.remark.lines().map(str::to_owned).collect();
    context.replica.read(|state| {
        if has_failed_to_disable(state, id)
            && let Some(problem) = why_previous_account_is_enabled(state, id)
        {
            warnings.push(format!("{problem}; the rotation tries that again first, and is refused if it fails"));
        }
    });
    Ok(warnings)
}

/// Waits a few seconds for the database account of the secret's previous version to be disabled. Call it before an
/// operator's rotation, which needs that account for the next value.
///
/// The account is disabled shortly after its rotation has ended, so a script that rotates twice in a row would
/// otherwise be refused. If `retry_failed` is set and an earlier attempt has failed, the leader first tries again.
pub(crate) async fn wait_for_previous_account(context: &Context, name_or_id: &str, retry_failed: bool) {
    let Ok(id) = &context.replica.read(|state| state.find_secret(name_or_id).map(|secret| secret.id.clone())) else {
        return;
    };
    if retry_failed && context.replica.read(|state| has_failed_to_disable(state, id)) {
        withdrawals::record(context, CredentialChange::Retry { secret: id.clone() }).await;
    }
    withdrawals::wait_briefly_until(context, |state| !is_about_to_be_disabled(state, id)).await;
}

/// Whether the uses of the secret's previous database account, or its disabling, will be over within seconds.
fn is_about_to_be_disabled(state: &State, id: &SecretId) -> bool {
    let Some((key, account)) = previous_account(state, id) else { return false };
    let ends_by_itself =
        account.uses.iter().all(|reason| reason.is_transient() || matches!(reason, Use::TimeToGoBack { .. }));
    let is_needed = state.account_notes(key).is_some_and(|notes| notes.is_needed);
    state.running_rotation(id).is_none()
        && account.failure.is_none()
        && ends_by_itself
        && (is_needed || kept_for_rollback(state, id).is_none())
}

/// The secret's previous database account, if only `--retire-after` keeps it enabled.
pub(crate) fn kept_for_rollback(state: &State, id: &SecretId) -> Option<CredentialKey> {
    let (key, account) = previous_account(state, id)?;
    matches!(account.uses[..], [Use::TimeToGoBack { .. }]).then(|| key.clone())
}

/// Ends the time in which a rollback can return to an account, and waits a few seconds until it is disabled.
pub(crate) async fn free_for_next_rotation(context: &Context, key: &CredentialKey) {
    withdrawals::record(context, CredentialChange::NoteNeeded { key: key.clone() }).await;
    withdrawals::wait_briefly_until(context, |state| !is_about_to_be_disabled(state, &key.secret)).await;
}

/// Whether the last attempt to disable the database account of the secret's previous version has failed.
fn has_failed_to_disable(state: &State, id: &SecretId) -> bool {
    previous_account(state, id).is_some_and(|(_, account)| account.failure.is_some())
}

/// Finds the newest database account that belongs only to old versions of the secret, and can still log in.
pub(super) fn previous_account<'a>(state: &'a State, id: &SecretId) -> Option<(&'a CredentialKey, &'a Credential)> {
    state
        .old_credentials(id)
        .rfind(|(key, account)| key.kind == Kind::Account && account.works() && !is_current_account(state, id, account))
}

/// Whether a rollback has returned to this account.
fn is_current_account(state: &State, id: &SecretId, account: &Credential) -> bool {
    let current = state.secrets().get(id).and_then(|secret| state.credential_of(id, secret.current?, Kind::Account));
    current.is_some_and(|current| current.identity.covers(&account.identity))
}

/// Explains why the database account of the secret's previous version can still log in. Returns `None` if no old
/// account can.
fn why_previous_account_is_enabled(state: &State, id: &SecretId) -> Option<String> {
    let (_, credential) = previous_account(state, id)?;
    let accounts = credential.identity.issued_accounts().join(" and ");
    Some(match &credential.failure {
        Some(failure) => format!("the previous account {accounts} could not be disabled yet: {}", failure.error),
        None => format!("the previous account {accounts} is being disabled; try again in a few seconds"),
    })
}

/// Checks that the source may issue a new value now, without breaking credentials that are still in use. `from` is the
/// `SOURCE:PATH` of `source`, and `secret` is `None` for a secret that does not exist yet.
fn check_may_issue(
    context: &Context,
    source: &SourcePath<'_>,
    from: &str,
    secret: Option<&SecretId>,
    max_age_ms: u64,
) -> Result<(), Failure> {
    // Such a source is not polled, so the secret needs a maximum age to be rotated by. 0 means that it has none.
    if max_age_ms == 0 {
        return Err(Refusal::ScheduleWithoutAge.into());
    }
    check_may_change_credentials(context, source.source)?;

    context.replica.read(|state| {
        if issues_certificates(state, source.source) {
            // A new certificate leaves the earlier ones valid.
            return Ok(());
        }
        match secret.and_then(|id| state.secrets().get(id)) {
            Some(secret) => check_previous_accounts_are_unused(state, secret, context.time.now_ms(state)),
            None => check_role_is_free(state, from, None),
        }
    })
}

/// Checks that nothing may still use the database account of an old version of the secret. The next rotation gives that
/// account a new password, which would lock out any program that still logs in with the old one.
fn check_previous_accounts_are_unused(state: &State, secret: &Secret, now_ms: i64) -> Result<(), Failure> {
    for version in secret.versions.values().rev().filter(|version| Some(version.number) != secret.current) {
        let may_have_users = match state.credential_of(&secret.id, version.number, Kind::Account) {
            Some(account) => account.must_keep_working() && !is_current_account(state, &secret.id, account),
            // This version is not tracked as an account, so it is unknown whether it still works. Assume that it does
            // if it still has its value, or if the cluster's format is too old to track accounts.
            None => version.encrypted.is_some() || !identities::supports_credential_records(state),
        };
        if !may_have_users {
            continue;
        }

        // Of all the uses, report one that needs the operator's action in preference to one that ends by itself.
        let mut uses = uses::uses_of_version(state, secret, version.number, Kind::Account, now_ms);
        let recorded = state
            .credential_of(&secret.id, version.number, Kind::Account)
            .into_iter()
            .flat_map(|account| &account.uses);
        uses.extend(recorded.filter(|reason| uses::is_used_in_other_secret(state, reason, now_ms)).cloned());
        let Some(blocking_use) = uses.iter().min_by_key(|candidate| candidate.is_transient()) else { continue };
        let description = wire::credentials::describe_use(blocking_use, &secret.name, version.number, Kind::Account);
        let advice = if blocking_use.is_transient() { "try again in a few seconds, or see" } else { "next step:" };
        return Err(Failure::precondition(format!(
            "the previous credentials (v{}) are still in use: {}; {advice} `{}`",
            version.number, description.text, description.command
        )));
    }
    Ok(())
}

/// Checks that no secret other than `except` uses the database role in `from`, which is `SOURCE:ROLE#FIELD`.
///
/// A secret uses the role if it takes its values from it, or still has a working account of it. Two secrets with the
/// same role would replace or disable each other's accounts.
fn check_role_is_free(state: &State, from: &str, except: Option<&SecretId>) -> Result<(), Failure> {
    check_role_is_not_followed(state, from, except)?;
    let role = from.split('#').next().unwrap_or_default();
    for (key, credential) in state.credentials().filter(|(key, _)| Some(&key.secret) != except) {
        if credential.works() && credential.identity.source_path().is_some_and(|path| is_same_role(path, from)) {
            return Err(Failure::precondition(format!(
                "an account of {role} from v{0} of secret {1} is not disabled yet; `wardroom secret exposure {1}@{0}` \
                 shows why",
                key.version, credential.secret_name
            )));
        }
    }
    Ok(())
}

/// Fails if `from` is a role that a secret uses under another path, so that no value can be created from it.
pub(crate) fn check_tested_role(state: &State, from: &str) -> Result<(), Failure> {
    let mut paths = state.scheduled_secrets().filter_map(issuing_source_path);
    if paths.any(|path| is_same_role(path, from)) { Ok(()) } else { check_role_is_not_followed(state, from, None) }
}

fn check_role_is_not_followed(state: &State, from: &str, except: Option<&SecretId>) -> Result<(), Failure> {
    let role = from.split('#').next().unwrap_or_default();
    // A role belongs to the server, so the sources for two of its databases share it.
    let role_on_server = |path: &str| {
        let (source, role) = path.split_once(':')?;
        let address = state.find_secret(&format!("{SOURCE_PREFIX}{source}")).ok()?.labels.get(ADDRESS_LABEL)?;
        Some((address, role.split('#').next()?.to_owned()))
    };
    let wanted = role_on_server(from);
    // If the wanted role is itself an account, such as `app_1`, this is the role that it belongs to.
    let parent = wanted
        .as_ref()
        .and_then(|(address, role)| Some((*address, role.strip_suffix("_1").or(role.strip_suffix("_2"))?.to_owned())));
    for secret in state.scheduled_secrets().filter(|secret| Some(&secret.id) != except) {
        if issuing_source_path(secret).is_some_and(|path| is_same_role(path, from)) {
            return Err(Failure::precondition(format!(
                "secret {} already holds the credentials from {role}; grant that secret instead",
                secret.name
            )));
        }
        let used = issuing_source_path(secret).and_then(role_on_server);
        if used.is_some() && (used == wanted || used == parent) {
            return Err(Failure::precondition(format!(
                "secret {} already uses the accounts of that role on this server; use a separate role for this secret",
                secret.name
            )));
        }
    }
    Ok(())
}

/// Checks that an existing secret may start to take its values from the source path `from`.
///
/// If that is a database role, no other secret may use the role, and the secret's current value must be one of the
/// role's two accounts.
pub(crate) fn check_may_follow(context: &Context, id: &SecretId, from: &str) -> Result<(), Failure> {
    let Some([first, second]) = identities::account_names(context, from) else { return Ok(()) };
    context.replica.read(|state| check_role_is_free(state, from, Some(id)))?;

    if let Some(value) = current_value(context, id)?
        && identities::identify_account(context, from, &value).is_none()
    {
        return Err(Failure::precondition(format!(
            "the current value does not hold credentials of {first} or {second} in this format, so it could never be \
             rotated; create another secret with `wardroom secret create NAME --from {from} --max-age 30d`"
        )));
    }
    Ok(())
}

/// After a restore from a backup, tests whether the database still accepts the secret's current value, and creates a
/// new value if not. Returns `None` if the current value still works.
///
/// The value stops working if the original cluster rotated the secret after the backup was made.
///
/// A restored cluster normally changes no credentials until an admin confirms that the original cluster is gone. This
/// function runs as part of that confirmation, so it skips that check.
pub(crate) async fn replace_if_refused(context: &Context, secret: &Secret) -> Result<Option<SourceReply>, Failure> {
    let (Some(from), Some(value)) = (issuing_source_path(secret), current_value(context, &secret.id)?) else {
        return Ok(None);
    };
    let is_refused =
        SourcePath::resolve(context, from)?.request(context, SourceOperation::TestLogin(value)).await?.is_login_refused;
    if !is_refused {
        return Ok(None);
    }

    let current = current_value(context, &secret.id)?;
    // Use a random seed. The usual seed is derived from the state, and would give a password that the original cluster
    // has already issued.
    let seed = random_seed(context);
    let operation = SourceOperation::Generate { current, entropy: &seed, max_age_ms: secret.max_age_ms };
    SourcePath::resolve(context, from)?.request_unchecked(context, operation).await.map(Some)
}

/// Builds the command that makes the leader try again at once to disable the secret's old accounts or keys, where that
/// has failed before.
pub(crate) fn retry_withdrawal_command(id: &SecretId) -> Command {
    Command::Credential(CredentialChange::Retry { secret: id.clone() })
}

/// Random bytes from which a source creates a new value.
fn random_seed(context: &Context) -> [u8; 20] {
    let mut seed = [0; 20];
    context.random.fill(&mut seed);
    seed
}

/// Derives the secret bytes from which a source creates the next value of an existing secret.
///
/// Two managers that request the next value at the same time derive the same bytes, and so get the same password.
/// Otherwise the database could keep one password while the state keeps the other.
fn derived_seed(context: &Context, id: &SecretId, current_value: &SecretBytes) -> [u8; 20] {
    let subject = context.replica.read(|state| {
        let newest_version = state.secrets().get(id).and_then(|secret| secret.versions.keys().next_back().copied());
        let subject = format!("{id} after v{}", newest_version.unwrap_or(0));
        // After a restore from a backup, the original cluster has continued from the same state. Mix in the time of the
        // restore, so that this cluster does not derive the same passwords.
        match state.restore_confirmed_at_ms() {
            0 => subject,
            at_ms => format!("{subject}, restored at {at_ms}"),
        }
    });

    let fingerprint = context.keyring.master_key().fingerprint(&context.config.cluster_id, &subject, current_value);
    let mut seed = [0; 20];
    seed.copy_from_slice(&fingerprint[..20]);
    seed
}
