//! `wardroom secret revoke`: shows the plan, asks for confirmation, revokes the secret, and waits for the workers. The
//! command succeeds once every worker has confirmed the erasure and, with `--shred`, every manager has made its old
//! records unreadable. Otherwise the error names the nodes that have not.

use std::time::Duration;

use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, HoldingState, Kind, VersionState};
use wardroom_report::{Exit, Report};
use wardroom_view::reads;

use crate::arguments::SecretRevoke;
use crate::follow_keys::{self, KeyProgress, KeyTarget, Part, Stage};
use crate::wait::{self, Observation};
use crate::{Session, enum_names, holders, plan, secret, time};

/// The time in which a container of a Docker Swarm must stop.
const STOPPING: Duration = Duration::from_secs(60);
const WATCHED: &[Kind] = &[Kind::Secret, Kind::Holding, Kind::Node, Kind::Task, Kind::Service];

pub async fn revoke(arguments: &SecretRevoke, session: &mut Session) -> Result<(), Report> {
    let (name, version) = split_version(&arguments.name)?;
    let change = &arguments.change;
    let secret = if version == 0 { secret::whole_secret(name, session).await? } else { session.secret(name).await? };
    let shown = arguments.name.replacen(name, secret::shown(name, &secret), 1);
    plan::check_confirmable(change.asking)?;
    let mut request =
        v1::RevokeSecretRequest { reference: secret.id.clone(), version, shred: arguments.shred, ..Default::default() };
    let verb = if arguments.shred { "revoke and shred" } else { "revoke" };
    if !plan::approve(&mut request, change.asking, verb, (Kind::Secret, &shown), session).await? {
        return Ok(());
    }
    let answer = session.call(request).await?;
    if change.detach {
        let mut document = json!({ "secret": secret.name, "version": version, "index": answer.index });
        if arguments.shred {
            document["order"] = answer.order.into();
        }
        return session.output.tell(&shown, &document);
    }
    let erasure = await_erasure(&secret, version, answer.index, session).await;
    if !arguments.shred {
        return erasure.end(&shown, session);
    }
    let aim = KeyTarget { index: answer.index, order: answer.order, ..KeyTarget::default() };
    let parts = follow_keys::follow(aim, true, session).await;
    shredded(&shown, erasure, answer.order, &parts, session)
}

/// Splits `NAME@N`. Version 0 means all versions.
pub fn split_version(reference: &str) -> Result<(&str, u32), Report> {
    let Some((name, number)) = reference.split_once('@') else {
        return Ok((reference, 0));
    };
    match number.parse() {
        Ok(number) if number > 0 && !name.is_empty() => Ok((name, number)),
        _ => Err(Report::usage(format!("invalid version in '{reference}': expected a number from 1 after @"))
            .hint(format!("`wardroom secret versions {name}` lists the versions"))),
    }
}

struct Erasure {
    secret: String,
    is_complete: bool,
    /// Whether the facts come from a Docker Swarm. It sends no receipts, so its containers are checked instead.
    is_swarm: bool,
    /// `2 erasure receipts`.
    receipts: String,
    /// The tasks whose erasure is not confirmed, such as `web.1 on worker-1`.
    owing: Vec<String>,
    /// The tasks on nodes that were removed before they confirmed it.
    never_confirmed: Vec<String>,
    /// Why a container still has the secret.
    cause: String,
    /// The tasks whose programs have read the secret and are still running.
    readers: Vec<String>,
    document: Value,
}

async fn await_erasure(secret: &v1::Secret, version: u32, index: u64, session: &Session) -> Erasure {
    let is_swarm = session.target.is_swarm();
    let concerns =
        |holding: &&v1::Holding| holding.secret_id == secret.id && (version == 0 || holding.version == version);
    let owes = |holding: &&v1::Holding| is_swarm || holding.owed;
    let owing = |view: &ClusterView| holders::places(view.holdings.values().filter(concerns).filter(owes), view);
    let look = |view: &ClusterView| {
        let known = view.secrets.get(&secret.id).map_or(&[][..], |secret| &secret.versions);
        let mut revoked = known.iter().filter(|known| version == 0 || known.number == version);
        let is_destroyed = !known.is_empty() && revoked.all(|known| known.state() == VersionState::Destroyed);
        match owing(view) {
            none if none.is_empty() && (is_destroyed || is_swarm) => Observation::Over(Box::new(view.clone())),
            some => Observation::Moving { progress: some, patience: if is_swarm { STOPPING } else { wait::DEADLINE } },
        }
    };
    let answered = wait::until_stalled(&session.client, WATCHED, index, look, |_| {}).await;
    let has_all_receipts = answered.is_ok();
    let view = answered.unwrap_or_else(|view| view);
    let never_confirmed = view.holdings.values().filter(concerns).filter(|holding| holding.never_confirmed);
    let never_confirmed = holders::places(never_confirmed, &view);
    let is_complete = has_all_receipts && never_confirmed.is_empty();
    let rows = holders::sorted(view.holdings.values().filter(concerns).cloned().collect(), &view);
    let erased = rows.iter().filter(|row| row.state() == HoldingState::Erased && !row.owed).count();
    let owing = owing(&view);
    let cause = rows.iter().find(|row| !row.message.is_empty()).map(|row| format!(": {}", row.message));
    let readers = view.tasks.values().filter(|task| task.state() == v1::TaskState::Running);
    let readers = readers.flat_map(|task| reads::used(&view, task)).filter(concerns);
    let readers = holders::places(readers, &view);
    let document = json!({
        "secret": secret.name,
        "version": if version == 0 { Value::Null } else { version.into() },
        "index": index,
        "complete": is_complete,
        "receipts": holders::json(secret, &rows, &view),
        "owing": owing,
        "never_confirmed": never_confirmed,
        "readers": readers,
    });
    Erasure {
        secret: secret.name.clone(),
        is_complete,
        is_swarm,
        receipts: enum_names::count(erased, "erasure receipt"),
        owing,
        never_confirmed,
        cause: cause.unwrap_or_default(),
        readers,
        document,
    }
}

