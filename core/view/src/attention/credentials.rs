//! Reports old database accounts and keys that still work, or whose sessions may be open.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Credential, CredentialUseEnd};

use super::{About, Check, Findings, Severity};
use crate::states::States;
use crate::{credentials, rotations};

/// The time after a rotation or a revoke in which workers erase the old files and the leader does its steps.
const WITHDRAWING_MS: i64 = 30_000;

pub(super) fn add_findings(view: &ClusterView, states: &States, now_ms: i64, findings: &mut Findings) {
    for secret in states.withdrawing.iter().filter_map(|id| view.secrets.get(id)) {
        let unfinished = credentials::unfinished(secret);
        for credential in unreported_by_newer(&unfinished) {
            let Some(severity) = severity(view, credential, now_ms) else { continue };
            let mut command = credentials::command(credential);
            if command.is_empty() {
                command = format!("wardroom secret exposure {}@{}", secret.name, credential.version);
            }
            add(findings, credential, severity, About::Secret(secret.id.clone()), command);
        }
    }
    let removed: Vec<Credential> = credentials::of_removed(view).cloned().collect();
    for credential in unreported_by_newer(&removed) {
        let severity = if credentials::is_held_up(credential) { Severity::Failure } else { Severity::Notice };
        let command = format!("wardroom secret exposure {}@{}", credential.secret_name, credential.version);
        add(findings, credential, severity, About::Sources, command);
    }
}

fn add(findings: &mut Findings, credential: &Credential, severity: Severity, about: About, command: String) {
    let name = Check::Retire.about(format!("{}/v{}", credential.secret_name, credential.version));
    let why = match credentials::sql(credential) {
        "" => credentials::reason(credential),
        sql => format!("{}; to do it yourself, run: {sql}", credentials::reason(credential)),
    };
    findings.add(severity, name, credentials::summary(credential), about).why(why).command(command);
}

/// Without the privilege to end sessions, every rotation leaves a step. One finding for each account is enough.
fn unreported_by_newer(all: &[Credential]) -> impl Iterator<Item = &Credential> {
    all.iter().filter(|credential| {
        let stands_for_it = |newer: &Credential| {
            let has_accounts = credential.accounts.iter().all(|account| newer.accounts.contains(account));
            newer.secret_id == credential.secret_id && newer.version > credential.version && has_accounts
        };
        credentials::is_key(credential) || !all.iter().any(stands_for_it)
    })
}

/// A failure if an operator has asked for the value to be gone, and otherwise a warning.
fn severity(view: &ClusterView, credential: &Credential, now_ms: i64) -> Option<Severity> {
    let id = &credential.secret_id;
    let is_erased = view.rotations.of(id).any(|it| it.erases_old && it.from == credential.version);
    let is_urgent = credential.revoked || is_erased;
    if !is_urgent && credentials::is_current_again(credential) {
        return None;
    }
    let rotation = view.rotation_of_secret(id);
    let changed_ms = rotation.map_or(0, |rotation| rotation.finished_at_ms).max(credential.since_ms);
    let is_under_way =
        rotation.is_some_and(rotations::is_running) || now_ms < changed_ms.saturating_add(WITHDRAWING_MS);
    let ends_by_itself =
        !credential.uses.is_empty() && credential.uses.iter().all(|it| it.end() == CredentialUseEnd::Timed);
    Some(if credential.failure.is_none() && (is_under_way || (ends_by_itself && !is_urgent)) {
        Severity::Notice
    } else if is_urgent {
        Severity::Failure
    } else {
        Severity::Warning
    })
}
