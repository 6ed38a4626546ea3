//! Tells who had a value that has leaked, which steps close the leak, and what wardroom cannot know. The console, the
//! command line and the report for a ticket all show this.

mod credential_steps;
mod holders;
pub mod known_values;
mod recorded;
pub mod remains;
mod report;
mod steps;
#[cfg(test)]
mod tests;

use wardroom_api::ClusterView;
use wardroom_api::audit::{Event, Versions};
use wardroom_api::v1::{AuditRecord, Credential, Kind, Secret, SuspectMachine, Version, VersionState};

pub use self::holders::Holder;
pub use self::recorded::Leaked;
pub use self::steps::{Goal, Step};
use crate::access::history::{Reader, Span, gap, readers};
use crate::backups::{self, Containing};
use crate::{Capabilities, copies, credentials, format, history, secrets, time};

/// The objects that [`Leaked::find`] and [`Exposure::of`] need, besides the audit records.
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

#[derive(Debug, Default)]
pub struct Exposure {
    pub secret: String,
    /// All versions that have the value, oldest first. After a rollback there are several.
    pub versions: Vec<u32>,
    /// Whether these are all versions of a revoked secret, whatever their values.
    pub is_whole: bool,
    /// 0 if that is no longer on record.
    pub created_at_ms: i64,
    /// When the managers deleted the last of them; 0 if that is no longer on record.
    pub destroyed_at_ms: Option<i64>,
    pub holders: Vec<Holder>,
    /// The operators who could read it at any time in its life.
    pub readers: Vec<Reader>,
    pub backups: Vec<Containing>,
    /// The machines that may still have it, although no holding says so.
    pub machines: Vec<SuspectMachine>,
    /// Who else may have the value, in sentences.
    pub others: Vec<String>,
    /// The database accounts or keys in these versions, if wardroom withdraws them.
    pub credentials: Vec<Credential>,
    pub steps: Vec<Step>,
    /// What wardroom cannot know or do, in sentences.
    pub limits: Vec<String>,
    capabilities: Capabilities,
}

impl Exposure {
    /// `records` are all that the cluster has, oldest first.
    pub fn of(view: &ClusterView, leaked: &Leaked<'_>, records: &[&AuditRecord], now_ms: i64) -> Self {
        let secret = &*leaked.secret;
        let same: Vec<&Version> = if leaked.is_whole {
            secret.versions.iter().collect()
        } else {
            secret.versions_with_value_of(&leaked.version).collect()
        };
        let is_destroyed = same.iter().all(|version| !secrets::is_encrypted(view, &secret.id, version.number));
        let mut exposure = Self {
            secret: secret.name.clone(),
            is_whole: leaked.is_whole,
            versions: same.iter().map(|version| version.number).collect(),
            created_at_ms: same.iter().map(|version| version.created_at_ms).min().unwrap_or(0),
            destroyed_at_ms: same.iter().map(|version| version.state_since_ms).max().filter(|_| is_destroyed),
            capabilities: Capabilities::of(view),
            ..Self::default()
        };
        let own = own_records(leaked, exposure.created_at_ms, records);
        exposure.holders = holders::all(view, secret, &exposure.versions, own, records);
        if Capabilities::of(view).keeps_access_history {
            // A file that is not erased yet can still be read through its service.
            let is_gone = same.iter().all(|version| version.state() == VersionState::Destroyed);
            let until_ms = exposure.destroyed_at_ms.filter(|at_ms| is_gone && *at_ms != 0).unwrap_or(i64::MAX);
            exposure.readers = readers(view, secret, Span { from_ms: exposure.created_at_ms, until_ms }, now_ms);
        }
        exposure.backups = backups::containing(view, secret, &exposure.versions, records);
        exposure.machines = machines(view, secret, &same, own);
        exposure.others = exposure.others(view, secret, same[0]);
        exposure.credentials = credentials::of(secret);
        exposure.credentials.retain(|credential| exposure.versions.contains(&credential.version));
        exposure.steps = steps::all(view, secret, &exposure);
        exposure.limits = exposure.limits(view, records);
        exposure
    }

