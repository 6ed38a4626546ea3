//! `wardroom secret revoke`: shows the plan, asks for confirmation, revokes the secret, and waits for the workers. The
//! command succeeds once every worker has confirmed the erasure, the secret's credentials no longer work and, with
//! `--shred`, every manager has made its old records unreadable. Otherwise the error says what is left.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::audit::{DOCKER_SWARM, Event};
use wardroom_api::v1::{self, HoldingState, Kind, VersionState};
use wardroom_api::{CREDENTIALS_FORMAT, ClusterView};
use wardroom_report::{Exit, Report};
use wardroom_spec::enum_names;
use wardroom_view::copies::{self, Copies, Erasure, swarm};
use wardroom_view::reads;

use super::credentials::{self, Withdrawal};
use super::{holders, open_copies};
use crate::follow;
use crate::follow::keys::{KeyProgress, KeyTarget, ManagerProgress, Stage};
use crate::follow::wait::{self, Observation};
use crate::nouns::secret;
use crate::nouns::secret::requests::split_version;
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::session::Session;
use crate::time;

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

/// The time in which a container of a Docker Swarm must stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(arguments: &SecretRevoke, session: &mut Session) -> Result<(), Report> {
    let (name, version) = split_version(&arguments.name)?;

    let secret = if version == 0 { secret::whole_secret(name, session).await? } else { session.secret(name).await? };
    let shown = arguments.name.replacen(name, secret::shown(name, &secret), 1);
    session.check_confirmable()?;
    let mut request =
        v1::RevokeSecretRequest { reference: secret.id.clone(), version, shred: arguments.shred, ..Default::default() };
    // With --detach, the managers wait for the first attempt.
    request.follows_credentials = !arguments.detach;
    let verb = if arguments.shred { "revoke and shred it" } else { "revoke it" };
    let what = if version == 0 { secret.name.clone() } else { format!("{} v{version}", secret.name) };
    let caution = if session.target.is_swarm() {
        "services lose access to the secret; Docker stores the value until the secret is removed"
    } else {
        "this cannot be undone: the encrypted value is destroyed immediately"
    };
    let mut plan = Plan::new(format!("Revoke {what}"), verb, &shown).about(Kind::Secret).caution(caution);
    if session.only_plans() && session.waits(arguments.detach) && !session.target.is_swarm() {
        plan.failure = foreseen_error(&secret, version, &shown, session).await?;
    }
    if !session.approve_request(Ask::Always, &mut request, plan).await? {
        return Ok(());
    }
    let answer = session.call(request).await?;
    if let Some(hook) = &secret.retire_hook
        && session.cluster().await?.format < CREDENTIALS_FORMAT
    {
        session.output.warn(&format!("hook {} will not retire {what}: revoke it at the provider yourself", hook.name));
    }
    session.output.accepted(
        answer.index,
        Change::Erasure {
            secret_id: secret.id.clone(),
            secret_name: secret.name.clone(),
            version,
            order: answer.order,
        },
    );
    if !session.waits(arguments.detach) {
        let mut document = json!({ "secret": secret.name, "version": version, "index": answer.index });
        if arguments.shred {
            document["order"] = answer.order.into();
        }
        return session.output.line_or_json(&shown, &document);
    }
    let withdrawal = Withdrawal::wait(&secret, version, answer.index, session).await;
    let mut erasure = await_erasure(&secret, version, answer.index, session).await;
    if let Some(withdrawal) = withdrawal {
        erasure.still_works = withdrawal.check(&format!("{shown} is revoked")).err();
        erasure.document["complete"] = erasure.is_finished().into();
        erasure.document["steps"] = credentials::report_steps(&secret.name, version, session).await?;
    }
    erasure.document["backups"] = super::exposure::warn_of_backups(&secret.id, version, session).await;
    if !arguments.shred {
        return erasure.end(&shown, session);
    }
    // A value that was kept for its retire hook gets a second order once it is deleted.
    let order = if secret.retire_hook.is_some() { answer.order.max(erasure.newest_order) } else { answer.order };
    let target = KeyTarget { index: answer.index, order, ..KeyTarget::default() };
    let parts = follow::keys::wait(target, true, session).await;
    shredded(&shown, erasure, order, &parts, session)
}

