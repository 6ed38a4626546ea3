//! Judges a revocation. It is done once every worker has confirmed the erasure, the secret's credentials no longer work
//! and, for a shredding, every manager has made its old records unreadable.

use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::audit::{DOCKER_SWARM, Event};
use wardroom_api::v1::{AuditFilter, AuditRecord, FileRecord, FileRecordState, VersionState};
use wardroom_report::{Exit, Report};
use wardroom_view::copies::{self, Copies, Erasure, swarm};
use wardroom_view::{Backend, Capabilities, credentials, format};

use super::keys::{self, KeyProgress, KeyTarget};
use super::{Facts, PATIENCE, Verdict, leftovers};
use crate::output::NoteLevel;

/// The time in which a container of a Docker Swarm must stop.
const STOP_PATIENCE: Duration = Duration::from_secs(60);

/// How far the revocation of a secret, or of one version, is.
pub struct Revocation<'a> {
    secret_id: &'a str,
    name: &'a str,
    /// 0 for all versions.
    version: u32,
    pub left: Erasure,
    /// The files that have or had the value.
    pub files: Vec<&'a FileRecord>,
    /// Whether the managers have yet to destroy the value.
    is_stored: bool,
    /// For a shredding, the number of its DEK rotation and the progress of the managers.
    pub shredding: Option<(u64, KeyProgress)>,
}

/// What only the audit records tell, because the state forgets a copy that is closed.
#[derive(Default)]
pub struct History {
    /// The copies that an admin has written off. Nobody has confirmed their erasure.
    pub written_off: usize,
    /// Whether a service has synced the value into a Docker Swarm.
    pub was_in_swarm: bool,
}

impl<'a> Revocation<'a> {
    /// `order` is the number of the DEK rotation that shreds the value; 0 for none.
    pub fn of(facts: &Facts<'a>, secret_id: &'a str, name: &'a str, version: u32, order: u64) -> Self {
        let view = facts.view;
        let files = view
            .file_records
            .of(secret_id)
            .chain(view.insertions.of(secret_id))
            .chain(view.unconfirmed_copies.of(secret_id));
        Self {
            secret_id,
            name,
            version,
            left: Erasure::after_revoke(view, secret_id, version),
            files: files.filter(|file| version == 0 || file.version == version).collect(),
            is_stored: is_stored(view, secret_id, version),
            shredding: shredding(view, secret_id, order),
        }
    }

    /// Whether the value is erased and no longer works. That says nothing about a shredding.
    pub fn is_complete(&self, view: &ClusterView) -> bool {
        let works = !credentials::unfinished_in(view, self.secret_id, self.version).is_empty();
        !self.is_stored && self.left.is_complete() && !works
    }

    pub fn history(&self, facts: &Facts<'_>) -> History {
        let since_ms = facts.view.secrets.get(self.secret_id).map_or(0, |secret| secret.created_at_ms);
        let filter = AuditFilter { object: self.name.to_owned(), since_ms, ..AuditFilter::default() };
        let records = facts.records.unwrap_or_default().iter().copied();
        let mut history = History::default();
        for event in records.filter(|record| filter.takes(record, |_| None)).filter_map(AuditRecord::event) {
            match event {
                Event::WrittenOff { versions, .. }
                    if self.version == 0 || versions.includes(self.name, self.version) =>
                {
                    history.written_off += 1;
                }
                Event::Receipt(receipt) if self.version == 0 || receipt.version == self.version => {
                    history.was_in_swarm |= receipt.hostname == DOCKER_SWARM;
                }
                _ => {}
            }
        }
        history
    }

    pub(super) fn verdict(&self, facts: &Facts<'_>) -> Verdict {
        let revoked = format!("{} is revoked", self.reference());
        let withdrawal = leftovers::withdrawal(facts, self.secret_id, self.version, &revoked);
        let parts = [self.shredding_part(facts), withdrawal, self.erasure_part(facts)];
        let mut verdict = match Verdict::of_parts(&revoked, parts.into_iter().flatten().collect()) {
            Some(unfinished) => unfinished,
            None => self.result(facts),
        };
        if !verdict.is_under_way() {
            leftovers::warn(&mut verdict, facts, self.secret_id, self.version);
        }
        verdict
    }

    /// `db`, or `db@2`.
    fn reference(&self) -> String {
        if self.version == 0 { self.name.to_owned() } else { format!("{}@{}", self.name, self.version) }
    }

    /// `2 erasure receipts`.
    fn receipts(&self) -> String {
        let erased = self.files.iter().filter(|file| file.state() == FileRecordState::Erased && !file.erasure_pending);
        format::count(erased.count(), "erasure receipt")
    }

    fn result(&self, facts: &Facts<'_>) -> Verdict {
        let disks = if self.shredding.is_some() { "; the managers' old records are unreadable" } else { "" };
        let mut verdict = Verdict::done(self.erased_text(facts) + disks);
        let written_off = self.history(facts).written_off;
        if written_off > 0 {
            let files = format::count(written_off, "written-off file");
            verdict.note(NoteLevel::Warning, format!("no erasure was confirmed for {files}"));
        }
        verdict
    }

