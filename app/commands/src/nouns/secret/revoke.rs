//! `wardroom secret revoke`: shows the plan, asks for confirmation, revokes the secret, and waits until its value is
//! erased.

use clap::Args;
use serde_json::json;
use wardroom_api::VersionScope;
use wardroom_api::legacy::Feature;
use wardroom_api::v1::{self, Kind};
use wardroom_report::Report;
use wardroom_view::copies::{self, ErasureStatus};
use wardroom_view::exposure::remains::{self, Remainder};
use wardroom_view::plan_text::PlannedRevocation;

use super::exposure::report_backups_and_leak_steps;
use super::holders;
use crate::nouns::secret;
use crate::nouns::secret::requests::split_version;
use crate::output::{Ask, Change, Output, Plan};
use crate::session::Session;
use crate::verdict::keys::{ManagerProgress, Stage};
use crate::verdict::{Revocation, State, Verdict, VerdictInputs, leftovers};
use crate::{follow, time};

#[derive(Debug, Args)]
pub struct SecretRevoke {
    /// Secret name, or NAME@N for one version
    #[arg(value_name = "NAME[@N]")]
    pub name: String,
    /// Also make old copies on the managers' disks unreadable
    #[arg(long)]
    pub shred: bool,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
}

/// `secret revoke`: after a confirmation, revokes one version or all of them. Unless detached, waits for the erasure,
/// and fails if it is not confirmed everywhere.
pub async fn run(arguments: &SecretRevoke, session: &mut Session) -> Result<(), Report> {
    let (name, version) = split_version(&arguments.name)?;
    let secret = if version == VersionScope::All {
        secret::secret_unless_version_name(name, session).await?
    } else {
        session.secret(name).await?
    };
    // If the user typed an id prefix, replace it with the secret's name, and keep any `@N`.
    let display_name = arguments.name.replacen(name, secret::display_name(name, &secret), 1);
    session.check_confirmable()?;
    let mut request = v1::RevokeSecretRequest {
        reference: secret.id.clone(),
        version: version.to_proto(),
        shred: arguments.shred,
        // Tell the managers whether we will watch the secret's credentials being withdrawn. With `--detach` we won't,
        // so they make a first attempt before they answer.
        follows_credentials: !arguments.detach,
        ..Default::default()
    };

    let verb = if arguments.shred { "revoke and shred it" } else { "revoke it" };
    let subject = match version {
        VersionScope::All => secret.name.clone(),
        VersionScope::One(number) => format!("{} v{number}", secret.name),
    };
    let caution = if session.target.capabilities().destroys_revoked_values {
        "this cannot be undone: the encrypted value is destroyed immediately"
    } else {
        "this cannot be undone: services lose access to the secret"
    };
    let mut plan = Plan::new(format!("Revoke {subject}"), verb, &display_name).with_kind(Kind::Secret).caution(caution);
    plan.may_stop_services = session.target.capabilities().confirms_erasures;
    plan.revoked.push(PlannedRevocation { secret_id: secret.id.clone(), version });
    if session.shows_plan(Ask::Always)? && session.target.capabilities().confirms_erasures {
        let predicted_error = predict_leftovers(&mut plan, &secret, version, session).await?;
        // `--plan` fails if the real command would, and that only fails for leftovers if it waits for the erasure.
        if session.only_plans() && session.waits(arguments.detach) {
            plan.failure = predicted_error;
        }
    }
    if !session.approve_request(Ask::Always, &mut request, plan).await? {
        return Ok(());
    }

    let answer = session.call(request).await?;
    super::rotate::note_stack_warning(answer.plan.as_ref(), session);
    // Older managers do not track credentials, so they don't run the retire hook for a revoked value.
    if let Some(hook) = &secret.retire_hook
        && !session.cluster().await?.supports(Feature::Credentials)
    {
        session
            .output
            .warn(&format!("hook {} will not retire {subject}: revoke it at the provider yourself", hook.name));
    }
    let change = Change::Erasure {
        secret_id: secret.id.clone(),
        secret_name: secret.name.clone(),
        version,
        order: answer.order,
    };
    session.output.accepted(answer.index, change.clone());
    if !session.waits(arguments.detach) {
        let mut document = json!({ "secret": secret.name, "version": version.to_proto(), "index": answer.index });
        if arguments.shred {
            document["order"] = answer.order.into();
        }
        return session.output.line_or_json(&display_name, &document);
    }

    let command = format!("wardroom secret holders {}", secret.name);
    let (verdict, ending) = follow::change::wait(&change, answer.index, &command, session).await?;
    ending.with_inputs(|inputs| print_result(inputs, &verdict, &secret, version, &answer, &session.output))?;
    session.output.notes(&verdict.notes);
    verdict.into_result()
}

