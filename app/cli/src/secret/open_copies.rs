//! Reports the copies of a value that are not confirmed as erased, and implements `wardroom secret write-off`.

use std::time::Duration;

use serde_json::json;
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind};
use wardroom_commands::arguments::SecretWriteOff;
use wardroom_commands::requests::secret::write_off_request;
use wardroom_commands::time;
use wardroom_report::{Exit, Report};
use wardroom_view::copies::{self, Copies};
use wardroom_view::{old_values, secrets};

use crate::follow::wait::{self, Observation};
use crate::plan;
use crate::session::Session;

/// How long replaced tasks may take to stop and to confirm the erasure of an old value.
const ERASURE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for receipts that are not needed for success, or that something is known to hold up.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn write_off(arguments: &SecretWriteOff, session: &mut Session) -> Result<(), Report> {
    plan::check_confirmable(arguments.confirmation)?;
    let mut request = write_off_request(arguments)?;
    let name = request.reference.clone();
    if !plan::approve(&mut request, arguments.confirmation, "write off", (Kind::Secret, &name), session).await? {
        return Ok(());
    }
    let answer = session.call(request).await?;
    if arguments.confirmation.yes {
        let checks = answer.plan.iter().flat_map(|plan| &plan.checks);
        for warning in checks.filter(|check| check.level() == v1::CheckLevel::Warn) {
            session.output.note(&format!("warning: {}", warning.text));
        }
    }
    if session.output.is_json() {
        return session.output.json(&json!({ "written_off": answer.written_off, "index": answer.index }));
    }
    answer.written_off.iter().try_for_each(|copy| session.output.line(&format!("written off: {copy}")))
}

/// The error for copies that nobody will erase. `done` says what has succeeded, and `reference` names the value.
pub fn lost(done: &str, reference: &str, places: &[String]) -> Report {
    let places = copies::list(places);
    Report::failure(format!("{done}, but the value may still be where nobody has confirmed the erasure: {places}"))
        .hint(format!(
            "erase it there, or treat it as leaked; an admin then closes the record with `wardroom secret write-off \
             {reference}`"
        ))
}

/// What is left of the value that a rotation has replaced.
pub struct OldValue {
    name: String,
    version: u32,
    /// Why the value still exists in the cluster. Empty once it is gone there.
    pub waits_for: Vec<String>,
    /// The places of the copies whose erasure nobody will confirm.
    pub never_confirmed: Vec<String>,
}

impl OldValue {
    /// Waits for the erasure of the value that the finished rotation has replaced.
    pub async fn await_erasure(rotation: &v1::Rotation, session: &Session) -> Self {
        let observe = |view: &ClusterView| {
            let old = Self::of(view, rotation);
            if old.waits_for.is_empty() {
                return Observation::Done(old);
            }
            let is_held_up = !obstacles(view, rotation).is_empty();
            Observation::Pending {
                progress: old.waits_for,
                timeout: if is_held_up { SHORT_TIMEOUT } else { ERASURE_TIMEOUT },
            }
        };
        match wait::until_stalled(&session.client, copies::KINDS, rotation.version_index, observe, |_| {}).await {
            Ok(old) => old,
            Err(view) if view.index >= rotation.version_index => Self::of(&view, rotation),
            Err(view) => Self { waits_for: vec!["the managers answer".to_owned()], ..Self::of(&view, rotation) },
        }
    }

    fn of(view: &ClusterView, rotation: &v1::Rotation) -> Self {
        let Copies { awaited, lost } = Copies::of(view, &rotation.secret_id, rotation.from);
        let mut waits_for = Vec::new();
        if !awaited.is_empty() || secrets::is_sealed(view, &rotation.secret_id, rotation.from) {
            waits_for = obstacles(view, rotation);
            if waits_for.is_empty() {
                waits_for.push(match copies::places(view, awaited).as_slice() {
                    [] => "nothing needs it".to_owned(),
                    places => format!("its erasure is confirmed by {}", copies::list(places)),
                });
            }
        }
        let never_confirmed = copies::places(view, lost);
        Self { name: rotation.secret_name.clone(), version: rotation.from, waits_for, never_confirmed }
    }

    pub fn check(&self, done: &str) -> Result<(), Report> {
        let Self { name, version, .. } = self;
        let mut reports = Vec::new();
        if !self.waits_for.is_empty() {
            let text = format!("{done}, but v{version} is not erased: it stays until {}", self.waits_for.join(" and "));
            let hint = format!("the erasure continues; follow it with `wardroom secret holders {name}`");
            reports.push(Report::new(Exit::Timeout, text).hint(hint));
        }
        if !self.never_confirmed.is_empty() {
            let done = format!("{done}, and v{version} is replaced");
            reports.push(lost(&done, &format!("{name}@{version}"), &self.never_confirmed));
        }
        crate::batch::combine_errors(reports)
    }
}

fn obstacles(view: &ClusterView, rotation: &v1::Rotation) -> Vec<String> {
    let secret = view.secrets.get(&rotation.secret_id);
    secret.map(|secret| old_values::obstacles(view, secret, rotation.from, time::now_ms())).unwrap_or_default()
}

/// A secret that was removed at that index.
pub struct RemovedSecret {
    pub id: String,
    pub name: String,
    pub index: u64,
}

/// Warns of the copies of removed secrets that may still exist.
pub async fn warn_of_removed(removed: &[RemovedSecret], session: &mut Session) {
    let Some(last) = removed.last() else { return };
    let observe =
        |view: &ClusterView| match removed.iter().map(|secret| Copies::of(view, &secret.id, 0).awaited.len()).sum() {
            0_usize => Observation::Done(Box::new(view.clone())),
            awaited => Observation::Pending { progress: awaited, timeout: SHORT_TIMEOUT },
        };
    let kinds = [Kind::Holding, Kind::Node, Kind::Task];
    let (Ok(view) | Err(view)) = wait::until_stalled(&session.client, &kinds, last.index, observe, |_| {}).await;
    for RemovedSecret { id, name, .. } in removed {
        let Copies { awaited, lost } = Copies::of(&view, id, 0);
        let places = copies::places(&view, awaited.into_iter().chain(lost));
        if !places.is_empty() {
            session.output.note(&format!(
                "warning: {name} is removed, but its erasure is not confirmed: {}; `wardroom secret holders {name}` \
                 shows what is left",
                copies::list(&places)
            ));
        }
    }
}
