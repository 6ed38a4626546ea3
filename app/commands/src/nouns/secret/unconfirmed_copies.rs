//! Implements `wardroom secret write-off`, and reports the copies that a removal or an unchanged value leaves.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{CONFIG, CallError, ClusterView};
use wardroom_report::{Exit, Report};
use wardroom_view::copies::{self, Copies, Erasure};

use crate::follow::wait::{self, Observation};
use crate::nouns::secret::requests::write_off_request;
use crate::output::Ask;
use crate::output::Plan;
use crate::session::Session;
use crate::verdict::leftovers::{lost, stored};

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

/// How long to wait for receipts that are not needed for success.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn write_off(arguments: &SecretWriteOff, session: &mut Session) -> Result<(), Report> {
    session.check_confirmable()?;
    let mut request = write_off_request(arguments)?;
    let (kind, name) = match &arguments.name {
        Some(_) => (Kind::Secret, request.reference.clone()),
        None => (Kind::Node, request.hostname.clone()),
    };
    let which = match &arguments.name {
        Some(typed) => format!("of {typed}"),
        None => format!("on {name}"),
    };
    let plan = Plan::new(format!("Write off copies {which}"), "write them off", &name).about(kind);
    if !session.approve_request(Ask::Always, &mut request, plan).await? {
        return Ok(());
    }
    let answer = session.call(request).await?;
    session.output.done(format!("wrote off the copies {which}"));
    // Otherwise the plan has shown them.
    if !session.needs_plan(Ask::Always)? {
        let checks = answer.plan.iter().flat_map(|plan| &plan.checks);
        for warning in checks.filter(|check| check.level() == v1::CheckLevel::Warn) {
            session.output.warn(&warning.text);
        }
    }
    if session.output.is_json() {
        return session.output.json(&json!({ "written_off": answer.written_off, "index": answer.index }));
    }
    answer.written_off.iter().try_for_each(|copy| session.output.line(&format!("written off: {copy}")))
}

/// Fails if an earlier value of the secret is left, after `--erase-old` has found nothing to replace.
pub async fn check_earlier_values(secret_id: &str, done: &str, session: &Session) -> Result<(), Report> {
    let view = session.view(copies::KINDS).await?;
    let Some(secret) = view.secrets.get(secret_id) else { return Ok(()) };
    let left = Erasure::of_earlier_values(&view, secret);
    let name = &secret.name;
    let mut reports = Vec::new();
    if !left.stored.is_empty() {
        reports.push(stored(&format!("{done}, and an earlier value is still stored as"), name, &left.stored));
    }
    if !left.pending.is_empty() {
        let places = copies::list(&Vec::from_iter(left.pending));
        let text = format!("{done}, and the erasure of an earlier value is not confirmed yet: {places}");
        reports.push(
            Report::new(Exit::Timeout, text).hint(format!("follow the erasure with `wardroom secret holders {name}`")),
        );
    }
    if let Some(oldest) = left.versions.first().filter(|_| !left.lost.is_empty()) {
        reports.push(lost(done, &format!("{name}@{oldest}"), &left.lost));
    }
    crate::batch::combine_errors(reports)
}

/// A secret as it was until its removal at that index.
pub struct RemovedSecret {
    pub secret: v1::Secret,
    index: u64,
    /// Names an account that may still have access.
    unfinished: Option<Report>,
}

impl RemovedSecret {
    /// Fails only if the secret may still exist.
    pub async fn remove(secret: v1::Secret, reference: &str, session: &Session) -> Result<Self, CallError> {
        match session.call(v1::RemoveSecretRequest { reference: reference.to_owned() }).await {
            Ok(answer) => Ok(Self { secret, index: answer.index, unfinished: None }),
            Err(error @ CallError::Unfinished(_)) => Ok(Self { secret, index: 0, unfinished: Some(error.into()) }),
            Err(error) => Err(error),
        }
    }
}

/// Reports what removed secrets have left behind: a copy is a warning, and an account with access is an error.
pub async fn check_removed(mut removed: Vec<RemovedSecret>, session: &mut Session) -> Result<(), Report> {
    let unfinished = removed.iter_mut().filter_map(|it| it.unfinished.take()).collect();
    warn_of_copies(removed, session).await;
    crate::batch::combine_errors(unfinished)
}

async fn warn_of_copies(mut removed: Vec<RemovedSecret>, session: &mut Session) {
    removed.retain(|it| !it.secret.name.starts_with(CONFIG) && session.target.capabilities().confirms_erasures);
    let Some(index) = removed.iter().map(|it| it.index).max().filter(|_| session.waits(false)) else { return };
    let observe =
        |view: &ClusterView| match removed.iter().map(|it| Copies::of(view, &it.secret.id, 0).awaited.len()).sum() {
            0_usize => Observation::Done(Box::new(view.clone())),
            awaited => Observation::Pending { progress: awaited, timeout: SHORT_TIMEOUT },
        };
    let kinds = [Kind::Cluster, Kind::FileRecord, Kind::Node, Kind::Task];
    let (Ok(view) | Err(view)) = wait::until_stalled(&session.client, &kinds, index, observe, |_| {}).await;
    for RemovedSecret { secret, .. } in removed {
        let name = &secret.name;
        let left = Copies::of_secret(&view, &secret);
        if left.is_empty() {
            continue;
        }
        let has_holders = !left.awaited.is_empty() || !left.lost.is_empty();
        let command =
            if has_holders { format!("wardroom secret holders {name}") } else { "wardroom status".to_owned() };
        session.output.warn(&format!(
            "{name} was removed, but its erasure is not confirmed: {}; `{command}` shows the remaining copies",
            copies::list(&left.all_places(&view))
        ));
    }
}
