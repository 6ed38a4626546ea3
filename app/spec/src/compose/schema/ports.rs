//! Reads `ports:` of a service; a port is published only on the node of its task. There is no routing mesh that
//! forwards it from other nodes.

use wardroom_api::Words;
use wardroom_api::v1::{self, Protocol};

use crate::compose::fields::{At, Fields, KeyReason, choice, text};
use crate::compose::problem::Problems;
use crate::compose::yaml_tree::{Node, Value};
use crate::ports::{PortRange, expand_ports, short_ports};

const MODES: Words = &[("ingress", 0), ("host", 1)];

/// Reads `ports:` of a service. A port of a node can be published only once.
pub fn used(nodes: &[Node], service: &str, problems: &mut Problems) -> Vec<v1::Port> {
    let mut ports: Vec<At<v1::Port>> = Vec::new();
    for node in nodes {
        let found = match &node.value {
            Value::Scalar(_) => short(node, service, problems),
            _ => long(node, service, problems),
        };
        for port in found {
            let same = |other: &&At<v1::Port>| {
                let one = &other.value;
                let two = &port;
                let both = (one.published, one.protocol, &one.address) == (two.published, two.protocol, &two.address);
                both && (port.published != 0 || other.value.target == port.target)
            };
            if let Some(other) = ports.iter().find(same) {
                let text = format!(
                    "service {service}: port {} is published twice; the other entry is at {}",
                    port.published, other.place
                );
                problems.refuse(&node.place, text);
                continue;
            }
            let place = node.place.clone();
            ports.push(At { place, value: port });
        }
    }
    let mut ports: Vec<v1::Port> = ports.into_iter().map(|port| port.value).collect();
    ports.sort_by_key(|port| (port.target, port.protocol, port.published));
    ports
}

fn short(node: &Node, service: &str, problems: &mut Problems) -> Vec<v1::Port> {
    let what = format!("service {service}: port");
    let Some(written) = text(node, &what, problems) else {
        return Vec::new();
    };
    on_its_node(node, problems);
    short_ports(&written).unwrap_or_else(|error| {
        problems.refuse(&node.place, format!("{what}: {error}"));
        Vec::new()
    })
}

/// Warns that a port is not open on every node, as it would be in Docker Swarm. The warning appears once for all ports.
fn on_its_node(node: &Node, problems: &mut Problems) {
    problems.warn(&node.place, "ports are open on the nodes that run the tasks, as with `mode: host`");
}

fn long(node: &Node, service: &str, problems: &mut Problems) -> Vec<v1::Port> {
    let what = format!("service {service}: port");
    let mut fields = Fields::of(node, what.clone(), problems);
    let target = fields.text("target");
    let published = fields.text("published");
    let protocol = fields.choice("protocol").unwrap_or(Protocol::Tcp);
    // Both modes publish the port on the task's node, as the warning about all ports explains. Docker's clients read
    // the mode back.
    let mode = fields.read("mode", |node, what, problems| choice(node, what, MODES, problems)).flatten();
    let address = fields.text("host_ip").unwrap_or_default();
    fields.ignore(&[KeyReason { keys: "name app_protocol", reason: "" }]);
    fields.refuse_rest(&[]);
    let published = published.map_or(Some(None), |text| PortRange::parse(&text).map(Some));
    let target = target.and_then(|text| PortRange::parse(&text)).filter(|range| range.count() == 1);
    let (Some(target), Some(published)) = (target, published) else {
        let text = format!("{what}: target is required; target and published must be between 1 and 65535");
        problems.refuse(&node.place, text);
        return Vec::new();
    };
    let ports = expand_ports(published, target, protocol, &address);
    let ports = ports.unwrap_or_else(|error| {
        problems.refuse(&node.place, format!("{what}: {error}"));
        Vec::new()
    });
    ports.into_iter().map(|port| v1::Port { on_host: mode == Some(1), ..port }).collect()
}
