//! Reports nodes that run an older version than others, and features that wait for the upgrade.

use wardroom_api::ClusterView;
use wardroom_api::v1::Node;

use super::{About, Check, Findings, Severity};
use crate::{Backend, Capabilities};

/// The features that each format has added.
const FEATURES: [(u32, &str); 5] = [
    (4, "read receipts and on-change=auto"),
    (5, "runners and shared networks"),
    (6, "alerts, teams and the tracking of rendered and lost copies"),
    (7, "the swarm executor, retire hooks, on-change for templates and the tracking of lost managers"),
    (8, "--rotate-hours, and the withdrawal of old database accounts and keys"),
];

/// Adds one entry for all nodes.
pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    if Capabilities::of(view).backend == Backend::DockerSwarm {
        // The nodes of a Docker Swarm run Docker, not wardroom.
        return;
    }
    let nodes = view.nodes.values().filter(|node| !node.has_left() && !node.runner);
    let programs: Vec<(&Node, &str)> = nodes.map(|node| (node, program(view, node))).collect();
    let newest = programs.iter().map(|(_, version)| *version);
    let Some(newest) = newest.max_by_key(|version| parts(version)) else { return };
    let is_behind = |(_, version): &&(&Node, &str)| !version.is_empty() && parts(version) < parts(newest);
    let behind: Vec<String> =
        programs.iter().filter(is_behind).map(|(node, version)| format!("{} ({version})", node.hostname)).collect();
    if behind.is_empty() {
        return;
    }
    let runs = if behind.len() == 1 { "runs" } else { "run" };
    let what = format!("{} {runs} a wardroom release older than {newest}", behind.join(", "));
    let (severity, why) = match waiting_features(view).as_slice() {
        [] => (Severity::Notice, String::new()),
        features => {
            (Severity::Warning, format!("{} are unavailable until every manager is upgraded", features.join("; ")))
        }
    };
    findings.add(severity, Check::Upgrade, what, About::Nodes("")).why(why).command("wardroom help upgrade");
}

/// The features that a manager supports, but not the whole cluster.
fn waiting_features(view: &ClusterView) -> Vec<&'static str> {
    let used = view.cluster.as_ref().map_or(0, |cluster| cluster.format);
    let newest = view.managers.values().map(|status| status.format).max().unwrap_or(0);
    FEATURES.iter().filter(|(format, _)| used < *format && *format <= newest).map(|(_, feature)| *feature).collect()
}

/// The version that a node runs. A manager's status has priority; managers of the first release only report it to the
/// cluster.
fn program<'a>(view: &'a ClusterView, node: &'a Node) -> &'a str {
    let status = view.managers.get(&node.id);
    let reported = status.map(|status| status.version.as_str());
    reported.filter(|version| !version.is_empty()).unwrap_or(&node.version)
}

/// Splits a version for comparison, so that `0.10.2` is newer than `0.9`. Parts that are not numbers count as 0.
fn parts(version: &str) -> Vec<u64> {
    let numbers = version.split(['.', '-', '+']).take(3);
    numbers.map(|number| number.parse().unwrap_or(0)).collect()
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Cluster, ClusterKeys, ManagerStatus};

    use super::*;
    use crate::attention::attention;
    use crate::testing;

    /// `m` is a manager and `w` a worker. `format` is the one that the cluster uses.
    fn found(format: u32, manager: &str, worker: &str) -> Vec<(Severity, String)> {
        let node = |id: &str, version: &str| {
            let node = Node { version: version.into(), ..testing::node(id, id) };
            (id.to_owned(), node)
        };
        let status = ManagerStatus { format: 4, version: manager.into(), ..ManagerStatus::default() };
        let view = ClusterView {
            cluster: Some(Cluster { format, keys: Some(ClusterKeys::default()), ..Cluster::default() }),
            nodes: [node("m", "0.1.0"), node("w", worker)].into(),
            managers: [("m".to_owned(), status)].into(),
            ..ClusterView::default()
        };
        let found = attention(&view, 0).into_iter().filter(|entry| entry.name == "upgrade");
        found.map(|entry| (entry.severity, entry.text())).collect()
    }

    #[test]
    fn older_nodes_are_reported_with_the_features_that_wait() {
        assert_eq!(found(4, "0.2.0", "0.2.0"), []);
        let text = "w (0.1.0) runs a wardroom release older than 0.10.0".to_owned();
        assert_eq!(found(4, "0.10.0", "0.1.0"), [(Severity::Notice, text.clone())]);
        let waits = format!("{text}: read receipts and on-change=auto are unavailable until every manager is upgraded");
        assert_eq!(found(0, "0.10.0", "0.1.0"), [(Severity::Warning, waits)]);
    }
}
