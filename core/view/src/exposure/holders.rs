//! Finds the services and runners that have had a value, from the audit records and from the present holdings.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::RunnerHostname;
use wardroom_api::audit::{DOCKER_SWARM, Receipt, ReceiptKind};
use wardroom_api::v1::{AuditRecord, FileRecord, Secret};
use wardroom_api::{ClusterView, service_of};

use crate::copies::{self, Copies};
use crate::format;

/// More machines than this are counted.
const NAMED: usize = 3;

/// A service, or a runner with all its jobs.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Holder {
    pub name: String,
    pub is_runner: bool,
    /// The names of the tasks. A task that takes the place of another one has its name.
    pub tasks: BTreeSet<String>,
    pub hostnames: BTreeSet<String>,
    pub from_ms: i64,
    /// The time of the last report about one of its files.
    last_ms: i64,
    /// The machines of the files whose erasure is not confirmed.
    pub remaining: Vec<String>,
    /// Whether a file was on a machine that was removed before it confirmed the erasure.
    has_lost_file: bool,
}

impl Holder {
    /// `api, 11 tasks`, or `runner ci, 212 jobs`.
    pub fn who(&self) -> String {
        if self.is_in_swarm() {
            return if self.name == Receipt::SWARM_STORE { "Docker's store".to_owned() } else { self.name.clone() };
        }
        let (kind, noun) = if self.is_runner { ("runner ", "job") } else { ("", "task") };
        format!("{kind}{}, {}", self.name, format::count(self.tasks.len(), noun))
    }

    pub fn is_in_swarm(&self) -> bool {
        self.hostnames.contains(DOCKER_SWARM)
    }

    pub fn machines(&self) -> String {
        machines(&self.hostnames.iter().collect())
    }

    pub fn until_ms(&self) -> Option<i64> {
        self.remaining.is_empty().then_some(self.last_ms)
    }

    pub fn period(&self) -> String {
        super::period(self.from_ms, self.until_ms())
    }

    pub fn is_erased(&self) -> bool {
        self.remaining.is_empty() && !self.has_lost_file
    }

    /// `erased`, or `2 files on worker-9`.
    pub fn state(&self) -> String {
        match self.remaining.len() {
            0 if self.is_in_swarm() => "removed, according to Docker".to_owned(),
            _ if self.is_in_swarm() => "still present".to_owned(),
            0 if self.has_lost_file => "an erasure was not confirmed".to_owned(),
            0 => "erased".to_owned(),
            files => format!("{} on {}", format::count(files, "file"), machines(&self.remaining.iter().collect())),
        }
    }
}

fn machines(hostnames: &BTreeSet<&String>) -> String {
    if hostnames.len() > NAMED {
        return format::count(hostnames.len(), "machine");
    }
    hostnames.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ")
}

struct Holders<'a> {
    /// By whether it is in a Docker Swarm, whether it is a runner, and its name.
    found: BTreeMap<(bool, bool, String), Holder>,
    /// The runner of each service that has held the files of a job.
    runners: BTreeMap<&'a str, &'a str>,
}

impl Holders<'_> {
    /// Notes that a task had a file at that time.
    fn note(&mut self, hostname: &str, task: &str, at_ms: i64) -> &mut Holder {
        let runner = match RunnerHostname::parse(hostname) {
            Some(RunnerHostname { operator, machine }) => Some((operator, machine)),
            None => self.runners.get(service_of(task)).map(|operator| (*operator, hostname)),
        };
        let (name, machine) = runner.unwrap_or((service_of(task), hostname));
        let is_runner = runner.is_some();
        let new = || Holder { name: name.to_owned(), is_runner, from_ms: at_ms, ..Holder::default() };
        let holder = self.found.entry((hostname == DOCKER_SWARM, is_runner, name.to_owned())).or_insert_with(new);
        holder.tasks.insert(task.to_owned());
        holder.hostnames.insert(machine.to_owned());
        holder.from_ms = holder.from_ms.min(at_ms);
        holder.last_ms = holder.last_ms.max(at_ms);
        holder
    }
}

/// `own` are those of the `records` that can be about this secret, and not about another one with its name.
pub(super) fn all(
    view: &ClusterView,
    secret: &Secret,
    versions: &[u32],
    own: &[&AuditRecord],
    records: &[&AuditRecord],
) -> Vec<Holder> {
    let services = records.iter().filter(|record| record.action == "service.create");
    let runners = services.filter_map(|record| Some((record.object.as_str(), record.actor.strip_prefix("runner:")?)));
    let mut holders = Holders { found: BTreeMap::new(), runners: runners.collect() };
    for record in own {
        let is_meant = |receipt: &Receipt<'_>| receipt.secret == secret.name && versions.contains(&receipt.version);
        let Some(receipt) = record.receipt().filter(is_meant) else { continue };
        let holder = holders.note(receipt.hostname, receipt.task, record.at_ms);
        holder.has_lost_file |= receipt.kind == ReceiptKind::Erasure && receipt.has_failed;
    }
    for left in versions.iter().map(|version| Copies::of(view, &secret.id, *version)) {
        for file in left.awaited.into_iter().chain(left.lost).chain(left.old_templates) {
            let hostname = copies::hostname(view, file);
            for task in names(file) {
                holders.note(hostname, task, file.since_ms).remaining.push(hostname.to_owned());
            }
        }
    }
    holders.found.into_values().collect()
}

/// The task that has the file, or what the audit records name in place of a task for a copy in a Docker Swarm.
fn names(file: &FileRecord) -> Vec<&str> {
    let Some(copy) = copies::swarm::copy_of(file) else {
        return vec![if file.task_name.is_empty() { &file.task_id } else { &file.task_name }];
    };
    let is_stored = !copy.names.is_empty() || copy.swarm_id.is_empty();
    let others = copy.services.iter().map(|service| service.name.as_str());
    let unreachable = (!copy.unreachable.is_empty()).then_some("(unreachable nodes)");
    is_stored.then_some(Receipt::SWARM_STORE).into_iter().chain(others).chain(unreachable).collect()
}
