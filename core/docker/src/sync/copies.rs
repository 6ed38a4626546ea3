//! Tracks which Docker objects contain which of the cluster's values, and reports where each value is.
//!
//! Docker's labels are not enough for that: a container keeps a secret that Docker has deleted, and Docker forgets the
//! tasks of a removed node. So the managers of the wardroom cluster store each report, and a sync task that starts
//! later begins with what they have stored.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::{LostSwarmNode, v1};

use super::SyncedFile;
use super::containers::Containers;
use crate::deployments;
use crate::objects::{Node, Service};
use crate::owner::{Owner, OwnerLabel, ValueId};
use crate::snapshot::jobs::{self, runs_once};
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, held_secrets};

/// The most hostnames that wardroom's managers are sent for one Swarm service that has a secret value.
const HOSTNAMES_MAX: usize = 8;

/// What a sync task knows about where the wardroom cluster's secret values are in the Docker Swarm: in which Docker
/// secrets, and on which nodes.
#[derive(Default)]
pub(super) struct Copies {
    /// The versions of wardroom secrets that each Docker secret or config contains, by Docker's id of that object.
    values_by_docker_id: BTreeMap<String, Vec<ValueId>>,
    containers: Containers,
    /// Which Swarm nodes have a container with which secret value. For a node that is down or removed, this is what was
    /// last known.
    values_on_nodes: BTreeSet<NodeCopy>,
    /// The values that the wardroom cluster has destroyed.
    destroyed: BTreeSet<ValueId>,
    /// The values that the wardroom cluster has revoked.
    revoked: BTreeSet<ValueId>,
    /// The revoked values whose name another client has created again in Docker's store.
    restored: BTreeSet<ValueId>,
    /// When the sync task last updated a service that had fallen back to an old version, in Unix milliseconds. The key
    /// is the service's name and Docker's id of the version that the service was given.
    moved_forward_at_ms: BTreeMap<(String, String), i64>,
    /// The name of each service, by its id. Docker forgets the name of a removed service before its containers stop.
    service_names: BTreeMap<String, String>,
}

/// A copy of a value in a container on one node of the Swarm.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct NodeCopy {
    value: ValueId,
    swarm_id: String,
    hostname: String,
    /// Docker's id of the node, which tells it apart from a new machine with the same hostname. `None` if the node was
    /// removed, or if this entry was loaded from the managers' records, which have only the hostname.
    node_id: Option<String>,
    node_state: NodeState,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NodeState {
    Ready,
    Down,
    Removed,
}

impl NodeCopy {
    /// Returns this record of a secret value on a node if that node is down or was removed, with `node_state` brought
    /// up to date.
    ///
    /// Returns `None` if the node belongs to another Swarm, or if it is ready. Nothing needs to be remembered
    /// about a ready node, because its tasks show which values it has.
    fn keep_if_unreachable(mut self, docker: &EngineObjects) -> Option<Self> {
        if self.swarm_id != docker.swarm.id {
            return None;
        }
        if self.node_state == NodeState::Removed {
            return Some(self);
        }

        // Several nodes may have the same hostname. To be safe, assume that the copy is on one that is down, if there
        // is such a node (`false` sorts first).
        let node = docker.nodes.iter().filter(|node| self.is_on(node)).min_by_key(|node| node.is_ready());
        match node {
            Some(node) if node.is_ready() => return None,
            Some(node) => {
                self.node_state = NodeState::Down;
                self.node_id = Some(node.id.clone());
            }
            None => {
                self.node_state = NodeState::Removed;
                self.node_id = None;
            }
        }
        Some(self)
    }

    fn is_on(&self, node: &Node) -> bool {
        match &self.node_id {
            Some(id) => node.id == *id,
            None => node.description.hostname == self.hostname,
        }
    }
}

