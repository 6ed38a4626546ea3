//! Changes the networks of a service.

use wardroom_api::v1;

/// Adds the service to a network, or replaces its settings on that network.
pub fn join(run: &mut v1::RunSpec, network: v1::NetworkUse) {
    if !run.networks.contains(&network.name) {
        run.networks.push(network.name.clone());
    }
    let is_plain = network == v1::NetworkUse { name: network.name.clone(), ..v1::NetworkUse::default() };
    if let Some(options) = &mut run.options {
        options.networks.retain(|other| other.name != network.name);
    }
    if !is_plain {
        run.options.get_or_insert_default().networks.push(network);
    }
}
