//! Lists the tasks that have proved a version of a secret, and those that are waited for.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState};
use wardroom_spec::enum_names;
use wardroom_view::copies::swarm;
use wardroom_view::{copies, members, secrets};

/// More nodes are counted.
const HOSTS_NAMED: usize = 6;

/// The tasks that should have a version, such as `web.1 on worker-1`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Proof {
    pub verified: Vec<String>,
    pub waiting: Vec<String>,
    /// The tasks on nodes that are down, for which a rotation does not wait.
    pub unreachable: Vec<String>,
    hosts: BTreeSet<String>,
    /// Whether the facts come from a Docker Swarm, which sends no receipts.
    is_unverified: bool,
    /// How many of the `verified` tasks only pass the version on to a Docker Swarm.
    sync_tasks: usize,
    /// The numbers of tasks of synced Docker Swarms that have the version, by service. `None` if no Swarm has it.
    swarm_services: Option<BTreeMap<String, u32>>,
}

impl Proof {
    pub fn of_version(view: &ClusterView, secret_id: &str, version: u32) -> Self {
        let mut proof = Self::default();
        for file_record in view.file_records_of_secret(secret_id).filter(|file_record| file_record.version == version) {
            let place = copies::place(view, file_record);
            match file_record.state() {
                _ if secrets::is_proof(file_record) => {
                    let service = view.service_named(wardroom_api::service_of(&file_record.task_name));
                    if service.is_some_and(swarm::syncs) {
                        proof.sync_tasks += 1;
                    } else {
                        proof.hosts.insert(view.hostname(&file_record.node_id).to_owned());
                    }
                    proof.is_unverified |= file_record.told;
                    proof.verified.push(place);
                }
                // Files that are being erased are neither a proof nor waited for.
                FileRecordState::Erased => {}
                _ if file_record.erasure_pending => {}
                _ => proof.waiting.push(place),
            }
        }
        let is_behind = |file_record: &&FileRecord| {
            let has_version = file_record.version == version && secrets::is_proof(file_record);
            let is_wanted = !file_record.erasure_pending && file_record.state() != FileRecordState::Erased;
            is_wanted && !has_version && view.nodes.get(&file_record.node_id).is_some_and(members::is_down)
        };
        proof.unreachable = copies::places(view, view.file_records_of_secret(secret_id).filter(is_behind));
        let in_swarms =
            view.unconfirmed_copies.of(secret_id).filter(|it| it.version == version && swarm::copy_of(it).is_some());
        let in_swarms: Vec<&FileRecord> = in_swarms.collect();
        let services =
            swarm::users(in_swarms.iter().copied()).map(|user| (user.service.name.clone(), user.service.tasks));
        proof.swarm_services = (!in_swarms.is_empty()).then(|| services.collect());
        proof
    }

    /// `verified in 4 tasks on worker-1, worker-2`.
    pub fn verified_text(&self) -> String {
        if self.verified.is_empty() {
            let is_used = !self.waiting.is_empty() || !self.unreachable.is_empty();
            return if is_used { "no task has received it yet" } else { "no task uses it" }.to_owned();
        }
        let mut parts = Vec::new();
        if self.verified.len() > self.sync_tasks {
            let hosts: Vec<&str> = self.hosts.iter().map(String::as_str).collect();
            let tasks = enum_names::count(self.verified.len() - self.sync_tasks, "task");
            let verb = if self.is_unverified { "present" } else { "verified" };
            let hosts =
                if hosts.len() > HOSTS_NAMED { enum_names::count(hosts.len(), "node") } else { hosts.join(", ") };
            parts.push(format!("{verb} in {tasks} on {hosts}"));
        }
        match &self.swarm_services {
            None if self.sync_tasks > 0 => parts.push("the Docker Swarm does not store it yet".to_owned()),
            None => {}
            Some(services) if services.is_empty() => {
                parts.push("the Docker Swarm stores it, and none of its services uses it".to_owned());
            }
            Some(services) => {
                let tasks = enum_names::count(services.values().sum::<u32>() as usize, "task");
                let names = copies::list(&services.keys().cloned().collect::<Vec<_>>());
                parts.push(format!("the Docker Swarm runs {names} with it, in {tasks} (as reported by Docker)"));
            }
        }
        parts.join("; ")
    }

    /// Says that a finished rotation has not reached some tasks.
    pub fn unreachable_text(&self) -> Option<String> {
        if self.unreachable.is_empty() {
            return None;
        }
        Some(format!(
            "the rotation did not wait for {}; an offline node is updated when it reconnects, and a failure at that \
             point is not rolled back",
            copies::list(&self.unreachable)
        ))
    }

    /// The tasks that have not confirmed the version yet.
    pub fn waiting_text(&self) -> String {
        if self.waiting.is_empty() {
            return "the tasks are still being scheduled".to_owned();
        }
        format!("waiting for {}", self.waiting.join(", "))
    }
}