/// The error for what the revocation is known not to erase.
async fn foreseen_error(
    secret: &v1::Secret,
    version: u32,
    shown: &str,
    session: &Session,
) -> Result<Option<Report>, Report> {
    let left = Erasure::after_revoke(&session.view(copies::KINDS).await?, &secret.id, version);
    let done = format!("{shown} would be revoked");
    let mut reports = Vec::new();
    if !left.lost.is_empty() {
        reports.push(open_copies::lost(&done, shown, &left.lost));
    }
    if !left.stored.is_empty() {
        let done = format!("{done}, but the same value would still be stored in");
        reports.push(open_copies::stored(&done, &secret.name, &left.stored));
    }
    Ok(crate::batch::combine_errors(reports).err())
}

struct Outcome {
    secret: String,
    is_complete: bool,
    /// Whether the facts come from a Docker Swarm. It sends no receipts, so its containers are checked instead.
    is_swarm: bool,
    /// `2 erasure receipts`.
    receipts: String,
    left: Erasure,
    /// Why a container still has the secret.
    cause: String,
    /// The tasks whose programs have read the secret and are still running.
    readers: Vec<String>,
    /// The copies that an admin has written off. Nobody has confirmed their erasure.
    written_off: usize,
    /// Whether a service has synced the value into a Docker Swarm.
    was_in_swarm: bool,
    /// The error about a credential that may still work.
    still_works: Option<Report>,
    /// The number of the last order for new DEKs.
    newest_order: u64,
    document: Value,
}

async fn await_erasure(secret: &v1::Secret, version: u32, index: u64, session: &Session) -> Outcome {
    let is_swarm = session.target.is_swarm();
    let concerns =
        |holding: &&v1::Holding| holding.secret_id == secret.id && (version == 0 || holding.version == version);
    let owing = |view: &ClusterView| Erasure::after_revoke(view, &secret.id, version).pending;
    let observe = |view: &ClusterView| {
        let known = view.secrets.get(&secret.id).map_or(&[][..], |secret| &secret.versions);
        let mut revoked = known.iter().filter(|known| version == 0 || known.number == version);
        // A value that is kept for its retire hook is reported with its credential.
        let unfinished = wardroom_view::credentials::unfinished_in(view, &secret.id, version);
        let is_kept =
            |number: u32| unfinished.iter().any(|credential| credential.version == number && credential.value_kept);
        let is_destroyed =
            !known.is_empty() && revoked.all(|it| it.state() == VersionState::Destroyed || is_kept(it.number));
        match owing(view) {
            none if none.is_empty() && (is_destroyed || is_swarm) => Observation::Done(Box::new(view.clone())),
            some => {
                let waits_for_docker = is_swarm || has_swarm_copy(view, &secret.id, version);
                Observation::Pending {
                    progress: some,
                    timeout: if waits_for_docker { STOP_TIMEOUT } else { wait::DEADLINE },
                }
            }
        }
    };
    let answered = wait::until_stalled(&session.client, copies::KINDS, index, observe, |_| {}).await;
    let has_all_receipts = answered.is_ok();
    let view = answered.unwrap_or_else(|view| view);
    let left = Erasure::after_revoke(&view, &secret.id, version);
    let is_complete = has_all_receipts && left.is_complete();
    let rows = holders::sorted(
        view.holdings
            .values()
            .chain(view.insertions.values())
            .chain(view.open_copies.values())
            .filter(concerns)
            .cloned()
            .collect(),
        &view,
    );
    let erased = rows.iter().filter(|row| row.state() == HoldingState::Erased && !row.owed).count();
    let problems = rows.iter().map(|row| &row.message).chain(swarm::users(&rows).map(|user| &user.service.problem));
    let cause = problems.into_iter().find(|problem| !problem.is_empty()).map(|problem| format!(": {problem}"));
    let readers = view.tasks.values().filter(|task| task.state() == v1::TaskState::Running);
    let readers = readers.flat_map(|task| reads::used(&view, task)).filter(concerns);
    let readers = holders::places(readers, &view);
    let History { written_off, was_in_swarm } = history(secret, version, session).await;
    let document = json!({
        "secret": secret.name,
        "version": if version == 0 { Value::Null } else { version.into() },
        "index": index,
        "complete": is_complete,
        "receipts": holders::json(secret, &rows, &view),
        "owing": left.pending,
        "never_confirmed": left.lost,
        "same_value": left.stored,
        "readers": readers,
        "written_off": written_off,
        "was_in_swarm": was_in_swarm,
    });
    let orders = view.cluster.iter().flat_map(|cluster| &cluster.keys).flat_map(|keys| &keys.orders);
    Outcome {
        secret: secret.name.clone(),
        is_complete,
        is_swarm,
        receipts: enum_names::count(erased, "erasure receipt"),
        left,
        cause: cause.unwrap_or_default(),
        readers,
        written_off,
        was_in_swarm,
        still_works: None,
        newest_order: orders.map(|order| order.number).max().unwrap_or(0),
        document,
    }
}

