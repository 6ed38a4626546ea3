//! Handles the routes for networks.
//!
//! A network can come from two places. Either a client has created it through this API, and the cluster stores it, or
//! it is defined inside the spec of a service. In both cases, a worker creates the actual Docker network when the first
//! task on that machine needs it, and removes the network after the last such task.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use wardroom_api::v1::{self, ClusterNetwork, NetworkUse, RunSpec, Service, Subnet};
use wardroom_api::{Client, spec};
use wardroom_engine::json;
use wardroom_engine::settings::{self, NETWORK, NETWORK_USE, SUBNET};

use super::request::Filters;
use super::routes::{ApiResult, find, list_all, ok, parse_body, refuse_short_id_prefix};
use super::{ApiRequest, ErrorResponse, json_response, response};
use crate::names::{STACK_LABEL, id_from_name};
use crate::objects;

const PREDEFINED: [&str; 3] = ["bridge", "host", "none"];

/// The ids of the networks that were returned to clients in a list. A request to remove one of these networks succeeds
/// even if the network no longer exists.
///
/// `docker stack rm` needs this. It lists the stack's networks, removes the services, and then removes each network. A
/// network that was defined inside those services has vanished with them by then, and the command would fail.
static IDS_SHOWN_TO_CLIENTS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// All networks by name. The value is `None` if the cluster has no definition of the network, because it is local to
/// each node's Docker Engine, like `bridge` or `host`.
type Networks = BTreeMap<String, Option<ClusterNetwork>>;

