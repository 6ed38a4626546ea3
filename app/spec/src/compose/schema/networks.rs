//! Reads `networks:` of a service, and the top-level `networks:`. The engine that runs the tasks creates the stack's
//! own networks. An external network must already exist.

use wardroom_api::v1;
use wardroom_engine::settings::{NETWORK, NETWORK_USE, SUBNET};

use super::{Declaration, NameAndExternal, read_name_and_external};
use crate::compose::fields::{Fields, KeyReason, KeyReasons, read_text_list};
use crate::compose::problem::Problems;
use crate::compose::settings::KeyTable;
use crate::compose::yaml_tree::{Entry, Node, SourceLocation, Value};

const IGNORED_DECLARATION_KEYS: KeyReasons<'static> = &[KeyReason { keys: "attachable enable_ipv4 scope", reason: "" }];
const IGNORED_IPAM_KEYS: KeyReasons<'static> = &[KeyReason { keys: "driver options", reason: "" }];
const IGNORED_SUBNET_KEYS: KeyReasons<'static> = &[KeyReason { keys: "aux_addresses", reason: "" }];
const NO_REFUSED_KEYS: KeyReasons<'static> = &[];
const IGNORED_REFERENCE_KEYS: KeyReasons<'static> = &[KeyReason {
    keys: "priority gw_priority mac_address link_local_ips interface_name",
    reason: "the engine chooses this setting",
}];

/// An entry in the `networks:` of a service.
#[derive(Clone, Debug)]
pub struct NetworkReference {
    pub location: SourceLocation,
    /// The key of the network under the top-level `networks:`.
    pub key: String,
    /// The service's settings on this network, such as its aliases. The network's name is filled in later.
    pub settings: v1::NetworkUse,
}

/// Reads an entry under the top-level `networks:`.
pub fn read_declaration(entry: &Entry, problems: &mut Problems) -> Declaration<v1::Network> {
    let mut fields = Fields::top_level(&entry.node, format!("network {}", entry.key), problems);
    let NameAndExternal { name, is_external } = read_name_and_external(&mut fields);

    let mut network = v1::Network::default();
    let table = KeyTable::new(NETWORK, IGNORED_DECLARATION_KEYS, NO_REFUSED_KEYS);
    table.read_settings(&mut fields, &mut network);
    // wardroom's networks do not span machines, so `overlay` gets the same as `bridge`. An empty driver selects
    // Docker's default, which is a bridge.
    if matches!(network.driver.as_str(), "overlay" | "default" | "bridge") {
        network.driver.clear();
    }
    if let Some(ipam) = fields.take_map("ipam") {
        network.subnets.extend(read_subnets(ipam));
    }
    table.check_remaining(fields);
    Declaration { name, is_external, settings: network }
}

/// Reads the `ipam:` of a network, and returns the subnets that its `config:` lists.
fn read_subnets(mut ipam: Fields<'_, '_>) -> Vec<v1::Subnet> {
    let subject = ipam.key_subject("config");
    let mut subnets = Vec::new();
    for node in ipam.take_list("config") {
        let mut subnet = v1::Subnet::default();
        let fields = Fields::nested(node, &subject, ipam.problems);
        KeyTable::new(SUBNET, IGNORED_SUBNET_KEYS, NO_REFUSED_KEYS).read_whole_map(fields, &mut subnet);
        subnets.push(subnet);
    }
    ipam.ignore(IGNORED_IPAM_KEYS);
    ipam.refuse_remaining();
    subnets
}

/// Reads `networks:` of a service, which is either a map from networks to settings, or a list of networks.
pub fn read_references(node: &Node, service_key: &str, problems: &mut Problems) -> Vec<NetworkReference> {
    let subject = format!("service {service_key}: networks");
    let mut references = Vec::new();
    if let Value::Map(entries) = &node.value {
        for entry in entries {
            let mut settings = v1::NetworkUse::default();
            let fields = Fields::nested(&entry.node, format!("{subject}: {}", entry.key), problems);
            KeyTable::new(NETWORK_USE, IGNORED_REFERENCE_KEYS, NO_REFUSED_KEYS).read_whole_map(fields, &mut settings);
            references.push(NetworkReference { location: entry.location.clone(), key: entry.key.clone(), settings });
        }
    } else {
        for key in read_text_list(node, &subject, problems) {
            let settings = v1::NetworkUse::default();
            references.push(NetworkReference { location: key.location, key: key.value, settings });
        }
    }
    references
}