/// Adds to the plan the places where the value will still exist after the revocation, such as backups.
///
/// If we can already tell that some copies won't be erased, the result is `Some` with the error that the real
/// revocation would end in.
async fn predict_leftovers(
    plan: &mut Plan,
    secret: &v1::Secret,
    version: VersionScope,
    session: &Session,
) -> Result<Option<Report>, Report> {
    // The evidence is a view of all copies, plus the audit log. We put it back into the session's cache below.
    let mut evidence = session.take_evidence().await?;
    // The view leaves out secrets that have nothing to report, so it may lack this one.
    evidence.view.secrets.insert(secret.id.clone(), secret.clone());
    let view = &evidence.view;
    let audit_records: Vec<&v1::AuditRecord> = match &evidence.records {
        Ok(records) => records.iter().collect(),
        Err(_) => Vec::new(),
    };
    plan.remains = remains::after_revocation(view, secret, version, &audit_records);
    // Without the audit log, the list of backups may be incomplete.
    if let Err(error) = &evidence.records {
        plan.remains.push(Remainder { what: "other backups may contain it".to_owned(), advice: error.message.clone() });
    }
    let erasure = ErasureStatus::after_revoke(view, &secret.id, version);
    session.cache_evidence(evidence);

    let would_be_revoked = format!("{} would be revoked", plan.name);
    let mut reports = Vec::new();
    if !erasure.lost_locations.is_empty() {
        reports.push(leftovers::lost_copies_error(&would_be_revoked, &plan.name, &erasure.lost_locations));
    }
    if !erasure.stored_versions.is_empty() {
        let lead_in = format!("{would_be_revoked}, but the same value would still be stored in");
        reports.push(leftovers::still_stored_error(&lead_in, &secret.name, secret.current, &erasure.stored_versions));
    }
    Ok(crate::batch::combine_errors(reports).err())
}

/// Prints how far the revocation has got, as text or JSON.
fn print_result(
    inputs: &VerdictInputs<'_>,
    verdict: &Verdict,
    secret: &v1::Secret,
    version: VersionScope,
    answer: &v1::RevokeSecretResponse,
    output: &Output,
) -> Result<(), Report> {
    let view = inputs.view;
    let revocation = Revocation::of(inputs, &secret.id, &secret.name, version, answer.order);
    let view_has_revocation = view.index >= answer.index;
    let is_complete = view_has_revocation && revocation.is_complete(view);
    // The facts from the audit log are null if it cannot be read.
    let history = revocation.history(inputs).ok();
    let files = holders::sorted(revocation.files.iter().copied().cloned().collect(), view);
    let files_in_use = remains::files_in_use(view, &secret.id, |number| version.includes(number));

    let mut document = json!({
        "secret": secret.name,
        "version": version.number(),
        "index": answer.index,
        "complete": is_complete,
        "receipts": holders::json(secret, &files, view),
        "owing": revocation.remaining.pending_locations,
        "never_confirmed": revocation.remaining.lost_locations,
        "same_value": revocation.remaining.stored_versions,
        "readers": copies::locations(view, files_in_use),
        "written_off": history.as_ref().map(|facts| facts.written_off),
        "was_in_swarm": history.as_ref().map(|facts| facts.was_in_swarm),
    });
    report_backups_and_leak_steps(inputs, secret, version, &mut document, output)?;
    if let Some((dek_order, managers)) = &revocation.shredding {
        document["shred"] =
            json!({ "order": dek_order, "complete": managers.is_complete(), "managers": managers.json() });
    }
    if output.is_json() {
        return output.json(&document);
    }

    if matches!(verdict.state, State::Done) {
        output.line(&verdict.text)?;
    } else if is_complete {
        // The value is erased, although the verdict is not a success. The caller reports why.
        output.line(&revocation.erased_text(inputs))?;
    }
    // The managers keep the value for the secret's retire hook until that hook has revoked it. Until then, we must not
    // report that the value is unreadable on their disks.
    let is_withdrawn = wardroom_view::credentials::pending_withdrawals_of_version(view, &secret.id, version).is_empty();
    if let Some((_, managers)) = &revocation.shredding
        && is_withdrawn
    {
        for line in managers.done().filter_map(shredded_line) {
            output.line(&line)?;
        }
    }
    Ok(())
}

/// Returns a line that says since when this manager's old disk records, which may contain the value, have been
/// unreadable. Returns `None` if the manager hasn't finished replacing its disk key.
fn shredded_line(progress: &ManagerProgress) -> Option<String> {
    let hostname = &progress.hostname;
    match progress.stage {
        // The manager has finished, but the time is unknown.
        Stage::Done(0) => Some(format!("{hostname}: old records are unreadable")),
        Stage::Done(at_ms) => {
            Some(format!("{hostname}: old records have been unreadable since {}", time::rfc3339(at_ms)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(hostname: &str, stage: Stage) -> ManagerProgress {
        ManagerProgress { node_id: hostname.into(), hostname: hostname.into(), stage, keys: None }
    }

    #[test]
    fn each_manager_reports_when_its_old_records_became_unreadable() {
        assert_eq!(
            shredded_line(&progress("m1", Stage::Done(1_767_323_045_595))).unwrap(),
            "m1: old records have been unreadable since 2026-01-02T03:04:05.595Z"
        );
        assert_eq!(shredded_line(&progress("m1", Stage::Done(0))).unwrap(), "m1: old records are unreadable");
        assert_eq!(shredded_line(&progress("m1", Stage::Down)), None);
    }
}