/// The request that creates a network. Its other fields are read with the table [`NETWORK`].
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct CreateRequest {
    name: String,
    driver: String,
    attachable: bool,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ipam {
    /// The subnets, with the fields of [`SUBNET`].
    config: Vec<Value>,
}

fn ids_shown_to_clients() -> MutexGuard<'static, BTreeSet<String>> {
    IDS_SHOWN_TO_CLIENTS.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn fetch_networks(client: &Client) -> Result<Networks, ErrorResponse> {
    let cluster: v1::Cluster = list_all(client).await?.pop().unwrap_or_default();
    let services = list_all(client).await?;
    Ok(collect_networks(services, cluster.networks))
}

/// Combines Docker's predefined networks, the networks that services use or define, and those that clients have
/// created. A network that is known only by its name maps to `None`.
fn collect_networks(services: Vec<Service>, created_networks: Vec<ClusterNetwork>) -> Networks {
    let mut networks: Networks = PREDEFINED.map(|name| (name.to_owned(), None)).into();
    for spec in services.into_iter().filter_map(|service| service.spec) {
        let run = spec.run.unwrap_or_default();
        for name in run.networks {
            networks.entry(name).or_default();
        }

        let network_uses = run.options.map_or_default(|options| options.networks);
        for NetworkUse { name, own: definition, .. } in network_uses {
            let Some(mut definition) = definition else { continue };
            // `docker stack deploy` finds the networks of a stack by this label.
            if let Some(stack) = spec.labels.get(STACK_LABEL) {
                definition.labels.entry(STACK_LABEL.to_owned()).or_insert_with(|| stack.clone());
            }
            let driver = definition.driver.clone();
            let network = ClusterNetwork { name, network: Some(definition), driver, ..ClusterNetwork::default() };
            networks.insert(network.name.clone(), Some(network));
        }
    }
    networks.extend(created_networks.into_iter().map(|network| (network.name.clone(), Some(network))));
    networks
}

pub(super) async fn handle(request: &ApiRequest, subpath: &[&str], client: &Client) -> ApiResult {
    let networks = fetch_networks(client).await?;
    match (&request.method, subpath) {
        (&Method::GET, []) => list(request, &networks),
        (&Method::GET, [reference]) => {
            let name = resolve_name(request, &networks, reference)?;
            ok(&network_json(&name, networks[&name].as_ref()))
        }
        (&Method::POST, ["create"]) => create(request, &networks, client).await,
        (&Method::DELETE, [reference]) => {
            remove(request, &networks, reference, client).await?;
            Ok(json_response(StatusCode::NO_CONTENT, &Value::Null))
        }
        _ => Err(ErrorResponse::unknown_route()),
    }
}

/// Returns the name of the network that has this name, id or id prefix.
fn resolve_name(request: &ApiRequest, networks: &Networks, reference: &str) -> Result<String, ErrorResponse> {
    let ids_and_names: Vec<(String, String)> = networks.keys().map(|name| (id_from_name(name), name.clone())).collect();
    let (id, name) = find(ids_and_names, reference, "network", |(id, name)| [id, name])?;
    refuse_short_id_prefix(request, reference, "network", [&id, &name])?;
    Ok(name)
}

/// Responds with the networks that pass the request's filters. Also adds the ids of the cluster's own networks among
/// them to `IDS_SHOWN_TO_CLIENTS`, so that a later request to remove one succeeds even if it is gone by then.
fn list(request: &ApiRequest, networks: &Networks) -> ApiResult {
    let filters = Filters::parse(request.query("filters"), &["id", "name", "label", "driver", "scope", "type"])?;
    let mut objects = Vec::new();
    for (name, network) in networks {
        if !passes_filters(name, network.as_ref(), &filters) {
            continue;
        }
        let is_defined_by_cluster = network.is_some();
        if is_defined_by_cluster {
            ids_shown_to_clients().insert(id_from_name(name));
        }
        objects.push(network_json(name, network.as_ref()));
    }
    ok(&objects.into())
}

async fn create(request: &ApiRequest, networks: &Networks, client: &Client) -> ApiResult {
    let network = parse_network(&parse_body(request)?);
    let name = network.name.clone();
    if name.is_empty() {
        return Err(ErrorResponse::bad_request("a network needs a name"));
    }
    if networks.contains_key(&name) {
        return Err(ErrorResponse::new(StatusCode::CONFLICT, format!("network with name {name} already exists")));
    }

    let message = v1::UpdateClusterRequest { network_add: vec![network], ..Default::default() };
    client.call(message).await?;
    Ok(json_response(StatusCode::CREATED, &json!({ "Id": id_from_name(&name), "Warning": "" })))
}

/// Removes a network from the cluster, unless it is predefined or a service uses it.
async fn remove(
    request: &ApiRequest,
    networks: &Networks,
    reference: &str,
    client: &Client,
) -> Result<(), ErrorResponse> {
    let name = match resolve_name(request, networks, reference) {
        Ok(name) => name,
        Err(error) => {
            // The network does not exist. If a client was shown it earlier, it has probably vanished with the services
            // that defined it, as happens during `docker stack rm`. Report that as a successful removal.
            let was_listed = ids_shown_to_clients().remove(reference);
            return if was_listed { Ok(()) } else { Err(error) };
        }
    };
    if PREDEFINED.contains(&name.as_str()) {
        let text = format!("{name} is a pre-defined network and cannot be removed");
        return Err(ErrorResponse::new(StatusCode::FORBIDDEN, text));
    }
    let services: Vec<Service> = list_all(client).await?;
    for spec in services.iter().filter_map(|service| service.spec.as_ref()) {
        if spec.run.as_ref().is_some_and(|run| run.networks.contains(&name)) {
            return Err(ErrorResponse::bad_request(format!("network {name} is in use by service {}", spec.name)));
        }
    }

    ids_shown_to_clients().remove(&id_from_name(&name));
    let message = v1::UpdateClusterRequest { network_rm: vec![name], ..Default::default() };
    client.call(message).await?;
    Ok(())
}

/// Returns the name of the driver that Docker's clients see for the network.
fn driver<'a>(name: &str, network: Option<&'a ClusterNetwork>) -> &'a str {
    match (name, network) {
        ("host", _) => "host",
        ("none", _) => "null",
        (_, Some(network)) if !network.driver.is_empty() => &network.driver,
        _ => "bridge",
    }
}

