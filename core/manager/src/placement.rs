//! Chooses the node for a new task, or explains why no node is suitable.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::host_files::SWARM_MANAGER_FACT;
use wardroom_api::plural::plural;
use wardroom_api::teams::{self, STACK_LABEL};
use wardroom_state::State;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{NodeId, ServiceId, TaskId};
use wardroom_state::model::node::{Availability, Node, NodeState};
use wardroom_state::model::service::{Executor, Mode, Port, Protocol, RunSpec, Service, ServiceSpec};
use wardroom_state::model::task::Task;

use crate::replica::Changes;
use crate::wire::networks_created_by_workers;

/// Counts the tasks that occupy each node, port and network. A task that is shutting down occupies only its ports. The
/// counts follow each change of the state, so that a new task can be placed without scanning all other tasks.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    by_task: BTreeMap<TaskId, Vec<Resource>>,
    counts: ResourceCounts,
    /// The tasks of replicated services whose node is down, with their service. They are not counted as using
    /// resources, and wait to be replaced on another node.
    tasks_on_down_nodes: BTreeMap<TaskId, ServiceId>,
}

/// How many tasks use each resource.
type ResourceCounts = BTreeMap<Resource, usize>;

/// Something that tasks occupy, such as a node or a port. The number of tasks that occupy it affects where new tasks
/// are placed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    /// A node. It is occupied by every task that should be running on it.
    Node(NodeId),
    /// A service's share of a node. It is occupied by every task of that service that should be running on that node.
    ServiceOnNode(ServiceId, NodeId),
    /// A published port, such as `80/tcp`. A task uses it until the task has ended.
    Port { engine: String, port: String },
    /// A Docker network that a worker creates for services. It is occupied by every attached task that should be
    /// running.
    Network { engine: String, name: String },
}

impl Usage {
    pub(crate) fn from_state(state: &State) -> Self {
        let mut usage = Self::default();
        for id in state.tasks().keys() {
            usage.update_task(state, id);
        }
        usage
    }

    /// Updates the counts for all tasks that the changes may have affected.
    pub(crate) fn apply_changes(&mut self, state: &State, changes: &Changes) {
        if changes.everything {
            *self = Self::from_state(state);
        }
        for key in &changes.keys {
            match key {
                ObjectKey::Task(id) => self.update_task(state, id),
                ObjectKey::Service(id) => state.tasks_of(id).for_each(|task| self.update_task(state, &task.id)),
                // The node may have gone down, come back, or reported another engine.
                ObjectKey::Node(id) => state.tasks_on(id).for_each(|task| self.update_task(state, &task.id)),
                _ => {}
            }
        }
    }

    /// Returns the replicated services that have a task on a node that is down. Another node may take over such a task.
    pub(crate) fn services_with_unreachable_tasks(&self) -> impl Iterator<Item = &ServiceId> {
        self.tasks_on_down_nodes.values()
    }

    /// Recounts one task: subtracts the resources that it used before, and adds those that it uses in `state`.
    fn update_task(&mut self, state: &State, id: &TaskId) {
        self.remove_task(id);

        let Some(task) = state.tasks().get(id) else { return };
        if task.status.state.is_final() {
            return;
        }
        if state.is_unreachable(task) {
            // Slot 0 marks a task of a global service. Such a task belongs to its node, and is never moved to another.
            if task.slot != 0 {
                self.tasks_on_down_nodes.insert(id.clone(), task.service.clone());
            }
            return;
        }
        if let Some(resources) = resources_of_task(state, task) {
            add_to_counts(&mut self.counts, &resources);
            self.by_task.insert(id.clone(), resources);
        }
    }

    fn remove_task(&mut self, id: &TaskId) {
        for resource in self.by_task.remove(id).unwrap_or_default() {
            if let Some(count) = self.counts.get_mut(&resource)
                && *count > 1
            {
                *count -= 1;
            } else {
                self.counts.remove(&resource);
            }
        }
        self.tasks_on_down_nodes.remove(id);
    }
}

