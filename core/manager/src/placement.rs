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
use wardroom_state::model::service::{Mode, Port, Protocol, RunSpec, Service, ServiceSpec};
use wardroom_state::model::task::Task;

use crate::replica::Changes;
use crate::wire::own_networks;

/// What unended tasks use on the nodes. It follows each change, so a new task is placed without a look at all others.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    of_tasks: BTreeMap<TaskId, Vec<Use>>,
    counts: Counts,
    /// The tasks on nodes that are down. They use nothing, and wait for room on another node.
    unreachable: BTreeMap<TaskId, ServiceId>,
}

/// How many tasks have each use.
type Counts = BTreeMap<Use, usize>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    /// A node, by a task that should run.
    Node(NodeId),
    /// The same for the tasks of one service.
    Service(ServiceId, NodeId),
    /// A published port of an engine.
    Port(String, String),
    /// A network of an engine that workers create for services, by a task that should run.
    Network(String, String),
}

impl Usage {
    pub(crate) fn of(state: &State) -> Self {
        let mut usage = Self::default();
        state.tasks().keys().for_each(|task| usage.update(state, task));
        usage
    }

    pub(crate) fn follow(&mut self, state: &State, changes: &Changes) {
        if changes.everything {
            *self = Self::of(state);
        }
        for key in &changes.keys {
            match key {
                ObjectKey::Task(id) => self.update(state, id),
                ObjectKey::Service(id) => state.tasks_of(id).for_each(|task| self.update(state, &task.id)),
                // The node may have another engine.
                ObjectKey::Node(id) => state.tasks_on(id).for_each(|task| self.update(state, &task.id)),
                _ => {}
            }
        }
    }

    /// The replicated services with a task that another node may take over.
    pub(crate) fn services_to_move(&self) -> impl Iterator<Item = &ServiceId> {
        self.unreachable.values()
    }

    fn update(&mut self, state: &State, id: &TaskId) {
        for used in self.of_tasks.remove(id).unwrap_or_default() {
            match self.counts.get_mut(&used) {
                Some(count @ 2..) => *count -= 1,
                _ => _ = self.counts.remove(&used),
            }
        }
        let task = state.tasks().get(id).filter(|task| !task.status.state.is_final());
        self.unreachable.remove(id);
        if let Some(task) = task.filter(|task| state.is_unreachable(task)) {
            if task.slot != 0 {
                self.unreachable.insert(id.clone(), task.service.clone());
            }
            return;
        }
        let uses = task.and_then(|task| {
            let service = state.services().get(&task.service)?;
            Some(uses(state, service, service.run_of(task.generation)?, task.node.as_ref()?, task.is_live()))
        });
        if let Some(uses) = uses {
            count(&mut self.counts, &uses);
            self.of_tasks.insert(id.clone(), uses);
        }
    }
}

fn count(counts: &mut Counts, uses: &[Use]) {
    for used in uses {
        *counts.entry(used.clone()).or_default() += 1;
    }
}

/// What a task of the service uses on the node.
fn uses(state: &State, service: &Service, run: &RunSpec, node: &NodeId, is_live: bool) -> Vec<Use> {
    let engine = engine(state, node);
    let mut uses: Vec<Use> = published(run).map(|port| Use::Port(engine.to_owned(), describe_port(*port))).collect();
    if is_live {
        let networks = own_networks(&service.spec.run).into_iter();
        uses.extend(networks.map(|network| Use::Network(engine.to_owned(), network)));
        uses.extend([Use::Node(node.clone()), Use::Service(service.id.clone(), node.clone())]);
    }
    uses
}

/// The engine of a node. Several nodes of one machine share an engine, with its ports and networks. A node that reports
/// no engine counts as its own.
fn engine<'a>(state: &'a State, node: &'a NodeId) -> &'a str {
    state.node_facts(node).get("engine.id").map_or(node.as_str(), String::as_str)
}

