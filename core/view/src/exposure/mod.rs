//! Describes the exposure of a leaked value: who had it, which steps close the leak, and what wardroom cannot know. The
//! console, the command line and the Markdown report all show this.

mod credential_steps;
mod holders;
pub mod known_values;
mod recorded;
pub mod remains;
mod report;
mod steps;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::audit::{Event, FORCE_NEW_CLUSTER_ACTION, Versions};
use wardroom_api::v1::{AuditRecord, Credential, Kind, Secret, SuspectMachine, Version, VersionState};

pub use self::holders::{Holder, MAX_NAMED_MACHINES};
pub use self::recorded::LeakedVersion;
pub use self::steps::{Goal, Step};
use crate::access::history::{self as access_history, Reader, TimeSpan};
use crate::backups::{self, BackupWithValue};
use crate::evidence::Evidence;
use crate::{Capabilities, copies, credentials, format, history, secrets, sources, time};

/// Stands for a time that is no longer recorded.
const UNKNOWN_TIME_MS: i64 = 0;

/// The kinds of objects that a view must contain to describe an exposure. The audit records are needed too.
pub const KINDS: &[Kind] = &[
    Kind::Cluster,
    Kind::Secret,
    Kind::FileRecord,
    Kind::Node,
    Kind::Task,
    Kind::Service,
    Kind::Rotation,
    Kind::Operator,
    Kind::Teams,
    Kind::Monitoring,
];

/// Everything that is known about a leaked value.
#[derive(Debug, Default)]
pub struct Exposure {
    pub secret_name: String,
    /// All versions that have the value, oldest first. After a rollback there are several.
    pub versions: Vec<u32>,
    /// Whether `versions` are all versions of a revoked secret, even if their values differ.
    pub covers_all_versions: bool,
    /// When the value was first stored, or 0 if that is no longer recorded.
    pub created_at_ms: i64,
    /// When the managers deleted the last of the versions, or 0 if that is no longer recorded. `None` while they still
    /// store one.
    pub destroyed_at_ms: Option<i64>,
    pub holders: Vec<Holder>,
    /// The operators who could read the value at any time during its lifetime.
    pub readers: Vec<Reader>,
    pub backups: Vec<BackupWithValue>,
    /// The machines that may still have the value, although no file record says so.
    pub suspect_machines: Vec<SuspectMachine>,
    /// Sentences about who may have the leaked value besides the services and runners that received it, such as its
    /// author.
    pub other_exposure: Vec<String>,
    /// The database accounts or keys that the leaked versions contain, if wardroom is responsible for disabling them.
    pub credentials: Vec<Credential>,
    pub steps: Vec<Step>,
    /// Sentences about what wardroom cannot know or do.
    pub limitations: Vec<String>,
    /// How many copies of the value an admin has written off.
    write_offs: usize,
    capabilities: Capabilities,
}

impl Exposure {
    /// Analyzes the exposure of a leaked value. `records` must be all audit records of the cluster, oldest first.
    pub fn analyze(view: &ClusterView, leaked: &LeakedVersion<'_>, records: &[&AuditRecord], now_ms: i64) -> Self {
        let secret = &*leaked.secret;
        let versions: Vec<&Version> = if leaked.covers_all_versions {
            secret.versions.iter().collect()
        } else {
            secret.versions_with_value_of(&leaked.version).collect()
        };
        let mut exposure = Self {
            secret_name: secret.name.clone(),
            covers_all_versions: leaked.covers_all_versions,
            versions: versions.iter().map(|version| version.number).collect(),
            created_at_ms: versions.iter().map(|version| version.created_at_ms).min().unwrap_or(UNKNOWN_TIME_MS),
            destroyed_at_ms: destroyed_at_ms(view, secret, &versions),
            capabilities: Capabilities::of(view),
            ..Self::default()
        };

        // Docker may store a version under two names.
        exposure.versions.dedup();

        // Find out who had the value.
        let secret_records = records_during_lifetime(leaked, exposure.created_at_ms, records);
        exposure.holders = holders::find_holders(view, secret, &exposure.versions, secret_records, records);
        if exposure.capabilities.keeps_access_history {
            exposure.readers =
                access_history::readers_during(view, secret, exposure.readable_period(&versions), now_ms);
        }
        exposure.backups = backups::containing_versions(view, secret, &exposure.versions, records);
        exposure.suspect_machines = find_suspect_machines(view, secret, &versions, secret_records);
        exposure.other_exposure = exposure.describe_other_exposure(view, secret, versions[0]);

        // Find out what remains to be done. These parts read the fields that were set above.
        exposure.credentials = credentials::of_secret(secret);
        exposure.credentials.retain(|credential| exposure.versions.contains(&credential.version));
        exposure.write_offs = records.iter().filter(|record| exposure.is_written_off_by(record)).count();
        exposure.steps = steps::steps_to_close(view, secret, &exposure);
        exposure.limitations = exposure.describe_limitations(view, records);
        exposure
    }

