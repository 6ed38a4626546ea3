//! Adds to the preview of a change what happens to the database accounts or API keys that a secret's values give access
//! to, such as when an old one is disabled.

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_api::{MAY_FAIL, ValueCheck};
use wardroom_state::State;
use wardroom_state::model::credential::{Credential, CredentialKey, Kind, Stage, Use};
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::secret::Secret;
use wardroom_state::model::task::Task;

use super::Plan;
use crate::sources::{database_path, identities, issuing_source_path, uses};
use crate::wire;

/// Adds the warnings about database accounts and keys to a rotation's plan: what delays the withdrawal of the current
/// account or key, and each use that will keep it working after the rotation.
pub(super) fn add_rotation_warnings(plan: &mut Plan, state: &State, secret: &Secret, erase_old: bool) {
    warn_about_old_sessions(plan, state, secret);
    let Some(current) = secret.current else { return };
    let kind = if state.retire_hooks().contains_key(&secret.id) {
        if erase_old {
            let text = "the old value is erased only after its retire hook has run; the hook waits until no program \
                        can still use the value";
            plan.add_check(CheckLevel::Warn, text);
        }
        Kind::Key
    } else if database_path(state, secret).is_some() {
        Kind::Account
    } else {
        return;
    };

    let specs = state.services_with(&secret.id).map(|service| wire::spec_to_proto(state, &service.spec));
    for spec in specs.filter(|spec| spec.only_reloads_for(secret.id.as_str())) {
        let text = format!(
            "{}{MAY_FAIL}when v{current} is withdrawn, if its program rereads the file but keeps the old value; \
             have such a program restarted instead of reloaded",
            spec.name
        );
        plan.add_check(CheckLevel::Warn, text);
    }
    for reason in uses::holders_of_version(state, &secret.id, current, i64::MAX) {
        let outlasts_rotation = match &reason {
            Use::Pin { .. }
            | Use::PreviousPin { .. }
            | Use::NodeDown { .. }
            | Use::SwarmNode { .. }
            | Use::InMemory { .. }
            | Use::LostCopy { .. } => true,
            Use::RenderedFile { location } => !is_rerendered_on_change(state, secret, location),
            _ => false,
        };
        if outlasts_rotation {
            let text = wire::credentials::describe_use(&reason, &secret.name, current, kind).text;
            plan.add_check(CheckLevel::Warn, format!("v{current} keeps working after the rotation, because {text}"));
        }
    }
}

/// Warns if the rotation may reuse a disabled database account that still has open sessions. Once the account is in use
/// again, we cannot tell those old sessions from new ones, so we cannot end them.
fn warn_about_old_sessions(plan: &mut Plan, state: &State, secret: &Secret) {
    let mut old_credentials = state.old_credentials(&secret.id).map(|(_, credential)| credential);
    // The next value may take the newest account that is disabled and unused. An account stays in the stage `Disabled`
    // until its sessions are known to have ended.
    let reusable =
        old_credentials.rfind(|credential| credential.stage == Stage::Disabled && credential.uses.is_empty());
    if let Some(account) = reusable {
        let problem = format!(
            "may use the account {}, whose old sessions may still be open; wardroom can then end them only \
             after the next rotation",
            account.identity.issued_accounts().join(" or ")
        );
        plan.add_check(CheckLevel::Warn, ValueCheck::Problem(&problem).to_string());
    }
}

/// Whether a `render --watch` command is still running for the rendered files at `location`. If so, it will rewrite
/// them with the new value.
fn is_rerendered_on_change(state: &State, secret: &Secret, location: &str) -> bool {
    state.file_records_of_secret(&secret.id).any(|(key, _)| {
        let is_at_location = state.unconfirmed_copy(key).is_some_and(|copy| copy.location() == location);
        is_at_location && state.tasks().get(&key.task).is_some_and(Task::is_live)
    })
}