    pub fn version_names(&self) -> String {
        secrets::version_names(self.versions.iter().copied())
    }

    /// `3 Nov 09:12 until now`.
    pub fn period(&self) -> String {
        period(self.created_at_ms, self.destroyed_at_ms)
    }

    /// What is said in place of an empty list of holders.
    pub fn without_holders(&self) -> &'static str {
        if self.capabilities.keeps_access_history {
            "No delivery was recorded."
        } else {
            "Unknown: Docker lists no task that currently has the value."
        }
    }

    pub fn steps_done(&self) -> usize {
        self.steps.iter().filter(|step| step.is_done).count()
    }

    pub fn is_closed(&self) -> bool {
        self.steps_done() == self.steps.len()
    }

    /// The backups that contain the value and that no schedule has removed.
    pub fn backups_left(&self) -> Vec<Containing> {
        self.backups.iter().filter(|backup| !backup.is_removed).cloned().collect()
    }

    /// `not closed`, `closed`, or `closed, except for 1 backup`.
    pub fn state(&self) -> String {
        match self.backups_left().len() {
            _ if !self.is_closed() => "not closed".to_owned(),
            0 => "closed".to_owned(),
            backups => format!("closed, except for {}", format::count(backups, "backup")),
        }
    }

    /// The command of [`Self::next_step`].
    pub fn next_command(&self) -> Option<&str> {
        self.next_step().map(|step| step.command.as_str())
    }

    /// Among the steps that have a command, the first that has failed, or else the first that is open.
    pub fn next_step(&self) -> Option<&Step> {
        let failed = self.steps.iter().filter(|step| step.has_failed);
        let open = self.steps.iter().filter(|step| !step.is_done);
        failed.chain(open).find(|step| !step.command.is_empty())
    }

    /// The statement for the first step that an admin can do at a database.
    pub fn next_sql(&self) -> Option<&str> {
        self.steps.iter().map(|step| step.sql.as_str()).find(|sql| !sql.is_empty())
    }

    fn others(&self, view: &ClusterView, secret: &Secret, first: &Version) -> Vec<String> {
        let when = when(first.created_at_ms);
        let mut others = vec![match history::who(view, &first.created_by) {
            _ if first.created_at_ms == 0 => "There is no record of who set the value.".to_owned(),
            _ if first.generated => {
                format!("The managers generated the value on {when}, without showing it to anyone.")
            }
            "" => format!("The value was set on {when}."),
            who => format!("{who} set the value on {when}."),
        }];
        if !self.readers.is_empty() {
            let readers: Vec<String> = self.readers.iter().map(Reader::text).collect();
            others.push(format!("These operators could read the value through a service: {}.", readers.join(", ")));
        }
        // A Docker Swarm records no deliveries, but a rotation knows its services.
        let rotations = view.rotations.of(&secret.id).filter(|it| self.versions.contains(&it.from));
        let services: Vec<&str> = rotations.flat_map(|it| &it.services).map(|it| it.service_name.as_str()).collect();
        if !Capabilities::of(view).keeps_access_history && !services.is_empty() {
            others.push(format!("These services had the value when it was rotated: {}.", services.join(", ")));
        }
        others.extend(self.machines.iter().map(|machine| format!("The value may still be in {}.", machine.place)));
        others.extend(backups::sentence(&self.backups).map(|sentence| sentence + "."));
        others
    }

    fn limits(&self, view: &ClusterView, records: &[&AuditRecord]) -> Vec<String> {
        let mut limits = vec![
            credential_steps::limit(&self.credentials).to_owned(),
            "A program that read the value may have kept or shared a copy. Anyone with root on that node or a \
             manager could also have copied it."
                .to_owned(),
        ];
        if !Capabilities::of(view).keeps_access_history {
            limits.push(
                "A Docker Swarm does not record deliveries or erasures, so only current tasks are listed.".to_owned(),
            );
        } else if view.cluster.is_some() {
            limits.extend(gap(view, self.created_at_ms));
        }
        if self.holders.iter().any(Holder::is_in_swarm) {
            limits.push(
                "The Docker Swarm does not report reads or confirm erasures. Its managers keep the value in their \
                 Raft log until the log is compacted."
                    .to_owned(),
            );
        }
        let mut restores = records.iter().filter(|record| record.action == "cluster.force-new");
        if let Some(restore) = restores.find(|record| record.at_ms >= self.created_at_ms) {
            limits.push(format!(
                "The cluster was restored on {}. The backup or disk it was restored from may contain the value. \
                 Events between the time of that copy and the restore are missing.",
                time::day_and_minute(restore.at_ms)
            ));
        }
        // Before a gap, only the changes by operators are kept.
        let newest = records.chunk_by(|older, newer| older.sequence + 1 == newer.sequence).next_back();
        if let Some(oldest) =
            newest.map(|newest| newest[0]).filter(|it| it.sequence > 1 && it.at_ms > self.created_at_ms)
        {
            let since = time::day_and_minute(oldest.at_ms);
            limits.push(format!(
                "Deliveries have been recorded only since {since}. Tasks that stopped before then are not listed."
            ));
        }
        let is_write_off = |record: &&&AuditRecord| {
            let Some(Event::WrittenOff { versions, .. }) = record.event() else { return false };
            let is_meant = self.versions.iter().any(|number| versions == Versions::one(&self.secret, *number));
            is_meant && record.at_ms >= self.created_at_ms
        };
        match records.iter().filter(is_write_off).count() {
            0 => {}
            count => limits.push(format!("No erasure was confirmed for {}.", format::count(count, "written-off file"))),
        }
        limits
    }
}