/// Chooses the nodes for the new tasks of one round.
pub(crate) struct Placement<'a> {
    state: &'a State,
    usage: &'a Usage,
    /// The uses of the tasks that were placed in this round.
    placed: Counts,
}

/// Most names in one reason, because the message of a task is short.
const NAMED: usize = 3;
/// The time in which a client creates the next services of a stack.
pub(crate) const STACK_DEPLOY_MS: i64 = 5_000;

fn takes_tasks(node: &Node) -> bool {
    node.runs_tasks && node.state == NodeState::Ready && node.availability == Availability::Active
}

pub(crate) fn satisfies(state: &State, node: &Node, spec: &ServiceSpec) -> bool {
    let facts = state.node_facts(&node.id);
    admits(state, node, spec) && spec.constraints.iter().all(|constraint| constraint.matches(node, facts))
}

/// A node of a team runs only that team's services.
fn admits(state: &State, node: &Node, spec: &ServiceSpec) -> bool {
    let team = node.labels.get(teams::NODE_LABEL).and_then(|team| state.teams().patterns.get(team));
    state.admits_service(&node.id, spec)
        && team.is_none_or(|patterns| teams::owns(patterns, &spec.name))
        && !waits_for_old_cluster(state, spec)
}

/// A restored cluster would put older values into a Docker Swarm that the old cluster may still sync.
fn waits_for_old_cluster(state: &State, spec: &ServiceSpec) -> bool {
    spec.run.executor.is_swarm() && state.outside_held_since_ms().is_some()
}

fn is_swarm_manager(state: &State, node: &NodeId) -> bool {
    state.node_facts(node).contains_key(SWARM_MANAGER_FACT)
}

/// The nodes to which a service of the swarm executor is limited, even if they are down. Nodes report the role of their
/// engine only when they connect. So if none is known to be a manager, the result is empty and each node gets a try.
fn swarm_managers<'a>(state: &'a State, spec: &ServiceSpec) -> Vec<&'a Node> {
    if !spec.run.executor.is_swarm() {
        return Vec::new();
    }
    let fits = |node: &&Node| node.runs_tasks && is_swarm_manager(state, &node.id) && satisfies(state, node, spec);
    state.nodes().values().filter(fits).collect()
}

/// When a task of a service of the swarm executor was last created on the node.
fn last_try_ms(state: &State, service: &Service, node: &NodeId) -> Option<i64> {
    if !service.spec.run.executor.is_swarm() {
        return None;
    }
    let tasks = state.tasks_of(&service.id).filter(|task| task.node.as_ref() == Some(node));
    tasks.map(|task| task.created_at_ms).max()
}

/// The service's networks that workers create, and that another service uses too.
fn shared_networks(state: &State, service: &Service) -> Vec<String> {
    let others = || state.services().values().filter(|other| other.id != service.id);
    let mut networks = own_networks(&service.spec.run);
    networks.retain(|network| others().any(|other| other.spec.run.networks.contains(network)));
    networks
}

/// Until when a new service of a stack gets only its first task. Clients create the services of a stack one by one, so
/// it may be about to share a network, and replicas that were spread by then could not reach the other services.
pub(crate) fn awaits_stack_until_ms(state: &State, service: &Service, now_ms: i64) -> Option<i64> {
    let until_ms = service.created_at_ms.saturating_add(STACK_DEPLOY_MS);
    let is_new = now_ms < until_ms && service.spec.labels.contains_key(STACK_LABEL);
    let may_share = is_new && !own_networks(&service.spec.run).is_empty() && shared_networks(state, service).is_empty();
    (may_share && suitable_nodes(state, service).nth(1).is_some()).then_some(until_ms)
}

/// Whether a service may have been waiting for its stack. A change of another service or of a node can end the wait.
pub(crate) fn may_await_stack(state: &State, id: &ServiceId, now_ms: i64) -> bool {
    let Some(service) = state.services().get(id) else { return false };
    let Mode::Replicated(replicas) = service.spec.mode else { return false };
    let is_new = now_ms < service.created_at_ms.saturating_add(STACK_DEPLOY_MS);
    is_new && (2..=replicas).any(|slot| state.tasks_of(id).all(|task| task.slot != slot))
}