/// Returns Docker's `Scope` of a network: `swarm` if the cluster defines the network, and `local` if it exists only in
/// the nodes' Docker Engines.
fn scope(network: Option<&ClusterNetwork>) -> &'static str {
    if network.is_some() { "swarm" } else { "local" }
}

/// Whether a network passes the client's filters. `network` is `None` if the cluster does not define the network.
fn passes_filters(name: &str, network: Option<&ClusterNetwork>, filters: &Filters) -> bool {
    let kind = if PREDEFINED.contains(&name) { "builtin" } else { "custom" };
    let settings = network.and_then(|network| network.network.as_ref());
    filters.passes("id", |prefix| id_from_name(name).starts_with(prefix))
        && filters.passes("name", |part| name.contains(part))
        && filters.passes("driver", |value| value == driver(name, network))
        && filters.passes("scope", |value| value == scope(network))
        && filters.passes("type", |value| value == kind)
        && filters.passes_labels("label", &settings.map_or_default(|settings| settings.labels.clone()))
}

/// Parses the body of a request that creates a network. The result has two drivers: `driver` is the one that the client
/// has named, and `network.driver` is the one that workers use.
fn parse_network(body: &Value) -> ClusterNetwork {
    let CreateRequest { name, driver, attachable, ipam } = json::read(body);
    let mut network = v1::Network::default();
    settings::read(NETWORK, body, &mut network);
    // wardroom's networks do not span machines, so there is no overlay driver. With an empty driver, each worker
    // creates an ordinary bridge network, which behaves like an overlay network within one machine.
    if matches!(driver.as_str(), "overlay" | "bridge") {
        network.driver.clear();
    }
    network.subnets = ipam.config.iter().map(parse_subnet).collect();
    ClusterNetwork { name, network: Some(network), driver, attachable, created_at_ms: 0 }
}

fn parse_subnet(raw: &Value) -> Subnet {
    let mut subnet = Subnet::default();
    settings::read(SUBNET, raw, &mut subnet);
    subnet
}

/// Returns Docker's JSON for a network. `cluster_network` is `None` for a network that the cluster does not define,
/// such as Docker's predefined `bridge`.
fn network_json(name: &str, cluster_network: Option<&ClusterNetwork>) -> Value {
    let ClusterNetwork { network, attachable, created_at_ms, .. } = cluster_network.cloned().unwrap_or_default();
    let network = network.unwrap_or_default();
    // An invalid subnet is left out, because Docker's client would fail to parse the whole response.
    let valid_subnets = network.subnets.iter().filter(|subnet| spec::mistakes::find_in_subnet(subnet).is_empty());
    let subnets: Vec<Value> = valid_subnets.map(|subnet| settings::to_json_object(SUBNET, subnet)).collect();

    let mut object = json!({
        "Name": name, "Id": id_from_name(name),
        "Scope": scope(cluster_network), "Driver": driver(name, cluster_network), "EnableIPv6": network.ipv6,
        "Internal": network.internal, "Attachable": attachable, "Ingress": false, "ConfigOnly": false,
        "IPAM": { "Driver": "default", "Config": subnets },
        "Containers": {}, "Options": network.driver_options, "Labels": network.labels,
    });
    if created_at_ms > 0 {
        object["Created"] = response::time(created_at_ms);
    }
    object
}

