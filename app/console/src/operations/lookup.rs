//! Finds the objects that a command line refers to by name or by id.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Node, Operator, Secret, Service};

use super::LookupError;

pub fn secret<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Secret, LookupError> {
    if let Some(secret) = view.secret_named(name) {
        return Ok(secret);
    }
    if let Some(secret) = view.secrets.get(name) {
        return Ok(secret);
    }
    // In a large cluster, the console may not have loaded all secrets yet, so this one could still exist.
    if view.left_out.all > 0 {
        return Err(LookupError::SecretNotLoaded(name.to_owned()));
    }
    Err(LookupError::NoSecret(name.to_owned()))
}

pub fn service<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Service, LookupError> {
    if let Some(service) = view.service_named(name) {
        return Ok(service);
    }
    view.services.get(name).ok_or_else(|| LookupError::NoService(name.to_owned()))
}

pub fn operator<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Operator, LookupError> {
    let operator = view.operators.values().find(|operator| operator.name == name || operator.id == name);
    operator.ok_or_else(|| LookupError::NoOperator(name.to_owned()))
}

pub fn node<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Node, LookupError> {
    if let Some(node) = view.nodes.get(name) {
        return Ok(node);
    }
    let matching_nodes: Vec<&Node> = view.nodes.values().filter(|node| node.hostname == name).collect();
    match matching_nodes.as_slice() {
        [] => Err(LookupError::NoNode(name.to_owned())),
        [node] => Ok(node),
        several => {
            let ids = several.iter().map(|node| node.id.clone()).collect();
            Err(LookupError::AmbiguousNode { name: name.to_owned(), ids })
        }
    }
}

/// Returns the argument that names the node in a command line. That is its hostname, or its id if the hostname would be
/// parsed as an option or as the keyword `self`.
pub fn node_reference(node: &Node) -> &str {
    if node.hostname.starts_with('-') || node.hostname == "self" { &node.id } else { &node.hostname }
}
