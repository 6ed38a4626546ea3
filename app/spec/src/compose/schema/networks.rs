//! Reads `networks:` of a service, and the top-level `networks:`. The engine that runs the tasks creates the stack's
//! own networks. An external network must already exist.

use wardroom_api::v1;
use wardroom_engine::settings::{NETWORK, NETWORK_USE, SUBNET};

use super::{Declared, standing};
use crate::compose::fields::{Fields, KeyReason, Reasons, texts};
use crate::compose::problem::Problems;
use crate::compose::settings::Keys;
use crate::compose::yaml_tree::{Entry, Node, SourceLocation, Value};

const IGNORED_USE: Reasons<'static> = &[KeyReason {
    keys: "priority gw_priority mac_address link_local_ips interface_name",
    reason: "the engine chooses this setting",
}];

/// A service on a network.
#[derive(Clone, Debug)]
pub struct NetworkUse {
    pub place: SourceLocation,
    /// The key under the top-level `networks:`.
    pub key: String,
    /// The settings without the network's name.
    pub shape: v1::NetworkUse,
}

/// Reads an entry under the top-level `networks:`.
pub fn declared(entry: &Entry, problems: &mut Problems) -> Declared<v1::Network> {
    let mut fields = Fields::of(&entry.node, format!("network {}", entry.key), problems);
    let (name, external) = standing(&mut fields);
    let mut own = v1::Network::default();
    let keys = Keys::of(NETWORK, &[KeyReason { keys: "attachable enable_ipv4 scope", reason: "" }], &[]);
    keys.read("", &mut fields, &mut own);
    // Networks do not span machines here. On one engine, a bridge does the same as an overlay.
    if matches!(own.driver.as_str(), "overlay" | "default" | "bridge") {
        own.driver.clear();
    }
    if let Some(mut ipam) = fields.below("ipam") {
        let what = ipam.name("config");
        for node in ipam.list("config") {
            let mut subnet = v1::Subnet::default();
            let fields = Fields::of(node, what.clone(), ipam.problems);
            Keys::of(SUBNET, &[KeyReason { keys: "aux_addresses", reason: "" }], &[]).read_all(fields, &mut subnet);
            own.subnets.push(subnet);
        }
        ipam.ignore(&[KeyReason { keys: "driver options", reason: "" }]);
        ipam.refuse_rest(&[]);
    }
    keys.finish("", fields);
    Declared { name, external, own }
}

/// Reads the list or map under `networks:` of a service.
pub fn used(node: &Node, service: &str, problems: &mut Problems) -> Vec<NetworkUse> {
    let what = format!("service {service}: networks");
    let Value::Map(entries) = &node.value else {
        let names = texts(node, &what, problems).into_iter();
        return names
            .map(|name| NetworkUse { place: name.place, key: name.value, shape: v1::NetworkUse::default() })
            .collect();
    };
    let uses = entries.iter().map(|entry| {
        let mut shape = v1::NetworkUse::default();
        let fields = Fields::of(&entry.node, format!("{what}: {}", entry.key), problems);
        Keys::of(NETWORK_USE, IGNORED_USE, &[]).read_all(fields, &mut shape);
        NetworkUse { place: entry.place.clone(), key: entry.key.clone(), shape }
    });
    uses.collect()
}