impl Erasure {
    fn text(&self, typed: &str) -> String {
        if self.is_swarm {
            return format!(
                "{typed}: revoked, no container has it; `wardroom secret rm` removes it from Docker's store"
            );
        }
        let files = format!("{typed}: revoked and destroyed, {}, no file contains it", self.receipts);
        if self.readers.is_empty() {
            return files;
        }
        format!("{files}; these programs have read it and are still running: {}", self.readers.join(", "))
    }

    fn late(&self, typed: &str) -> Report {
        let owing = self.owing.join(", ");
        if self.is_swarm {
            let text = format!("{typed} is revoked, but containers still have it: {owing}{}", self.cause);
            return Report::new(Exit::Timeout, text)
                .hint("a container keeps its files until it stops, or until its node is switched off");
        }
        let revoked = format!("{typed} is revoked ({})", self.receipts);
        let pending = Report::new(Exit::Timeout, format!("{revoked}, but the erasure is not confirmed yet: {owing}"))
            .hint(format!("the erasure continues; follow it with `wardroom secret holders {}`", self.secret));
        if self.never_confirmed.is_empty() {
            return pending;
        }
        let places = self.never_confirmed.join(", ");
        let text = format!("{revoked}, but a node was removed before it confirmed the erasure: {places}");
        let lost = Report::failure(text).hint("that machine may still have the value: treat it as leaked");
        if self.owing.is_empty() { lost } else { Report::joined(vec![pending, lost]) }
    }

    fn end(&self, typed: &str, session: &mut Session) -> Result<(), Report> {
        if self.is_complete {
            session.output.tell(&self.text(typed), &self.document)?;
            if !self.readers.is_empty() {
                session.output.note("restart them with `wardroom service update --force SERVICE`");
            }
            return Ok(());
        }
        if session.output.is_json() {
            session.output.json(&self.document)?;
        }
        Err(self.late(typed))
    }
}

/// Reports the erasure, and whether the managers have made their older records of the secret unreadable.
fn shredded(
    typed: &str,
    mut erasure: Erasure,
    order: u64,
    parts: &KeyProgress,
    session: &mut Session,
) -> Result<(), Report> {
    if session.output.is_json() {
        erasure.document["shred"] =
            json!({ "order": order, "complete": parts.is_complete(), "managers": parts.json() });
        session.output.json(&erasure.document)?;
    } else {
        if erasure.is_complete {
            session.output.line(&erasure.text(typed))?;
        }
        for line in parts.done().filter_map(unreadable) {
            session.output.line(&line)?;
        }
    }
    let mut owed = Vec::new();
    if !parts.is_complete() {
        let text = format!("DEK rotation {order}, which makes old records of {typed} unreadable, is not finished");
        owed.push(follow_keys::late(&text, parts));
    }
    if !erasure.is_complete {
        owed.push(erasure.late(typed));
    }
    if owed.is_empty() { Ok(()) } else { Err(Report::joined(owed)) }
}

/// When the last record of a manager that could contain the value became unreadable.
fn unreadable(part: &Part) -> Option<String> {
    let hostname = &part.hostname;
    match part.stage {
        Stage::Done(0) => Some(format!("{hostname}: old records are unreadable")),
        Stage::Done(at_ms) => {
            Some(format!("{hostname}: old records have been unreadable since {}", time::rfc3339(at_ms)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn the_version_is_the_number_after_the_at_sign() {
        assert_eq!(split_version("db").unwrap(), ("db", 0));
        assert_eq!(split_version("db@3").unwrap(), ("db", 3));
        for wrong in ["db@", "db@0", "db@x", "@3", "db@-1"] {
            assert_eq!(split_version(wrong).unwrap_err().exit, Exit::Usage, "{wrong}");
        }
    }

    fn part(hostname: &str, stage: Stage) -> Part {
        Part { node_id: hostname.into(), hostname: hostname.into(), stage, keys: None }
    }

    #[test]
    fn each_manager_reports_when_its_old_records_became_unreadable() {
        assert_eq!(
            unreadable(&part("m1", Stage::Done(1_767_323_045_595))).unwrap(),
            "m1: old records have been unreadable since 2026-01-02T03:04:05.595Z"
        );
        assert_eq!(unreadable(&part("m1", Stage::Done(0))).unwrap(), "m1: old records are unreadable");
        assert_eq!(unreadable(&part("m1", Stage::Down)), None);
    }

    #[test]
    fn tasks_without_a_confirmed_erasure_are_named() {
        let erasure = Erasure {
            secret: "db".into(),
            is_complete: false,
            is_swarm: false,
            receipts: "1 erasure receipt".into(),
            owing: vec!["web.1 on w1".into()],
            never_confirmed: Vec::new(),
            cause: String::new(),
            readers: Vec::new(),
            document: Value::Null,
        };
        let report = erasure.late("db@2");
        assert_eq!(
            report.message,
            "db@2 is revoked (1 erasure receipt), but the erasure is not confirmed yet: web.1 on w1"
        );
        assert_eq!(report.exit, Exit::Timeout);
        assert_eq!(erasure.text("db"), "db: revoked and destroyed, 1 erasure receipt, no file contains it");

        let lost = Erasure { owing: Vec::new(), never_confirmed: vec!["web.1 on n7".into()], ..erasure }.late("db");
        assert!(lost.message.ends_with("a node was removed before it confirmed the erasure: web.1 on n7"));
        assert_eq!(lost.exit, Exit::Failure);
    }
}