/// The records from the creation of the value until another secret got the name.
fn own_records<'a, 'b>(leaked: &Leaked<'_>, created_ms: i64, all: &'a [&'b AuditRecord]) -> &'a [&'b AuditRecord] {
    let since = &all[all.iter().position(|record| record.at_ms >= created_ms).unwrap_or(all.len())..];
    let is_next = |record: &&AuditRecord| {
        let is_later = leaked.removed_at_ms.is_some_and(|removed_ms| record.at_ms >= removed_ms);
        is_later && record.action == "secret.create" && record.object.eq_ignore_ascii_case(&leaked.secret.name)
    };
    &since[..since.iter().position(is_next).unwrap_or(since.len())]
}

fn machines(view: &ClusterView, secret: &Secret, same: &[&Version], records: &[&AuditRecord]) -> Vec<SuspectMachine> {
    let may_have = |machine: &&SuspectMachine| same.iter().any(|it| copies::may_have(machine, &secret.id, it));
    let mut machines: Vec<SuspectMachine> = copies::suspect_machines(view).filter(may_have).cloned().collect();
    // A machine lists its write-offs by the id of the secret, which a removed one has lost.
    if secret.id.is_empty() {
        let is_written_off = |machine: &SuspectMachine, version: &Version| {
            records.iter().any(|record| {
                let Some(Event::WrittenOff { versions, place, .. }) = record.event() else { return false };
                place == machine.place && versions.includes(&secret.name, version.number)
            })
        };
        machines.retain(|machine| !same.iter().all(|version| is_written_off(machine, version)));
    }
    machines
}

fn period(from_ms: i64, until_ms: Option<i64>) -> String {
    format!("{} until {}", when(from_ms), until_ms.map_or_else(|| "now".to_owned(), when))
}

fn when(at_ms: i64) -> String {
    if at_ms == 0 { "an unknown time".to_owned() } else { time::day_and_minute(at_ms) }
}
