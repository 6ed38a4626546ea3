//! The published ports of one container, as the engine takes them.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use wardroom_api::{Word, v1};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortBinding {
    pub port: v1::Port,
    /// Lets the engine choose any free port from `port.published` up to this one. Services cannot have this.
    pub last_choice: Option<u32>,
}

impl From<v1::Port> for PortBinding {
    fn from(port: v1::Port) -> Self {
        Self { port, last_choice: None }
    }
}

/// Sets the ports in a request that creates a container.
pub fn publish(request: &mut Value, bindings: impl IntoIterator<Item = PortBinding>) {
    let mut ports: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for PortBinding { port, last_choice } in bindings {
        let published = match (port.published, last_choice) {
            (0, _) => String::new(),
            (only, None) => only.to_string(),
            (first, Some(last)) => format!("{first}-{last}"),
        };
        let binding = json!({ "HostIp": port.address, "HostPort": published });
        ports.entry(format!("{}/{}", port.target, port.protocol().word())).or_default().push(binding);
    }
    let exposed: BTreeMap<&String, Value> = ports.keys().map(|port| (port, json!({}))).collect();
    request["ExposedPorts"] = json!(exposed);
    request["HostConfig"]["PortBindings"] = json!(ports);
}
