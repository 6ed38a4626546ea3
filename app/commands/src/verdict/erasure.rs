//! Works out the progress and result of a revocation.
//!
//! A revocation is done once every worker has confirmed that it erased the value, and the secret's credentials (such as
//! database accounts) no longer work. If the secret is being shredded, every manager must also have replaced its disk
//! encryption key (DEK), which makes old copies of the value on its disk unreadable.

use std::time::Duration;

use wardroom_api::audit::{DOCKER_SWARM, Event};
use wardroom_api::v1::{AuditFilter, AuditRecord, FileRecord, Version, VersionState};
use wardroom_api::{ClusterView, VersionScope};
use wardroom_report::{Exit, Report};
use wardroom_view::copies::{self, Copies, ErasureStatus, swarm};
use wardroom_view::secrets::{is_stored_by_docker, recreated_after};
use wardroom_view::{Backend, Capabilities, credentials, format, managers};

use super::keys::{self, KeyProgress};
use super::{DEFAULT_STALL_TIMEOUT, Verdict, VerdictInputs, leftovers};
use crate::output::KeyTarget;
use crate::output::NoteLevel;

/// How long we wait for a container in a Docker Swarm to stop before we report the erasure as stalled.
const CONTAINER_STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The progress of the revocation of a secret, or of one of its versions.
pub struct Revocation<'a> {
    secret_id: &'a str,
    name: &'a str,
    version: VersionScope,
    /// The versions and copies in which the value still exists.
    pub remaining: ErasureStatus,
    /// The files that have or had the value.
    pub files: Vec<&'a FileRecord>,
    /// Whether the managers have yet to destroy the value.
    awaits_destruction: bool,
    /// With `--shred`, the managers also replace their disk encryption keys, which makes old copies of the value
    /// unreadable. This is the sequence number of that key rotation, and each manager's progress with it.
    pub shredding: Option<(u64, KeyProgress)>,
}

/// Facts about a revoked value that we have to look up in the audit log. The cluster's state can't tell us, because it
/// forgets a copy of a value once that copy is erased or written off.
#[derive(Default)]
pub struct FactsFromAuditLog {
    /// The number of copies that an admin has written off, which means that the cluster stopped waiting for them
    /// although their erasure was never confirmed.
    pub written_off: usize,
    /// Whether a service has synced the value into a Docker Swarm.
    pub was_in_swarm: bool,
}

impl<'a> Revocation<'a> {
    /// Reads the progress of a revocation from the view of the cluster. `dek_order` is the sequence number of the disk
    /// key (DEK) rotation that `--shred` has started, or 0 without `--shred`.
    pub fn of(
        inputs: &VerdictInputs<'a>,
        secret_id: &'a str,
        name: &'a str,
        version: VersionScope,
        dek_order: u64,
    ) -> Self {
        let view = inputs.view;
        // The value can be in a task's own file, inside an expanded template, or in an unconfirmed copy.
        let files = view
            .file_records
            .owned_by(secret_id)
            .chain(view.insertions.owned_by(secret_id))
            .chain(view.unconfirmed_copies.owned_by(secret_id));
        Self {
            secret_id,
            name,
            version,
            remaining: ErasureStatus::after_revoke(view, secret_id, version),
            files: files.filter(|file| version.includes(file.version)).collect(),
            awaits_destruction: awaits_destruction(view, secret_id, version),
            shredding: shredding_progress(view, secret_id, dek_order),
        }
    }

    /// Whether the value is erased everywhere and its credentials no longer work. This doesn't cover shredding: the
    /// managers may still be replacing their disk keys.
    pub fn is_complete(&self, view: &ClusterView) -> bool {
        let has_working_credentials =
            !credentials::pending_withdrawals_of_version(view, self.secret_id, self.version).is_empty();
        !self.awaits_destruction && self.remaining.is_complete() && !has_working_credentials
    }

