//! Reports the places where a revoked or replaced value may live on: copies on nodes, other versions, credentials that
//! still work, running programs and backups.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_api::VersionScope;
use wardroom_api::WITHOUT_FILE;
use wardroom_api::v1::{CredentialStage, Secret};
use wardroom_report::{Exit, Report};
use wardroom_view::backups::{self, BackupWithValue};
use wardroom_view::exposure::remains;
use wardroom_view::grants::{awaits_value, has_lost_grant};
use wardroom_view::{Capabilities, copies, credentials, format, managers, secrets};

use super::{Verdict, VerdictInputs};
use crate::output::NoteLevel;

/// How long to wait for one step of withdrawing a credential, such as disabling a database account. It is longer than
/// the timeouts for hooks and databases, so that their errors arrive before we give up.
const WITHDRAWAL_STEP_TIMEOUT: Duration = Duration::from_secs(75);
/// How long to wait if a credential can't be withdrawn because something still uses it. A short wait often helps: a
/// program may be about to read the new value, or `render --watch` may be about to confirm its files.
const IN_USE_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the error for copies of a value whose erasure no worker will ever confirm. The message starts with
/// `achieved`, which says what did succeed. `reference` names the secret or version, and `locations` says where the
/// copies are.
pub fn lost_copies_error(achieved: &str, reference: &str, locations: &BTreeSet<String>) -> Report {
    let locations = copies::abbreviated_list(&Vec::from_iter(locations.clone()));
    Report::failure(format!(
        "{achieved}, but the value may still exist in these places, where its erasure was never confirmed: {locations}"
    ))
    .hint(format!(
        "erase the value there, or treat it as leaked; an admin can then write off the copy with `wardroom secret \
         write-off {reference}`"
    ))
}

/// Returns the error for versions of the secret `name` that still store a value which should be gone. The message is
/// `lead_in` followed by the versions.
pub fn still_stored_error(lead_in: &str, name: &str, current: u32, versions: &BTreeSet<u32>) -> Report {
    // Revoking the current version would take the file away from every task.
    let command = |&number: &u32| {
        if number == current {
            return format!("`wardroom secret rotate --erase-old {name}`");
        }
        format!("`wardroom secret revoke {name}@{number}`")
    };
    let commands: Vec<String> = versions.iter().map(command).collect();
    Report::failure(format!("{lead_in} {}", secrets::version_names(versions.iter().copied())))
        .hint(format!("erase it with {}", commands.join(" and ")))
}

/// Returns a verdict while a credential of `version`, such as a database account or an API key, still works. Returns
/// `None` once all of them have been withdrawn.
///
/// `achieved` says what has succeeded so far, and starts the error message.
pub(super) fn unfinished_withdrawal(
    inputs: &VerdictInputs<'_>,
    secret_id: &str,
    version: VersionScope,
    achieved: &str,
) -> Option<Verdict> {
    let unfinished = credentials::pending_withdrawals_of_version(inputs.view, secret_id, version);
    let newest = unfinished.last()?;
    // If every withdrawal has already failed, there's no point in waiting. If each has failed or is blocked by
    // something that still uses the credential, we wait only briefly.
    let timeout = if unfinished.iter().all(|credential| credential.failure.is_some()) {
        Duration::ZERO
    } else if unfinished.iter().all(credentials::is_blocked) {
        IN_USE_TIMEOUT
    } else {
        WITHDRAWAL_STEP_TIMEOUT
    };
    Some(Verdict::waiting(inputs, credentials::describe_problem(newest), timeout, || {
        let mut text = format!("{achieved}, but {}", credentials::describe_problem(newest));
        let mut hint = credentials::next_steps(newest);
        // If an older credential has other database accounts, mention it too, because closing those takes other SQL.
        if let Some(other) = unfinished.iter().rfind(|other| other.accounts != newest.accounts) {
            text = format!("{text}; also, {}", credentials::summary(other));
            hint = format!("{hint} {}", credentials::manual_sql(other));
        }
        Report::new(Exit::Timeout, text).hint(hint.trim_end())
    }))
}

/// Returns the backups that contain the value of a version, or of any version. Fails with the reason if the audit
/// records cannot be read.
pub fn affected_backups<'a>(
    inputs: &VerdictInputs<'a>,
    secret_id: &str,
    version: VersionScope,
) -> Result<Vec<BackupWithValue>, &'a str> {
    match inputs.view.secrets.get(secret_id) {
        Some(secret) if Capabilities::of(inputs.view).has_backups => {
            let versions = remains::versions_with_same_value(secret, version);
            Ok(backups::containing_versions(inputs.view, secret, &versions, inputs.records?))
        }
        _ => Ok(Vec::new()),
    }
}

