//! Says in plans what happens to a secret's database accounts, and to the keys of its retire hook.

use wardroom_api::ValueCheck;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_state::State;
use wardroom_state::model::credential::{CredentialKey, Kind, Stage, Use};
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::secret::Secret;
use wardroom_state::model::service::{Executor, OnChange};
use wardroom_state::model::task::Task;

use super::Plan;
use crate::sources::{database_of, identities, logins, uses};
use crate::wire;

/// Says when the current value stops working, and names what will keep it working after the rotation.
pub(super) fn add_to_rotation(plan: &mut Plan, state: &State, secret: &Secret, erase_old: bool) {
    warn_of_sessions(plan, state, secret);
    let Some(current) = secret.current else { return };
    let kind = if state.retire_hooks().contains_key(&secret.id) {
        if erase_old {
            let text = "the old value is erased only after its retire hook has run; the hook waits until no program \
                        can still use the value";
            plan.check(CheckLevel::Warn, text);
        }
        Kind::Key
    } else if database_of(state, secret).is_some() {
        if erase_old {
            warn_of_connections(plan, state, secret);
        }
        Kind::Account
    } else {
        return;
    };
    for reason in uses::apart_from_rotations(state, &secret.id, current, kind, state.at_ms()) {
        let outlasts = match &reason {
            Use::Pin { .. } | Use::PreviousPin { .. } | Use::NodeDown { .. } | Use::SwarmNode { .. } => true,
            Use::RenderedFile { place } => !is_watched(state, secret, place),
            _ => false,
        };
        if outlasts {
            let text = wire::credentials::described(&reason, &secret.name, current, kind).text;
            plan.check(CheckLevel::Warn, format!("v{current} keeps working after the rotation, because {text}"));
        }
    }
}

/// Once an account is issued again, its old sessions cannot be told from those of the programs.
fn warn_of_sessions(plan: &mut Plan, state: &State, secret: &Secret) {
    let mut old = state.old_credentials(&secret.id).map(|(_, credential)| credential);
    if let Some(account) = old.rfind(|credential| credential.stage == Stage::Disabled && credential.uses.is_empty()) {
        let problem = format!(
            "may use the account {}, whose old sessions may still be open; wardroom can then end them only \
             after the next rotation",
            account.identity.issued_accounts().join(" or ")
        );
        plan.check(CheckLevel::Warn, ValueCheck::Problem(&problem).to_string());
    }
}

/// Whether `render --watch` will write the files again.
fn is_watched(state: &State, secret: &Secret, place: &str) -> bool {
    state.file_records_of_secret(&secret.id).any(|(key, _)| {
        let exists = state.unconfirmed_copy(key).is_some_and(|copy| copy.place() == place);
        exists && state.tasks().get(&key.task).is_some_and(Task::is_live)
    })
}

fn warn_of_connections(plan: &mut Plan, state: &State, secret: &Secret) {
    for spec in state.services_with(&secret.id).map(|service| &service.spec) {
        let mut grants = spec.grants.iter().filter(|grant| grant.secret == secret.id && grant.pinned.is_none());
        let is_replaceable = !spec.one_off && !spec.run.executor.is_swarm() && spec.run.executor != Executor::Files;
        if is_replaceable && grants.any(|grant| grant.on_change != OnChange::Restart) {
            let name = &spec.name;
            let text = format!(
                "if {name} reads the new value without a restart, the old account stays enabled until you run \
                 `wardroom service update --force {name}`"
            );
            plan.check(CheckLevel::Warn, text);
        }
    }
}

/// `version` is `None` for the whole secret.
pub(super) fn add_to_revocation(plan: &mut Plan, state: &State, secret: &Secret, version: Option<u32>) {
    let is_meant = |number: u32| version.is_none_or(|meant| meant == number);
    let open = || state.credentials_of(&secret.id).filter(|(key, it)| it.is_open() && is_meant(key.version));
    let later = if state.outside_held_since_ms().is_some() {
        ", once an administrator confirms that the old cluster is shut down"
    } else {
        ""
    };
    match (database_of(state, secret), logins(secret)) {
        (Some(from), _) if version.is_none() => {
            plan.step(
                PlanAction::Cut,
                from,
                format!("both database accounts are disabled and their sessions ended{later}"),
            );
        }
        (None, Some(from)) => plan.step(PlanAction::Keep, from, "a certificate stays valid until it expires"),
        _ => {
            for (_, credential) in open().filter(|(key, _)| key.kind == Kind::Account) {
                let subject = format!("account {}", credential.identity.accounts().join(" and "));
                plan.step(PlanAction::Cut, subject, format!("is disabled and its sessions are ended{later}"));
            }
        }
    }
    let Some(hook) = state.retire_hooks().get(&secret.id) else { return };
    if !identities::has_records(state) {
        let text = format!(
            "hook {} does not run until every manager is upgraded: revoke the key at the provider yourself",
            hook.name
        );
        return plan.check(CheckLevel::Warn, text);
    }
    for (key, _) in open().filter(|(key, _)| key.kind == Kind::Key) {
        let detail = format!("revokes v{} at its provider, even if programs still use it{later}", key.version);
        plan.step(PlanAction::Cut, format!("hook {}", hook.name), detail);
    }
}

pub(super) fn add_to_write_off(
    plan: &mut Plan,
    state: &State,
    copies: &[FileRecordKey],
    credentials: &[CredentialKey],
) {
    for key in credentials {
        let Some(credential) = state.credential(key) else { continue };
        let problem = wardroom_view::credentials::summary(&wire::credentials::credential(state, key, credential));
        plan.step(PlanAction::WriteOff, format!("{} v{}", credential.secret_name, key.version), problem);
    }
    if !credentials.is_empty() {
        plan.check(CheckLevel::Warn, "the leader stops retrying: withdraw these credentials yourself");
    }
    let is_waited_for = |copy: &FileRecordKey| {
        state.old_credentials(&copy.secret).any(|(key, it)| key.version == copy.version && it.works())
    };
    if copies.iter().any(is_waited_for) {
        plan.check(CheckLevel::Warn, "the old credential is then withdrawn, even if a program still uses such a copy");
    }
}
