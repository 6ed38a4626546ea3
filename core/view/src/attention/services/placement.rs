//! Reports services whose replicas share a machine against the user's intent, or cannot reach another service.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, Executor, Node, NodeState, RunSpec, Service, ServiceSpec, TaskState};

use crate::attention::{About, Check, Findings, Severity};
use crate::{Backend, Capabilities, format, members};

/// A service that has running tasks.
struct RunningService<'a> {
    service: &'a Service,
    spec: &'a ServiceSpec,
    /// The node of each running task. A node with several tasks appears several times.
    nodes: Vec<&'a Node>,
}

impl<'a> RunningService<'a> {
    /// Returns `None` if the service has no running task.
    fn new(view: &'a ClusterView, service: &'a Service) -> Option<Self> {
        let spec = service.spec.as_ref()?;
        let nodes: Vec<&Node> = view
            .tasks_of_service(&service.id)
            .filter(|task| task.desired() == TaskState::Running && members::is_task_running(view, task))
            .filter_map(|task| view.nodes.get(&task.node_id))
            .collect();
        (!nodes.is_empty()).then_some(Self { service, spec, nodes })
    }

    fn machine_ids(&self) -> BTreeSet<&'a str> {
        self.nodes.iter().map(|node| machine_id(node)).collect()
    }

    /// Whether the user has decided where the tasks run. A constraint on the node's role alone does not count.
    fn has_explicit_placement(&self) -> bool {
        self.spec.global
            || self.spec.max_per_node > 0
            || self.spec.constraints.iter().any(|constraint| !constraint.starts_with("node.role"))
            || self.spec.run.as_ref().is_some_and(|run| run.ports.iter().any(|port| port.published != 0))
    }
}

/// Identifies the machine of a node. Nodes that use the same Docker Engine share its networks, so they count as one.
fn machine_id(node: &Node) -> &str {
    node.attributes.get("engine.id").unwrap_or(&node.id)
}

/// Whether new tasks can be placed on the node, which may also be a manager.
fn accepts_tasks(node: &Node) -> bool {
    node.runs_tasks && !node.runner && node.state() == NodeState::Ready && node.availability() == Availability::Active
}

/// Reports services whose replicas are all on one machine, or cannot all reach another service on their network. Both
/// happen because a network does not span machines, except on a Docker Swarm.
pub(in crate::attention) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    let machines: BTreeSet<&str> = view.nodes.values().filter(|node| accepts_tasks(node)).map(machine_id).collect();
    if machines.len() < 2 || Capabilities::of(view).backend == Backend::DockerSwarm {
        return;
    }

    for running in view.services.values().filter_map(|service| RunningService::new(view, service)) {
        report_stacked_files(&running, findings);
    }

    // A service on several shared networks is checked only for the first of them.
    let mut checked_service_ids = BTreeSet::new();
    for (network, services) in services_by_network(view) {
        let [first, second, ..] = services.as_slice() else { continue };
        for (position, running) in services.iter().enumerate() {
            let could_spread = running.nodes.len() > 1 && !running.has_explicit_placement();
            if could_spread && checked_service_ids.insert(&running.service.id) {
                // The message names one other service of the network as an example.
                let neighbor = if position == 0 { second } else { first };
                report_placement(running, network, neighbor, &services, findings);
            }
        }
    }
}

/// Reports a files service that seems to run on more machines than it does.
fn report_stacked_files(running: &RunningService<'_>, findings: &mut Findings) {
    let RunningService { service, spec, nodes } = running;
    let machines = nodes.iter().map(|node| &node.id).collect::<BTreeSet<_>>().len();
    let replicas = nodes.len().min(spec.replicas as usize);
    if spec.executor() == Executor::Files && !spec.global && machines < replicas {
        let (name, machines) = (&spec.name, format::count(machines, "machine"));
        let what = format!("the {replicas} tasks of {name} are on {machines}, and each machine runs its program once");
        findings
            .add(Severity::Advice, Check::Placement.finding_name(name), what, About::Service(service.id.clone()))
            .why("if more machines meet its constraints, spread the tasks, which restarts the programs")
            .command(format!("wardroom service update --force {name}"));
    }
}

fn run_spec(service: &Service) -> Option<&RunSpec> {
    service.spec.as_ref()?.run.as_ref()
}

/// Maps the name of each Docker network that workers create to the running services that are attached to it.
fn services_by_network(view: &ClusterView) -> BTreeMap<&str, Vec<RunningService<'_>>> {
    let mut by_network: BTreeMap<&str, Vec<RunningService<'_>>> =
        worker_created_networks(view).into_iter().map(|name| (name, Vec::new())).collect();
    for service in view.services.values() {
        let Some(run) = run_spec(service) else { continue };
        for network in &run.networks {
            if let Some(services) = by_network.get_mut(network.as_str())
                && let Some(running) = RunningService::new(view, service)
            {
                services.push(running);
            }
        }
    }
    by_network
}

