//! Describes the progress of withdrawing an old credential, that is, making it stop working at its database or
//! provider.
//!
//! A credential is a database account, or a key that a retire hook (a user's program) revokes. Errors, findings and
//! leak reports all use these texts.

use wardroom_api::v1::{Credential, CredentialStage, CredentialUseEnd, Secret};
use wardroom_api::{ClusterView, DEFAULT_RETIRE_AFTER_MS, VersionScope};

use crate::{legacy, secrets};

/// The database accounts and keys that wardroom manages for the secret, oldest first.
pub fn of_secret(secret: &Secret) -> Vec<Credential> {
    secret.credentials.iter().cloned().chain(legacy::unrecorded_keys(secret)).collect()
}

/// The accounts and keys of the secret's earlier versions that wardroom has not finished disabling.
pub fn pending_withdrawals(secret: &Secret) -> Vec<Credential> {
    let mut credentials = of_secret(secret);
    credentials.retain(|credential| is_open(credential) && credential.version != secret.current);
    credentials
}

/// The credentials of one version, or of all versions, whose withdrawal has not finished. This also works for a secret
/// that was removed.
pub fn pending_withdrawals_of_version(view: &ClusterView, secret_id: &str, version: VersionScope) -> Vec<Credential> {
    let mut credentials = match view.secrets.get(secret_id) {
        Some(secret) => pending_withdrawals(secret),
        None => of_removed_secrets(view).filter(|credential| credential.secret_id == secret_id).cloned().collect(),
    };
    credentials.retain(|credential| version.includes(credential.version));
    credentials
}

/// The database accounts and keys of removed secrets. The cluster lists them until it has finished disabling them.
pub fn of_removed_secrets(view: &ClusterView) -> impl Iterator<Item = &Credential> {
    match &view.cluster {
        Some(cluster) => cluster.removed_credentials.iter(),
        None => [].iter(),
    }
}

/// Whether the credential is a key that a retire hook withdraws, and not a database account.
pub fn is_key(credential: &Credential) -> bool {
    credential.accounts.is_empty()
}

/// Whether nothing but `--retire-after` keeps the credential working.
pub fn is_only_kept_for_rollback(credential: &Credential) -> bool {
    matches!(&credential.uses[..], [usage] if usage.end() == CredentialUseEnd::Timed)
}

/// Whether wardroom is still responsible for withdrawing the credential. That ends when the database or provider
/// confirms the withdrawal, or when an admin gives up on it.
pub fn is_open(credential: &Credential) -> bool {
    credential.stage() < CredentialStage::Closed
}

/// Whether the database or provider still accepts new logins or requests with this credential.
pub fn still_works(credential: &Credential) -> bool {
    credential.stage() < CredentialStage::Disabled
}

/// Whether disabling the credential is held up for more than a few seconds, because a step has failed or something
/// keeps using the credential.
pub fn is_blocked(credential: &Credential) -> bool {
    credential.failure.is_some() || credential.uses.iter().any(|usage| usage.end() != CredentialUseEnd::Soon)
}

/// Whether this old version's key or account is also the one that the current version uses, and no step has failed. It
/// has to keep working until the next rotation, so it is not a problem.
pub fn is_reused_by_current_version(credential: &Credential) -> bool {
    credential.failure.is_none() && credential.uses.iter().any(|usage| usage.end() == CredentialUseEnd::NextRotation)
}

/// Describes an old database account or key that wardroom has not finished disabling, such as
/// `the account app_1 of db v1 can still log in`.
pub fn summary(credential: &Credential) -> String {
    let version = format!("{} v{}", credential.secret_name, credential.version);
    if is_key(credential) {
        return format!("{version} is not retired at its provider yet");
    }
    let noun = if credential.accounts.len() == 1 { "account" } else { "accounts" };
    let state = if still_works(credential) { "can still log in" } else { "may still have open sessions" };
    format!("the {noun} {} of {version} {state}", credential.accounts.join(" and "))
}

