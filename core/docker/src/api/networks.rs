//! Answers the routes for networks: those that clients have created, which the cluster stores, and those that services
//! bring along. Workers create a network for the first task that needs it and remove it after the last one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use wardroom_api::v1::{self, ClusterNetwork, NetworkUse, RunSpec, Service, Subnet};
use wardroom_api::{Client, spec};
use wardroom_engine::json;
use wardroom_engine::settings::{self, NETWORK, NETWORK_USE, SUBNET};

use super::request::Filters;
use super::routes::{ApiResult, find, list_all, ok, parse_body};
use super::{ApiRequest, ErrorResponse, json_response, response};
use crate::names::{STACK_LABEL, id_from_name};
use crate::objects;

const PREDEFINED: [&str; 3] = ["bridge", "host", "none"];

/// The ids of listed networks that belong to services. To remove a stack, a client lists its networks, removes the
/// services and then each network, which has gone with the services by then.
static LISTED_IDS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Networks by name; `None` for one of the engines' own.
type KnownNetworks = BTreeMap<String, Option<ClusterNetwork>>;

/// The request that creates a network. The table [`NETWORK`] has its other fields.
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

async fn known(client: &Client) -> Result<KnownNetworks, ErrorResponse> {
    let cluster: v1::Cluster = list_all(client).await?.pop().unwrap_or_default();
    Ok(networks(list_all(client).await?, cluster.networks))
}

fn networks(services: Vec<Service>, created: Vec<ClusterNetwork>) -> KnownNetworks {
    let mut known: KnownNetworks = PREDEFINED.map(|name| (name.to_owned(), None)).into();
    for spec in services.into_iter().filter_map(|service| service.spec) {
        let run = spec.run.unwrap_or_default();
        for name in run.networks {
            known.entry(name).or_default();
        }
        let uses = run.options.map(|options| options.networks).unwrap_or_default();
        for NetworkUse { name, own, .. } in uses {
            let Some(mut network) = own else { continue };
            // `docker stack deploy` finds the networks of a stack by this label.
            if let Some(stack) = spec.labels.get(STACK_LABEL) {
                network.labels.entry(STACK_LABEL.to_owned()).or_insert_with(|| stack.clone());
            }
            let driver = network.driver.clone();
            let network = ClusterNetwork { network: Some(network), driver, ..ClusterNetwork::default() };
            known.insert(name.clone(), Some(ClusterNetwork { name, ..network }));
        }
    }
    known.extend(created.into_iter().map(|network| (network.name.clone(), Some(network))));
    known
}

