//! Finds the services and runners that have had a value, from the audit log and from the current file records.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::RunnerHostname;
use wardroom_api::audit::{DOCKER_SWARM, Receipt, ReceiptKind};
use wardroom_api::v1::{AuditRecord, FileRecord, FileRecordState, Secret};
use wardroom_api::{ClusterView, VersionScope, service_of};

use crate::copies::{self, Copies};
use crate::evidence::Evidence;
use crate::format;

/// A [`Holder`] names up to this many machines in its descriptions. If there are more, it gives only their number.
pub const MAX_NAMED_MACHINES: usize = 3;

/// Somebody who has received the leaked value: a service, or a runner (a machine identity, such as a CI system). All
/// jobs of one runner count as one holder.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Holder {
    pub name: String,
    pub is_runner: bool,
    /// The names of the tasks. A task and its replacement have the same name, so they count as one.
    pub tasks: BTreeSet<String>,
    pub hostnames: BTreeSet<String>,
    /// The earliest recorded time at which this service or runner had a file with the leaked value.
    pub from_ms: i64,
    /// The time of the last recorded event, such as a delivery or an erasure, for any of its files with the value.
    last_report_ms: i64,
    /// The hostname of each file whose erasure is not confirmed. A machine with several files appears several times.
    pub remaining_file_hosts: Vec<String>,
    /// Whether a file was on a machine that was removed before it confirmed the erasure.
    has_lost_file: bool,
    /// Whether a remaining file is on an unreachable worker, or its arrival was never confirmed.
    has_unconfirmed_file: bool,
}

impl Holder {
    /// Describes the holder, such as `api, 11 replicas` or `runner ci, 212 jobs`.
    pub fn title(&self) -> String {
        if self.is_in_swarm() {
            return if self.name == Receipt::SWARM_STORE { "Docker's store".to_owned() } else { self.name.clone() };
        }
        let (prefix, noun) = if self.is_runner { ("runner ", "job") } else { ("", "replica") };
        format!("{prefix}{}, {}", self.name, format::count(self.tasks.len(), noun))
    }

    /// Whether the holder is part of a synced Docker Swarm: one of its services, or Docker's store.
    pub fn is_in_swarm(&self) -> bool {
        self.hostnames.contains(DOCKER_SWARM)
    }

    /// Lists the machines on which the holder had the value, or counts them if there are many.
    pub fn describe_machines(&self) -> String {
        list_or_count_machines(&self.hostnames.iter().collect())
    }

    /// When this service or runner last had the leaked value, or `None` if it may still have it.
    pub fn until_ms(&self) -> Option<i64> {
        self.remaining_file_hosts.is_empty().then_some(self.last_report_ms)
    }

    /// Describes when the holder had the value, such as `3 Nov 09:12 until now`.
    pub fn describe_period(&self) -> String {
        super::format_period(self.from_ms, self.until_ms())
    }

    /// Whether the erasure of all the holder's files is confirmed.
    pub fn is_erased(&self) -> bool {
        self.remaining_file_hosts.is_empty() && !self.has_lost_file
    }

    /// Describes whether the holder still has the value, such as `erased` or `2 files on worker-9`.
    pub fn describe_state(&self) -> String {
        if self.is_in_swarm() {
            let state =
                if self.remaining_file_hosts.is_empty() { "removed, according to Docker" } else { "still present" };
            return state.to_owned();
        }
        if self.remaining_file_hosts.is_empty() {
            let state = if self.has_lost_file { "an erasure was not confirmed" } else { "erased" };
            return state.to_owned();
        }
        let machines = list_or_count_machines(&self.remaining_file_hosts.iter().collect());
        let bound = if self.has_unconfirmed_file { "up to " } else { "" };
        format!("{bound}{} on {machines}", format::count(self.remaining_file_hosts.len(), "file"))
    }
}

fn list_or_count_machines(hostnames: &BTreeSet<&String>) -> String {
    if hostnames.len() > MAX_NAMED_MACHINES {
        return format::count(hostnames.len(), "machine");
    }
    hostnames.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ")
}

/// Identifies a holder. The fields are in sort order: services come first, then runners, then Docker Swarms.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct HolderKey {
    is_in_swarm: bool,
    is_runner: bool,
    name: String,
}

/// Groups the records of files with a leaked value by the service or runner that received them.
struct HolderCollector<'a> {
    holders: BTreeMap<HolderKey, Holder>,
    /// Maps the name of a temporary service to the runner that created it. A runner creates such a service for a job.
    runner_by_service: BTreeMap<&'a str, &'a str>,
}

