//! Deals with copies of a value whose erasure hasn't been confirmed.
//!
//! `wardroom secret write-off` tells the cluster to give up on such copies. This module also reports the copies that
//! remain after a secret was removed, or after `secret rotate --erase-old` found that the value hasn't changed.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{CONFIG, CallError, ClusterView, VersionScope};
use wardroom_report::{Exit, Report};
use wardroom_view::copies::{self, Copies, ErasureStatus};

use crate::follow::wait::{self, Observation};
use crate::nouns::secret::requests::write_off_request;
use crate::output::Ask;
use crate::output::Plan;
use crate::session::Session;
use crate::verdict::leftovers::{lost_copies_error, still_stored_error};

#[derive(Debug, Args)]
pub struct SecretWriteOff {
    /// Write off only the copies on the machine with this hostname
    #[arg(long, value_name = "HOSTNAME")]
    pub node: Option<String>,
    /// Record this reason in the audit log
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Name of an existing or removed secret, or NAME@N for one version (default: all secrets on --node)
    #[arg(required_unless_present = "node")]
    pub name: Option<String>,
}

/// How long to wait for workers to confirm that they have erased a removed secret. The wait is short, because the
/// removal succeeds either way.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(2);

/// `secret write-off`: after a confirmation, makes the cluster stop waiting for the erasure of those copies of a value
/// for which no worker will confirm it. It applies to the copies of one secret, or to those on one node.
pub async fn write_off(arguments: &SecretWriteOff, session: &mut Session) -> Result<(), Report> {
    session.check_confirmable()?;
    let mut request = write_off_request(arguments)?;
    let (kind, name) = match &arguments.name {
        Some(_) => (Kind::Secret, request.reference.clone()),
        None => (Kind::Node, request.hostname.clone()),
    };
    let scope = match &arguments.name {
        Some(reference) => format!("of {reference}"),
        None => format!("on {name}"),
    };
    let plan = Plan::new(format!("Write off copies {scope}"), "write them off", &name).with_kind(kind);
    if !session.approve_request(Ask::Always, &mut request, plan).await? {
        return Ok(());
    }

    let answer = session.call(request).await?;
    session.output.done(format!("wrote off the copies {scope}"));
    // If no plan was shown, the user has not seen its warnings yet.
    if !session.needs_plan(Ask::Always)?
        && let Some(plan) = &answer.plan
    {
        for warning in plan.checks.iter().filter(|check| check.level() == v1::CheckLevel::Warn) {
            session.output.warn(&warning.text);
        }
    }
    if session.output.is_json() {
        return session.output.json(&json!({ "written_off": answer.written_off, "index": answer.index }));
    }
    answer.written_off.iter().try_for_each(|copy| session.output.line(&format!("written off: {copy}")))
}

/// Fails if an earlier value of the secret is still stored, or if its erasure isn't confirmed.
///
/// `secret rotate --erase-old` calls this when there was no new value to rotate to, so that its success still means
/// that old values are gone. Each error message begins with the text `achieved`.
pub async fn check_earlier_values(secret_id: &str, achieved: &str, session: &Session) -> Result<(), Report> {
    let view = session.view(copies::KINDS).await?;
    let Some(secret) = view.secrets.get(secret_id) else { return Ok(()) };
    let erasure = ErasureStatus::of_earlier_values(&view, secret);
    let name = &secret.name;
    let mut reports = Vec::new();
    if !erasure.stored_versions.is_empty() {
        reports.push(still_stored_error(
            &format!("{achieved}, and an earlier value is still stored as"),
            name,
            secret.current,
            &erasure.stored_versions,
        ));
    }
    if !erasure.pending_locations.is_empty() {
        let locations = copies::abbreviated_list(&Vec::from_iter(erasure.pending_locations));
        let text = format!("{achieved}, and the erasure of an earlier value is not confirmed yet: {locations}");
        reports.push(
            Report::new(Exit::Timeout, text).hint(format!("follow the erasure with `wardroom secret holders {name}`")),
        );
    }
    if !erasure.lost_locations.is_empty()
        && let Some(oldest) = erasure.remaining_versions.first()
    {
        reports.push(lost_copies_error(achieved, &format!("{name}@{oldest}"), &erasure.lost_locations));
    }
    crate::batch::combine_errors(reports)
}