fn add_to_counts(counts: &mut ResourceCounts, resources: &[Resource]) {
    for resource in resources {
        *counts.entry(resource.clone()).or_default() += 1;
    }
}

/// Returns the resources that a task uses. Returns `None` if it has no node, or if its service or run spec is gone.
fn resources_of_task(state: &State, task: &Task) -> Option<Vec<Resource>> {
    let service = state.services().get(&task.service)?;
    let run = service.run_spec_of(task.generation)?;
    let node = task.node.as_ref()?;
    if task.is_live() {
        Some(live_task_resources(state, service, run, node))
    } else {
        // A task that is shutting down only blocks its ports.
        Some(port_resources(run, engine_id(state, node)))
    }
}

/// Returns the resources that a running task of `service` occupies on `node`: its ports, its networks and the node
/// itself. The ports come from `run`, the task's own run spec, which may be outdated. The networks come from the
/// service's current spec.
fn live_task_resources(state: &State, service: &Service, run: &RunSpec, node: &NodeId) -> Vec<Resource> {
    let engine = engine_id(state, node);
    let mut resources = port_resources(run, engine);
    for name in networks_created_by_workers(&service.spec.run) {
        resources.push(Resource::Network { engine: engine.to_owned(), name });
    }
    resources.push(Resource::Node(node.clone()));
    resources.push(Resource::ServiceOnNode(service.id.clone(), node.clone()));
    resources
}

fn port_resources(run: &RunSpec, engine: &str) -> Vec<Resource> {
    published_ports(run).map(|port| Resource::Port { engine: engine.to_owned(), port }).collect()
}

/// Returns the id of a node's Docker Engine, or the node's own id if it reports no engine. Several nodes on one machine
/// share an engine, and therefore its ports and networks.
fn engine_id<'a>(state: &'a State, node: &'a NodeId) -> &'a str {
    match state.node_info(node).get("engine.id") {
        Some(id) => id,
        None => node.as_str(),
    }
}

/// How many details, such as hostnames, are listed for each reason why no node accepts a task. The status message of a
/// task has to be short.
const DETAILS_MAX: usize = 3;
/// Clients create the services of a stack one by one. After one is created, the others are expected within this time.
pub(crate) const STACK_DEPLOY_MS: i64 = 5_000;

pub(crate) fn accepts_new_tasks(node: &Node) -> bool {
    node.runs_tasks && node.state == NodeState::Ready && node.availability == Availability::Active
}

/// Returns whether the node may run the service and meets its constraints. The node's state and availability are not
/// checked.
pub(crate) fn is_node_eligible(state: &State, node: &Node, spec: &ServiceSpec) -> bool {
    let node_info = state.node_info(&node.id);
    is_allowed_on(state, node, spec) && spec.constraints.iter().all(|constraint| constraint.matches(node, node_info))
}

/// Returns whether the service may run on the node at all, regardless of its placement constraints.
///
/// A runner (the temporary worker for one program) runs only its own service, and a node that is reserved for a team
/// runs only that team's services. A restored cluster also holds back services that write to a Docker Swarm.
fn is_allowed_on(state: &State, node: &Node, spec: &ServiceSpec) -> bool {
    state.admits_service(&node.id, spec)
        && !is_reserved_for_other_team(state, node, spec)
        && !waits_for_old_cluster(state, spec)
}

/// Returns whether the node is reserved for an existing team that does not own the service.
fn is_reserved_for_other_team(state: &State, node: &Node, spec: &ServiceSpec) -> bool {
    let Some(team) = node.labels.get(teams::NODE_LABEL) else { return false };
    let Some(patterns) = state.teams().patterns.get(team) else { return false };
    !teams::owns(patterns, &spec.name)
}

/// Returns whether the service syncs a Docker Swarm, and must not run because this cluster was restored from a backup.
/// The old cluster may still sync the same Swarm, and this one would overwrite its values with older ones.
fn waits_for_old_cluster(state: &State, spec: &ServiceSpec) -> bool {
    spec.run.executor.is_swarm() && state.outside_held_since_ms().is_some()
}