impl Copies {
    /// Loads what the wardroom managers have recorded from earlier reports: which Docker objects hold which values, and
    /// which values are revoked or destroyed. This replaces what was known about those before.
    pub(super) fn load_records(&mut self, records: &[v1::SwarmValue]) {
        // Take the copies on nodes from the records only if this sync task tracks no values yet, as after its start.
        // Otherwise its own view of the nodes is more recent than the managers'.
        let tracks_no_values = self.values_by_docker_id.is_empty();
        self.values_by_docker_id.clear();
        self.destroyed.clear();
        self.revoked.clear();

        for record in records {
            let value = ValueId { secret_id: record.secret_id.clone(), version: record.version };
            let copy = record.copy.clone().unwrap_or_default();
            if tracks_no_values {
                self.values_on_nodes.extend(recorded_node_copies(&value, &copy));
            }
            for id in copy.ids {
                self.values_by_docker_id.entry(id).or_default().push(value.clone());
            }
            if record.destroyed {
                self.destroyed.insert(value.clone());
            }
            if copy.revoked {
                self.revoked.insert(value);
            }
        }
    }

    /// Updates which Docker secrets and which nodes have the wardroom cluster's values, from a new read of the Swarm.
    ///
    /// Only the Docker secrets that are labeled as synced by the service `owner` count. The label also lists the values
    /// in the secret. That list is empty for a secret that was in the Swarm before syncing began, which is skipped.
    pub(super) fn update_from_swarm(&mut self, docker: &EngineObjects, owner: &Owner) {
        for object in docker.versions() {
            if let Some(label) = OwnerLabel::from_labels(&object.spec.labels)
                && label.owner == *owner
                && !label.values.is_empty()
            {
                self.values_by_docker_id.insert(object.id.clone(), label.values);
            }
        }
        self.find_restored_values(docker, owner);
        self.containers.update(docker);
        self.update_service_names(docker);
        self.keep_only_unreachable_copies(docker);
        self.add_copies_in_containers(docker);
    }

    /// Finds the revoked names that are back without an owner. Docker never returns a secret's value, so they are
    /// assumed to contain the revoked one.
    fn find_restored_values(&mut self, docker: &EngineObjects, owner: &Owner) {
        self.restored.clear();
        for (name, secret) in docker.versioned_secrets() {
            let Some(revoked) = docker.revoked_names.get(&name) else { continue };
            if revoked.owner != *owner || secret.owner().is_some() {
                continue;
            }
            for version in secret.stored_versions() {
                self.values_by_docker_id.insert(version.docker.id.clone(), revoked.values.clone());
                self.restored.extend(revoked.values.iter().cloned());
            }
        }
    }

    /// Records the names of all services. The name of a removed service is kept for as long as it has containers.
    fn update_service_names(&mut self, docker: &EngineObjects) {
        let services_with_tasks: BTreeSet<&String> =
            self.containers.iter().map(|container| &container.service_id).collect();
        self.service_names.retain(|id, _| services_with_tasks.contains(id));
        for service in &docker.services {
            self.service_names.insert(service.id.clone(), service.spec.name.clone());
        }
    }

    /// Forgets which secret values are on ready nodes, because Docker's tasks show that. The entries for nodes that are
    /// down or were removed are kept, as long as their value is listed in `values_by_docker_id`.
    fn keep_only_unreachable_copies(&mut self, docker: &EngineObjects) {
        let tracked_values: BTreeSet<&ValueId> = self.values_by_docker_id.values().flatten().collect();
        self.values_on_nodes = std::mem::take(&mut self.values_on_nodes)
            .into_iter()
            .filter(|copy| tracked_values.contains(&copy.value))
            .filter_map(|copy| copy.keep_if_unreachable(docker))
            .collect();
    }

    /// Adds an entry to `values_on_nodes` for each synced secret value in each container.
    fn add_copies_in_containers(&mut self, docker: &EngineObjects) {
        for container in self.containers.iter() {
            let Some(node) = docker.node(&container.node_id) else { continue };
            for value in container.version_ids.iter().filter_map(|id| self.values_by_docker_id.get(id)).flatten() {
                self.values_on_nodes.insert(NodeCopy {
                    value: value.clone(),
                    swarm_id: docker.swarm.id.clone(),
                    hostname: node.description.hostname.clone(),
                    node_id: Some(node.id.clone()),
                    node_state: if node.is_ready() { NodeState::Ready } else { NodeState::Down },
                });
            }
        }
    }

