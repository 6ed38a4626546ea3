//! Lists the steps that make a leaked value stop working at its database or its provider.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Credential, CredentialStage, CredentialUseEnd, Secret};

use super::{Goal, Step, when};
use crate::{credentials, time};

/// Has no steps for a value that wardroom does not manage.
pub(super) fn all(view: &ClusterView, secret: &Secret, all: &[Credential]) -> Vec<Step> {
    let managed = all.iter().filter(|credential| credential.stage() != CredentialStage::WrittenOff);
    let (keys, accounts): (Vec<&Credential>, Vec<&Credential>) = managed.partition(|it| credentials::is_key(it));
    let mut steps = Vec::new();
    if !accounts.is_empty() {
        steps.push(disabled(view, secret, &accounts));
        steps.push(disconnected(view, secret, &accounts));
    }
    if let Some(newest) = keys.last() {
        let goal = Goal::Retired;
        steps.push(match keys.iter().rfind(|key| credentials::is_open(key)) {
            Some(key) => open(goal, view, secret, key),
            None => Step::done(goal, format!("its hook succeeded on {}", when(newest.since_ms))),
        });
    }
    if let Some(given_up) = all.iter().rfind(|credential| credential.stage() == CredentialStage::WrittenOff) {
        let proof = format!("unknown: wardroom stopped trying on {}", when(given_up.since_ms));
        steps.push(Step::open(Goal::Withdrawn, proof, String::new()));
    }
    steps
}

fn disabled(view: &ClusterView, secret: &Secret, accounts: &[&Credential]) -> Step {
    let goal = Goal::Disabled;
    if let Some(enabled) = accounts.iter().rfind(|account| credentials::works(account)) {
        return Step { sql: sql_of(accounts, true), ..open(goal, view, secret, enabled) };
    }
    let names: BTreeSet<&str> = accounts.iter().flat_map(|account| &account.accounts).map(String::as_str).collect();
    Step::done(goal, format!("{}: the database refuses this password", Vec::from_iter(names).join(" and ")))
}

fn disconnected(view: &ClusterView, secret: &Secret, accounts: &[&Credential]) -> Step {
    let goal = Goal::Disconnected;
    if accounts.iter().any(|account| credentials::works(account)) {
        return Step::open(goal, "after the step above".to_owned(), String::new());
    }
    if let Some(account) = accounts.iter().rfind(|account| credentials::is_open(account)) {
        return Step { sql: sql_of(accounts, false), ..open(goal, view, secret, account) };
    }
    let checked_ms = accounts.iter().map(|account| account.since_ms).max().unwrap_or(0);
    Step::done(goal, format!("the database listed none on {}", when(checked_ms)))
}

fn open(goal: Goal, view: &ClusterView, secret: &Secret, credential: &Credential) -> Step {
    if credential.version == secret.current {
        return Step::open(goal, "once the value is replaced and unused".to_owned(), String::new());
    }
    let mut proof = credentials::reason(credential);
    if let Some(failure) = credential.failure.as_ref().filter(|it| it.retry_at_ms > 0 && credential.uses.is_empty()) {
        proof = format!("{proof}; next attempt at {}", time::clock(failure.retry_at_ms));
    }
    // No command can name a removed secret.
    let command = if view.secrets.contains_key(&secret.id) { credentials::command(credential) } else { String::new() };
    let is_rotation = credential.uses.first().is_some_and(|reason| reason.end() == CredentialUseEnd::NextRotation);
    Step { has_failed: credential.failure.is_some(), is_rotation, ..Step::open(goal, proof, command) }
}

/// The statements for the accounts that still work, or for the others.
fn sql_of(accounts: &[&Credential], works: bool) -> String {
    let failed = accounts.iter().filter(|account| credentials::works(account) == works);
    let statements: BTreeSet<&str> =
        failed.map(|account| credentials::sql(account)).filter(|sql| !sql.is_empty()).collect();
    Vec::from_iter(statements).join(" ")
}

/// What wardroom cannot know about whether the value still works.
pub(super) fn limit(all: &[Credential]) -> &'static str {
    if all.is_empty() {
        "wardroom cannot know whether the value still works. It stays valid in other systems until you change it there."
    } else if all.iter().any(|credential| credential.stage() == CredentialStage::WrittenOff) {
        "Withdrawing the value was given up, so wardroom cannot know whether it still works."
    } else if all.iter().all(credentials::is_key) {
        "The exit code of the retire hook is the only evidence that the provider has revoked the key."
    } else {
        "Sessions on replicas of the database are not ended, and what was done with the account is not undone."
    }
}