/// Adds to a revocation's plan the steps that disable database accounts and revoke keys at their provider. `version` is
/// `None` if the whole secret is revoked.
pub(super) fn add_revocation_steps(plan: &mut Plan, state: &State, secret: &Secret, version: Option<u32>) {
    let open_credentials: Vec<_> = state
        .credentials_of(&secret.id)
        .filter(|(key, credential)| credential.is_open() && version.is_none_or(|number| number == key.version))
        .collect();
    for (key, credential) in &open_credentials {
        for reason in &credential.uses {
            if let Use::InMemory { location, .. } | Use::RemovedSecret { location, .. } = reason {
                plan.add_check(
                    CheckLevel::Warn,
                    format!("v{} stops working, although {location} may still use it", key.version),
                );
            }
        }
    }
    let awaits_restore_confirmation = state.outside_held_since_ms().is_some();
    let restore_condition = if awaits_restore_confirmation {
        ", once an administrator confirms that the old cluster is shut down"
    } else {
        ""
    };

    // After a rollback, the current version has the same account or key, which is therefore not withdrawn.
    let is_current_too = |key: &CredentialKey, credential: &Credential| {
        let current = secret.current.filter(|current| version.is_some_and(|revoked| revoked != *current));
        let current = current.and_then(|current| state.credential_of(&secret.id, current, key.kind));
        current.is_some_and(|current| current.identity.overlaps(&credential.identity))
    };
    let (kept, open_credentials): (Vec<_>, Vec<_>) =
        open_credentials.into_iter().partition(|(key, credential)| is_current_too(key, credential));
    for (key, _) in kept {
        let subject = format!("the credential of v{}", key.version);
        plan.add_step(PlanAction::Keep, subject, "keeps working, because the current version has it too");
    }

    match (database_path(state, secret), issuing_source_path(secret)) {
        (Some(from), _) if version.is_none() => {
            let detail = format!("both database accounts are disabled and their sessions ended{restore_condition}");
            plan.add_step(PlanAction::Cut, from, detail);
        }
        // The source issues certificates, which cannot be withdrawn.
        (None, Some(from)) => plan.add_step(PlanAction::Keep, from, "a certificate stays valid until it expires"),
        // Only one version is revoked, or no source creates its values. List the accounts that are on record.
        (Some(_), _) | (None, None) => {
            for (_, credential) in open_credentials.iter().filter(|(key, _)| key.kind == Kind::Account) {
                let subject = format!("account {}", credential.identity.accounts().join(" and "));
                plan.add_step(
                    PlanAction::Cut,
                    subject,
                    format!("is disabled and its sessions are ended{restore_condition}"),
                );
            }
        }
    }

    let Some(hook) = state.retire_hooks().get(&secret.id) else { return };
    if !identities::supports_credential_records(state) {
        let text = format!(
            "hook {} does not run until every manager is upgraded: revoke the key at the provider yourself",
            hook.name
        );
        plan.add_check(CheckLevel::Warn, text);
        return;
    }
    for (key, _) in open_credentials.iter().filter(|(key, _)| key.kind == Kind::Key) {
        let detail =
            format!("revokes v{} at its provider, even if programs still use it{restore_condition}", key.version);
        plan.add_step(PlanAction::Cut, format!("hook {}", hook.name), detail);
    }
}

/// Adds a plan step for each old database account or key in `credentials`, which an admin tells the leader to stop
/// trying to disable.
///
/// `copies` are leftover secret values that the admin stops tracking. If one is an old account or key that still works,
/// this warns that the leader will no longer wait for that copy before it disables the account or key.
pub(super) fn add_write_off_steps(
    plan: &mut Plan,
    state: &State,
    copies: &[FileRecordKey],
    credentials: &[CredentialKey],
) {
    for key in credentials {
        let Some(credential) = state.credential(key) else { continue };
        let problem =
            wardroom_view::credentials::summary(&wire::credentials::credential_to_proto(state, key, credential));
        plan.add_step(PlanAction::WriteOff, format!("{} v{}", credential.secret_name, key.version), problem);
    }
    if !credentials.is_empty() {
        plan.add_check(CheckLevel::Warn, "the leader stops retrying: withdraw these credentials yourself");
    }
    if copies.iter().any(|copy| has_working_old_credential(state, copy)) {
        plan.add_check(
            CheckLevel::Warn,
            "the old credential is then withdrawn, even if a program still uses such a copy",
        );
    }
}

/// Whether the secret version in the file `copy` is an old database account or key that has not been disabled yet.
fn has_working_old_credential(state: &State, copy: &FileRecordKey) -> bool {
    state.old_credentials(&copy.secret).any(|(key, credential)| key.version == copy.version && credential.works())
}
