//! Reports services whose placement suffers from a shared network, because networks do not span machines.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, Node, NodeState, Service, ServiceSpec, TaskState};

use crate::attention::{About, Check, Findings, Severity};
use crate::{Backend, Capabilities, format, members};

/// A service, and the nodes of its running tasks.
struct Placed<'a> {
    service: &'a Service,
    spec: &'a ServiceSpec,
    nodes: Vec<&'a Node>,
}

impl<'a> Placed<'a> {
    fn of(view: &'a ClusterView, service: &'a Service) -> Option<Self> {
        let tasks = view.tasks_of_service(&service.id);
        let running = tasks.filter(|task| task.desired() == TaskState::Running && members::is_running(view, task));
        let nodes: Vec<&Node> = running.filter_map(|task| view.nodes.get(&task.node_id)).collect();
        (!nodes.is_empty()).then_some(Self { service, spec: service.spec.as_ref()?, nodes })
    }

    fn machines(&self) -> BTreeSet<&'a str> {
        self.nodes.iter().map(|node| machine(node)).collect()
    }

    /// Whether the user has decided where its tasks run.
    fn is_directed(&self) -> bool {
        let mut ports = self.spec.run.iter().flat_map(|run| &run.ports);
        let names_node = |constraint: &String| !constraint.starts_with("node.role");
        self.spec.global
            || self.spec.max_per_node > 0
            || self.spec.constraints.iter().any(names_node)
            || ports.any(|port| port.published != 0)
    }
}

/// Several nodes can share one engine, and its networks.
fn machine(node: &Node) -> &str {
    node.facts.get("engine.id").unwrap_or(&node.id)
}

/// Managers run tasks, too.
fn takes_tasks(node: &Node) -> bool {
    node.runs_tasks && !node.runner && node.state() == NodeState::Ready && node.availability() == Availability::Active
}

pub(in crate::attention) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    let machines: BTreeSet<&str> = view.nodes.values().filter(|node| takes_tasks(node)).map(machine).collect();
    if machines.len() < 2 || Capabilities::of(view).backend == Backend::DockerSwarm {
        return;
    }
    let mut reported = BTreeSet::new();
    for (network, users) in users_by_network(view).into_iter().filter(|(_, users)| users.len() > 1) {
        for (position, placed) in users.iter().enumerate().filter(|(_, placed)| !placed.is_directed()) {
            let other = &users[usize::from(position == 0)];
            if placed.nodes.len() > 1 && reported.insert(&placed.service.id) {
                about_service(placed, network, other, &users, findings);
            }
        }
    }
}

/// The running services of each network that workers create.
fn users_by_network(view: &ClusterView) -> BTreeMap<&str, Vec<Placed<'_>>> {
    let runs = || view.services.values().filter_map(|service| Some((service, service.spec.as_ref()?.run.as_ref()?)));
    let settings = runs().flat_map(|(_, run)| &run.options).flat_map(|options| &options.networks);
    let of_stacks = settings.filter(|used| used.own.is_some()).map(|used| used.name.as_str());
    let of_cluster = view.cluster.iter().flat_map(|cluster| &cluster.networks).map(|network| network.name.as_str());
    let mut users: BTreeMap<&str, Vec<Placed<'_>>> =
        of_stacks.chain(of_cluster).map(|name| (name, Vec::new())).collect();
    for (service, run) in runs() {
        for network in &run.networks {
            if let Some(users) = users.get_mut(network.as_str()) {
                users.extend(Placed::of(view, service));
            }
        }
    }
    users
}

fn about_service(
    placed: &Placed<'_>,
    network: &str,
    other: &Placed<'_>,
    users: &[Placed<'_>],
    findings: &mut Findings,
) {
    let name = format::service_name(placed.service);
    let key = Check::Placement.about(name);
    let about = About::Service(placed.service.id.clone());
    let shares = format!("it shares network {network} with {}, and networks do not span machines", other.spec.name);
    if placed.machines().len() == 1 {
        let what = format!("all {} replicas of {name} run on {}", placed.nodes.len(), placed.nodes[0].hostname);
        findings
            .add(Severity::Advice, key, what, about)
            .why(format!("{shares}; to spread them, give it a network of its own and connect through published ports"))
            .command("wardroom help stacks");
        return;
    }
    let others = users.iter().filter(|user| user.service.id != placed.service.id);
    let reached: BTreeSet<&str> = others.flat_map(Placed::machines).collect();
    if let Some(node) = placed.nodes.iter().find(|node| !reached.contains(machine(node))) {
        let what = format!("the tasks of {name} on {} cannot reach {}", node.hostname, other.spec.name);
        findings
            .add(Severity::Advice, key, what, about)
            .why(format!("{shares}; new tasks are placed together"))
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

    fn said(view: &ClusterView) -> Vec<String> {
        placement_findings(view).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn replicas_that_a_shared_network_keeps_together_or_apart_are_reported() {
        let db = ("db", &["n1"][..]);
        assert_eq!(said(&cluster(&[db, ("web", &["n1", "n1"])])), ["all 2 replicas of web run on n1"]);
        assert_eq!(said(&cluster(&[db, ("web", &["n1", "n2"])])), ["the tasks of web on n2 cannot reach db"]);
        assert_eq!(said(&cluster(&[db, ("web", &["n1"])])), [""; 0]);
        assert_eq!(said(&cluster(&[("web", &["n1", "n1"])])), [""; 0]);
    }

    #[test]
    fn nothing_is_reported_if_the_replicas_have_nowhere_else_to_go() {
        let together = || cluster(&[("db", &["n1"]), ("web", &["n1", "n1"])]);
        let mut one_node = together();
        one_node.nodes.retain(|id, _| id == "n1");
        let mut pinned = together();
        let spec = pinned.services.get_mut("web").and_then(|web| web.spec.as_mut()).expect("it has a spec");
        spec.constraints.push("node.hostname==n1".into());
        assert_eq!([said(&one_node).len(), said(&pinned).len()], [0, 0]);
    }
}
