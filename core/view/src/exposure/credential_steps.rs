//! Lists the steps that make a leaked value stop working at its database or its provider.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Credential, CredentialStage, CredentialUseEnd, Secret};

use super::{Goal, Step, format_time};
use crate::{credentials, time};

/// The checklist steps that make the `leaked` database accounts and keys stop working. Empty if `leaked` is empty.
pub(super) fn withdrawal_steps(view: &ClusterView, secret: &Secret, leaked: &[Credential]) -> Vec<Step> {
    let (keys, accounts): (Vec<&Credential>, Vec<&Credential>) = leaked
        .iter()
        .filter(|credential| !is_written_off(credential))
        .partition(|credential| credentials::is_key(credential));

    // If several credentials are in the same state, a step describes the newest. `leaked` is sorted oldest first.
    let mut steps = Vec::new();
    if !accounts.is_empty() {
        steps.push(disable_accounts_step(view, secret, &accounts));
        steps.push(end_sessions_step(view, secret, &accounts));
        steps.extend(other_access_step(secret, &accounts));
    }
    if let Some(newest_key) = keys.iter().max_by_key(|key| key.since_ms) {
        steps.push(match keys.iter().rfind(|key| credentials::is_open(key)) {
            Some(open_key) => unfinished_step(Goal::Retired, view, secret, open_key),
            None => Step::done(Goal::Retired, format!("its hook succeeded on {}", format_time(newest_key.since_ms))),
        });
    }
    if let Some(written_off) = leaked.iter().rfind(|credential| is_written_off(credential)) {
        let detail = format!("unknown: wardroom stopped trying on {}", format_time(written_off.since_ms));
        steps.push(Step::unknown(Goal::Withdrawn, detail));
    }
    steps
}

fn is_written_off(credential: &Credential) -> bool {
    credential.stage() == CredentialStage::WrittenOff
}

/// The checklist step for disabling the leaked database accounts. It is done once none of them can log in.
fn disable_accounts_step(view: &ClusterView, secret: &Secret, accounts: &[&Credential]) -> Step {
    let goal = Goal::Disabled;
    if let Some(enabled_account) = accounts.iter().rfind(|account| credentials::still_works(account)) {
        let sql = join_manual_sql(accounts.iter().copied().filter(|account| credentials::still_works(account)));
        return Step { sql, ..unfinished_step(goal, view, secret, enabled_account) };
    }
    if let Some(check) = secret.database_check.as_ref().filter(|check| !check.reverted.is_empty()) {
        let detail = format!("{}, as after a restore of the database", check.reverted);
        return Step { has_failed: true, command: check.fix.clone(), ..Step::unknown(goal, detail) };
    }
    let names: BTreeSet<&str> = accounts.iter().flat_map(|account| &account.accounts).map(String::as_str).collect();
    if !view.secrets.contains_key(&secret.id) {
        let when = format_time(accounts.iter().map(|account| account.since_ms).max().unwrap_or(0));
        let names = Vec::from_iter(names).join(" and ");
        return Step::done(goal, format!("{names}: as of {when}; a removed secret's database is no longer checked"));
    }
    let reached = accounts.last().filter(|account| !account.server.is_empty() && account.unreached.is_empty());
    let server = reached.map_or_default(|account| format!(" at {}", account.server));
    Step::done(
        goal,
        format!(
            "{}: the database{server} refused this password at the last check",
            Vec::from_iter(names).join(" and ")
        ),
    )
}

/// The step for access that disabling the accounts does not end, if there is any.
fn other_access_step(secret: &Secret, accounts: &[&Credential]) -> Option<Step> {
    let places: BTreeSet<&str> = accounts
        .iter()
        .flat_map(|account| credentials::remaining_access(secret, account))
        .map(String::as_str)
        .collect();
    // wardroom cannot ask the other servers, so an admin has to say that they are done.
    let unreached = accounts.iter().find(|account| !account.unreached.is_empty());
    let command = unreached.map(|account| format!("wardroom secret write-off {}@{}", secret.name, account.version));
    (!places.is_empty()).then(|| Step {
        command: command.unwrap_or_default(),
        ..Step::unknown(Goal::NoOtherAccess, Vec::from_iter(places).join(" "))
    })
}

/// The checklist step for ending the open sessions of the leaked database accounts, which follows disabling them.
fn end_sessions_step(view: &ClusterView, secret: &Secret, accounts: &[&Credential]) -> Step {
    let goal = Goal::Disconnected;
    if accounts.iter().any(|account| credentials::still_works(account)) {
        return Step::pending(goal, "after the step above".to_owned());
    }
    if let Some(open_account) = accounts.iter().rfind(|account| credentials::is_open(account)) {
        let sql = join_manual_sql(accounts.iter().copied());
        return Step { sql, ..unfinished_step(goal, view, secret, open_account) };
    }
    let checked_at_ms = accounts.iter().map(|account| account.since_ms).max().unwrap_or(0);
    Step::done(goal, format!("the database listed none on {}", format_time(checked_at_ms)))
}

/// The checklist step for a `goal`, such as being disabled, that a leaked database account or key has not reached yet.
/// The step gives the reason, and a command that gets it moving again, if there is one.
fn unfinished_step(goal: Goal, view: &ClusterView, secret: &Secret, credential: &Credential) -> Step {
    if credential.version == secret.current {
        return Step::pending(goal, "once the value is replaced and unused".to_owned());
    }

    let mut detail = credentials::delay_reason(credential);
    if let Some(failure) = &credential.failure
        && failure.retry_at_ms > 0
        && credential.uses.is_empty()
    {
        detail = format!("{detail}; next attempt at {}", time::clock(failure.retry_at_ms));
    }
    // Commands refer to a secret by its name, which does not work once the secret is removed.
    let command =
        if view.secrets.contains_key(&secret.id) { credentials::fix_command(credential) } else { String::new() };
    // After a leak, nobody wants to wait for `--retire-after`.
    let is_only_kept = credentials::is_only_kept_for_rollback(credential);
    let command =
        if is_only_kept { format!("wardroom secret revoke {}@{}", secret.name, credential.version) } else { command };
    let is_rotation = credential.uses.first().is_some_and(|usage| usage.end() == CredentialUseEnd::NextRotation);
    Step { has_failed: credential.failure.is_some(), command, is_rotation, ..Step::pending(goal, detail) }
}

/// Joins the SQL statements with which an admin can disable these database accounts or end their sessions by hand,
/// where wardroom has failed to.
fn join_manual_sql<'a>(accounts: impl Iterator<Item = &'a Credential>) -> String {
    let statements: BTreeSet<&str> = accounts.map(credentials::manual_sql).filter(|sql| !sql.is_empty()).collect();
    Vec::from_iter(statements).join(" ")
}

/// A caveat for the leak report, which says why wardroom cannot be sure that the leaked value has become harmless.
pub(super) fn limitation(leaked: &[Credential]) -> &'static str {
    if leaked.is_empty() {
        "wardroom cannot know whether the value still works. It stays valid in other systems until you change it there."
    } else if leaked.iter().any(is_written_off) {
        "Withdrawing the value was given up, so wardroom cannot know whether it still works."
    } else if leaked.iter().all(credentials::is_key) {
        "The exit code of the retire hook is the only evidence that the provider has revoked the key."
    } else {
        "A pooler such as PgBouncer keeps its clients, and lets them in again when the account is reused: restart it. \
         wardroom does not see a standby that restores archived logs, where the password works until it catches up. \
         What was done with the account is not undone: look for events, triggers and routines that it has created, \
         and for changes to the settings of its role."
    }
}