    /// Lists the versions that have the value, such as `v1 and v3`.
    pub fn version_names(&self) -> String {
        secrets::version_names(self.versions.iter().copied())
    }

    /// Describes when the value existed, such as `3 Nov 09:12 until now`. It has no end while a copy may remain.
    pub fn describe_period(&self) -> String {
        let may_remain = !self.suspect_machines.is_empty()
            || self.holders.iter().any(|holder| holder.until_ms().is_none())
            || self.steps.iter().any(|step| step.evidence == Evidence::Unknown);
        format_period(self.created_at_ms, self.destroyed_at_ms.filter(|_| !may_remain))
    }

    /// The text to show in place of an empty list of holders.
    pub fn no_holders_text(&self) -> &'static str {
        if self.capabilities.keeps_access_history {
            "No delivery was recorded."
        } else {
            "Unknown: Docker lists no task that currently has the value."
        }
    }

    pub fn steps_done(&self) -> usize {
        self.steps.iter().filter(|step| step.is_done()).count()
    }

    /// Whether all steps to close the leak are done. Backups may still contain the value.
    pub fn is_closed(&self) -> bool {
        Evidence::of_all(self.steps.iter().map(|step| step.evidence)).is_confirmed()
    }

    /// The backups that contain the leaked value, except for scheduled backups whose files have since been deleted.
    pub fn remaining_backups(&self) -> Vec<BackupWithValue> {
        self.backups.iter().filter(|backup| !backup.is_removed).cloned().collect()
    }

    /// Describes the leak as `not closed`, `closed`, or `closed, except for 1 backup`.
    pub fn describe_state(&self) -> String {
        if !self.is_closed() {
            return "not closed".to_owned();
        }
        match self.remaining_backups().len() {
            0 => "closed".to_owned(),
            backups => format!("closed, except for {}", format::count(backups, "backup")),
        }
    }

    /// The command of [`Self::next_step`].
    pub fn next_command(&self) -> Option<&str> {
        self.next_step().map(|step| step.command.as_str())
    }

    /// The step that the user should do next. Among the steps that have a command, this is the first that has failed,
    /// or else the first that is not done.
    pub fn next_step(&self) -> Option<&Step> {
        let failed_steps = self.steps.iter().filter(|step| step.has_failed);
        let pending_steps = self.steps.iter().filter(|step| !step.is_done());
        failed_steps.chain(pending_steps).find(|step| !step.command.is_empty())
    }

    /// The SQL statement of the first step that an admin can do by hand at a database.
    pub fn next_sql(&self) -> Option<&str> {
        self.steps.iter().map(|step| step.sql.as_str()).find(|sql| !sql.is_empty())
    }

    /// The period during which operators could read the value. It ends only when all `versions` are destroyed, because
    /// a revoked value can still be read through a service whose file is not erased yet.
    fn readable_period(&self, versions: &[&Version]) -> TimeSpan {
        let are_all_destroyed = versions.iter().all(|version| version.state() == VersionState::Destroyed);
        match self.destroyed_at_ms {
            Some(until_ms) if are_all_destroyed && until_ms != UNKNOWN_TIME_MS => {
                TimeSpan { from_ms: self.created_at_ms, until_ms }
            }
            _ => TimeSpan::since(self.created_at_ms),
        }
    }

    /// Describes where the leaked value may be, other than in the tasks that received it: with its author or with
    /// operators, on machines such as former managers, and in backups.
    fn describe_other_exposure(&self, view: &ClusterView, secret: &Secret, first_version: &Version) -> Vec<String> {
        let mut sentences = vec![describe_author(view, secret, first_version)];
        if !self.readers.is_empty() {
            let readers: Vec<String> = self.readers.iter().map(Reader::text).collect();
            sentences.push(format!("These operators could read the value through a service: {}.", readers.join(", ")));
        }

        // A Docker Swarm records no deliveries, but each rotation lists the services that it has changed.
        if !self.capabilities.keeps_access_history {
            let rotations =
                view.rotations.owned_by(&secret.id).filter(|rotation| self.versions.contains(&rotation.from));
            let services: BTreeSet<&str> = rotations
                .flat_map(|rotation| &rotation.services)
                .map(|service| service.service_name.as_str())
                .collect();
            if !services.is_empty() {
                sentences.push(format!(
                    "These services had the value when it was rotated: {}.",
                    Vec::from_iter(services).join(", ")
                ));
            }
        }

        sentences.extend(
            self.suspect_machines.iter().map(|machine| format!("The value may still be in {}.", machine.location)),
        );
        if let Some(sentence) = backups::describe_backups_with_value(&self.backups) {
            sentences.push(sentence + ".");
        }
        sentences
    }

    /// Describes what wardroom cannot know or do about this leak, and where its records have gaps.
    fn describe_limitations(&self, view: &ClusterView, records: &[&AuditRecord]) -> Vec<String> {
        let mut sentences = vec![
            credential_steps::limitation(&self.credentials).to_owned(),
            "A program that read the value may have kept or shared a copy. Anyone with root on that node or a \
             manager could also have copied it."
                .to_owned(),
        ];

        if !self.capabilities.keeps_access_history {
            sentences.push(
                "A Docker Swarm does not record deliveries or erasures, so only current tasks are listed. A node that \
                 was removed while it was cut off may still run containers with the value."
                    .to_owned(),
            );
        } else if view.cluster.is_some()
            && let Some(warning) = access_history::incomplete_history_warning(view, self.created_at_ms)
        {
            sentences.push(warning);
        }
        let caller = view.caller.as_ref().and_then(|caller| view.operators.get(&caller.operator_id));
        if caller.is_some_and(|operator| !operator.team.is_empty()) {
            sentences.push("Copies in other teams are hidden from you. Ask an admin for this report too.".to_owned());
        }
        if self.holders.iter().any(Holder::is_in_swarm) {
            sentences.push(
                "The Docker Swarm does not report reads or confirm erasures. Its managers keep the value in their \
                 Raft log until the log is compacted."
                    .to_owned(),
            );
        }

        let mut restores = records.iter().filter(|record| record.action == FORCE_NEW_CLUSTER_ACTION);
        if let Some(restore) = restores.find(|record| record.at_ms >= self.created_at_ms) {
            sentences.push(format!(
                "The cluster was restored on {}. The backup or disk it was restored from may contain the value. \
                 Events between the time of that copy and the restore are missing, and so are values from that time, \
                 which may still work.",
                time::day_and_minute(restore.at_ms)
            ));
        }
        if let Some(since_ms) = audit_log_complete_since_ms(records)
            && since_ms > self.created_at_ms
        {
            let since = time::day_and_minute(since_ms);
            sentences.push(format!(
                "Deliveries have been recorded only since {since}. Tasks that stopped before then are not listed."
            ));
        }

        if self.write_offs > 0 {
            let files = format::count(self.write_offs, "written-off file");
            sentences.push(format!("No erasure was confirmed for {files}."));
        }
        sentences
    }

    /// Whether the audit record says that an admin stopped waiting for a leaked version to be erased from some place.
    fn is_written_off_by(&self, record: &AuditRecord) -> bool {
        let Some(Event::WrittenOff { versions, .. }) = record.event() else { return false };
        let is_leaked_version =
            self.versions.iter().any(|number| versions == Versions::one(&self.secret_name, *number));
        is_leaked_version && record.at_ms >= self.created_at_ms
    }
}