fn is_swarm_manager(state: &State, node: &NodeId) -> bool {
    state.node_info(node).contains_key(SWARM_MANAGER_FACT)
}

/// For a service that syncs secrets into a Docker Swarm, returns the eligible nodes whose Docker Engine is a Swarm
/// manager, even if they are down. The service may run only on these nodes.
///
/// An empty result means that there is no such restriction. That is the case for all other services, and also if no
/// Swarm manager is known. Nodes report their engine's role only when they connect, so any of them may have become a
/// Swarm manager since.
fn swarm_managers<'a>(state: &'a State, spec: &ServiceSpec) -> Vec<&'a Node> {
    if !spec.run.executor.is_swarm() {
        return Vec::new();
    }
    let nodes = state.nodes().values();
    nodes
        .filter(|node| node.runs_tasks && is_swarm_manager(state, &node.id) && is_node_eligible(state, node, spec))
        .collect()
}

/// For a service that syncs secrets into a Docker Swarm, returns when its latest task on `node` was created. Returns
/// `None` if it has had no task there, and for all other services.
fn last_swarm_attempt_ms(state: &State, service: &Service, node: &NodeId) -> Option<i64> {
    if !service.spec.run.executor.is_swarm() {
        return None;
    }
    let tasks = state.tasks_of(&service.id).filter(|task| task.node.as_ref() == Some(node));
    tasks.map(|task| task.created_at_ms).max()
}

/// Returns the networks that workers create for this service, and that another service uses too.
fn shared_networks(state: &State, service: &Service) -> Vec<String> {
    let mut networks = networks_created_by_workers(&service.spec.run);
    networks.retain(|network| {
        state.services().values().any(|other| other.id != service.id && other.spec.run.networks.contains(network))
    });
    networks
}

/// Returns the time until which a new service of a stack should start only its first replica, or `None` if it can start
/// all of them now.
///
/// Clients create the services of a stack one by one, so another service may be about to join this one's network.
/// Networks do not span machines, so replicas that were already spread over the nodes could not reach that service.
pub(crate) fn awaits_stack_until_ms(state: &State, service: &Service, now_ms: i64) -> Option<i64> {
    let until_ms = service.created_at_ms.saturating_add(STACK_DEPLOY_MS);
    if now_ms >= until_ms || !service.spec.labels.contains_key(STACK_LABEL) {
        return None;
    }
    let has_only_unshared_networks =
        !networks_created_by_workers(&service.spec.run).is_empty() && shared_networks(state, service).is_empty();
    if !has_only_unshared_networks {
        return None;
    }
    let could_spread = suitable_nodes(state, service).nth(1).is_some();
    could_spread.then_some(until_ms)
}

/// Returns whether a service may be delaying all replicas but its first until the other services of its stack exist.
///
/// That is possible if the service is new, and some replica other than the first has no task. Such a service has to be
/// checked again whenever another service or a node changes.
pub(crate) fn may_await_stack(state: &State, id: &ServiceId, now_ms: i64) -> bool {
    let Some(service) = state.services().get(id) else { return false };
    let Mode::Replicated(replicas) = service.spec.mode else { return false };
    let is_new = now_ms < service.created_at_ms.saturating_add(STACK_DEPLOY_MS);
    let mut slots_after_first = 2..=replicas;
    is_new && slots_after_first.any(|slot| state.tasks_of(id).all(|task| task.slot != slot))
}

/// Returns the ports that a task publishes on its node, each in the form `80/tcp`.
fn published_ports(run: &RunSpec) -> impl Iterator<Item = String> {
    run.ports.iter().filter(|port| port.published != 0).map(|port| describe_port(*port))
}

