//! Knows which of Docker's objects contain which values, and reports where each value is.
//!
//! Labels alone would not do: a container keeps a secret that Docker has removed, and a node may be removed while it is
//! down. So the managers store what was reported, and each task starts from that.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1;

use crate::names::REMOVED;
use crate::objects::{Node, Reference, Task};
use crate::owner::{Owner, OwnerLabel, ValueId};
use crate::snapshot::versions::Version;
use crate::snapshot::{EngineObjects, held_secrets};

/// A report names this many of the nodes on which a service has a value.
const HOSTNAMES_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Copies {
    /// The values in each object, by Docker's id.
    contents: BTreeMap<String, Vec<ValueId>>,
    /// The nodes that had a container with a value when they stopped responding, with the id of their Swarm.
    unreachable: BTreeSet<(ValueId, String, String)>,
    destroyed: BTreeSet<ValueId>,
    revoked: BTreeSet<ValueId>,
    /// When a service was last moved forward to an object, by the service's name and the object's id.
    reverted_at_ms: BTreeMap<(String, String), i64>,
    /// By id. The containers of a removed service take a moment to stop, and Docker no longer has its name then.
    service_names: BTreeMap<String, String>,
}

impl Copies {
    pub(super) fn start_from(&mut self, recorded: &[v1::SwarmValue]) {
        let Self { reverted_at_ms, service_names, .. } = std::mem::take(self);
        *self = Self { reverted_at_ms, service_names, ..Self::default() };
        for record in recorded {
            let value = ValueId { secret_id: record.secret_id.clone(), version: record.version };
            let copy = record.copy.clone().unwrap_or_default();
            for id in copy.ids {
                self.contents.entry(id).or_default().push(value.clone());
            }
            self.unreachable
                .extend(copy.unreachable.into_iter().map(|host| (value.clone(), copy.swarm_id.clone(), host)));
            self.destroyed.extend(record.destroyed.then(|| value.clone()));
            self.revoked.extend(copy.revoked.then_some(value));
        }
    }

    pub(super) fn observe(&mut self, docker: &EngineObjects, owner: &Owner) {
        for object in docker.versions() {
            let label = OwnerLabel::of(&object.spec.labels).filter(|label| label.owner == *owner);
            if let Some(label) = label.filter(|label| !label.values.is_empty()) {
                self.contents.insert(object.id.clone(), label.values);
            }
        }
        let with_tasks: BTreeSet<&String> = docker.tasks.iter().map(|task| &task.service_id).collect();
        self.service_names.retain(|id, _| with_tasks.contains(id));
        self.service_names.extend(docker.services.iter().map(|it| (it.id.clone(), it.spec.name.clone())));
        let is_back = |host: &str| docker.nodes.iter().any(|node| is_ready(node) && node.description.hostname == host);
        self.unreachable.retain(|(_, swarm, host)| *swarm == docker.swarm.id && !is_back(host));
        for task in docker.tasks.iter().filter(|task| task.has_container() && !is_reachable(docker, task)) {
            let Some(host) = docker.host(task) else { continue };
            let ids = task.spec.container_spec.references().map(Reference::version_id);
            for value in ids.filter_map(|id| self.contents.get(id)).flatten() {
                self.unreachable.insert((value.clone(), docker.swarm.id.clone(), host.to_owned()));
            }
        }
    }

    pub(super) fn values_of(&self, version: &Version) -> &[ValueId] {
        self.contents.get(&version.docker.id).map_or(&[], Vec::as_slice)
    }

    pub(super) fn is_revoked(&self, version: &Version) -> bool {
        self.values_of(version).iter().any(|value| self.revoked.contains(value))
    }

    pub(super) fn is_destroyed(&self, version: &Version) -> bool {
        self.values_of(version).iter().any(|value| self.destroyed.contains(value))
    }

    pub(super) fn note_reverted(&mut self, service: &str, moved_to: &str, now_ms: i64) {
        self.reverted_at_ms.insert((service.to_owned(), moved_to.to_owned()), now_ms);
    }

