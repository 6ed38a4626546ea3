//! Determines which nodes can run a service's tasks, by their state and the service's constraints.

use wardroom_api::patterns::glob;
use wardroom_api::v1::{Availability, NodeState, ServiceSpec};
use wardroom_api::{ClusterView, Labeled, v1};

/// The nodes that can take a new task of the service: they run tasks, are ready and active, and meet its constraints.
pub(super) fn eligible_nodes<'a>(view: &'a ClusterView, spec: &'a ServiceSpec) -> impl Iterator<Item = &'a v1::Node> {
    view.nodes.values().filter(|node| {
        // A runner is a temporary node for one program, and runs only that program's one-off service.
        let can_run_service = node.runs_tasks && (!node.runner || spec.one_off);
        can_run_service
            && node.state() == NodeState::Ready
            && node.availability() == Availability::Active
            && meets_constraints(spec, node)
    })
}

pub(super) fn meets_constraints(spec: &ServiceSpec, node: &v1::Node) -> bool {
    spec.constraints.iter().all(|constraint| meets_constraint(constraint, node))
}

/// Whether the node meets a constraint such as `node.role==worker` or `node.labels.zone!=us-*`. A constraint that this
/// client does not understand counts as met, because the managers have the final say.
fn meets_constraint(constraint: &str, node: &v1::Node) -> bool {
    // If the text contains both operators, the first one counts.
    let (operator_at, must_match) = match (constraint.find("=="), constraint.find("!=")) {
        (Some(equal_at), Some(unequal_at)) => (equal_at.min(unequal_at), equal_at < unequal_at),
        (Some(equal_at), None) => (equal_at, true),
        (None, Some(unequal_at)) => (unequal_at, false),
        (None, None) => return true,
    };
    let key = constraint[..operator_at].trim();
    let pattern = constraint[operator_at + 2..].trim();

    let Some(value) = node_attribute(node, key) else { return true };
    glob(&pattern.to_lowercase(), &value.to_lowercase()) == must_match
}

/// The node's value for the key of a constraint, or `None` if the key is unknown. A missing label has an empty value.
fn node_attribute<'a>(node: &'a v1::Node, key: &str) -> Option<&'a str> {
    match key {
        "node.id" => Some(&node.id),
        "node.hostname" => Some(&node.hostname),
        "node.role" => Some(node.role().label()),
        _ => {
            let label = key.strip_prefix("node.labels.")?;
            Some(node.labels.get(label).map_or_default(String::as_str))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use wardroom_api::v1::Role;

    use super::*;
    use crate::testing;

    fn node(id: &str, role: Role, zone: &str) -> v1::Node {
        v1::Node {
            role: role.into(),
            labels: BTreeMap::from([("zone".to_owned(), zone.to_owned())]),
            ..testing::available_node(id, format!("host-{id}"))
        }
    }

    #[test]
    fn constraints_have_dockers_syntax() {
        let node = node("a", Role::Worker, "eu-west");
        for met in [
            "node.role==worker",
            "node.role == Worker",
            "node.role!=manager",
            "node.hostname==host-*",
            "node.labels.zone==eu*w*",
            "node.labels.zone!=us-*",
            "node.labels.none!=x",
            "node.id==a",
            "engine.labels.x==y",
        ] {
            assert!(meets_constraint(met, &node), "{met}");
        }
        for unmet in
            ["node.role!=worker", "node.hostname==host", "node.labels.zone==eu", "node.labels.none==x", "node.id==b"]
        {
            assert!(!meets_constraint(unmet, &node), "{unmet}");
        }
    }

    #[test]
    fn only_nodes_that_take_tasks_count() {
        let mut view = ClusterView::default();
        let mut add = |node: v1::Node| view.nodes.insert(node.id.clone(), node);
        add(node("m", Role::Manager, ""));
        add(node("w", Role::Worker, ""));
        add(v1::Node { availability: Availability::Drain.into(), ..node("drained", Role::Worker, "") });
        add(v1::Node { state: NodeState::Down.into(), ..node("down", Role::Worker, "") });
        add(v1::Node { runs_tasks: false, ..node("console", Role::Manager, "") });
        let spec = |constraints: &[&str]| v1::ServiceSpec {
            constraints: constraints.iter().map(|&text| text.to_owned()).collect(),
            ..v1::ServiceSpec::default()
        };
        assert_eq!(eligible_nodes(&view, &spec(&[])).count(), 2);
        assert_eq!(eligible_nodes(&view, &spec(&["node.role==manager"])).count(), 1);
    }
}