/// Returns whether the service's existing tasks may stay on the node. They may stay on a paused node, but not on a
/// drained node, nor on a node that no longer meets the service's constraints.
pub(crate) fn may_tasks_stay_on_node(state: &State, id: &NodeId, service: &Service) -> bool {
    let Some(node) = state.nodes().get(id) else { return false };
    keeps_existing_tasks(node) && is_node_eligible(state, node, &service.spec)
}

fn keeps_existing_tasks(node: &Node) -> bool {
    node.runs_tasks && node.availability != Availability::Drain
}

/// Returns whether a service update forces `task` to move to another node.
///
/// That is the case if its node met the service's previous constraints, but does not meet the new ones. The task then
/// moves when the rolling update reaches it. Tasks of global services never move.
pub(crate) fn must_move_for_new_constraints(state: &State, service: &Service, task: &Task) -> bool {
    let Some(node_id) = &task.node else { return false };
    let Some(node) = state.nodes().get(node_id) else { return false };
    let Some(previous_spec) = &service.previous else { return false };
    service.spec.mode != Mode::Global
        && keeps_existing_tasks(node)
        && !is_node_eligible(state, node, &service.spec)
        && is_node_eligible(state, node, previous_spec)
}

/// Returns the nodes that accept new tasks of the service, ordered by id.
pub(crate) fn suitable_nodes<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a NodeId> {
    let nodes = state.nodes().iter();
    nodes.filter(|(_, node)| accepts_new_tasks(node) && is_node_eligible(state, node, &service.spec)).map(|(id, _)| id)
}

/// Chooses the nodes for the new tasks of one round of reconciliation.
pub(crate) struct Placement<'a> {
    state: &'a State,
    usage: &'a Usage,
    /// The resources of the tasks that were placed in this round, which `usage` does not include yet.
    placed: ResourceCounts,
}

/// How well a node suits a new task. The lowest rank is the best, and the fields are compared in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NodeRank<'a> {
    /// Only for a service that syncs a Docker Swarm: when it last had a task on this node. `None` sorts first, so
    /// untried nodes are preferred, and then the node that was tried longest ago.
    last_swarm_attempt_ms: Option<i64>,
    /// Whether the node has no task of another service on the networks that this service shares with others. Networks
    /// do not span machines, so a node where the services can reach each other is preferred.
    lacks_other_services_on_network: bool,
    /// Whether the node has no task at all on the networks that this service shares with others. A node where at least
    /// the service's own tasks use them is preferred.
    lacks_tasks_on_network: bool,
    tasks_of_service: usize,
    all_tasks: usize,
    node: &'a NodeId,
}

impl<'a> Placement<'a> {
    pub(crate) fn new(state: &'a State, usage: &'a Usage) -> Self {
        Self { state, usage, placed: ResourceCounts::new() }
    }

    /// Returns how many tasks use the resource, including those that were placed in this round.
    fn count_tasks(&self, resource: &Resource) -> usize {
        let existing = self.usage.counts.get(resource).copied().unwrap_or(0);
        let newly_placed = self.placed.get(resource).copied().unwrap_or(0);
        existing + newly_placed
    }

    fn count_tasks_of_service(&self, service: &Service, node: &NodeId) -> usize {
        self.count_tasks(&Resource::ServiceOnNode(service.id.clone(), node.clone()))
    }

    /// How many tasks of the service one node may have.
    ///
    /// A second task of a files service adds no program, but restarts the one that runs. So such a service leaves each
    /// node its share, also while that node is down or drained.
    fn replica_limit(&self, spec: &ServiceSpec) -> usize {
        match spec.mode {
            _ if spec.max_per_node != 0 => spec.max_per_node as usize,
            Mode::Replicated(replicas) if spec.run.executor == Executor::Files && !spec.one_off => {
                let nodes = self.state.nodes().values().filter(|node| node.runs_tasks && !node.has_left());
                (replicas as usize)
                    .div_ceil(nodes.filter(|node| is_node_eligible(self.state, node, spec)).count().max(1))
            }
            _ => usize::MAX,
        }
    }