/// Returns a verdict while a reachable manager has not reported the erasure of a value. If that takes too long, the
/// change ends with a warning instead.
pub(super) fn awaited_manager(inputs: &VerdictInputs<'_>, secret_id: &str, achieved: &str) -> Option<Verdict> {
    const REPORT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

    let secret = inputs.view.secrets.get(secret_id).filter(|_| !inputs.has_stalled)?;
    let is_awaited = managers::without_erasure(inputs.view, secret).iter().any(managers::Manager::is_reachable);
    is_awaited.then(|| Verdict::under_way(format!("{achieved}; waiting for the managers"), REPORT_TIMEOUT))
}

/// Adds warnings about the places from which wardroom cannot erase a value: stopped managers, programs and backups.
pub(super) fn add_warnings(verdict: &mut Verdict, inputs: &VerdictInputs<'_>, secret_id: &str, version: VersionScope) {
    if let Some(secret) = inputs.view.secrets.get(secret_id) {
        for manager in managers::without_erasure(inputs.view, secret) {
            let (hostname, state) =
                (&manager.node.hostname, if manager.is_reachable() { "behind" } else { "unreachable" });
            verdict
                .note(NoteLevel::Warning, format!("{hostname} is {state}, and may store the value until it is back"));
        }
    }
    let files_in_use = remains::files_in_use(inputs.view, secret_id, |number| version.includes(number));
    let (restartable, others): (Vec<_>, Vec<_>) =
        files_in_use.into_iter().partition(|file| remains::can_restart_readers(inputs.view, file));
    let tasks: BTreeSet<String> =
        restartable.iter().map(|file| format::with_hostnames(inputs.view, &file.task_name)).collect();
    if !tasks.is_empty() {
        let tasks = copies::abbreviated_list(&Vec::from_iter(tasks));
        verdict.note(NoteLevel::Warning, format!("restart the running programs that have read the value: {tasks}"));
        let is_blocked = inputs.view.secrets.get(secret_id).is_some_and(|secret| awaits_value(inputs.view, secret));
        let condition = if is_blocked {
            ", but new tasks wait until the secret has a value".to_owned()
        } else if restartable.iter().any(|file| has_lost_grant(inputs.view, file)) {
            format!("; grant a new secret first, because {WITHOUT_FILE}")
        } else if restartable.iter().any(|file| copies::reads::has_ignored_signal(inputs.view, file)) {
            format!(", but {}", copies::reads::CHECK_BEFORE_RESTART)
        } else {
            String::new()
        };
        let text = format!("`wardroom service update --force SERVICE` restarts those of a service{condition}");
        verdict.note(NoteLevel::Info, text);
    }

    let programs: BTreeSet<String> = others.iter().map(|file| remains::describe_readers(inputs.view, file)).collect();
    if !programs.is_empty() {
        let programs = copies::abbreviated_list(&Vec::from_iter(programs));
        let has_other_value = inputs.view.secrets.get(secret_id).is_some_and(|secret| secret.current != 0);
        let action = remains::action_for_host_programs(has_other_value);
        verdict.note(NoteLevel::Warning, format!("{action} the programs that may still have the value: {programs}"));
        if has_other_value && others.iter().any(|file| copies::reads::has_ignored_signal(inputs.view, file)) {
            verdict.note(NoteLevel::Note, copies::reads::CHECK_BEFORE_RESTART);
        }
    }
    if let Some(secret) = inputs.view.secrets.get(secret_id) {
        warn_about_accounts(verdict, secret, version);
    }

    match affected_backups(inputs, secret_id, version) {
        Ok(affected_backups) => {
            if let Some(sentence) = backups::describe_backups_with_value(&affected_backups) {
                // If the backup schedule has already deleted these backups, they only matter if somebody made a copy.
                // That deserves a note, but not a warning.
                let any_exists = affected_backups.iter().any(|backup| !backup.is_removed);
                let level = if any_exists { NoteLevel::Warning } else { NoteLevel::Note };
                verdict.note(level, sentence);
            }
        }
        Err(cause) => {
            verdict.note(NoteLevel::Warning, format!("cannot determine which backups contain the value: {cause}"));
        }
    }
}

/// Warns about access to a database or provider that wardroom has not ended.
fn warn_about_accounts(verdict: &mut Verdict, secret: &Secret, version: VersionScope) {
    let mut warnings = BTreeSet::from_iter(credentials::unmanaged_warning(secret, |number| version.includes(number)));
    for account in
        secret.credentials.iter().filter(|account| version.includes(account.version) && !credentials::is_key(account))
    {
        warnings.extend(credentials::remaining_access(secret, account).cloned());
        if account.stage() == CredentialStage::WrittenOff {
            warnings
                .insert(format!("wardroom no longer manages {}: disable it yourself", account.accounts.join(" and ")));
        }
    }
    for text in warnings {
        verdict.note(NoteLevel::Warning, text);
    }
    if secret.credentials.iter().any(|account| version.includes(account.version) && !credentials::is_key(account)) {
        verdict.note(
            NoteLevel::Note,
            "restart any pooler such as PgBouncer, because it keeps its clients logged in".to_owned(),
        );
    }
}
