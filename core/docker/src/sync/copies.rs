//! Knows which of Docker's objects contain which values, and reports where each value is.
//!
//! Labels alone would not do: a container keeps a secret that Docker has removed, and Docker forgets the tasks of a
//! removed node. So the managers store what was reported, and each task starts from that.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::{LostSwarmNode, v1};

use super::SyncedFile;
use crate::deployments;
use crate::names::REMOVED_LABEL;
use crate::objects::{Node, Reference, Service, Task};
use crate::owner::{Owner, OwnerLabel, ValueId};
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, held_secrets, runs_once};

/// A report names this many of the nodes on which a service has a value.
const HOSTNAMES_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Copies {
    /// The values in each object, by Docker's id.
    contents: BTreeMap<String, Vec<ValueId>>,
    /// The nodes that had a container with a value when they were last seen to respond.
    holders: BTreeSet<Holder>,
    destroyed: BTreeSet<ValueId>,
    revoked: BTreeSet<ValueId>,
    /// When a service was last moved forward to an object, by the service's name and the object's id.
    reverted_at_ms: BTreeMap<(String, String), i64>,
    /// By id. The containers of a removed service take a moment to stop, and Docker no longer has its name then.
    service_names: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Holder {
    value: ValueId,
    swarm_id: String,
    hostname: String,
    /// The managers record only the hostname, which a new machine may reuse.
    node_id: Option<String>,
    state: HolderState,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum HolderState {
    Ready,
    Down,
    Removed,
}

impl Holder {
    /// Returns `None` if the node responds, so that its tasks show what it has.
    fn if_lost(mut self, docker: &EngineObjects) -> Option<Self> {
        if self.swarm_id != docker.swarm.id {
            return None;
        }
        if self.state == HolderState::Removed {
            return Some(self);
        }
        let is_it = |node: &&Node| match &self.node_id {
            Some(id) => node.id == *id,
            None => node.description.hostname == self.hostname,
        };
        match docker.nodes.iter().filter(is_it).min_by_key(|node| node.is_ready()) {
            Some(node) if node.is_ready() => return None,
            Some(node) => (self.state, self.node_id) = (HolderState::Down, Some(node.id.clone())),
            None => (self.state, self.node_id) = (HolderState::Removed, None),
        }
        Some(self)
    }
}

impl Copies {
    pub(super) fn start_from(&mut self, recorded: &[v1::SwarmValue]) {
        // Only a new task knows less about the nodes than the managers do.
        let is_new_task = self.contents.is_empty();
        let Self { holders, reverted_at_ms, service_names, .. } = std::mem::take(self);
        *self = Self { holders, reverted_at_ms, service_names, ..Self::default() };
        for record in recorded {
            let value = ValueId { secret_id: record.secret_id.clone(), version: record.version };
            let copy = record.copy.clone().unwrap_or_default();
            if is_new_task {
                self.holders.extend(recorded_holders(&value, &copy));
            }
            for id in copy.ids {
                self.contents.entry(id).or_default().push(value.clone());
            }
            self.destroyed.extend(record.destroyed.then(|| value.clone()));
            self.revoked.extend(copy.revoked.then_some(value));
        }
    }

    pub(super) fn observe(&mut self, docker: &EngineObjects, owner: &Owner) {
        for object in docker.versions() {
            let label = OwnerLabel::from_labels(&object.spec.labels).filter(|label| label.owner == *owner);
            if let Some(label) = label.filter(|label| !label.values.is_empty()) {
                self.contents.insert(object.id.clone(), label.values);
            }
        }
        let with_tasks: BTreeSet<&String> = docker.tasks.iter().map(|task| &task.service_id).collect();
        self.service_names.retain(|id, _| with_tasks.contains(id));
        self.service_names.extend(docker.services.iter().map(|it| (it.id.clone(), it.spec.name.clone())));
        let known: BTreeSet<&ValueId> = self.contents.values().flatten().collect();
        let earlier = std::mem::take(&mut self.holders).into_iter().filter(|holder| known.contains(&holder.value));
        self.holders = earlier.filter_map(|holder| holder.if_lost(docker)).collect();
        for task in docker.tasks.iter().filter(|task| task.has_container()) {
            let Some(node) = docker.node_of(task) else { continue };
            let ids = task.spec.container_spec.references().map(Reference::version_id);
            for value in ids.filter_map(|id| self.contents.get(id)).flatten() {
                self.holders.insert(Holder {
                    value: value.clone(),
                    swarm_id: docker.swarm.id.clone(),
                    hostname: node.description.hostname.clone(),
                    node_id: Some(node.id.clone()),
                    state: if node.is_ready() { HolderState::Ready } else { HolderState::Down },
                });
            }
        }
    }

    /// The ids of the secrets whose values in the file are not in all versions of it. Those are being synced.
    pub(super) fn new_secrets(&self, secret: Option<&VersionedSecret>, file: &SyncedFile) -> Vec<String> {
        let versions: Vec<&Version> = secret.into_iter().flat_map(VersionedSecret::stored_versions).collect();
        let is_new = |value: &&ValueId| versions.iter().any(|version| !self.values_of(version).contains(value));
        let mut new: Vec<&ValueId> = file.values.iter().filter(is_new).collect();
        if new.is_empty() {
            new.extend(&file.values);
        }
        new.into_iter().map(|value| value.secret_id.clone()).collect()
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

    /// Lists every value that is in the Swarm, and the `unwritten` ones, which may arrive there before the next report.
    pub(super) fn report(&self, docker: &EngineObjects, unwritten: &[&ValueId]) -> v1::SwarmReport {
        let mut ids_by_value: BTreeMap<&ValueId, Vec<String>> =
            unwritten.iter().map(|value| (*value, Vec::new())).collect();
        for (id, values) in &self.contents {
            for value in values {
                ids_by_value.entry(value).or_default().push(id.clone());
            }
        }
        let mut values = Vec::new();
        for (value, ids) in ids_by_value {
            let stored =
                docker.versions().filter(|it| ids.contains(&it.id) && !it.spec.labels.contains_key(REMOVED_LABEL));
            let mut names: Vec<String> = stored.map(|object| object.spec.name.clone()).collect();
            names.sort();
            let services = self.services(docker, value, &ids);
            let unreachable = self.lost_nodes(value);
            if names.is_empty() && services.is_empty() && unreachable.is_empty() && !unwritten.contains(&value) {
                continue;
            }
            let copy = Some(v1::SwarmCopy { names, ids, services, unreachable, ..v1::SwarmCopy::default() });
            let ValueId { secret_id, version } = value.clone();
            values.push(v1::SwarmValue { secret_id, version, copy, destroyed: false });
        }
        v1::SwarmReport { swarm_id: docker.swarm.id.clone(), values, is_complete: true, syncing: Vec::new() }
    }

    fn lost_nodes(&self, value: &ValueId) -> Vec<String> {
        let mut nodes = BTreeSet::new();
        for holder in self.holders.iter().filter(|it| it.value == *value && it.state != HolderState::Ready) {
            let node = LostSwarmNode { hostname: &holder.hostname, is_removed: holder.state == HolderState::Removed };
            nodes.insert(node.to_string());
        }
        nodes.into_iter().collect()
    }

    /// Whether Docker's store or a service still has a revoked value.
    pub(super) fn has_revoked(&self, report: &v1::SwarmReport) -> bool {
        report.values.iter().any(|listed| {
            let is_in_reach = listed.copy.as_ref().is_some_and(|it| !it.names.is_empty() || !it.services.is_empty());
            is_in_reach
                && self.revoked.contains(&ValueId { secret_id: listed.secret_id.clone(), version: listed.version })
        })
    }

    /// The services whose specs or containers have one of these objects, or whose deployment may return to it.
    fn services(&self, docker: &EngineObjects, value: &ValueId, ids: &[String]) -> Vec<v1::SwarmService> {
        let mut users: BTreeMap<&str, Vec<&Task>> = BTreeMap::new();
        for service in docker.services.iter().filter(|service| ids.iter().any(|id| may_use(docker, service, id))) {
            users.entry(&service.spec.name).or_default();
        }
        let containers = docker.tasks.iter().filter(|task| task.has_container() && is_reachable(docker, task));
        for task in containers.filter(|task| ids.iter().any(|id| task.has_version(id))) {
            let name = self.service_names.get(&task.service_id).unwrap_or(&task.service_id);
            users.entry(name).or_default().push(task);
        }
        let service = |(name, tasks): (&str, Vec<&Task>)| {
            let hostnames: BTreeSet<&str> = tasks.iter().filter_map(|task| docker.hostname_of(task)).collect();
            let reverts = ids.iter().filter_map(|id| self.reverted_at_ms.get(&(name.to_owned(), id.clone())));
            let problem = match docker.services.iter().find(|service| service.spec.name == name) {
                Some(service) if self.revoked.contains(value) => why_kept(docker, service, &tasks, ids),
                Some(service) => self.why_not_moved(docker, service, value, ids),
                None => None,
            };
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

    /// Why the service could not get another value in place of this one at once.
    fn why_not_moved(
        &self,
        docker: &EngineObjects,
        service: &Service,
        value: &ValueId,
        ids: &[String],
    ) -> Option<String> {
        let name = &service.spec.name;
        let in_spec = service.spec.version_ids().into_iter().filter_map(|id| self.contents.get(id));
        let has_later = in_spec.flatten().any(|it| it.secret_id == value.secret_id && it.version > value.version);
        let is_in_spec = ids.iter().any(|id| service.spec.has_version(id));
        let mut tasks = docker.tasks_of(&service.id);
        let is_in_task = tasks.any(|task| task.is_wanted() && ids.iter().any(|id| task.has_version(id)));
        // The service means to have both, or its last containers with the value are stopping.
        if (is_in_spec && has_later) || (!is_in_spec && !is_in_task) {
            return None;
        }
        if runs_once(docker, service) {
            return Some(format!(
                "{name} keeps its version, because a change would run it again; remove it with `docker service rm \
                 {name}`, or deploy it with `wardroom stack deploy`"
            ));
        }
        if is_in_spec || deployments::find_obstacle(docker, service).is_some_and(|obstacle| obstacle.needs_operator()) {
            return deployments::rotation_warning(docker, service);
        }
        let is_paused = service.update_status.state == "paused";
        is_paused
            .then(|| format!("Docker has paused the update of {name} to another version, because a task has failed"))
    }
}

fn recorded_holders(value: &ValueId, copy: &v1::SwarmCopy) -> Vec<Holder> {
    let holder = |hostname: &str, state| Holder {
        value: value.clone(),
        swarm_id: copy.swarm_id.clone(),
        hostname: hostname.to_owned(),
        node_id: None,
        state,
    };
    let hostnames = copy.services.iter().flat_map(|service| &service.hostnames);
    let mut holders: Vec<Holder> = hostnames.map(|hostname| holder(hostname, HolderState::Ready)).collect();
    for node in copy.unreachable.iter().map(|text| LostSwarmNode::parse(text)) {
        holders.push(holder(node.hostname, if node.is_removed { HolderState::Removed } else { HolderState::Down }));
    }
    holders
}

/// Whether the service starts tasks with the object, now or after the rollback of an unfinished update.
fn may_use(docker: &EngineObjects, service: &Service, id: &str) -> bool {
    let may_return = service.previous_spec_has_version(id) && !runs_once(docker, service);
    service.spec.has_version(id) || (may_return && deployments::may_roll_back(docker, service))
}

/// Why a service still has one of these objects, which are revoked.
fn why_kept(docker: &EngineObjects, service: &Service, containers: &[&Task], ids: &[String]) -> Option<String> {
    if runs_once(docker, service) {
        return Some(format!("{} runs once, and a change would run it again; remove it", service.spec.name));
    }
    let task = containers.iter().find(|task| task.should_run())?;
    Some(held_secrets::why_still_running(docker, task, ids.iter().find(|id| task.has_version(id))?))
}

fn is_reachable(docker: &EngineObjects, task: &Task) -> bool {
    docker.node_of(task).is_some_and(Node::is_ready)
}