pub(super) async fn handle(request: &ApiRequest, rest: &[&str], client: &Client) -> ApiResult {
    let known = known(client).await?;
    let one = |reference: &str| {
        let names: Vec<(String, String)> = known.keys().map(|name| (id_from_name(name), name.clone())).collect();
        let (id, name) = find(names, reference, "network", |(id, name)| [id, name])?;
        super::routes::check_reference(request, reference, "network", [&id, &name]).map(|()| name)
    };
    let listed_ids = || LISTED_IDS.lock().unwrap_or_else(PoisonError::into_inner);
    match (&request.method, rest) {
        (&Method::GET, []) => {
            let filters =
                Filters::parse(request.query("filters"), &["id", "name", "label", "driver", "scope", "type"])?;
            let listed = known.iter().filter(|(name, network)| is_meant(name, network.as_ref(), &filters));
            listed_ids()
                .extend(listed.clone().filter(|(_, network)| network.is_some()).map(|(name, _)| id_from_name(name)));
            ok(&listed.map(|(name, network)| written(name, network.as_ref())).collect())
        }
        (&Method::GET, [reference]) => {
            let name = one(reference)?;
            ok(&written(&name, known[&name].as_ref()))
        }
        (&Method::POST, ["create"]) => {
            let network = read(&parse_body(request)?);
            let name = network.name.clone();
            if name.is_empty() {
                return Err(ErrorResponse::bad_request("a network needs a name"));
            }
            if known.contains_key(&name) {
                let text = format!("network with name {name} already exists");
                return Err(ErrorResponse(StatusCode::CONFLICT, text));
            }
            let message = v1::UpdateClusterRequest { network_add: vec![network], ..Default::default() };
            client.call(message).await?;
            Ok(json_response(StatusCode::CREATED, &json!({ "Id": id_from_name(&name), "Warning": "" })))
        }
        (&Method::DELETE, [reference]) => {
            let removed = || Ok(json_response(StatusCode::NO_CONTENT, &Value::Null));
            let name = match one(reference) {
                Ok(name) => name,
                Err(_) if listed_ids().remove(*reference) => return removed(),
                Err(missing) => return Err(missing),
            };
            if PREDEFINED.contains(&name.as_str()) {
                let text = format!("{name} is a pre-defined network and cannot be removed");
                return Err(ErrorResponse(StatusCode::FORBIDDEN, text));
            }
            let is_on_it = |service: &&Service| {
                let run = service.spec.as_ref().and_then(|spec| spec.run.as_ref());
                run.is_some_and(|run| run.networks.contains(&name))
            };
            if let Some(service) = list_all(client).await?.iter().find(is_on_it) {
                let service = service.spec.as_ref().map_or("", |spec| &spec.name);
                return Err(ErrorResponse::bad_request(format!("network {name} is in use by service {service}")));
            }
            listed_ids().remove(&id_from_name(&name));
            let message = v1::UpdateClusterRequest { network_rm: vec![name], ..Default::default() };
            client.call(message).await?;
            removed()
        }
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
}

fn driver<'a>(name: &str, known: Option<&'a ClusterNetwork>) -> &'a str {
    match (name, known) {
        ("host", _) => "host",
        ("none", _) => "null",
        (_, Some(known)) if !known.driver.is_empty() => &known.driver,
        _ => "bridge",
    }
}

fn scope(known: Option<&ClusterNetwork>) -> &'static str {
    if known.is_some() { "swarm" } else { "local" }
}

fn is_meant(name: &str, known: Option<&ClusterNetwork>, filters: &Filters) -> bool {
    let kind = if PREDEFINED.contains(&name) { "builtin" } else { "custom" };
    let settings = known.and_then(|known| known.network.as_ref());
    filters.any("id", |wanted| id_from_name(name).starts_with(wanted))
        && filters.any("name", |wanted| name.contains(wanted))
        && filters.any("driver", |wanted| wanted == driver(name, known))
        && filters.any("scope", |wanted| wanted == scope(known))
        && filters.any("type", |wanted| wanted == kind)
        && filters.labels("label", &settings.map(|settings| settings.labels.clone()).unwrap_or_default())
}

fn read(body: &Value) -> ClusterNetwork {
    let CreateRequest { name, driver, attachable, ipam } = json::read(body);
    let mut network = v1::Network::default();
    settings::read(NETWORK, body, &mut network);
    // Networks do not span machines here. On one engine, a bridge does the same as an overlay.
    if matches!(driver.as_str(), "overlay" | "bridge") {
        network.driver.clear();
    }
    let subnets = ipam.config.iter().map(|raw| {
        let mut subnet = Subnet::default();
        settings::read(SUBNET, raw, &mut subnet);
        subnet
    });
    network.subnets = subnets.collect();
    ClusterNetwork { name, network: Some(network), driver, attachable, created_at_ms: 0 }
}

fn written(name: &str, known: Option<&ClusterNetwork>) -> Value {
    let ClusterNetwork { network, attachable, created_at_ms, .. } = known.cloned().unwrap_or_default();
    let network = network.unwrap_or_default();
    // Docker's client fails for the whole list if it cannot read one subnet.
    let subnets = network.subnets.iter().filter(|subnet| spec::mistakes::of_subnet(subnet).is_empty());
    let subnets = subnets.map(|subnet| settings::object(SUBNET, subnet));
    let mut written = json!({
        "Name": name, "Id": id_from_name(name),
        "Scope": scope(known), "Driver": driver(name, known), "EnableIPv6": network.ipv6,
        "Internal": network.internal, "Attachable": attachable, "Ingress": false, "ConfigOnly": false,
        "IPAM": { "Driver": "default", "Config": subnets.collect::<Vec<_>>() },
        "Containers": {}, "Options": network.driver_options, "Labels": network.labels,
    });
    if created_at_ms > 0 {
        written["Created"] = response::time(created_at_ms);
    }
    written
}