impl<'a> HolderCollector<'a> {
    fn new(records: &[&'a AuditRecord]) -> Self {
        // A runner creates a temporary service for its program, and the audit log names it as the actor `runner:NAME`.
        let runner_by_service = records
            .iter()
            .filter(|record| record.action == "service.create")
            .filter_map(|record| Some((record.object.as_str(), record.actor.strip_prefix("runner:")?)))
            .collect();
        Self { holders: BTreeMap::new(), runner_by_service }
    }

    /// Records that a task had a file at `at_ms`, and returns the holder to which the task belongs.
    fn add_file(&mut self, hostname: &str, task: &str, at_ms: i64) -> &mut Holder {
        let service = service_of(task);
        let (runner, machine) = match RunnerHostname::parse(hostname) {
            Some(RunnerHostname { operator, machine }) => (Some(operator), machine),
            None => (self.runner_by_service.get(service).copied(), hostname),
        };
        let name = runner.unwrap_or(service);
        let is_runner = runner.is_some();

        let key = HolderKey { is_in_swarm: hostname == DOCKER_SWARM, is_runner, name: name.to_owned() };
        let holder = self.holders.entry(key).or_insert_with(|| Holder {
            name: name.to_owned(),
            is_runner,
            from_ms: at_ms,
            ..Holder::default()
        });
        holder.tasks.insert(task.to_owned());
        holder.hostnames.insert(machine.to_owned());
        holder.from_ms = holder.from_ms.min(at_ms);
        holder.last_report_ms = holder.last_report_ms.max(at_ms);
        holder
    }
}

/// Finds everyone who has had one of the secret's `versions`. `secret_records` is the part of `all_records` that can be
/// about this secret, and not about an earlier or later secret with the same name.
pub(super) fn find_holders(
    view: &ClusterView,
    secret: &Secret,
    versions: &[u32],
    secret_records: &[&AuditRecord],
    all_records: &[&AuditRecord],
) -> Vec<Holder> {
    let mut collector = HolderCollector::new(all_records);

    // The receipts in the audit log show who had the value in the past.
    for record in secret_records {
        let Some(receipt) = record.receipt() else { continue };
        if receipt.secret == secret.name && versions.contains(&receipt.version) {
            let holder = collector.add_file(receipt.hostname, receipt.task, record.at_ms);
            holder.has_lost_file |= receipt.kind == ReceiptKind::Erasure && receipt.has_failed;
        }
    }

    // The remaining copies show who may still have it. Several versions at one path are one file.
    let mut counted_files = BTreeSet::new();
    for version in versions {
        let remaining = Copies::find(view, &secret.id, VersionScope::One(*version));
        for file in remaining.pending.into_iter().chain(remaining.lost).chain(remaining.old_templates) {
            let hostname = copies::hostname(view, file);
            for task in task_names(file) {
                let holder = collector.add_file(hostname, task, file.since_ms);
                if counted_files.insert((hostname, &file.task_id, task, &file.target)) {
                    holder.remaining_file_hosts.push(hostname.to_owned());
                    holder.has_unconfirmed_file |= file.copy.is_none()
                        && (file.state() == FileRecordState::Pending
                            || Evidence::of_file(view, file) == Evidence::Unknown);
                }
            }
        }
    }
    collector.holders.into_values().collect()
}

/// The names to show in a leak report for the tasks that have this secret file. An ordinary file has exactly one.
///
/// A secret that was synced into a Docker Swarm has no wardroom task. Its names are those of Docker's secret store and
/// of each Swarm service that uses it, and `(unreachable nodes)` if there are any.
fn task_names(file: &FileRecord) -> Vec<&str> {
    let Some(copy) = copies::swarm::copy_of(file) else {
        return vec![if file.task_name.is_empty() { &file.task_id } else { &file.task_name }];
    };

    let mut names = Vec::new();
    // Until the first report about the copy arrives, Docker's store is assumed to have it.
    let is_unreported = copy.swarm_id.is_empty();
    let is_in_docker_store = !copy.names.is_empty();
    if is_in_docker_store || is_unreported {
        names.push(Receipt::SWARM_STORE);
    }
    names.extend(copy.services.iter().map(|service| service.name.as_str()));
    if !copy.unreachable.is_empty() {
        names.push("(unreachable nodes)");
    }
    names
}