    /// Returns the ids of the wardroom secrets to report as "syncing" while `file` is being written to the Swarm.
    ///
    /// A template can contain the values of several secrets, and usually only some of them have changed. A value counts
    /// as changed if one of the versions of `secret` in Docker lacks it. If no value has changed in that sense, for
    /// example because Docker does not have the file yet, the ids of all its secrets are returned.
    pub(super) fn syncing_secret_ids(&self, secret: Option<&VersionedSecret>, file: &SyncedFile) -> Vec<String> {
        let mut new_values: Vec<&ValueId> = Vec::new();
        if let Some(secret) = secret {
            for value in &file.values {
                if secret.stored_versions().any(|version| !self.values_of(version).contains(value)) {
                    new_values.push(value);
                }
            }
        }
        if new_values.is_empty() {
            new_values.extend(&file.values);
        }
        new_values.into_iter().map(|value| value.secret_id.clone()).collect()
    }

    /// Returns which of the wardroom cluster's values a Docker secret or config contains. The result is empty if its
    /// content did not come from the cluster.
    pub(super) fn values_of(&self, version: &Version) -> &[ValueId] {
        self.values_by_docker_id.get(&version.docker.id).map_or_default(Vec::as_slice)
    }

    /// Whether the version contains a value that the cluster has revoked.
    pub(super) fn is_revoked(&self, version: &Version) -> bool {
        self.revoked_values_of(version).next().is_some()
    }

    pub(super) fn revoked_values_of(&self, version: &Version) -> impl Iterator<Item = &ValueId> {
        self.values_of(version).iter().filter(|value| self.revoked.contains(value))
    }

    /// Whether the version contains a value that the cluster has destroyed.
    pub(super) fn is_destroyed(&self, version: &Version) -> bool {
        self.values_of(version).iter().any(|value| self.destroyed.contains(value))
    }

    /// Remembers when a service that had gone back to an old secret version was updated to `version_id` again. That
    /// time is reported to wardroom's managers.
    pub(super) fn record_move_forward(&mut self, service_name: &str, version_id: &str, now_ms: i64) {
        self.moved_forward_at_ms.insert((service_name.to_owned(), version_id.to_owned()), now_ms);
    }

    /// Builds the report for the wardroom managers that says where each value is in the Swarm.
    ///
    /// `pending_values` are still being synced. They are listed even if the Swarm has no copy yet, because they may be
    /// written before the next report.
    pub(super) fn report(&self, docker: &EngineObjects, pending_values: &[&ValueId]) -> v1::SwarmReport {
        // For each value, the ids of the Docker secrets and configs that contain it.
        let mut ids_by_value: BTreeMap<&ValueId, Vec<String>> =
            pending_values.iter().map(|value| (*value, Vec::new())).collect();
        for (id, values) in &self.values_by_docker_id {
            for value in values {
                ids_by_value.entry(value).or_default().push(id.clone());
            }
        }

        let mut values = Vec::new();
        for (value, ids) in ids_by_value {
            let names = stored_names(docker, &ids);
            let services = self.services_with_value(docker, value, &ids);
            let unreachable = self.unreachable_nodes_with(value);
            let has_copy = !names.is_empty() || !services.is_empty() || !unreachable.is_empty();
            if has_copy || pending_values.contains(&value) {
                let revoked = self.restored.contains(value);
                let copy =
                    Some(v1::SwarmCopy { names, ids, services, unreachable, revoked, ..v1::SwarmCopy::default() });
                let ValueId { secret_id, version } = value.clone();
                values.push(v1::SwarmValue { secret_id, version, copy, destroyed: false });
            }
        }
        v1::SwarmReport { swarm_id: docker.swarm.id.clone(), values, is_complete: true, syncing: Vec::new() }
    }