/// When the last of the `versions` was destroyed, or `None` if the managers still store one of them.
fn destroyed_at_ms(view: &ClusterView, secret: &Secret, versions: &[&Version]) -> Option<i64> {
    if versions.iter().any(|version| secrets::is_value_stored(view, &secret.id, version.number)) {
        return None;
    }
    versions.iter().map(|version| version.state_since_ms).max()
}

/// A sentence about who set the value of `version`, and when.
fn describe_author(view: &ClusterView, secret: &Secret, version: &Version) -> String {
    if version.created_at_ms == UNKNOWN_TIME_MS {
        return "There is no record of who set the value.".to_owned();
    }
    let created_at = format_time(version.created_at_ms);
    if version.generated {
        return format!("The managers generated the value on {created_at}, without showing it to anyone.");
    }
    match history::actor_name(view, &version.created_by) {
        "" => format!("The value was set on {created_at}."),
        author if let Some(source) = sources::followed_source_name(secret) => {
            format!("{author} created the version on {created_at}. The secret follows the source {source}.")
        }
        author => format!("{author} set the value on {created_at}."),
    }
}

/// The time since which the audit log has no gaps, or `None` if no record is missing at all. Gaps arise because the
/// managers drop old records, except for those of changes that operators made.
fn audit_log_complete_since_ms(records: &[&AuditRecord]) -> Option<i64> {
    let since_last_gap = records.chunk_by(|older, newer| older.sequence + 1 == newer.sequence).next_back()?;
    let first_record = since_last_gap[0];
    let are_earlier_records_missing = first_record.sequence > 1;
    are_earlier_records_missing.then_some(first_record.at_ms)
}

