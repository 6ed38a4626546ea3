//! Reads `ports:` of a service. A port is published only on the nodes that run the service's tasks, because wardroom
//! has no routing mesh that would forward it from other nodes.

use wardroom_api::LabelTable;
use wardroom_api::v1::{self, Protocol};

use crate::compose::fields::{Fields, KeyReason, Located, read_text};
use crate::compose::problem::Problems;
use crate::compose::yaml_tree::{Node, Value};
use crate::ports::{PortRange, expand_ports, parse_short_ports};

const HOST_MODE: i32 = 1;
const PUBLISH_MODES: LabelTable = &[("ingress", 0), ("host", HOST_MODE)];

/// Reads `ports:` of a service, and returns the ports sorted by target. A port that is published twice is refused.
pub fn read_ports(elements: &[Node], service_key: &str, problems: &mut Problems) -> Vec<v1::Port> {
    let subject = format!("service {service_key}: port");
    let mut ports: Vec<Located<v1::Port>> = Vec::new();
    for element in elements {
        let new_ports = match &element.value {
            Value::Scalar(_) => read_short_form(element, &subject, problems),
            _ => read_long_form(element, &subject, problems),
        };
        for port in new_ports {
            if let Some(earlier) = ports.iter().find(|earlier| ports_conflict(&earlier.value, &port)) {
                let message = format!(
                    "service {service_key}: port {} is published twice; the other entry is at {}",
                    port.published, earlier.location
                );
                problems.refuse(&element.location, message);
            } else {
                ports.push(Located::new(element.location.clone(), port));
            }
        }
    }

    let mut ports: Vec<v1::Port> = ports.into_iter().map(|port| port.value).collect();
    ports.sort_by_key(|port| (port.target, port.protocol, port.published));
    ports
}

/// Whether two entries publish the same port of the node. A published port of 0 lets the engine choose one, so two such
/// entries conflict only if they also have the same target.
fn ports_conflict(a: &v1::Port, b: &v1::Port) -> bool {
    let same_host_port = a.published == b.published && a.protocol == b.protocol && a.address == b.address;
    same_host_port && (a.published != 0 || a.target == b.target)
}

/// Reads a port or a range of ports that is written as text, such as `8080:80/tcp`.
fn read_short_form(node: &Node, subject: &str, problems: &mut Problems) -> Vec<v1::Port> {
    let Some(text) = read_text(node, subject, problems) else { return Vec::new() };
    // Docker Swarm would open the port on every node, but wardroom does not, so tell the user. Identical warnings are
    // merged, so this appears only once however many ports there are.
    problems.warn(&node.location, "ports are open on the nodes that run the tasks, as with `mode: host`");
    match parse_short_ports(&text) {
        Ok(ports) => ports,
        Err(error) => {
            problems.refuse(&node.location, format!("{subject}: {error}"));
            Vec::new()
        }
    }
}

/// Reads a port that is written as a map, with keys such as `target` and `published`.
fn read_long_form(node: &Node, subject: &str, problems: &mut Problems) -> Vec<v1::Port> {
    let mut fields = Fields::nested(node, subject, problems);
    let target = fields.take_text("target");
    let published = fields.take_text("published");
    let protocol = fields.take_enum("protocol").unwrap_or(Protocol::Tcp);
    // In wardroom, `ingress` and `host` both publish the port only on the task's node. The mode is stored anyway,
    // because Docker's clients expect to read it back.
    let on_host = fields.take_choice("mode", PUBLISH_MODES) == Some(HOST_MODE);
    let address = fields.take_text("host_ip").unwrap_or_default();
    // These keys only describe the port. The empty reason means that they cause no warning.
    fields.ignore(&[KeyReason { keys: "name app_protocol", reason: "" }]);
    fields.refuse_remaining();

    let Some((target, published)) = parse_target_and_published(target.as_deref(), published.as_deref()) else {
        let message = format!("{subject}: target is required; target and published must be between 1 and 65535");
        problems.refuse(&node.location, message);
        return Vec::new();
    };
    match expand_ports(published, target, protocol, &address) {
        Ok(ports) => ports.into_iter().map(|port| v1::Port { on_host, ..port }).collect(),
        Err(error) => {
            problems.refuse(&node.location, format!("{subject}: {error}"));
            Vec::new()
        }
    }
}

/// Parses `target`, which must be a single port, and the optional `published`. Returns `None` if either is invalid.
fn parse_target_and_published(target: Option<&str>, published: Option<&str>) -> Option<(PortRange, Option<PortRange>)> {
    let target = PortRange::parse(target?)?;
    if target.count() != 1 {
        return None;
    }
    let published = match published {
        Some(text) => Some(PortRange::parse(text)?),
        None => None,
    };
    Some((target, published))
}
