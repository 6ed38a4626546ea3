//! Says how far an old database account, or a key with a retire hook, is withdrawn, and what has to happen next.
//! Errors, findings and the steps of a leak all use these words.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Credential, CredentialFailure, CredentialStage, CredentialUseEnd, Secret};

/// The secret's credentials, oldest first. Managers of an earlier release list only the keys that wait for the hook.
pub fn of(secret: &Secret) -> Vec<Credential> {
    let mut all = secret.credentials.clone();
    let Some(hook) = &secret.retire_hook else { return all };
    for pending in &hook.pending {
        if secret.credentials.iter().any(|known| known.version == pending.number && is_key(known)) {
            continue;
        }
        let failure = CredentialFailure { error: pending.error.clone(), ..CredentialFailure::default() };
        all.push(Credential {
            secret_id: secret.id.clone(),
            secret_name: secret.name.clone(),
            version: pending.number,
            hook: hook.name.clone(),
            stage: CredentialStage::InUse.into(),
            failure: (!pending.error.is_empty()).then_some(failure),
            ..Credential::default()
        });
    }
    all
}

/// Those that should stop working and have a step left.
pub fn unfinished(secret: &Secret) -> Vec<Credential> {
    let mut all = of(secret);
    all.retain(|credential| is_open(credential) && credential.version != secret.current);
    all
}

/// The same for one version, or for all with 0. The secret may be removed.
pub fn unfinished_in(view: &ClusterView, secret_id: &str, version: u32) -> Vec<Credential> {
    let mut all = match view.secrets.get(secret_id) {
        Some(secret) => unfinished(secret),
        None => of_removed(view).filter(|credential| credential.secret_id == secret_id).cloned().collect(),
    };
    all.retain(|credential| version == 0 || credential.version == version);
    all
}

pub fn of_removed(view: &ClusterView) -> impl Iterator<Item = &Credential> {
    view.cluster.iter().flat_map(|cluster| &cluster.removed_credentials)
}

pub fn is_key(credential: &Credential) -> bool {
    credential.accounts.is_empty()
}

pub fn is_open(credential: &Credential) -> bool {
    credential.stage() < CredentialStage::Closed
}

/// Whether new logins or requests are still accepted.
pub fn works(credential: &Credential) -> bool {
    credential.stage() < CredentialStage::Disabled
}

/// Whether the next step will not succeed within seconds.
pub fn is_held_up(credential: &Credential) -> bool {
    credential.failure.is_some() || credential.uses.iter().any(|reason| reason.end() != CredentialUseEnd::Soon)
}

/// Whether the current version has the same key or account, and nothing has failed. That is no problem by itself.
pub fn is_current_again(credential: &Credential) -> bool {
    credential.failure.is_none() && credential.uses.iter().any(|reason| reason.end() == CredentialUseEnd::NextRotation)
}

/// `the account app_1 of db v1 can still log in`.
pub fn summary(credential: &Credential) -> String {
    let version = format!("{} v{}", credential.secret_name, credential.version);
    if is_key(credential) {
        return format!("{version} is not retired at its provider yet");
    }
    let noun = if credential.accounts.len() == 1 { "account" } else { "accounts" };
    let state = if works(credential) { "can still log in" } else { "may still have open sessions" };
    format!("the {noun} {} of {version} {state}", credential.accounts.join(" and "))
}

/// Why the next step has not been done.
pub fn reason(credential: &Credential) -> String {
    let mut parts: Vec<String> = credential.uses.iter().map(|reason| reason.text.clone()).collect();
    match &credential.failure {
        Some(failure) if is_key(credential) => parts.push(format!("hook {}: {}", credential.hook, failure.error)),
        Some(failure) => parts.push(failure.error.clone()),
        None if parts.is_empty() => parts.push("the leader has not finished this step".to_owned()),
        None => {}
    }
    parts.join("; ")
}

pub fn problem(credential: &Credential) -> String {
    format!("{}: {}", summary(credential), reason(credential))
}

/// The statement with which an admin can do the failed step. Empty if there is none, or if it would now hit programs.
pub fn sql(credential: &Credential) -> &str {
    match &credential.failure {
        Some(failure) if credential.uses.is_empty() => &failure.sql,
        _ => "",
    }
}

/// The command that ends the wait, or tries the step again. It never withdraws a credential that is in use, unless its
/// programs cannot be restarted by wardroom. Empty if there is nothing to do.
pub fn command(credential: &Credential) -> String {
    let name = &credential.secret_name;
    match credential.uses.first() {
        Some(reason) => reason.command.clone(),
        None if credential.failure.is_none() => String::new(),
        None if is_key(credential) && !credential.revoked => {
            format!("wardroom secret update --retire-hook {} {name}", credential.hook)
        }
        None => format!("wardroom secret revoke {name}@{}", credential.version),
    }
}

/// What the user can do, as the end of an error.
pub fn next_steps(credential: &Credential) -> String {
    if let Some(reason) = credential.uses.first() {
        return format!("wardroom continues once that has ended; next step: `{}`", reason.command);
    }
    let retry = "wardroom keeps trying, and `wardroom status` reports it until then";
    match sql(credential) {
        "" => retry.to_owned(),
        sql if works(credential) => format!("{retry}; to do it yourself, run: {sql}"),
        sql => {
            format!("{retry}; that lasts until it can see that no session is left; to end them yourself, run: {sql}")
        }
    }
}