/// Adds a service to the networks of Docker's spec, by id or by name. The managers add the settings of each network.
pub(super) async fn join(run: &mut RunSpec, spec: &objects::ServiceSpec, client: &Client) -> Result<(), ErrorResponse> {
    let sent = spec.networks();
    let before = run.options.as_mut().map(|options| std::mem::take(&mut options.networks)).unwrap_or_default();
    run.networks.clear();
    if sent.is_empty() {
        return Ok(());
    }
    let known = known(client).await?;
    let mut uses = Vec::new();
    for network in sent {
        let target = &network.target;
        let found = known.keys().find(|name| *name == target || id_from_name(name) == *target);
        let name = found.ok_or_else(|| ErrorResponse::not_found("network", target))?;
        let old = before.iter().find(|old| old.name == *name).cloned();
        let mut own = NetworkUse { name: name.clone(), ..old.unwrap_or_default() };
        settings::clear(NETWORK_USE, &mut own);
        settings::read(NETWORK_USE, &network.raw, &mut own);
        run.networks.push(name.clone());
        uses.push(own);
    }
    let is_plain = |used: &NetworkUse| *used == NetworkUse { name: used.name.clone(), ..NetworkUse::default() };
    uses.retain(|used| !is_plain(used));
    if !uses.is_empty() {
        run.options.get_or_insert_default().networks = uses;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{ContainerOptions, Network, ServiceSpec};

    use super::*;

    fn names(known: &KnownNetworks, query: &str) -> Vec<String> {
        let filters = Filters::parse(query, &["driver", "scope", "type", "label"]).ok();
        let filters = filters.expect("the query is valid");
        let listed = known.iter().filter(|(name, network)| is_meant(name, network.as_ref(), &filters));
        listed.map(|(name, _)| name.clone()).collect()
    }

    #[test]
    fn a_network_is_returned_as_it_was_sent() {
        let sent = json!({
            "Name": "web", "Driver": "overlay", "Attachable": true, "Labels": { "a": "b" }, "Internal": true,
            "Options": { "com.docker.network.driver.mtu": "1400" },
            "IPAM": { "Driver": "default", "Config": [{ "Subnet": "10.9.0.0/24" }] },
        });
        let network = read(&sent);
        assert_eq!(network.network.as_ref().map(|network| network.driver.as_str()), Some(""), "workers make a bridge");
        let returned = written("web", Some(&network));
        for (field, value) in sent.as_object().into_iter().flatten() {
            assert_eq!(returned[field], *value, "{field}");
        }
        assert_eq!(returned["Scope"], "swarm");
    }

    #[test]
    fn filters_select_networks_by_driver_scope_and_type() {
        let overlay = ClusterNetwork { name: "web".into(), driver: "overlay".into(), ..ClusterNetwork::default() };
        let known = networks(Vec::new(), vec![overlay]);
        for (query, expected) in [
            (r#"{"driver":["overlay"]}"#, vec!["web"]),
            (r#"{"scope":{"local":true}}"#, vec!["bridge", "host", "none"]),
            (r#"{"type":["custom"]}"#, vec!["web"]),
            (r#"{"type":["builtin"],"driver":["null"]}"#, vec!["none"]),
        ] {
            assert_eq!(names(&known, query), expected, "{query}");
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
        let known = networks(vec![Service { spec: Some(spec), ..Service::default() }], Vec::new());
        assert_eq!(names(&known, r#"{"label":["com.docker.stack.namespace=app"]}"#), ["app_default"]);
        assert_eq!(names(&known, r#"{"scope":["swarm"]}"#), ["app_default"]);
    }
}