    /// Lists the nodes that went down or were removed while they had the value.
    fn unreachable_nodes_with(&self, value: &ValueId) -> Vec<String> {
        let mut nodes = BTreeSet::new();
        for copy in &self.values_on_nodes {
            if copy.value == *value && copy.node_state != NodeState::Ready {
                let is_removed = copy.node_state == NodeState::Removed;
                nodes.insert(LostSwarmNode { hostname: &copy.hostname, is_removed }.to_string());
            }
        }
        nodes.into_iter().collect()
    }

    /// Whether the report shows a revoked value in Docker's store or in a service. Restored values and copies on
    /// unreachable nodes do not count, because the sync task can do nothing about them.
    pub(super) fn has_revoked_value(&self, report: &v1::SwarmReport) -> bool {
        report.values.iter().any(|value| {
            let Some(copy) = &value.copy else { return false };
            let is_stored_or_used = !copy.names.is_empty() || !copy.services.is_empty();
            let id = ValueId { secret_id: value.secret_id.clone(), version: value.version };
            is_stored_or_used && self.revoked.contains(&id) && !self.restored.contains(&id)
        })
    }

    /// Lists the services that have the value in their spec or in a container on a ready node, or that may roll back to
    /// it. `ids` are the Docker objects that contain the value. Each entry says what, if anything, keeps the value from
    /// being removed (if it is revoked) or replaced (if it is not).
    fn services_with_value(&self, docker: &EngineObjects, value: &ValueId, ids: &[String]) -> Vec<v1::SwarmService> {
        // The hostname of each container.
        let mut hosts_by_service: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for service in &docker.services {
            if ids.iter().any(|id| may_use(docker, service, id)) {
                hosts_by_service.entry(&service.spec.name).or_default();
            }
        }
        for container in
            self.containers.iter().filter(|container| container.version_ids.iter().any(|id| ids.contains(id)))
        {
            if let Some(node) = docker.node(&container.node_id).filter(|node| node.is_ready()) {
                let name = self.service_names.get(&container.service_id).unwrap_or(&container.service_id);
                hosts_by_service.entry(name).or_default().push(&node.description.hostname);
            }
        }

        let mut services = Vec::new();
        for (name, hosts) in hosts_by_service {
            let hostnames: BTreeSet<&str> = hosts.iter().copied().collect();
            let move_times = ids.iter().filter_map(|id| self.moved_forward_at_ms.get(&(name.to_owned(), id.clone())));
            let service = docker.services.iter().find(|service| service.spec.name == name);
            let problem = match service {
                Some(_) if self.restored.contains(value) => Some(format!("{name} was deployed with the revoked name")),
                Some(service) if self.revoked.contains(value) => why_not_removed(docker, service, ids),
                Some(service) => self.why_not_moved(docker, service, value, ids),
                // The service was removed, and only its containers are left.
                None => None,
            };
            let outage = service.and_then(|service| {
                deployments::outage_warning(docker, service).or_else(|| deployments::bad_value_warning(docker, service))
            });
            services.push(v1::SwarmService {
                name: name.to_owned(),
                tasks: u32::try_from(hosts.len()).unwrap_or(u32::MAX),
                hostnames: hostnames.into_iter().take(HOSTNAMES_MAX).map(str::to_owned).collect(),
                reverted_at_ms: move_times.max().copied().unwrap_or(0),
                problem: problem.unwrap_or_default(),
                outage: outage.unwrap_or_default(),
            });
        }
        services
    }

