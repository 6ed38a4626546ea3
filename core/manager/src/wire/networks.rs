//! Converts networks that users create, and adds their settings to the services that use them.

use prost::Message as _;
use wardroom_api::v1;
use wardroom_state::model::network::Network;
use wardroom_state::validate::PREDEFINED_NETWORKS;
use wardroom_state::{Feature, State};

use super::run_spec;

pub(crate) fn network_to_proto(network: &Network) -> v1::ClusterNetwork {
    // This cannot fail, because `encode_network_settings` has encoded the settings.
    let settings = v1::ClusterNetwork::decode(network.settings.as_slice()).unwrap_or_default();
    v1::ClusterNetwork { name: network.name.clone(), created_at_ms: network.created_at_ms, ..settings }
}

/// Encodes a network for the state. The name and the creation time are left out, because the state has fields for them.
pub(crate) fn encode_network_settings(network: v1::ClusterNetwork) -> Vec<u8> {
    v1::ClusterNetwork { name: String::new(), created_at_ms: 0, ..network }.encode_to_vec()
}

/// Copies the settings of shared Docker networks into a run spec that only names them, so that workers can create those
/// networks. The settings go into the entry's `own` field, and `external` marks them as copied.
///
/// A name that the cluster does not know is left as it is, because the network may exist in a worker's own Docker
/// Engine.
pub(crate) fn add_shared_network_settings(state: &State, run: &mut v1::RunSpec) {
    if !state.supports(Feature::NETWORKS) || run.executor() != v1::Executor::Container {
        return;
    }
    for name in run.networks.clone() {
        if PREDEFINED_NETWORKS.contains(&name.as_str()) || name.starts_with("container:") {
            continue;
        }
        let entry = match &mut run.options {
            Some(options) => options.networks.iter_mut().find(|entry| entry.name == name),
            None => None,
        };
        let has_settings = entry.as_ref().is_some_and(|entry| entry.own.is_some());
        if has_settings {
            continue;
        }

        let Some(settings) = find_network_settings(state, &name) else { continue };
        if let Some(entry) = entry {
            entry.own = Some(settings);
            entry.external = true;
        } else {
            let entry = v1::NetworkUse { name, own: Some(settings), external: true, ..Default::default() };
            run.options.get_or_insert_default().networks.push(entry);
        }
    }
}

/// The settings of a network that a user has created, or that another service defines.
fn find_network_settings(state: &State, name: &str) -> Option<v1::Network> {
    if let Some(network) = state.networks().get(name) {
        return Some(network_to_proto(network).network.unwrap_or_default());
    }
    let mut services = state.services().values();
    services.find_map(|service| run_spec::own_network_settings(&service.spec.run, name))
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::Command;
    use wardroom_state::model::ids::ServiceId;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;
    use crate::wire;

    fn internal() -> v1::Network {
        v1::Network { internal: true, ..Default::default() }
    }

    fn cluster() -> TestCluster {
        let mut cluster = TestCluster::with_workers(1);
        let edge = v1::ClusterNetwork {
            name: "edge".into(),
            network: Some(internal()),
            driver: "overlay".into(),
            attachable: true,
            created_at_ms: 7,
        };
        cluster.apply(Command::CreateNetwork { name: "edge".into(), settings: encode_network_settings(edge) });
        cluster
    }

    fn container(networks: &[&str], uses: Vec<v1::NetworkUse>) -> v1::RunSpec {
        v1::RunSpec {
            executor: v1::Executor::Container.into(),
            image: "x".into(),
            networks: networks.iter().map(ToString::to_string).collect(),
            options: Some(v1::ContainerOptions { networks: uses, ..Default::default() }.into()),
            ..Default::default()
        }
    }

    #[test]
    fn a_network_comes_back_as_it_was_created() {
        let cluster = cluster();
        let shown = network_to_proto(&cluster.state.networks()["edge"]);
        assert_eq!((shown.name.as_str(), shown.driver.as_str(), shown.attachable), ("edge", "overlay", true));
        assert_eq!((shown.network, shown.created_at_ms), (Some(internal()), cluster.state.at_ms()));
    }

    #[test]
    fn workers_get_the_settings_of_a_network_and_clients_the_spec_that_they_sent() {
        let cluster = cluster();
        let alias = v1::NetworkUse { name: "edge".into(), aliases: vec!["a".into()], ..Default::default() };
        for sent in [container(&["edge", "host"], vec![]), container(&["edge"], vec![alias])] {
            let mut run = sent.clone();
            add_shared_network_settings(&cluster.state, &mut run);
            assert_eq!(run.options.as_ref().unwrap().networks[0].own, Some(internal()));
            let spec = v1::ServiceSpec { name: "web".into(), run: Some(run), ..Default::default() };
            let stored = wire::requested_service_spec(&cluster.state, spec, &[]).unwrap().run;
            assert_eq!(wire::networks_created_by_workers(&stored), ["edge"]);
            let shown = run_spec::run_spec_for_clients(&stored);
            let sent_options = sent.options.filter(|options| !options.networks.is_empty());
            assert_eq!((shown.networks, shown.options), (sent.networks, sent_options));
        }
    }

    #[test]
    fn a_network_that_the_cluster_does_not_know_is_left_to_the_engines() {
        let mut cluster = cluster();
        let completed = |cluster: &TestCluster| {
            let mut run = container(&["shop_back"], vec![]);
            add_shared_network_settings(&cluster.state, &mut run);
            run
        };
        assert_eq!(completed(&cluster), container(&["shop_back"], vec![]));

        let own = v1::NetworkUse { name: "shop_back".into(), own: Some(internal()), ..Default::default() };
        let run = container(&["shop_back"], vec![own]);
        let spec = v1::ServiceSpec { name: "db".into(), run: Some(run), ..Default::default() };
        let spec = wire::requested_service_spec(&cluster.state, spec, &[]).unwrap();
        cluster.apply(Command::CreateService { id: ServiceId::new("db"), spec });
        assert_eq!(
            completed(&cluster).options.unwrap().networks[0].own,
            Some(internal()),
            "another service defines it"
        );
    }
}