/// The ports of the node that a task publishes.
fn published(run: &RunSpec) -> impl Iterator<Item = &Port> {
    run.ports.iter().filter(|port| port.published != 0)
}

/// Whether a node keeps the service's tasks. A paused node keeps them, and a drained one does not. No node keeps a task
/// whose constraints it no longer satisfies.
pub(crate) fn keeps_tasks(state: &State, id: &NodeId, service: &Service) -> bool {
    let node = state.nodes().get(id);
    node.is_some_and(|node| keeps_any(node) && satisfies(state, node, &service.spec))
}

fn keeps_any(node: &Node) -> bool {
    node.runs_tasks && node.availability != Availability::Drain
}

/// Whether a task has to move because of an update: its node satisfies the previous constraints and not the new ones.
/// The task then moves when its turn comes. Tasks of global services do not move.
pub(crate) fn is_displaced(state: &State, service: &Service, task: &Task) -> bool {
    let node = task.node.as_ref().and_then(|id| state.nodes().get(id));
    let (Some(node), Some(before)) = (node, &service.previous) else {
        return false;
    };
    let fits = |spec| satisfies(state, node, spec);
    service.spec.mode != Mode::Global && keeps_any(node) && !fits(&service.spec) && fits(before)
}

/// The nodes that accept tasks of a service, in id order.
pub(crate) fn suitable_nodes<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a NodeId> {
    let nodes = state.nodes().iter();
    nodes.filter(|(_, node)| takes_tasks(node) && satisfies(state, node, &service.spec)).map(|(id, _)| id)
}

impl<'a> Placement<'a> {
    pub(crate) fn new(state: &'a State, usage: &'a Usage) -> Self {
        Self { state, usage, placed: Counts::new() }
    }

    fn count(&self, used: &Use) -> usize {
        let counts = [&self.usage.counts, &self.placed];
        counts.into_iter().filter_map(|counts| counts.get(used)).sum()
    }

    fn of_service(&self, service: &Service, node: &NodeId) -> usize {
        self.count(&Use::Service(service.id.clone(), node.clone()))
    }

    fn is_full(&self, service: &Service, node: &NodeId) -> bool {
        let most = usize::try_from(service.spec.max_per_node).unwrap_or(usize::MAX);
        most != 0 && self.of_service(service, node) >= most
    }

    /// The service's ports that other tasks publish on the node.
    fn taken_ports(&self, service: &Service, node: &NodeId) -> impl Iterator<Item = String> {
        let ports = published(&service.spec.run).map(|port| describe_port(*port));
        ports.filter(|port| self.count(&Use::Port(engine(self.state, node).to_owned(), port.clone())) > 0)
    }

    /// Chooses the node for one more task of `service`, and counts the task there from now on. Returns `None` if no
    /// node accepts it.
    pub(crate) fn pick(&mut self, service: &Service) -> Option<NodeId> {
        let networks = shared_networks(self.state, service);
        // Networks do not span machines, so the best node has the other services, and the next best has this one.
        let neighbours = |node: &NodeId| {
            let engine = engine(self.state, node);
            let counts = networks.iter().map(|network| self.count(&Use::Network(engine.to_owned(), network.clone())));
            let tasks = counts.max().unwrap_or(0);
            (tasks > self.of_service(service, node), tasks > 0)
        };
        let managers = swarm_managers(self.state, &service.spec);
        let node = suitable_nodes(self.state, service)
            .filter(|node| managers.is_empty() || is_swarm_manager(self.state, node))
            .filter(|node| !self.is_full(service, node) && self.taken_ports(service, node).next().is_none())
            .min_by_key(|node| {
                let load = self.count(&Use::Node((*node).clone()));
                (
                    last_try_ms(self.state, service, node),
                    Reverse(neighbours(node)),
                    self.of_service(service, node),
                    load,
                    *node,
                )
            })?;
        count(&mut self.placed, &uses(self.state, service, &service.spec.run, node, true));
        Some(node.clone())
    }