/// The names of the networks that workers create: those that a stack defines, and those created for the whole cluster.
/// A name may occur several times.
fn worker_created_networks(view: &ClusterView) -> Vec<&str> {
    let mut names = Vec::new();
    for run in view.services.values().filter_map(run_spec) {
        let Some(options) = &run.options else { continue };
        // `own` holds the definition of a network that the workers create for the service's tasks.
        let stack_networks = options.networks.iter().filter(|network| network.own.is_some());
        names.extend(stack_networks.map(|network| network.name.as_str()));
    }
    if let Some(cluster) = &view.cluster {
        names.extend(cluster.networks.iter().map(|network| network.name.as_str()));
    }
    names
}

/// Reports a service whose replicas all run on one machine, or that has a task on a machine without any other service
/// of the network. `neighbor` is the service of the network that the message gives as an example.
fn report_placement(
    running: &RunningService<'_>,
    network: &str,
    neighbor: &RunningService<'_>,
    network_services: &[RunningService<'_>],
    findings: &mut Findings,
) {
    let name = format::service_name(running.service);
    let finding_name = Check::Placement.finding_name(name);
    let about = About::Service(running.service.id.clone());
    let cause = format!("it shares network {network} with {}, and networks do not span machines", neighbor.spec.name);

    if running.machine_ids().len() == 1 {
        let what = format!("all {} replicas of {name} run on {}", running.nodes.len(), running.nodes[0].hostname);
        findings
            .add(Severity::Advice, finding_name, what, about)
            .why(format!("{cause}; to spread them, give it a network of its own and connect through published ports"))
            .command("wardroom help stacks");
        return;
    }

    let other_services = network_services.iter().filter(|other| other.service.id != running.service.id);
    let machines_of_others: BTreeSet<&str> = other_services.flat_map(RunningService::machine_ids).collect();
    if let Some(isolated_node) = running.nodes.iter().find(|node| !machines_of_others.contains(machine_id(node))) {
        let what = format!("the tasks of {name} on {} cannot reach {}", isolated_node.hostname, neighbor.spec.name);
        findings
            .add(Severity::Advice, finding_name, what, about)
            .why(format!("{cause}; restart its tasks, which places them together"))
            .command(format!("wardroom service update --force {name}"));
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{ContainerOptions, Network, NetworkUse, RunSpec};

    use super::*;
    use crate::attention::placement_findings;
    use crate::testing;

    /// Three nodes, and services in one network with the nodes of their tasks.
    fn cluster(services: &[(&str, &[&str])]) -> ClusterView {
        let network = NetworkUse { name: "net".into(), own: Some(Network::default()), ..NetworkUse::default() };
        let options = ContainerOptions { networks: vec![network], ..ContainerOptions::default() };
        let run = RunSpec { networks: vec!["net".into()], options: Some(options.into()), ..RunSpec::default() };
        let service = |name: &str| {
            let spec = ServiceSpec { name: name.into(), run: Some(run.clone()), ..ServiceSpec::default() };
            testing::service(name, spec)
        };
        let placed = services.iter().flat_map(|(name, nodes)| nodes.iter().map(move |node| (*name, *node)));
        let tasks = placed
            .enumerate()
            .map(|(number, (service, node))| testing::running_task(number.to_string(), service, node));
        testing::view()
            .with_all(["n1", "n2", "n3"].map(|id| testing::available_node(id, id)))
            .with_all(services.iter().map(|(name, _)| service(name)))
            .with_all(tasks)
            .build()
    }

    fn finding_texts(view: &ClusterView) -> Vec<String> {
        placement_findings(view).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn replicas_that_a_shared_network_keeps_together_or_apart_are_reported() {
        let db = ("db", &["n1"][..]);
        assert_eq!(finding_texts(&cluster(&[db, ("web", &["n1", "n1"])])), ["all 2 replicas of web run on n1"]);
        assert_eq!(finding_texts(&cluster(&[db, ("web", &["n1", "n2"])])), ["the tasks of web on n2 cannot reach db"]);
        assert_eq!(finding_texts(&cluster(&[db, ("web", &["n1"])])), [""; 0]);
        assert_eq!(finding_texts(&cluster(&[("web", &["n1", "n1"])])), [""; 0]);
    }

    #[test]
    fn nothing_is_reported_if_the_replicas_have_nowhere_else_to_go() {
        let together = || cluster(&[("db", &["n1"]), ("web", &["n1", "n1"])]);
        let mut one_node = together();
        one_node.nodes.retain(|id, _| id == "n1");
        let mut pinned = together();
        let spec = pinned.services.get_mut("web").and_then(|web| web.spec.as_mut()).expect("it has a spec");
        spec.constraints.push("node.hostname==n1".into());
        assert_eq!([finding_texts(&one_node).len(), finding_texts(&pinned).len()], [0, 0]);
    }
}
