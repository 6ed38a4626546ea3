//! Tells who had a value that has leaked, which steps close the leak, and what wardroom cannot know. The console, the
//! command line and the report for a ticket all show this.

mod holders;
pub mod known_values;
mod report;
mod steps;
#[cfg(test)]
mod tests;

use wardroom_api::ClusterView;
use wardroom_api::v1::{AuditRecord, Kind, Secret, Version};

pub use self::holders::Holder;
pub use self::steps::Step;
use crate::access::{self, Way};
use crate::{format, history, keys, time};

/// The objects that [`Exposure::of`] needs, besides the audit records.
pub const KINDS: &[Kind] =
    &[Kind::Cluster, Kind::Secret, Kind::Holding, Kind::Node, Kind::Task, Kind::Service, Kind::Operator, Kind::Teams];

#[derive(Debug, Default)]
pub struct Exposure {
    pub secret: String,
    /// All versions that have the value, oldest first. After a rollback there are several.
    pub versions: Vec<u32>,
    pub created_at_ms: i64,
    /// When the managers deleted the last of them.
    pub destroyed_at_ms: Option<i64>,
    pub holders: Vec<Holder>,
    /// Who else may have the value, in sentences.
    pub others: Vec<String>,
    pub steps: Vec<Step>,
    /// What wardroom cannot know or do, in sentences.
    pub limits: Vec<String>,
}

impl Exposure {
    /// `records` are all that the cluster has, oldest first.
    pub fn of(view: &ClusterView, secret: &Secret, version: &Version, records: &[&AuditRecord]) -> Self {
        let same: Vec<&Version> = secret.versions_with_value_of(version).collect();
        let is_destroyed = same.iter().all(|version| !crate::secrets::is_sealed(view, &secret.id, version.number));
        let mut exposure = Self {
            secret: secret.name.clone(),
            versions: same.iter().map(|version| version.number).collect(),
            created_at_ms: same.iter().map(|version| version.created_at_ms).min().unwrap_or(0),
            destroyed_at_ms: same.iter().map(|version| version.state_since_ms).max().filter(|_| is_destroyed),
            ..Self::default()
        };
        // An earlier secret may have had the same name.
        let since_creation = &records[records.partition_point(|record| record.at_ms < exposure.created_at_ms)..];
        exposure.holders = holders::all(view, secret, &exposure.versions, since_creation);
        exposure.others = exposure.others(view, same[0], since_creation);
        exposure.steps = steps::all(view, secret, &exposure);
        exposure.limits = exposure.limits(view, records);
        exposure
    }

    /// `v7`, or `v1 and v3`.
    pub fn version_names(&self) -> String {
        self.versions.iter().map(|number| format!("v{number}")).collect::<Vec<_>>().join(" and ")
    }

    /// `3 Nov 09:12 until now`.
    pub fn period(&self) -> String {
        period(self.created_at_ms, self.destroyed_at_ms)
    }

    pub fn steps_done(&self) -> usize {
        self.steps.iter().filter(|step| step.is_done).count()
    }

    pub fn is_closed(&self) -> bool {
        self.steps_done() == self.steps.len()
    }

    /// The command for the first step that is open and has one.
    pub fn next_command(&self) -> Option<&str> {
        let open = self.steps.iter().filter(|step| !step.is_done);
        open.map(|step| step.command.as_str()).find(|command| !command.is_empty())
    }

    fn others(&self, view: &ClusterView, first: &Version, records: &[&AuditRecord]) -> Vec<String> {
        let when = time::day_and_minute(first.created_at_ms);
        let mut others = vec![match history::who(view, &first.created_by) {
            _ if first.generated => format!("The managers generated the value on {when}; nobody has seen it there."),
            "" => format!("The value was set on {when}."),
            who => format!("{who} set the value on {when}."),
        }];
        let readers = view.secret_named(&self.secret).map(|secret| access::readers(view, secret));
        let people = readers.iter().flatten().filter(|(_, way)| *way != Way::Token);
        let people: Vec<&str> = people.map(|(operator, _)| operator.name.as_str()).collect();
        if !people.is_empty() {
            others.push(format!("These operators may read it through a service: {}.", people.join(", ")));
        }
        let until_ms = self.destroyed_at_ms.unwrap_or(i64::MAX);
        let backups = records.iter().filter(|record| record.action == "backup.read" && record.at_ms <= until_ms);
        let days: Vec<String> = backups.map(|record| time::day_and_minute(record.at_ms)).collect();
        match days.as_slice() {
            [] => {}
            [only] => others.push(format!("The backup of {only} contains it.")),
            [first, .., last] => others.push(format!("{} backups contain it, of {first} to {last}.", days.len())),
        }
        others
    }

    fn limits(&self, view: &ClusterView, records: &[&AuditRecord]) -> Vec<String> {
        let mut limits = vec![
            "The old value works wherever it is accepted, such as at a database, until you change it there.".to_owned(),
            "A program that has read the value may have kept or passed on a copy. So may root on its machine or on a \
             manager."
                .to_owned(),
        ];
        if keys::is_docker_swarm(view) {
            limits.push(
                "A Docker Swarm records no deliveries and no erasures: only present tasks are listed.".to_owned(),
            );
        }
        // Before a gap, only the changes by operators are kept.
        let newest = records.chunk_by(|older, newer| older.sequence + 1 == newer.sequence).next_back();
        if let Some(oldest) =
            newest.map(|newest| newest[0]).filter(|it| it.sequence > 1 && it.at_ms > self.created_at_ms)
        {
            let since = time::day_and_minute(oldest.at_ms);
            limits
                .push(format!("Deliveries are on record only since {since}: tasks that ended before are not listed."));
        }
        let is_write_off = |record: &&&AuditRecord| {
            let names = |number: &u32| record.object == format!("{} v{number}", self.secret);
            record.action == "secret.write-off" && record.at_ms >= self.created_at_ms && self.versions.iter().any(names)
        };
        match records.iter().filter(is_write_off).count() {
            0 => {}
            count => limits.push(format!("No erasure was confirmed for {}.", format::count(count, "written-off file"))),
        }
        limits
    }
}

fn period(from_ms: i64, until_ms: Option<i64>) -> String {
    let until = until_ms.map_or_else(|| "now".to_owned(), time::day_and_minute);
    format!("{} until {until}", time::day_and_minute(from_ms))
}
