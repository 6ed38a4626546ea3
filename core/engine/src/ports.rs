//! Writes the published ports of a container in the engine's format.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use wardroom_api::{Labeled, v1};

/// A port that a container publishes on its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortBinding {
    pub port: v1::Port,
    /// The end of a range of host ports. If this is set, the engine chooses a free port between `port.published` and
    /// this one. Services cannot have such a range; it is only for containers that are run directly.
    pub published_range_end: Option<u32>,
}

impl From<v1::Port> for PortBinding {
    fn from(port: v1::Port) -> Self {
        Self { port, published_range_end: None }
    }
}

/// Sets the exposed ports and their bindings in a request that creates a container.
pub fn set_port_bindings(request: &mut Value, bindings: impl IntoIterator<Item = PortBinding>) {
    let mut bindings_by_port: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for PortBinding { port, published_range_end } in bindings {
        let host_port = match (port.published, published_range_end) {
            // An empty port lets the engine choose any free one.
            (0, _) => String::new(),
            (published, None) => published.to_string(),
            (first, Some(last)) => format!("{first}-{last}"),
        };
        let container_port = format!("{}/{}", port.target, port.protocol().label());
        let binding = json!({ "HostIp": port.address, "HostPort": host_port });
        bindings_by_port.entry(container_port).or_default().push(binding);
    }

    let exposed_ports: BTreeMap<&String, Value> = bindings_by_port.keys().map(|port| (port, json!({}))).collect();
    request["ExposedPorts"] = json!(exposed_ports);
    request["HostConfig"]["PortBindings"] = json!(bindings_by_port);
}