/// Explains what holds up disabling an old database account or key, such as a program that uses it, or an error.
pub fn delay_reason(credential: &Credential) -> String {
    let mut reasons: Vec<String> = credential.uses.iter().map(|usage| usage.text.clone()).collect();
    match &credential.failure {
        Some(failure) if is_key(credential) => reasons.push(format!("hook {}: {}", credential.hook, failure.error)),
        Some(failure) => reasons.push(failure.error.clone()),
        None if reasons.is_empty() => reasons.push("the leader has not finished this step".to_owned()),
        None => {}
    }
    reasons.join("; ")
}

/// Describes an old database account or key that wardroom has not finished disabling, followed by what holds that up.
pub fn describe_problem(credential: &Credential) -> String {
    format!("{}: {}", summary(credential), delay_reason(credential))
}

/// The SQL statement with which an admin can do the failed step by hand. Empty if there is none, or if programs still
/// use the credential and the statement would break them.
pub fn manual_sql(credential: &Credential) -> &str {
    match &credential.failure {
        Some(failure) if credential.uses.is_empty() => &failure.sql,
        _ => "",
    }
}

/// The command that lets wardroom go on disabling an old database account or key. If something still uses it, this is
/// the leader's suggestion for ending the first such use. If an attempt to disable it has failed, the command retries
/// that. Otherwise the result is empty. The command disables a credential that is in use only if wardroom cannot
/// restart the programs that use it.
pub fn fix_command(credential: &Credential) -> String {
    if let Some(usage) = credential.uses.first() {
        return usage.command.clone();
    }
    if credential.failure.is_none() {
        return String::new();
    }

    // Either command retries the failed step: setting the same hook again, or revoking the version.
    let name = &credential.secret_name;
    if is_key(credential) && !credential.revoked {
        format!("wardroom secret update --retire-hook {} {name}", credential.hook)
    } else {
        format!("wardroom secret revoke {name}@{}", credential.version)
    }
}

/// Tells the user when wardroom will go on disabling an old database account or key, and what they can do. The text is
/// appended to an error message that gives the cause of the delay.
pub fn next_steps(credential: &Credential) -> String {
    if let Some(usage) = credential.uses.first() {
        return format!("wardroom continues once that has ended; next step: `{}`", usage.command);
    }
    let retry = "wardroom keeps trying, and `wardroom status` reports it until then";
    match manual_sql(credential) {
        "" => retry.to_owned(),
        sql if still_works(credential) => format!("{retry}; to do it yourself, run: {sql}"),
        // The account is disabled, but may still have open sessions.
        sql => {
            format!("{retry}; that lasts until it can see that no session is left; to end them yourself, run: {sql}")
        }
    }
}

/// How long the secret's credentials stay valid after a rotation, at least.
pub fn retire_after_ms(secret: &Secret) -> u64 {
    secret.retire_after_ms.unwrap_or(DEFAULT_RETIRE_AFTER_MS)
}

/// Says where a withdrawn account may still have access, and what to do about each place.
pub fn remaining_access<'a>(secret: &'a Secret, account: &'a Credential) -> impl Iterator<Item = &'a String> {
    let role_login = secret.database_check.iter().map(|check| &check.role_login).filter(|text| !text.is_empty());
    account.unreached.iter().chain(role_login)
}

/// Says which of the selected versions wardroom does not withdraw, although it does so for others of the secret.
pub fn unmanaged_warning(secret: &Secret, is_selected: impl Fn(u32) -> bool) -> Option<String> {
    let managed: Vec<u32> = of_secret(secret).iter().map(|credential| credential.version).collect();
    let unmanaged: Vec<u32> = secret
        .versions
        .iter()
        .filter(|version| is_selected(version.number))
        .filter(|version| !secret.versions_with_value_of(version).any(|same| managed.contains(&same.number)))
        .map(|version| version.number)
        .collect();
    (!managed.is_empty() && !unmanaged.is_empty()).then(|| {
        format!(
            "{} may still work, because no hook or source covers it; withdraw it yourself",
            secrets::version_names(unmanaged)
        )
    })
}
