//! Changes the networks of a service.

use wardroom_api::v1;

/// Adds the service to a network, or replaces its settings on that network.
pub fn join_network(run: &mut v1::RunSpec, network: v1::NetworkUse) {
    if !run.networks.contains(&network.name) {
        run.networks.push(network.name.clone());
    }

    // `run.networks` names all of the service's networks. `options.networks` has an entry only for those that come with
    // settings, such as aliases. Drop the old entry here, and add a new one below if it is needed.
    if let Some(options) = &mut run.options {
        options.networks.retain(|existing| existing.name != network.name);
    }
    let without_settings = v1::NetworkUse { name: network.name.clone(), ..v1::NetworkUse::default() };
    if network != without_settings {
        run.options.get_or_insert_default().networks.push(network);
    }
}