    /// Searches the audit log for copies of the value that an admin has given up on (written off), and for deliveries
    /// of the value to a Docker Swarm. Fails with the reason if the audit records cannot be read.
    pub fn history<'b>(&self, inputs: &VerdictInputs<'b>) -> Result<FactsFromAuditLog, &'b str> {
        // Audit records identify a secret by name. Records from before this secret was created are about an earlier
        // secret with the same name, so we skip them.
        let since_ms = match inputs.view.secrets.get(self.secret_id) {
            Some(secret) => secret.created_at_ms,
            None => 0,
        };
        let filter = AuditFilter { object: self.name.to_owned(), since_ms, ..AuditFilter::default() };
        let records = inputs.records?.iter().copied();
        // `matches` takes a function that looks up hostnames. This filter doesn't select by node, so it needs none.
        let events = records.filter(|record| filter.matches(record, |_| None)).filter_map(AuditRecord::event);

        let mut history = FactsFromAuditLog::default();
        for event in events {
            match event {
                Event::WrittenOff { versions, .. }
                    if self.version.number().is_none_or(|number| versions.includes(self.name, number)) =>
                {
                    history.written_off += 1;
                }
                Event::Receipt(receipt) if self.version.includes(receipt.version) => {
                    history.was_in_swarm |= receipt.hostname == DOCKER_SWARM;
                }
                _ => {}
            }
        }
        Ok(history)
    }

    /// Returns the overall verdict on the revocation. It combines up to three parts: replacing the managers' disk keys
    /// (with `--shred`), disabling credentials such as database accounts, and erasing the value.
    pub(super) fn verdict(&self, inputs: &VerdictInputs<'_>) -> Verdict {
        let revoked = format!("{} is revoked", self.reference());
        let mut unfinished_parts = Vec::new();
        if let Some(shredding) = self.unfinished_shredding(inputs) {
            unfinished_parts.push(shredding);
        }
        if let Some(withdrawal) = leftovers::unfinished_withdrawal(inputs, self.secret_id, self.version, &revoked) {
            unfinished_parts.push(withdrawal);
        }
        if let Some(erasure) = self.unfinished_erasure(inputs) {
            unfinished_parts.push(erasure);
        }

        let mut verdict = Verdict::combine(&revoked, unfinished_parts).unwrap_or_else(|| self.success(inputs));
        if verdict.is_under_way() {
            return verdict;
        }
        if let Some(waiting) = leftovers::awaited_manager(inputs, self.secret_id, &revoked) {
            return waiting;
        }
        leftovers::add_warnings(&mut verdict, inputs, self.secret_id, self.version);
        verdict
    }

    /// Names what is revoked: `db` for a whole secret, or `db@2` for one version.
    fn reference(&self) -> String {
        match self.version {
            VersionScope::All => self.name.to_owned(),
            VersionScope::One(number) => format!("{}@{number}", self.name),
        }
    }

    /// Returns the verdict on a revocation that is complete. It includes a warning if an admin gave up on (wrote off)
    /// any copy whose erasure was never confirmed, or if we can't tell.
    fn success(&self, inputs: &VerdictInputs<'_>) -> Verdict {
        let shredded = if self.shredding.is_some() { "; the managers' old records are unreadable" } else { "" };
        let mut verdict = Verdict::done(self.erased_text(inputs) + shredded);
        match self.history(inputs) {
            Ok(FactsFromAuditLog { written_off: 0, .. }) => {}
            Ok(FactsFromAuditLog { written_off, .. }) => {
                let files = format::count(written_off, "written-off file");
                verdict.note(NoteLevel::Warning, format!("no erasure was confirmed for {files}"));
            }
            Err(cause) => {
                verdict.note(NoteLevel::Warning, format!("cannot determine whether a copy was written off: {cause}"));
            }
        }
        verdict
    }

    /// Describes a finished erasure for the user. The wording is weaker where the cluster can't confirm that the value
    /// is gone, as with a Docker Swarm.
    pub fn erased_text(&self, inputs: &VerdictInputs<'_>) -> String {
        let reference = self.reference();
        let history = self.history(inputs);
        if !Capabilities::of(inputs.view).destroys_revoked_values {
            let command =
                if self.version == VersionScope::All { "wardroom secret rm" } else { "wardroom secret prune" };
            let exception = match history {
                Ok(FactsFromAuditLog { written_off: 0, .. }) => "",
                Ok(_) => ", except those that were written off",
                Err(_) => ", except any that were written off",
            };
            if let Some(current) =
                self.version.number().and_then(|number| recreated_after(inputs.view, self.secret_id, number))
            {
                return format!(
                    "{reference}: revoked, but v{} is not from a rotation, and may have the same value; \
                     replace it with `wardroom secret rotate --erase-old {}`",
                    current.number, self.name
                );
            }
            let versions = inputs.view.secrets.get(self.secret_id).map(|secret| &secret.versions[..]);
            let is_stored = |version: &Version| {
                self.version.number().is_none_or(|number| number == version.number) && is_stored_by_docker(version)
            };
            if versions.is_some_and(|versions| !versions.iter().any(is_stored)) {
                return format!("{reference}: revoked and deleted from Docker's store, no container has it{exception}");
            }
            return format!(
                "{reference}: revoked, no container has it{exception}; Docker stores the value until you run \
                 `{command} {}`",
                self.name
            );
        }
        let assurance = match history {
            Ok(FactsFromAuditLog { written_off: 0, was_in_swarm: false }) => ", no task has a file with it",
            Ok(FactsFromAuditLog { written_off: 0, was_in_swarm: true }) => {
                ", and Docker reports that it was removed from its store and containers; the Swarm's managers may \
                 still have it in their Raft log, which cannot be checked"
            }
            // A copy that was written off may still exist, and without the audit log we can't rule one out.
            _ => "",
        };
        let secret = inputs.view.secrets.get(self.secret_id);
        let is_on_all = secret.is_none_or(|secret| managers::without_erasure(inputs.view, secret).is_empty());
        let scope = if is_on_all { "" } else { " on most managers" };
        format!("{reference}: revoked and destroyed{scope}{assurance}")
    }

    /// Returns a verdict while the managers are still replacing their disk keys to shred the value. Returns `None` if
    /// the value isn't being shredded, or if every manager has finished.
    fn unfinished_shredding(&self, inputs: &VerdictInputs<'_>) -> Option<Verdict> {
        let (order, managers) = self.shredding.as_ref()?;
        if managers.is_complete() {
            return None;
        }
        Some(Verdict::waiting(inputs, format!("shredding: {}", managers.text()), managers.stall_timeout(), || {
            let reference = self.reference();
            let text =
                format!("DEK rotation {order}, which makes old records of {reference} unreadable, is not finished");
            keys::incomplete_error(&text, managers)
        }))
    }

    /// Returns a verdict while the value still exists on the managers or in a task's file. Returns `None` once it is
    /// erased everywhere.
    fn unfinished_erasure(&self, inputs: &VerdictInputs<'_>) -> Option<Verdict> {
        let view = inputs.view;
        let capabilities = Capabilities::of(view);
        let is_in_progress = self.awaits_destruction || !self.remaining.pending_locations.is_empty();
        if !is_in_progress {
            // All that can remain is a copy whose erasure no worker will confirm, or another version with the same
            // value. Waiting won't remove either, so we fail right away.
            return (!self.remaining.is_complete()).then(|| Verdict::failed(self.error(inputs.view)));
        }

        let mut awaited_copies = Copies::find(view, self.secret_id, self.version).pending.into_iter();
        let waits_for_docker =
            !capabilities.confirms_erasures || awaited_copies.any(|copy| swarm::copy_of(copy).is_some());
        let text = match self.remaining.pending_locations.len() {
            0 => "the managers are destroying it".to_owned(),
            count if waits_for_docker => format!("it is being removed from {}", format::count(count, "place")),
            count => format!("waiting for {} of its erasure", format::count(count, "confirmation")),
        };
        let timeout = if waits_for_docker { CONTAINER_STOP_TIMEOUT } else { DEFAULT_STALL_TIMEOUT };
        Some(Verdict::waiting(inputs, text, timeout, || self.error(inputs.view)))
    }

    /// Returns Docker's reason why a container still has the value, as `: REASON`, or an empty text if it gave none.
    fn docker_reason_suffix(&self, capabilities: Capabilities) -> String {
        let is_docker_swarm = capabilities.backend == Backend::DockerSwarm;
        // On a Docker Swarm, all files are Docker's. Otherwise, only the copies that were synced into a Swarm are.
        let docker_files = self.files.iter().filter(|file| is_docker_swarm || swarm::copy_of(file).is_some());
        let file_problems = docker_files.map(|file| &file.message);
        let swarm_services = swarm::users(self.files.iter().copied()).map(|user| user.service);
        let service_problems = swarm_services.map(|service| &service.problem);
        match file_problems.chain(service_problems).find(|problem| !problem.is_empty()) {
            Some(problem) => format!(": {problem}"),
            None => String::new(),
        }
    }

    /// Returns the error for an incomplete erasure, which lists everywhere that the value may still exist.
    fn error(&self, view: &ClusterView) -> Report {
        let capabilities = Capabilities::of(view);
        let ErasureStatus { stored_versions: stored, pending_locations: pending, lost_locations: lost, .. } =
            &self.remaining;
        let reference = self.reference();
        let locations = copies::abbreviated_list(&Vec::from_iter(pending.clone()));
        let reason = self.docker_reason_suffix(capabilities);
        if !capabilities.confirms_erasures && !pending.is_empty() && self.files.is_empty() {
            let text = format!("{reference} is revoked, but may still be in {locations}");
            return Report::new(Exit::Timeout, text)
                .hint("if that machine is shut down for good, use `wardroom node rm`");
        }
        if !capabilities.confirms_erasures && !pending.is_empty() {
            let text = format!("{reference} is revoked, but containers still have it: {locations}{reason}");
            return Report::new(Exit::Timeout, text)
                .hint("a container keeps its files until it stops, or until its node is switched off");
        }

        let revoked = format!("{reference} is revoked");
        let mut reports = Vec::new();
        // `remaining` doesn't cover the value that the managers store for the revoked version itself. So if it lists
        // nothing, the erasure is incomplete only because they have yet to destroy that value.
        let only_waits_for_managers = self.remaining.is_complete();
        if !pending.is_empty() || only_waits_for_managers {
            let text = if only_waits_for_managers {
                format!("{revoked}, but the managers have not destroyed the value yet")
            } else {
                format!("{revoked}, but the erasure is not confirmed yet: {locations}{reason}")
            };
            let hint = format!("the erasure continues; follow it with `wardroom secret holders {}`", self.name);
            reports.push(Report::new(Exit::Timeout, text).hint(hint));
        }
        if !lost.is_empty() {
            reports.push(leftovers::lost_copies_error(&revoked, &reference, lost));
        }
        if !stored.is_empty() {
            let lead_in = format!("{revoked}, but the same value is still stored in");
            let current = view.secrets.get(self.secret_id).map_or(0, |secret| secret.current);
            reports.push(leftovers::still_stored_error(&lead_in, self.name, current, stored));
        }
        Report::combine(reports)
    }
}