fn has_swarm_copy(view: &ClusterView, secret_id: &str, version: u32) -> bool {
    Copies::of(view, secret_id, version).awaited.into_iter().any(|copy| swarm::copy_of(copy).is_some())
}

/// What only the audit records tell, because the state forgets a copy that is closed.
struct History {
    written_off: usize,
    was_in_swarm: bool,
}

async fn history(secret: &v1::Secret, version: u32, session: &Session) -> History {
    let filter = v1::AuditFilter { object: secret.name.clone(), since_ms: secret.created_at_ms, ..Default::default() };
    let records = session.audit_records(filter.clone()).await.map(|(_, records)| records).unwrap_or_default();
    let mut history = History { written_off: 0, was_in_swarm: false };
    let events = records.iter().filter(|record| filter.takes(record, |_| None)).filter_map(v1::AuditRecord::event);
    for event in events {
        match event {
            Event::WrittenOff { versions, .. } if version == 0 || versions.includes(&secret.name, version) => {
                history.written_off += 1;
            }
            Event::Receipt(receipt) if version == 0 || receipt.version == version => {
                history.was_in_swarm |= receipt.hostname == DOCKER_SWARM;
            }
            _ => {}
        }
    }
    history
}

impl Outcome {
    fn text(&self, typed: &str) -> String {
        if self.is_swarm {
            let command = if typed.contains('@') { "wardroom secret prune" } else { "wardroom secret rm" };
            let but = if self.written_off == 0 { "" } else { ", except those that were written off" };
            return format!(
                "{typed}: revoked, no container has it{but}; Docker stores the value until you run `{command} {}`",
                self.secret
            );
        }
        let left = match self.written_off {
            0 if self.was_in_swarm => "and Docker reports that it was removed from its store and containers; the \
                 Swarm's managers may still have it in their Raft log, which cannot be checked"
                .to_owned(),
            0 => "no file contains it".to_owned(),
            files => format!("but no erasure was confirmed for {}", enum_names::count(files, "written-off file")),
        };
        let files = format!("{typed}: revoked and destroyed, {}, {left}", self.receipts);
        if self.readers.is_empty() {
            return files;
        }
        format!("{files}; these programs have read it and are still running: {}", self.readers.join(", "))
    }

    fn incomplete_error(&self, typed: &str) -> Report {
        let Erasure { stored, pending, lost, .. } = &self.left;
        let owing = Vec::from_iter(pending.clone()).join(", ");
        if self.is_swarm && pending.is_empty() && !lost.is_empty() {
            return open_copies::lost(&format!("{typed} is revoked"), typed, lost);
        }
        if self.is_swarm {
            let text = format!("{typed} is revoked, but containers still have it: {owing}{}", self.cause);
            return Report::new(Exit::Timeout, text)
                .hint("a container keeps its files until it stops, or until its node is switched off");
        }
        let revoked = format!("{typed} is revoked ({})", self.receipts);
        let cause = if self.was_in_swarm { self.cause.as_str() } else { "" };
        let mut reports = Vec::new();
        // Without anything left, the managers have not answered.
        if !pending.is_empty() || self.left.is_complete() {
            let text = format!("{revoked}, but the erasure is not confirmed yet: {owing}{cause}");
            let hint = format!("the erasure continues; follow it with `wardroom secret holders {}`", self.secret);
            reports.push(Report::new(Exit::Timeout, text).hint(hint));
        }
        if !lost.is_empty() {
            reports.push(open_copies::lost(&revoked, typed, lost));
        }
        if !stored.is_empty() {
            reports.push(open_copies::stored(
                &format!("{revoked}, but the same value is still stored in"),
                &self.secret,
                stored,
            ));
        }
        Report::joined(reports)
    }

