//! Reports the copies of a value that are not confirmed as erased, and implements `wardroom secret write-off`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{CONFIG, CallError, ClusterView};
use wardroom_report::{Exit, Report};
use wardroom_view::copies::{self, Copies, Erasure};
use wardroom_view::{credentials, old_values, secrets};

use crate::follow::wait::{self, Observation};
use crate::nouns::secret::requests::write_off_request;
use crate::output::Ask;
use crate::output::Plan;
use crate::session::Session;
use crate::time;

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

/// How long replaced tasks may take to stop and to confirm the erasure of an old value.
const ERASURE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for receipts that are not needed for success, or that something is known to hold up.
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

/// The error for copies that nobody will erase. `done` says what has succeeded, and `reference` names the value.
pub fn lost(done: &str, reference: &str, places: &BTreeSet<String>) -> Report {
    let places = copies::list(&Vec::from_iter(places.clone()));
    Report::failure(format!(
        "{done}, but the value may still exist in these places, where its erasure was never \
         confirmed: {places}"
    ))
    .hint(format!(
        "erase the value there, or treat it as leaked; an admin can then write off the copy with `wardroom secret \
             write-off {reference}`"
    ))
}

/// The error for versions that still have a value which should be gone.
pub fn stored(done: &str, name: &str, versions: &BTreeSet<u32>) -> Report {
    let revokes: Vec<String> =
        versions.iter().map(|number| format!("`wardroom secret revoke {name}@{number}`")).collect();
    Report::failure(format!("{done} {}", secrets::version_names(versions.iter().copied())))
        .hint(format!("erase it with {}", revokes.join(" and ")))
}

/// What is left of the values that rotations have replaced.
pub struct OldValue {
    name: String,
    pub left: Erasure,
    /// Why they still exist in the cluster. Empty once they are gone there.
    waits_for: Vec<String>,
    /// Whether one of those causes will not go away by itself soon.
    is_held_up: bool,
    /// Whether the rotation has set the old value again.
    is_current: bool,
    /// The earlier versions with other values, which stay for a rollback.
    pub kept: Vec<u32>,
}

impl OldValue {
    /// Waits for the erasure of the value that the finished rotation has replaced. `is_held_up`: the caller knows that
    /// it will not be erased soon.
    pub async fn await_erasure(rotation: &v1::Rotation, is_held_up: bool, session: &Session) -> Self {
        let observe = |view: &ClusterView| {
            let old = Self::of(view, rotation);
            if old.waits_for.is_empty() || old.is_current {
                return Observation::Done(old);
            }
            let timeout = if is_held_up || old.is_held_up { SHORT_TIMEOUT } else { ERASURE_TIMEOUT };
            Observation::Pending { progress: old.waits_for, timeout }
        };
        match wait::until_stalled(&session.client, copies::KINDS, rotation.version_index, observe, |_| {}).await {
            Ok(old) => old,
            Err(view) if view.index >= rotation.version_index => Self::of(&view, rotation),
            Err(view) => {
                let mut old = Self { waits_for: vec!["the managers respond".to_owned()], ..Self::of(&view, rotation) };
                old.left.versions.insert(rotation.from);
                old
            }
        }
    }

    fn of(view: &ClusterView, rotation: &v1::Rotation) -> Self {
        let left = Erasure::after_rotation(view, rotation);
        let mut obstacles = BTreeSet::new();
        let mut kept = Vec::new();
        if let Some(secret) = view.secrets.get(&rotation.secret_id) {
            let unfinished = credentials::unfinished(secret);
            for version in secret.versions.iter().filter(|version| version.number < rotation.to) {
                if left.versions.contains(&version.number) {
                    obstacles.extend(old_values::obstacles(view, secret, version.number, time::now_ms()));
                } else if version.has_value() && unfinished.iter().all(|it| it.version != version.number) {
                    kept.push(version.number);
                }
            }
        }
        let has_retire_hook = view.secrets.get(&rotation.secret_id).is_some_and(|it| it.retire_hook.is_some());
        let is_held_up = !obstacles.is_empty();
        let waits_for = if left.stored.is_empty() && left.pending.is_empty() {
            Vec::new()
        } else if is_held_up {
            obstacles.iter().map(ToString::to_string).collect()
        } else if left.pending.is_empty() && has_retire_hook {
            vec!["its retire hook has run, which happens only when no program can still use the value".to_owned()]
        } else if left.pending.is_empty() {
            vec!["nothing needs it".to_owned()]
        } else {
            vec![format!("its erasure is confirmed by {}", copies::list(&Vec::from_iter(left.pending.clone())))]
        };
        let is_current = left.stored.contains(&rotation.to);
        Self { name: rotation.secret_name.clone(), left, waits_for, is_held_up, is_current, kept }
    }

    pub fn check(&self, done: &str) -> Result<(), Report> {
        let Self { name, left, .. } = self;
        if self.is_current {
            return Err(Report::failure(format!(
                "{done}, but this version has the same value as the old one, so that value was not erased"
            ))
            .hint(format!("rotate to a different value: wardroom secret rotate --erase-old {name}")));
        }
        let versions = left.version_names();
        let is = if left.versions.len() == 1 { "is" } else { "are" };
        let mut reports = Vec::new();
        if !self.waits_for.is_empty() {
            let text = format!(
                "{done}, but {versions} {is} not erased yet: the old value is kept until {}",
                self.waits_for.join(" and ")
            );
            let hint = format!("the erasure continues; follow it with `wardroom secret holders {name}`");
            reports.push(Report::new(Exit::Timeout, text).hint(hint));
        }
        if let Some(oldest) = left.versions.first().filter(|_| !left.lost.is_empty()) {
            reports.push(lost(
                &format!("{done}, and {versions} {is} replaced"),
                &format!("{name}@{oldest}"),
                &left.lost,
            ));
        }
        crate::batch::combine_errors(reports)
    }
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
    removed.retain(|it| !it.secret.name.starts_with(CONFIG) && !session.target.is_swarm());
    let Some(index) = removed.iter().map(|it| it.index).max().filter(|_| session.waits(false)) else { return };
    let observe =
        |view: &ClusterView| match removed.iter().map(|it| Copies::of(view, &it.secret.id, 0).awaited.len()).sum() {
            0_usize => Observation::Done(Box::new(view.clone())),
            awaited => Observation::Pending { progress: awaited, timeout: SHORT_TIMEOUT },
        };
    let kinds = [Kind::Cluster, Kind::Holding, Kind::Node, Kind::Task];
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