    /// Returns those of the service's ports that other tasks already publish on the node.
    fn ports_in_use(&self, service: &Service, node: &NodeId) -> impl Iterator<Item = String> {
        published_ports(&service.spec.run).filter(|port| {
            let engine = engine_id(self.state, node).to_owned();
            self.count_tasks(&Resource::Port { engine, port: port.clone() }) > 0
        })
    }

    /// Chooses the node for one more task of `service`, and counts the task there from now on. Returns `None` if no
    /// node accepts it.
    pub(crate) fn place_task(&mut self, service: &Service) -> Option<NodeId> {
        let networks = shared_networks(self.state, service);
        let needs_swarm_manager = !swarm_managers(self.state, &service.spec).is_empty();
        let limit = self.replica_limit(&service.spec);
        let node = suitable_nodes(self.state, service)
            .filter(|node| !needs_swarm_manager || is_swarm_manager(self.state, node))
            .filter(|node| self.count_tasks_of_service(service, node) < limit)
            .filter(|node| self.ports_in_use(service, node).next().is_none())
            .min_by_key(|node| self.rank(service, &networks, node))?;

        let resources = live_task_resources(self.state, service, &service.spec.run, node);
        add_to_counts(&mut self.placed, &resources);
        Some(node.clone())
    }

    /// Ranks the node for a new task of the service. `networks` are those that it shares with other services.
    fn rank(&self, service: &Service, networks: &[String], node: &'a NodeId) -> NodeRank<'a> {
        let engine = engine_id(self.state, node);
        let tasks_on_network = networks
            .iter()
            .map(|name| self.count_tasks(&Resource::Network { engine: engine.to_owned(), name: name.clone() }))
            .max()
            .unwrap_or(0);
        let tasks_of_service = self.count_tasks_of_service(service, node);
        NodeRank {
            last_swarm_attempt_ms: last_swarm_attempt_ms(self.state, service, node),
            // `tasks_on_network` includes the service's own tasks, so only a surplus belongs to other services.
            lacks_other_services_on_network: tasks_on_network <= tasks_of_service,
            lacks_tasks_on_network: tasks_on_network == 0,
            tasks_of_service,
            all_tasks: self.count_tasks(&Resource::Node(node.clone())),
            node,
        }
    }

    /// Explains why no node accepts a task of `service`. Where Docker has a message for a reason, it is used here too.
    pub(crate) fn explain_no_node(&self, service: &Service) -> String {
        if waits_for_old_cluster(self.state, &service.spec) {
            let advice = "confirm that the old cluster is shut down with `wardroom swarm update --old-cluster-gone`";
            return format!("a restored cluster does not change a Docker Swarm; {advice}");
        }

        let managers = swarm_managers(self.state, &service.spec);
        if let Some(manager) = managers.first()
            && !managers.iter().any(|node| accepts_new_tasks(node))
        {
            let condition = why_unavailable(manager);
            return format!("no suitable node (the Docker Swarm's manager {} is {condition})", manager.hostname);
        }

        let mut reasons = self.group_rejected_nodes(service).into_reasons();
        let reserved = self.nodes_of_other_teams(service);
        if reserved.count > 0 {
            reasons.push(reserved.with_details(format!("{} of other teams", reserved.count_text())));
        }
        if reasons.is_empty() {
            reasons.push("no node can run tasks; `wardroom swarm join-token worker` shows how to add one".to_owned());
        }
        format!("no suitable node ({})", reasons.join("; "))
    }

    /// Collects the nodes that cannot take a task of `service`, grouped by the first reason that applies to each. Nodes
    /// on which the service is not allowed at all, such as those of other teams, are left out.
    fn group_rejected_nodes(&self, service: &Service) -> RejectedNodes {
        let (mut rejected, limit) = (RejectedNodes::default(), self.replica_limit(&service.spec));
        for node in self.state.nodes().values() {
            if !node.runs_tasks || !is_allowed_on(self.state, node, &service.spec) {
                continue;
            }
            if !accepts_new_tasks(node) {
                rejected.unavailable.add_node([format!("{} is {}", node.hostname, why_unavailable(node))]);
            } else if !is_node_eligible(self.state, node, &service.spec) {
                let node_info = self.state.node_info(&node.id);
                let unmet = service.spec.constraints.iter().filter(|constraint| !constraint.matches(node, node_info));
                rejected.constraints_unmet.add_node(unmet.map(ToString::to_string));
            } else if self.count_tasks_of_service(service, &node.id) >= limit {
                rejected.at_replica_limit.add_node([]);
            } else {
                let ports: Vec<String> = self.ports_in_use(service, &node.id).collect();
                if !ports.is_empty() {
                    rejected.port_in_use.add_node(ports);
                }
            }
        }
        rejected
    }

    /// Returns the available nodes that belong to a team, and on which the service is not allowed.
    fn nodes_of_other_teams(&self, service: &Service) -> NodeGroup {
        let mut group = NodeGroup::default();
        for node in self.state.nodes().values() {
            let belongs_to_team = node.labels.contains_key(teams::NODE_LABEL);
            if accepts_new_tasks(node) && belongs_to_team && !is_allowed_on(self.state, node, &service.spec) {
                group.add_node([node.hostname.clone()]);
            }
        }
        group
    }
}

/// Describes the condition of a node that does not accept new tasks.
fn why_unavailable(node: &Node) -> &'static str {
    match (node.state, node.availability) {
        (NodeState::Ready, Availability::Drain) => "drained",
        (NodeState::Ready, _) => "paused",
        (NodeState::Unknown, _) => "not connected yet",
        (NodeState::Down, _) => "down",
    }
}