    /// Explains what would delay or prevent replacing `value` in the service, or returns `None` if nothing would. `ids`
    /// are the Docker objects that contain the value.
    fn why_not_moved(
        &self,
        docker: &EngineObjects,
        service: &Service,
        value: &ValueId,
        ids: &[String],
    ) -> Option<String> {
        let is_in_spec = service.spec.has_any_version(ids);
        if is_in_spec && self.has_later_version(service, value) {
            // The service mounts this value next to a later version, presumably on purpose. It is not waiting to be
            // updated.
            return None;
        }
        let is_in_wanted_task = docker.tasks_of(&service.id).any(|task| task.is_wanted() && task.has_any_version(ids));
        if !is_in_spec && !is_in_wanted_task {
            // The last containers with the value are already stopping.
            return None;
        }

        let name = &service.spec.name;
        if jobs::is_at_work(docker, service) {
            return Some(format!("{name} runs once, and keeps its version until it has finished"));
        }
        if runs_once(docker, service) {
            return jobs::would_run_again(docker, service).then(|| {
                format!("{name} has finished, and is parked with a new version, so that it does not run again")
            });
        }
        // While the value is in the spec, any obstacle delays the update that replaces it. Once only tasks have the
        // value, that update has been made, and an obstacle matters only if it will not end by itself.
        if is_in_spec || deployments::find_obstacle(docker, service).is_some_and(|obstacle| obstacle.needs_operator()) {
            return deployments::rotation_warning(docker, service);
        }
        if service.update_status.state == "paused" {
            return Some(format!(
                "Docker has paused the update of {name} to another version, because a task has failed"
            ));
        }
        None
    }

    /// Whether the service's spec contains a later version of the secret that `value` belongs to.
    fn has_later_version(&self, service: &Service, value: &ValueId) -> bool {
        let mut values_in_spec =
            service.spec.version_ids().into_iter().filter_map(|id| self.values_by_docker_id.get(id)).flatten();
        values_in_spec.any(|other| other.secret_id == value.secret_id && other.version > value.version)
    }
}

/// Returns the sorted names of the objects with these ids that Docker has not deleted.
fn stored_names(docker: &EngineObjects, ids: &[String]) -> Vec<String> {
    let stored_objects = docker.versions().filter(|object| ids.contains(&object.id) && !object.is_removed());
    let mut names: Vec<String> = stored_objects.map(|object| object.spec.name.clone()).collect();
    names.sort();
    names
}

/// Returns a `NodeCopy` for each Swarm node that had the secret `value`, according to the `record` that wardroom's
/// managers have stored.
fn recorded_node_copies(value: &ValueId, record: &v1::SwarmCopy) -> Vec<NodeCopy> {
    let ready_hostnames = record.services.iter().flat_map(|service| &service.hostnames);
    let mut nodes: Vec<(&str, NodeState)> =
        ready_hostnames.map(|hostname| (hostname.as_str(), NodeState::Ready)).collect();
    for text in &record.unreachable {
        let node = LostSwarmNode::parse(text);
        let node_state = if node.is_removed { NodeState::Removed } else { NodeState::Down };
        nodes.push((node.hostname, node_state));
    }

    let copies = nodes.into_iter().map(|(hostname, node_state)| NodeCopy {
        value: value.clone(),
        swarm_id: record.swarm_id.clone(),
        hostname: hostname.to_owned(),
        node_id: None,
        node_state,
    });
    copies.collect()
}

/// Whether the service starts tasks with the version, now or after the rollback of an unfinished update.
fn may_use(docker: &EngineObjects, service: &Service, version_id: &str) -> bool {
    if service.spec.has_version(version_id) {
        return true;
    }
    service.previous_spec_has_version(version_id)
        && !runs_once(docker, service)
        && deployments::may_roll_back(docker, service)
}

/// Explains why a service still has one of `revoked_ids`. Returns an empty text if no reason is known, and `None` if
/// Docker is stopping all tasks with them and the service is not one that runs only once.
fn why_not_removed(docker: &EngineObjects, service: &Service, revoked_ids: &[String]) -> Option<String> {
    if jobs::is_at_work(docker, service) {
        return Some(format!("{} runs once, and is not interrupted; wait for it, or remove it", service.spec.name));
    }
    let mut tasks = docker.tasks_of(&service.id).filter(|task| task.has_container() && docker.is_on_ready_node(task));
    let task = tasks.find(|task| task.should_run() && task.has_any_version(revoked_ids))?;
    if let Some(obstacle @ deployments::Obstacle::PausedNode { .. }) = deployments::find_obstacle(docker, service) {
        return Some(format!("{} {obstacle}", service.spec.name));
    }
    let version_id = revoked_ids.iter().find(|id| task.has_version(id))?;
    Some(held_secrets::why_still_running(docker, task, version_id))
}