/// Replaces the networks in `run` with those that Docker's spec refers to, by id or by name. Only the service's own
/// options for each network are set here; the managers add the settings of the network itself.
pub(super) async fn set_networks(
    run: &mut RunSpec,
    spec: &objects::ServiceSpec,
    client: &Client,
) -> Result<(), ErrorResponse> {
    let attachments = spec.networks();
    let old_network_options = run.options.as_mut().map_or_default(|options| std::mem::take(&mut options.networks));
    run.networks.clear();
    if attachments.is_empty() {
        return Ok(());
    }

    let networks = fetch_networks(client).await?;
    for attachment in attachments {
        let target = &attachment.target;
        let Some(name) = networks.keys().find(|name| *name == target || id_from_name(name) == *target) else {
            return Err(ErrorResponse::not_found("network", target));
        };
        run.networks.push(name.clone());

        // Start from the service's old options, and replace only those that Docker's API can express.
        let old_options = old_network_options.iter().find(|old_options| old_options.name == *name).cloned();
        let mut network_use = NetworkUse { name: name.clone(), ..old_options.unwrap_or_default() };
        settings::clear(NETWORK_USE, &mut network_use);
        settings::read(NETWORK_USE, &attachment.raw, &mut network_use);
        let has_options = network_use != NetworkUse { name: name.clone(), ..NetworkUse::default() };
        if has_options {
            run.options.get_or_insert_default().networks.push(network_use);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{ContainerOptions, Network, ServiceSpec};

    use super::*;

    fn names(networks: &Networks, query: &str) -> Vec<String> {
        let filters = Filters::parse(query, &["driver", "scope", "type", "label"]).ok();
        let filters = filters.expect("the query is valid");
        let listed = networks.iter().filter(|(name, network)| passes_filters(name, network.as_ref(), &filters));
        listed.map(|(name, _)| name.clone()).collect()
    }

    #[test]
    fn a_network_is_returned_as_it_was_sent() {
        let sent = json!({
            "Name": "web", "Driver": "overlay", "Attachable": true, "Labels": { "a": "b" }, "Internal": true,
            "Options": { "com.docker.network.driver.mtu": "1400" },
            "IPAM": { "Driver": "default", "Config": [{ "Subnet": "10.9.0.0/24" }] },
        });
        let network = parse_network(&sent);
        assert_eq!(network.network.as_ref().map(|network| network.driver.as_str()), Some(""), "workers make a bridge");
        let returned = network_json("web", Some(&network));
        for (field, value) in sent.as_object().into_iter().flatten() {
            assert_eq!(returned[field], *value, "{field}");
        }
        assert_eq!(returned["Scope"], "swarm");
    }

    #[test]
    fn filters_select_networks_by_driver_scope_and_type() {
        let overlay = ClusterNetwork { name: "web".into(), driver: "overlay".into(), ..ClusterNetwork::default() };
        let networks = collect_networks(Vec::new(), vec![overlay]);
        for (query, expected) in [
            (r#"{"driver":["overlay"]}"#, vec!["web"]),
            (r#"{"scope":{"local":true}}"#, vec!["bridge", "host", "none"]),
            (r#"{"type":["custom"]}"#, vec!["web"]),
            (r#"{"type":["builtin"],"driver":["null"]}"#, vec!["none"]),
        ] {
            assert_eq!(names(&networks, query), expected, "{query}");
        }
    }

    #[test]
    fn the_network_of_a_stack_has_the_label_of_the_stack() {
        let used = NetworkUse { name: "app_default".into(), own: Some(Network::default()), ..NetworkUse::default() };
        let options = ContainerOptions { networks: vec![used], ..ContainerOptions::default() };
        let run = RunSpec {
            networks: vec!["app_default".into(), "of_the_engine".into()],
            options: Some(Box::new(options)),
            ..RunSpec::default()
        };
        let spec = ServiceSpec {
            run: Some(run),
            labels: [(STACK_LABEL.into(), "app".into())].into(),
            ..ServiceSpec::default()
        };
        let networks = collect_networks(vec![Service { spec: Some(spec), ..Service::default() }], Vec::new());
        assert_eq!(names(&networks, r#"{"label":["com.docker.stack.namespace=app"]}"#), ["app_default"]);
        assert_eq!(names(&networks, r#"{"scope":["swarm"]}"#), ["app_default"]);
    }
}