    pub(super) fn report(&self, docker: &EngineObjects, is_complete: bool) -> v1::SwarmReport {
        let mut ids_by_value: BTreeMap<&ValueId, Vec<String>> = BTreeMap::new();
        for (id, values) in &self.contents {
            for value in values {
                ids_by_value.entry(value).or_default().push(id.clone());
            }
        }
        let values = ids_by_value.into_iter().filter_map(|(value, ids)| {
            let stored = docker.versions().filter(|it| ids.contains(&it.id) && !it.spec.labels.contains_key(REMOVED));
            let mut names: Vec<String> = stored.map(|object| object.spec.name.clone()).collect();
            names.sort();
            let services = self.services(docker, value, &ids);
            let unreachable = self.unreachable.iter().filter(|(had, ..)| had == value);
            let unreachable: Vec<String> = unreachable.map(|(.., host)| host.clone()).collect();
            let is_gone = names.is_empty() && services.is_empty() && unreachable.is_empty();
            let copy = Some(v1::SwarmCopy { names, ids, services, unreachable, ..v1::SwarmCopy::default() });
            let ValueId { secret_id, version } = value.clone();
            (!is_gone).then_some(v1::SwarmValue { secret_id, version, copy, destroyed: false })
        });
        v1::SwarmReport { swarm_id: docker.swarm.id.clone(), values: values.collect(), is_complete }
    }

    /// Whether Docker's store or a service still has a revoked value.
    pub(super) fn has_revoked(&self, report: &v1::SwarmReport) -> bool {
        report.values.iter().any(|listed| {
            let is_in_reach = listed.copy.as_ref().is_some_and(|it| !it.names.is_empty() || !it.services.is_empty());
            is_in_reach
                && self.revoked.contains(&ValueId { secret_id: listed.secret_id.clone(), version: listed.version })
        })
    }

    /// The services whose specs or containers have one of these objects.
    fn services(&self, docker: &EngineObjects, value: &ValueId, ids: &[String]) -> Vec<v1::SwarmService> {
        let mut users: BTreeMap<&str, Vec<&Task>> = BTreeMap::new();
        for service in docker.services.iter().filter(|service| ids.iter().any(|id| service.spec.has_version(id))) {
            users.entry(&service.spec.name).or_default();
        }
        let containers = docker.tasks.iter().filter(|task| task.has_container() && is_reachable(docker, task));
        for task in containers.filter(|task| ids.iter().any(|id| task.has_version(id))) {
            let name = self.service_names.get(&task.service_id).unwrap_or(&task.service_id);
            users.entry(name).or_default().push(task);
        }
        let service = |(name, tasks): (&str, Vec<&Task>)| {
            let hostnames: BTreeSet<&str> = tasks.iter().filter_map(|task| docker.host(task)).collect();
            let reverts = ids.iter().filter_map(|id| self.reverted_at_ms.get(&(name.to_owned(), id.clone())));
            let problem = self.revoked.contains(value).then(|| why_kept(docker, name, &tasks, ids)).flatten();
            v1::SwarmService {
                name: name.to_owned(),
                tasks: u32::try_from(tasks.len()).unwrap_or(u32::MAX),
                hostnames: hostnames.into_iter().take(HOSTNAMES_MAX).map(str::to_owned).collect(),
                reverted_at_ms: reverts.max().copied().unwrap_or(0),
                problem: problem.unwrap_or_default(),
            }
        };
        users.into_iter().map(service).collect()
    }
}

/// Why a service still has one of these objects, which are revoked.
fn why_kept(docker: &EngineObjects, name: &str, containers: &[&Task], ids: &[String]) -> Option<String> {
    let service = docker.services.iter().find(|service| service.spec.name == name)?;
    if service.spec.mode.is_job() {
        return Some(format!("{name} is a job, and a change would run it again; remove the job"));
    }
    let task = containers.iter().find(|task| task.should_run())?;
    Some(held_secrets::reason(docker, task, ids.iter().find(|id| task.has_version(id))?))
}

fn is_ready(node: &Node) -> bool {
    node.status.state == "ready"
}

fn is_reachable(docker: &EngineObjects, task: &Task) -> bool {
    docker.node_of(task).is_some_and(is_ready)
}