    /// The result of a complete erasure.
    pub fn erased_text(&self, facts: &Facts<'_>) -> String {
        let reference = self.reference();
        let History { written_off, was_in_swarm } = self.history(facts);
        if !Capabilities::of(facts.view).destroys_revoked_values {
            let command = if self.version == 0 { "wardroom secret rm" } else { "wardroom secret prune" };
            let but = if written_off == 0 { "" } else { ", except those that were written off" };
            return format!(
                "{reference}: revoked, no container has it{but}; Docker stores the value until you run `{command} {}`",
                self.name
            );
        }
        let files = match (written_off, was_in_swarm) {
            (0, true) => {
                ", and Docker reports that it was removed from its store and containers; the Swarm's managers may \
                 still have it in their Raft log, which cannot be checked"
            }
            (0, false) => ", no task has a file with it",
            _ => "",
        };
        format!("{reference}: revoked and destroyed, {}{files}", self.receipts())
    }

    fn shredding_part(&self, facts: &Facts<'_>) -> Option<Verdict> {
        let (order, managers) = self.shredding.as_ref().filter(|(_, managers)| !managers.is_complete())?;
        Some(Verdict::waiting(facts, format!("shredding: {}", managers.text()), managers.patience(), || {
            let reference = self.reference();
            let text =
                format!("DEK rotation {order}, which makes old records of {reference} unreadable, is not finished");
            keys::incomplete_error(&text, managers)
        }))
    }

    fn erasure_part(&self, facts: &Facts<'_>) -> Option<Verdict> {
        let view = facts.view;
        let capabilities = Capabilities::of(view);
        if self.left.pending.is_empty() && !self.is_stored {
            return if self.left.is_complete() { None } else { Some(Verdict::failed(self.error(capabilities))) };
        }
        let mut awaited = Copies::of(view, self.secret_id, self.version).awaited.into_iter();
        let waits_for_docker = !capabilities.confirms_erasures || awaited.any(|copy| swarm::copy_of(copy).is_some());
        let text = match self.left.pending.len() {
            0 => "the managers are destroying it".to_owned(),
            places if waits_for_docker => format!("it is being removed from {}", format::count(places, "place")),
            places => format!("waiting for {} of its erasure", format::count(places, "confirmation")),
        };
        let patience = if waits_for_docker { STOP_PATIENCE } else { PATIENCE };
        Some(Verdict::waiting(facts, text, patience, || self.error(capabilities)))
    }

    /// Why a container still has the value, after a colon. Empty if Docker has not said.
    fn cause_in_docker(&self, capabilities: Capabilities) -> String {
        let is_all_in_docker = capabilities.backend == Backend::DockerSwarm;
        let in_docker = self.files.iter().filter(|file| is_all_in_docker || swarm::copy_of(file).is_some());
        let of_services = swarm::users(self.files.iter().copied()).map(|user| &user.service.problem);
        match in_docker.map(|file| &file.message).chain(of_services).find(|problem| !problem.is_empty()) {
            Some(problem) => format!(": {problem}"),
            None => String::new(),
        }
    }

    fn error(&self, capabilities: Capabilities) -> Report {
        let Erasure { stored, pending, lost, .. } = &self.left;
        let reference = self.reference();
        let places = copies::list(&Vec::from_iter(pending.clone()));
        let cause = self.cause_in_docker(capabilities);
        if !capabilities.confirms_erasures && !pending.is_empty() {
            let text = format!("{reference} is revoked, but containers still have it: {places}{cause}");
            return Report::new(Exit::Timeout, text)
                .hint("a container keeps its files until it stops, or until its node is switched off");
        }
        let receipts = if capabilities.confirms_erasures { format!(" ({})", self.receipts()) } else { String::new() };
        let revoked = format!("{reference} is revoked{receipts}");
        let mut reports = Vec::new();
        // Without anything left, the managers have not answered.
        if !pending.is_empty() || self.left.is_complete() {
            let text = format!("{revoked}, but the erasure is not confirmed yet: {places}{cause}");
            let hint = format!("the erasure continues; follow it with `wardroom secret holders {}`", self.name);
            reports.push(Report::new(Exit::Timeout, text).hint(hint));
        }
        if !lost.is_empty() {
            reports.push(leftovers::lost(&revoked, &reference, lost));
        }
        if !stored.is_empty() {
            let done = format!("{revoked}, but the same value is still stored in");
            reports.push(leftovers::stored(&done, self.name, stored));
        }
        Report::joined(reports)
    }
}

/// A value that is kept for its retire hook does not count: it is reported with its credential. Nor does one that
/// Docker stores, because a revocation leaves it there.
fn is_stored(view: &ClusterView, secret_id: &str, version: u32) -> bool {
    let Some(secret) = view.secrets.get(secret_id) else { return false };
    if !Capabilities::of(view).destroys_revoked_values {
        return false;
    }
    let unfinished = credentials::unfinished(secret);
    secret.versions.iter().filter(|known| version == 0 || known.number == version).any(|known| {
        let is_kept = unfinished.iter().any(|credential| credential.version == known.number && credential.value_kept);
        known.state() != VersionState::Destroyed && !is_kept
    })
}

fn shredding(view: &ClusterView, secret_id: &str, mut order: u64) -> Option<(u64, KeyProgress)> {
    if order == 0 {
        return None;
    }
    // A value that was kept for its retire hook gets a second order once it is deleted.
    if view.secrets.get(secret_id).is_some_and(|secret| secret.retire_hook.is_some()) {
        let orders = view.cluster.iter().flat_map(|cluster| &cluster.keys).flat_map(|keys| &keys.orders);
        order = orders.map(|later| later.number).fold(order, u64::max);
    }
    Some((order, keys::parts(view, KeyTarget { order, ..KeyTarget::default() })))
}
