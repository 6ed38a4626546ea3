//! Builds what the tests of several commands need.

use wardroom_api::{ClusterView, v1};

/// A view of nodes with these ids and hostnames.
pub fn nodes(names: &[(&str, &str)]) -> ClusterView {
    let mut view = ClusterView::default();
    for (id, hostname) in names {
        let node = v1::Node { id: (*id).into(), hostname: (*hostname).into(), ..v1::Node::default() };
        view.nodes.insert(node.id.clone(), node);
    }
    view
}
