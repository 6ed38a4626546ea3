//! Reports nodes that run an older release than others, and the features that are unavailable until they are upgraded.

use wardroom_api::ClusterView;
use wardroom_api::v1::Node;

use super::{About, Check, Findings, Severity};
use crate::{Backend, Capabilities, legacy, members};

/// Adds one finding that lists the nodes which run an older release than the newest one in the cluster.
pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    if Capabilities::of(view).backend == Backend::DockerSwarm {
        // The nodes of a Docker Swarm run Docker, not wardroom.
        return;
    }
    let releases: Vec<(&Node, &str)> =
        members::permanent_nodes(view).map(|node| (node, release_of(view, node))).collect();
    let Some(&(_, newest)) = releases.iter().max_by_key(|(_, release)| parse_release(release)) else { return };
    let newest_numbers = parse_release(newest);
    let outdated_nodes: Vec<String> = releases
        .iter()
        .filter(|(_, release)| !release.is_empty() && parse_release(release) < newest_numbers)
        .map(|(node, release)| format!("{} ({release})", node.hostname))
        .collect();
    if outdated_nodes.is_empty() {
        return;
    }

    let verb = if outdated_nodes.len() == 1 { "runs" } else { "run" };
    let what = format!("{} {verb} a wardroom release older than {newest}", outdated_nodes.join(", "));
    let (severity, why) = match legacy::unavailable_features(view).as_slice() {
        [] => (Severity::Notice, String::new()),
        features => {
            (Severity::Warning, format!("{} are unavailable until every manager is upgraded", features.join("; ")))
        }
    };
    findings.add(severity, Check::Upgrade, what, About::ALL_NODES).why(why).command("wardroom help upgrade");
}

/// The release of wardroom that a node runs. We prefer what a manager reports in its own status. Workers have no such
/// status, and the first release did not report its version there, so the node object is the fallback.
fn release_of<'a>(view: &'a ClusterView, node: &'a Node) -> &'a str {
    match view.managers.get(&node.id) {
        Some(status) if !status.version.is_empty() => &status.version,
        _ => &node.version,
    }
}

/// Splits a release into numbers, so that `0.10.2` compares as newer than `0.9`. A part that is no number counts as 0.
fn parse_release(release: &str) -> Vec<u64> {
    let parts = release.split(['.', '-', '+']).take(3);
    parts.map(|part| part.parse().unwrap_or(0)).collect()
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Cluster, ClusterKeys, ManagerStatus};

    use super::*;
    use crate::attention::visible_findings;
    use crate::testing;

    /// `m` is a manager and `w` a worker. `format` is the one that the cluster uses.
    fn upgrade_findings(format: u32, manager: &str, worker: &str) -> Vec<(Severity, String)> {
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
        let findings = visible_findings(&view, 0).into_iter().filter(|entry| entry.name == "upgrade");
        findings.map(|entry| (entry.severity, entry.text())).collect()
    }

    #[test]
    fn older_nodes_are_reported_with_the_features_that_wait() {
        assert_eq!(upgrade_findings(4, "0.2.0", "0.2.0"), []);
        let text = "w (0.1.0) runs a wardroom release older than 0.10.0".to_owned();
        assert_eq!(upgrade_findings(4, "0.10.0", "0.1.0"), [(Severity::Notice, text.clone())]);
        let waits = format!("{text}: read receipts and on-change=auto are unavailable until every manager is upgraded");
        assert_eq!(upgrade_findings(0, "0.10.0", "0.1.0"), [(Severity::Warning, waits)]);
    }
}