/// A secret that the cluster has removed.
pub struct RemovedSecret {
    /// The secret as it was before the removal.
    pub secret: v1::Secret,
    /// The Raft index of the removal, or 0 if it is unknown.
    index: u64,
    /// Set if the secret is gone, but one of its database accounts couldn't be disabled and may still work.
    open_account_error: Option<Report>,
}

impl RemovedSecret {
    /// Removes the secret. An error means that the secret may still exist. If the secret was removed but one of its
    /// database accounts couldn't be disabled, this succeeds, and [`check_removed`] reports the problem later.
    pub async fn remove(secret: v1::Secret, reference: &str, session: &Session) -> Result<Self, CallError> {
        match session.call(v1::RemoveSecretRequest { reference: reference.to_owned() }).await {
            Ok(answer) => Ok(Self { secret, index: answer.index, open_account_error: None }),
            Err(error @ CallError::Unfinished(_)) => {
                Ok(Self { secret, index: 0, open_account_error: Some(error.into()) })
            }
            Err(error) => Err(error),
        }
    }
}

/// Reports what the removed secrets have left behind. A copy whose erasure isn't confirmed causes a warning, and a
/// database account that still works causes an error.
pub async fn check_removed(mut removed: Vec<RemovedSecret>, session: &mut Session) -> Result<(), Report> {
    let open_account_error = removed.iter_mut().filter_map(|removal| removal.open_account_error.take()).collect();
    warn_of_copies(removed, session).await;
    crate::batch::combine_errors(open_account_error)
}

/// Waits briefly for the workers to confirm the erasure of removed secrets, and warns about the copies that remain.
async fn warn_of_copies(mut removed: Vec<RemovedSecret>, session: &mut Session) {
    if !session.target.capabilities().confirms_erasures {
        return;
    }
    // Configs are not confidential, so their copies need no warning.
    removed.retain(|removal| !removal.secret.name.starts_with(CONFIG));
    let Some(index) = removed.iter().map(|removal| removal.index).max() else { return };
    if session.output.frontend.follows_changes() {
        return;
    }

    let kinds = [Kind::Cluster, Kind::FileRecord, Kind::Node, Kind::Task];
    // Whether the erasures are confirmed or the wait times out, we go on with the last view.
    let (Ok(view) | Err(view)) =
        wait::until_stalled(&session.client, &kinds, index, |view| observe_erasures(&removed, view)).await;

    for RemovedSecret { secret, .. } in removed {
        let name = &secret.name;
        let remaining = Copies::find_for_all_versions(&view, &secret);
        if remaining.is_empty() {
            continue;
        }
        let has_holders = !remaining.pending.is_empty() || !remaining.lost.is_empty();
        let command =
            if has_holders { format!("wardroom secret holders {name}") } else { "wardroom status".to_owned() };
        session.output.warn(&format!(
            "{name} was removed, but its erasure is not confirmed: {}; `{command}` shows the remaining copies",
            copies::abbreviated_list(&remaining.all_locations(&view))
        ));
    }
}

/// Checks one view of the cluster while we wait for workers to erase the removed secrets. The progress is the number of
/// unconfirmed erasures. Once there are none, the wait ends and returns this view.
fn observe_erasures(removed: &[RemovedSecret], view: &ClusterView) -> Observation<usize, Box<ClusterView>> {
    let pending: usize =
        removed.iter().map(|removal| Copies::find(view, &removal.secret.id, VersionScope::All).pending.len()).sum();
    if pending == 0 {
        return Observation::Done(Box::new(view.clone()));
    }
    Observation::Pending { progress: pending, timeout: RECEIPT_TIMEOUT }
}