fn describe_port(port: Port) -> String {
    let protocol = match port.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
        Protocol::Sctp => "sctp",
    };
    format!("{}/{protocol}", port.published)
}

/// The nodes that do not accept a task, grouped by the reason.
#[derive(Default)]
struct RejectedNodes {
    at_replica_limit: NodeGroup,
    port_in_use: NodeGroup,
    constraints_unmet: NodeGroup,
    unavailable: NodeGroup,
}

impl RejectedNodes {
    /// Describes each group that has any nodes, the largest group first.
    fn into_reasons(self) -> Vec<String> {
        let Self { at_replica_limit, port_in_use, constraints_unmet, unavailable } = self;
        let mut groups = vec![
            (format!("max replicas per node limit exceed on {}", at_replica_limit.count_text()), at_replica_limit),
            (format!("host-mode port already in use on {}", port_in_use.count_text()), port_in_use),
            (format!("scheduling constraints not satisfied on {}", constraints_unmet.count_text()), constraints_unmet),
            (format!("{} not available for new tasks", unavailable.count_text()), unavailable),
        ];
        groups.retain(|(_, group)| group.count > 0);
        groups.sort_by_key(|(_, group)| Reverse(group.count));
        groups.into_iter().map(|(summary, group)| group.with_details(summary)).collect()
    }
}

/// A number of nodes that reject a task for the same reason.
#[derive(Default)]
struct NodeGroup {
    count: usize,
    /// The hostnames, ports or constraints that explain the reason.
    details: BTreeSet<String>,
}

impl NodeGroup {
    fn add_node(&mut self, details: impl IntoIterator<Item = String>) {
        self.count += 1;
        self.details.extend(details);
    }

    /// Returns a text such as `2 nodes`.
    fn count_text(&self) -> String {
        format!("{} {}", self.count, plural(self.count, "node"))
    }

    /// Appends the first few details to a summary, as in
    /// `scheduling constraints not satisfied on 2 nodes: node.role==manager`.
    fn with_details(&self, summary: String) -> String {
        if self.details.is_empty() {
            return summary;
        }
        let first_details: Vec<&str> = self.details.iter().take(DETAILS_MAX).map(String::as_str).collect();
        let mut text = format!("{summary}: {}", first_details.join(", "));
        if self.details.len() > DETAILS_MAX {
            text.push_str(" and more");
        }
        text
    }
}