/// The audit records from the creation of the value until another secret was created with the same name.
fn records_during_lifetime<'a, 'b>(
    leaked: &LeakedVersion<'_>,
    created_at_ms: i64,
    records: &'a [&'b AuditRecord],
) -> &'a [&'b AuditRecord] {
    let start = records.iter().position(|record| record.at_ms >= created_at_ms).unwrap_or(records.len());
    let since_creation = &records[start..];
    let Some(removed_at_ms) = leaked.removed_at_ms else { return since_creation };

    let name_reuse_position = since_creation.iter().position(|record| {
        record.at_ms >= removed_at_ms
            && record.action == "secret.create"
            && record.object.eq_ignore_ascii_case(&leaked.secret.name)
    });
    &since_creation[..name_reuse_position.unwrap_or(since_creation.len())]
}

/// The machines, such as former managers, that may still have one of the secret's `versions` although no file on them
/// is recorded.
fn find_suspect_machines(
    view: &ClusterView,
    secret: &Secret,
    versions: &[&Version],
    records: &[&AuditRecord],
) -> Vec<SuspectMachine> {
    let mut machines: Vec<SuspectMachine> = copies::suspect_machines(view)
        .filter(|machine| versions.iter().any(|version| copies::may_have_value(machine, &secret.id, version)))
        .cloned()
        .collect();
    // A machine's write-offs (copies that an admin stopped tracking) are keyed by secret id. For a removed secret we
    // may not know the id, so we look for the write-offs in the audit log instead.
    if secret.id.is_empty() {
        machines.retain(|machine| versions.iter().any(|version| !has_write_off(records, machine, secret, version)));
    }
    machines
}

/// Whether the audit log shows that an admin stopped waiting for this version to be erased from the machine. The audit
/// record has no node id, and identifies the machine only by its location text.
fn has_write_off(records: &[&AuditRecord], machine: &SuspectMachine, secret: &Secret, version: &Version) -> bool {
    records.iter().any(|record| {
        let Some(Event::WrittenOff { versions, location, .. }) = record.event() else { return false };
        location == machine.location && versions.includes(&secret.name, version.number)
    })
}

/// Formats a period as `3 Nov 09:12 until 4 Nov 10:00`, or as `3 Nov 09:12 until now` if it has no end.
fn format_period(from_ms: i64, until_ms: Option<i64>) -> String {
    let end = match until_ms {
        Some(UNKNOWN_TIME_MS) if from_ms == UNKNOWN_TIME_MS => return "at an unknown time".to_owned(),
        Some(until_ms) => format_time(until_ms),
        None => "now".to_owned(),
    };
    format!("{} until {end}", format_time(from_ms))
}

/// Formats a time for use in a sentence.
fn format_time(at_ms: i64) -> String {
    if at_ms == UNKNOWN_TIME_MS { "an unknown time".to_owned() } else { time::day_and_minute(at_ms) }
}