    fn is_finished(&self) -> bool {
        self.is_complete && self.still_works.is_none()
    }

    fn errors(mut self, typed: &str) -> Vec<Report> {
        let mut errors = Vec::from_iter(self.still_works.take());
        if !self.is_complete {
            errors.push(self.incomplete_error(typed));
        }
        errors
    }

    fn end(self, typed: &str, session: &mut Session) -> Result<(), Report> {
        if self.is_finished() {
            session.output.line_or_json(&self.text(typed), &self.document)?;
            if !self.readers.is_empty() {
                session.output.info(
                    "restart these programs to clear their memory (for a service: `wardroom service update --force \
                     SERVICE`)",
                );
            }
            return Ok(());
        }
        if session.output.is_json() {
            session.output.json(&self.document)?;
        }
        Err(Report::joined(self.errors(typed)))
    }
}

/// Reports the erasure, and whether the managers have made their older records of the secret unreadable.
fn shredded(
    typed: &str,
    mut erasure: Outcome,
    order: u64,
    parts: &KeyProgress,
    session: &mut Session,
) -> Result<(), Report> {
    if session.output.is_json() {
        erasure.document["shred"] =
            json!({ "order": order, "complete": parts.is_complete(), "managers": parts.json() });
        session.output.json(&erasure.document)?;
    } else {
        if erasure.is_finished() {
            session.output.line(&erasure.text(typed))?;
        }
        // The managers' newest records may still have the value for its retire hook.
        for line in parts.done().filter_map(unreadable).filter(|_| erasure.still_works.is_none()) {
            session.output.line(&line)?;
        }
    }
    let mut owed = Vec::new();
    if !parts.is_complete() {
        let text = format!("DEK rotation {order}, which makes old records of {typed} unreadable, is not finished");
        owed.push(follow::keys::incomplete_error(&text, parts));
    }
    owed.extend(erasure.errors(typed));
    if owed.is_empty() { Ok(()) } else { Err(Report::joined(owed)) }
}

/// When the last record of a manager that could contain the value became unreadable.
fn unreadable(part: &ManagerProgress) -> Option<String> {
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

    fn part(hostname: &str, stage: Stage) -> ManagerProgress {
        ManagerProgress { node_id: hostname.into(), hostname: hostname.into(), stage, keys: None }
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
        let mut erasure = Outcome {
            was_in_swarm: false,
            secret: "db".into(),
            is_complete: false,
            is_swarm: false,
            receipts: "1 erasure receipt".into(),
            left: Erasure { versions: [2].into(), pending: ["web.1 on w1".to_owned()].into(), ..Erasure::default() },
            cause: String::new(),
            readers: Vec::new(),
            written_off: 0,
            still_works: None,
            newest_order: 0,
            document: Value::Null,
        };
        let report = erasure.incomplete_error("db@2");
        assert_eq!(
            report.message,
            "db@2 is revoked (1 erasure receipt), but the erasure is not confirmed yet: web.1 on w1"
        );
        assert_eq!(report.exit, Exit::Timeout);
        assert_eq!(erasure.text("db"), "db: revoked and destroyed, 1 erasure receipt, no file contains it");
        erasure.written_off = 2;
        assert!(erasure.text("db").ends_with("but no erasure was confirmed for 2 written-off files"));

        erasure.left = Erasure { versions: [3].into(), stored: [3].into(), ..Erasure::default() };
        let same = erasure.incomplete_error("db@2");
        assert!(same.message.ends_with("but the same value is still stored in v3"));
        assert_eq!(same.exit, Exit::Failure);

        erasure.left = Erasure { versions: [0].into(), lost: ["web.1 on n7".to_owned()].into(), ..Erasure::default() };
        let lost = erasure.incomplete_error("db");
        assert!(lost.message.ends_with("its erasure was never confirmed: web.1 on n7"));
        assert_eq!(lost.exit, Exit::Failure);
    }
}