    /// Explains why no node accepts a task of `service`, with Docker's texts and the obstacles. Each node counts for
    /// the first reason against it.
    pub(crate) fn reason(&self, service: &Service) -> String {
        if waits_for_old_cluster(self.state, &service.spec) {
            let advice = "confirm that the old cluster is shut down with `wardroom swarm update --old-cluster-gone`";
            return format!("a restored cluster does not change a Docker Swarm; {advice}");
        }
        let managers = swarm_managers(self.state, &service.spec);
        if let Some(node) = managers.first().filter(|_| !managers.iter().copied().any(takes_tasks)) {
            return format!(
                "no suitable node (the Docker Swarm's manager {} is {})",
                node.hostname,
                why_unavailable(node)
            );
        }
        let mut unavailable = Reason::default();
        let mut unfit = Reason::default();
        let mut full = Reason::default();
        let mut taken = Reason::default();
        let is_possible = |node: &&Node| node.runs_tasks && admits(self.state, node, &service.spec);
        for node in self.state.nodes().values().filter(is_possible) {
            if !takes_tasks(node) {
                unavailable.add([format!("{} is {}", node.hostname, why_unavailable(node))]);
            } else if !satisfies(self.state, node, &service.spec) {
                let constraints = service.spec.constraints.iter();
                unfit.add(
                    constraints
                        .filter(|constraint| !constraint.matches(node, self.state.node_facts(&node.id)))
                        .map(ToString::to_string),
                );
            } else if self.is_full(service, &node.id) {
                full.add([]);
            } else {
                let ports: Vec<String> = self.taken_ports(service, &node.id).collect();
                if !ports.is_empty() {
                    taken.add(ports);
                }
            }
        }
        let mut reasons = vec![
            (full.nodes, full.describe("max replicas per node limit exceed on {nodes}")),
            (taken.nodes, taken.describe("host-mode port already in use on {nodes}")),
            (unfit.nodes, unfit.describe("scheduling constraints not satisfied on {nodes}")),
            (unavailable.nodes, unavailable.describe("{nodes} not available for new tasks")),
        ];
        reasons.retain(|(nodes, _)| *nodes > 0);
        // Put the reason that concerns most nodes first.
        reasons.sort_by_key(|(nodes, _)| Reverse(*nodes));
        let mut reasons: Vec<String> = reasons.into_iter().map(|(_, reason)| reason).collect();
        let is_of_others = |node: &&Node| {
            takes_tasks(node) && node.labels.contains_key(teams::NODE_LABEL) && !admits(self.state, node, &service.spec)
        };
        let mut reserved = Reason::default();
        self.state.nodes().values().filter(is_of_others).for_each(|node| reserved.add([node.hostname.clone()]));
        reasons.extend((reserved.nodes > 0).then(|| reserved.describe("{nodes} of other teams")));
        if reasons.is_empty() {
            reasons.push("no node can run tasks; `wardroom swarm join-token worker` shows how to add one".to_owned());
        }
        format!("no suitable node ({})", reasons.join("; "))
    }
}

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

/// One reason against some of the nodes.
#[derive(Default)]
struct Reason {
    nodes: usize,
    details: BTreeSet<String>,
}

impl Reason {
    fn add(&mut self, details: impl IntoIterator<Item = String>) {
        self.nodes += 1;
        self.details.extend(details);
    }

    /// `scheduling constraints not satisfied on 2 nodes: node.role==manager`.
    fn describe(&self, text: &str) -> String {
        let nodes = plural(self.nodes, "node");
        let mut describe = text.replace("{nodes}", &format!("{} {nodes}", self.nodes));
        let named: Vec<&str> = self.details.iter().take(NAMED).map(String::as_str).collect();
        if !named.is_empty() {
            describe = format!("{describe}: {}", named.join(", "));
        }
        if self.details.len() > NAMED {
            describe.push_str(" and more");
        }
        describe
    }
}
