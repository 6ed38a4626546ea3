//! Describes how far the withdrawal of a credential has come, and what has to happen next. A credential is a database
//! account, or a key with a retire hook. Errors, findings and leak reports all use these texts.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Credential, CredentialFailure, CredentialStage, CredentialUseEnd, Secret};

use crate::secrets::matches_version;

/// The secret's credentials, oldest first. Managers of earlier releases report only the keys that wait for the retire
/// hook, so those keys are converted to credentials and appended.
pub fn of_secret(secret: &Secret) -> Vec<Credential> {
    let mut credentials = secret.credentials.clone();
    let Some(hook) = &secret.retire_hook else { return credentials };

    for pending_key in &hook.pending {
        if secret.credentials.iter().any(|existing| existing.version == pending_key.number && is_key(existing)) {
            continue;
        }
        let failure = if pending_key.error.is_empty() {
            None
        } else {
            Some(CredentialFailure { error: pending_key.error.clone(), ..CredentialFailure::default() })
        };
        credentials.push(Credential {
            secret_id: secret.id.clone(),
            secret_name: secret.name.clone(),
            version: pending_key.number,
            hook: hook.name.clone(),
            stage: CredentialStage::InUse.into(),
            failure,
            ..Credential::default()
        });
    }
    credentials
}

/// The credentials of the secret's earlier versions whose withdrawal has not finished.
pub fn pending_withdrawals(secret: &Secret) -> Vec<Credential> {
    let mut credentials = of_secret(secret);
    credentials.retain(|credential| is_open(credential) && credential.version != secret.current);
    credentials
}

/// The credentials of one version, or of all versions if `version` is 0, whose withdrawal has not finished. This also
/// works for a secret that was removed.
pub fn pending_withdrawals_of_version(view: &ClusterView, secret_id: &str, version: u32) -> Vec<Credential> {
    let mut credentials = match view.secrets.get(secret_id) {
        Some(secret) => pending_withdrawals(secret),
        None => of_removed_secrets(view).filter(|credential| credential.secret_id == secret_id).cloned().collect(),
    };
    credentials.retain(|credential| matches_version(version, credential.version));
    credentials
}

/// The credentials of removed secrets. The cluster keeps them until their withdrawal has finished.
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

/// Whether the credential has been neither closed nor written off.
pub fn is_open(credential: &Credential) -> bool {
    credential.stage() < CredentialStage::Closed
}

/// Whether the database or provider still accepts new logins or requests with this credential.
pub fn still_works(credential: &Credential) -> bool {
    credential.stage() < CredentialStage::Disabled
}

/// Whether the withdrawal will not continue within seconds, because a step has failed or the credential stays in use.
pub fn is_blocked(credential: &Credential) -> bool {
    credential.failure.is_some() || credential.uses.iter().any(|usage| usage.end() != CredentialUseEnd::Soon)
}

/// Whether the current version uses the same key or account, and no step has failed. This is not a problem by itself.
pub fn is_current_again(credential: &Credential) -> bool {
    credential.failure.is_none() && credential.uses.iter().any(|usage| usage.end() == CredentialUseEnd::NextRotation)
}

/// Describes the state of an open credential, such as `the account app_1 of db v1 can still log in`.
pub fn summary(credential: &Credential) -> String {
    let version = format!("{} v{}", credential.secret_name, credential.version);
    if is_key(credential) {
        return format!("{version} is not retired at its provider yet");
    }
    let noun = if credential.accounts.len() == 1 { "account" } else { "accounts" };
    let state = if still_works(credential) { "can still log in" } else { "may still have open sessions" };
    format!("the {noun} {} of {version} {state}", credential.accounts.join(" and "))
}

/// Explains why the next step of the withdrawal has not been done.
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

/// Describes the state of an open credential, followed by the reason why its withdrawal has not continued.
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

/// The command that unblocks the withdrawal or retries its failed step. Empty if there is nothing to do. The command
/// never withdraws a credential that is in use, unless wardroom cannot restart the programs that use it.
pub fn fix_command(credential: &Credential) -> String {
    if let Some(usage) = credential.uses.first() {
        return usage.command.clone();
    }
    if credential.failure.is_none() {
        return String::new();
    }

    let name = &credential.secret_name;
    if is_key(credential) && !credential.revoked {
        format!("wardroom secret update --retire-hook {} {name}", credential.hook)
    } else {
        format!("wardroom secret revoke {name}@{}", credential.version)
    }
}

/// Tells the user what happens next and what they can do. The text is appended to an error message.
pub fn next_steps(credential: &Credential) -> String {
    if let Some(usage) = credential.uses.first() {
        return format!("wardroom continues once that has ended; next step: `{}`", usage.command);
    }
    let retry = "wardroom keeps trying, and `wardroom status` reports it until then";
    match manual_sql(credential) {
        "" => retry.to_owned(),
        sql if still_works(credential) => format!("{retry}; to do it yourself, run: {sql}"),
        sql => {
            format!("{retry}; that lasts until it can see that no session is left; to end them yourself, run: {sql}")
        }
    }
}
