//! Finds the objects that a command line names.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Node, Operator, Secret, Service};

use super::LookupError;

pub fn secret<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Secret, LookupError> {
    let found = view.secret_named(name).or_else(|| view.secrets.get(name));
    found.ok_or_else(|| match view.left_out.all {
        0 => LookupError::NoSecret(name.to_owned()),
        _ => LookupError::SecretNotRead(name.to_owned()),
    })
}

pub fn service<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Service, LookupError> {
    let found = view.service_named(name).or_else(|| view.services.get(name));
    found.ok_or_else(|| LookupError::NoService(name.to_owned()))
}

pub fn operator<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Operator, LookupError> {
    let found = view.operators.values().find(|operator| operator.name == name || operator.id == name);
    found.ok_or_else(|| LookupError::NoOperator(name.to_owned()))
}

pub fn node<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Node, LookupError> {
    if let Some(exact) = view.nodes.get(name) {
        return Ok(exact);
    }
    let named: Vec<&Node> = view.nodes.values().filter(|node| node.hostname == name).collect();
    match named.as_slice() {
        [] => Err(LookupError::NoNode(name.to_owned())),
        [one] => Ok(one),
        several => {
            let ids = several.iter().map(|node| node.id.clone()).collect();
            Err(LookupError::AmbiguousNode { name: name.to_owned(), ids })
        }
    }
}

/// The word for a node in a command line: its hostname, unless that would be taken for an option or for `self`.
pub fn node_reference(node: &Node) -> &str {
    if node.hostname.starts_with('-') || node.hostname == "self" { &node.id } else { &node.hostname }
}
