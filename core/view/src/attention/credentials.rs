//! Reports old database accounts and keys that still work, or whose sessions may still be open.

use wardroom_api::ClusterView;
use wardroom_api::v1::schedule::Source;
use wardroom_api::v1::{Credential, CredentialUseEnd, Secret};

use super::{About, Check, Findings, Severity};
use crate::secret_index::SecretIndex;
use crate::{credentials, rotations};

/// The time allowed for cleaning up after a rotation or revocation. The workers need it to erase the old files, and the
/// leader to disable the old account or key. Until it has passed, a working old credential is only a notice.
const WITHDRAWAL_GRACE_MS: i64 = 30_000;

/// Reports the old database accounts and keys that wardroom has not finished disabling, first for existing and then for
/// removed secrets. Each finding suggests a command that gets this moving again, or else one that shows the progress.
pub(super) fn add_findings(view: &ClusterView, secret_index: &SecretIndex, now_ms: i64, findings: &mut Findings) {
    for secret in secret_index.with_pending_withdrawal.iter().filter_map(|id| view.secrets.get(id)) {
        report_database(secret, findings);
        let pending = credentials::pending_withdrawals(secret);
        for credential in
            pending.iter().filter(|credential| !has_newer_version_with_same_accounts(credential, &pending))
        {
            let Some(severity) = severity(view, credential, now_ms) else { continue };
            let mut command = credentials::fix_command(credential);
            if command.is_empty() {
                command = format!("wardroom secret exposure {}@{}", secret.name, credential.version);
            }
            report_credential(findings, credential, severity, About::Secret(secret.id.clone()), command);
        }
    }

    let orphaned: Vec<Credential> = credentials::of_removed_secrets(view).cloned().collect();
    for credential in orphaned.iter().filter(|credential| !has_newer_version_with_same_accounts(credential, &orphaned))
    {
        let severity = if credentials::is_blocked(credential) { Severity::Failure } else { Severity::Notice };
        let command = format!("wardroom secret exposure {}@{}", credential.secret_name, credential.version);
        report_credential(findings, credential, severity, About::Sources, command);
    }
}

/// Reports the most serious problem that the last check of the secret's database has found.
fn report_database(secret: &Secret, findings: &mut Findings) {
    let Some(check) = &secret.database_check else { return };
    let name = &secret.name;
    let test = match secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()) {
        Some(Source::Follow(follow)) => {
            format!("wardroom source test {}", follow.from.split('#').next().unwrap_or_default())
        }
        _ => format!("wardroom secret exposure {name}"),
    };
    let (severity, what, why, command) = if !check.reverted.is_empty() {
        (
            Severity::Failure,
            format!("the accounts of {name} were changed at their database"),
            &check.reverted,
            check.fix.clone(),
        )
    } else if !check.expiry.is_empty() {
        (Severity::Failure, format!("an account of {name} will not expire"), &check.expiry, test)
    } else {
        (Severity::Warning, format!("rotating {name} does not end all access to its role"), &check.role_login, test)
    };
    findings
        .add(severity, Check::Database.finding_name(name), what, About::Secret(secret.id.clone()))
        .why(why.clone())
        .command(command);
}

fn report_credential(
    findings: &mut Findings,
    credential: &Credential,
    severity: Severity,
    about: About,
    command: String,
) {
    let name = Check::Retire.finding_name(format!("{}/v{}", credential.secret_name, credential.version));
    let why = match credentials::manual_sql(credential) {
        "" => credentials::delay_reason(credential),
        sql => format!("{}; to do it yourself, run: {sql}", credentials::delay_reason(credential)),
    };
    findings.add(severity, name, credentials::summary(credential), about).why(why).command(command);
}

/// Whether the finding for `credential` can be skipped, because a newer version of the same secret among `candidates`
/// has the same database accounts.
///
/// Without this, a cluster that lacks the privilege to end database sessions would get one more finding about the same
/// account with every rotation.
fn has_newer_version_with_same_accounts(credential: &Credential, candidates: &[Credential]) -> bool {
    if credentials::is_key(credential) {
        return false;
    }
    candidates.iter().any(|other| {
        other.secret_id == credential.secret_id
            && other.version > credential.version
            && credential.accounts.iter().all(|account| other.accounts.contains(account))
    })
}

/// How serious it is that an old account or key has not been disabled yet, or `None` if that is not a problem.
///
/// The withdrawal is urgent if an operator has revoked the value or asked to erase it. An expected delay is a notice.
/// Any other delay is a failure if the withdrawal is urgent, and a warning otherwise.
fn severity(view: &ClusterView, credential: &Credential, now_ms: i64) -> Option<Severity> {
    let mut rotations = view.rotations.owned_by(&credential.secret_id);
    let should_be_erased = rotations.any(|rotation| rotation.erases_old && rotation.from == credential.version);
    let is_urgent = credential.revoked || should_be_erased;
    if !is_urgent && credentials::is_reused_by_current_version(credential) {
        return None;
    }

    // Nobody has to act while the credential is kept for a rollback.
    let is_kept = credential.uses.iter().any(|usage| usage.end() == CredentialUseEnd::Timed)
        && credential.uses.iter().all(|usage| usage.end() != CredentialUseEnd::ByPerson);
    let is_delay_expected = is_in_grace_period(view, credential, now_ms) || (is_kept && !is_urgent);
    if credential.failure.is_none() && is_delay_expected {
        Some(Severity::Notice)
    } else if is_urgent {
        Some(Severity::Failure)
    } else {
        Some(Severity::Warning)
    }
}

/// Whether the credential's secret is being rotated, or the credential or its secret changed only a moment ago.
fn is_in_grace_period(view: &ClusterView, credential: &Credential, now_ms: i64) -> bool {
    let rotated_at_ms = match view.rotation_of_secret(&credential.secret_id) {
        Some(rotation) if rotations::is_running(rotation) => return true,
        Some(rotation) => rotation.finished_at_ms,
        None => 0,
    };
    now_ms < rotated_at_ms.max(credential.since_ms).saturating_add(WITHDRAWAL_GRACE_MS)
}