/// Whether the managers have yet to destroy the value of any version in this scope.
///
/// Two cases don't count. A value that is only kept so that the secret's retire hook can use it is reported together
/// with its credential instead. And on a Docker Swarm, the revocation has already deleted what it can.
fn awaits_destruction(view: &ClusterView, secret_id: &str, version: VersionScope) -> bool {
    let Some(secret) = view.secrets.get(secret_id) else { return false };
    if !Capabilities::of(view).destroys_revoked_values {
        return false;
    }
    let credentials = credentials::pending_withdrawals(secret);
    let mut revoked_versions = secret.versions.iter().filter(|candidate| version.includes(candidate.number));
    revoked_versions.any(|revoked| {
        let is_kept_for_hook =
            credentials.iter().any(|credential| credential.version == revoked.number && credential.value_kept);
        revoked.state() != VersionState::Destroyed && !is_kept_for_hook
    })
}

/// For `secret revoke --shred`, returns the sequence number of the disk key (DEK) rotation that makes old copies of the
/// value unreadable, and how far each manager has got with it.
///
/// `order` is the number of the rotation that the revocation started. It is 0 without `--shred`, and the result is then
/// `None`.
fn shredding_progress(view: &ClusterView, secret_id: &str, mut order: u64) -> Option<(u64, KeyProgress)> {
    if order == 0 {
        return None;
    }
    // If the secret has a retire hook, its value is kept until the hook has run. Deleting the value then starts a
    // second DEK rotation, so we have to follow the newest one.
    let has_retire_hook = view.secrets.get(secret_id).is_some_and(|secret| secret.retire_hook.is_some());
    if has_retire_hook && let Some(cluster_keys) = keys::cluster_keys(view) {
        order = cluster_keys.orders.iter().map(|dek_order| dek_order.number).fold(order, u64::max);
    }
    Some((order, keys::key_progress(view, KeyTarget { dek_order: order, ..KeyTarget::default() })))
}
