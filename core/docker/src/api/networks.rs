//! Answers the routes for networks: those that clients have created, which the cluster stores, and those that services
//! bring along. Workers create a network for the first task that needs it and remove it after the last one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use wardroom_api::Client;
use wardroom_api::v1::{self, ClusterNetwork, NetworkUse, RunSpec, Service, Subnet};

use super::request::Filters;
use super::routes::{Answer, all, body, find, ok};
use super::{ApiRequest, ErrorResponse, of, response};
use crate::from_docker::{items, labels, text};
use crate::plan::STACK;
use crate::settings::{self, NETWORK, NETWORK_USE, SUBNET};
use crate::versions::id_of;

const OF_EVERY_ENGINE: [&str; 3] = ["bridge", "host", "none"];

/// The ids of listed networks that belong to services. To remove a stack, a client lists its networks, removes the
/// services and then each network, which has gone with the services by then.
static OF_SERVICES: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Networks by name; `None` for one of the engines' own.
type Known = BTreeMap<String, Option<ClusterNetwork>>;

async fn known(client: &Client) -> Result<Known, ErrorResponse> {
    let cluster: v1::Cluster = all(client).await?.pop().unwrap_or_default();
    Ok(networks(all(client).await?, cluster.networks))
}

fn networks(services: Vec<Service>, created: Vec<ClusterNetwork>) -> Known {
    let mut known: Known = OF_EVERY_ENGINE.map(|name| (name.to_owned(), None)).into();
    for spec in services.into_iter().filter_map(|service| service.spec) {
        let run = spec.run.unwrap_or_default();
        for name in run.networks {
            known.entry(name).or_default();
        }
        let uses = run.options.map(|options| options.networks).unwrap_or_default();
        for NetworkUse { name, own, .. } in uses {
            let Some(mut network) = own else { continue };
            // `docker stack deploy` finds the networks of a stack by this label.
            if let Some(stack) = spec.labels.get(STACK) {
                network.labels.entry(STACK.to_owned()).or_insert_with(|| stack.clone());
            }
            let driver = network.driver.clone();
            let network = ClusterNetwork { network: Some(network), driver, ..ClusterNetwork::default() };
            known.insert(name.clone(), Some(ClusterNetwork { name, ..network }));
        }
    }
    known.extend(created.into_iter().map(|network| (network.name.clone(), Some(network))));
    known
}

pub(super) async fn answer(asked: &ApiRequest, rest: &[&str], client: &Client) -> Answer {
    let known = known(client).await?;
    let one = |reference: &str| {
        let names: Vec<(String, String)> = known.keys().map(|name| (id_of(name), name.clone())).collect();
        let (id, name) = find(names, reference, "network", |(id, name)| [id, name])?;
        super::routes::check_reference(asked, reference, "network", [&id, &name]).map(|()| name)
    };
    let of_services = || OF_SERVICES.lock().unwrap_or_else(PoisonError::into_inner);
    match (&asked.method, rest) {
        (&Method::GET, []) => {
            let filters = Filters::parse(asked.query("filters"), &["id", "name", "label", "driver", "scope", "type"])?;
            let listed = known.iter().map(|(name, network)| written(name, network.as_ref()));
            let listed: Vec<Value> = listed.filter(|network| is_meant(network, &filters)).collect();
            of_services()
                .extend(listed.iter().filter(|network| network["Scope"] == "swarm").map(|one| text(&one["Id"])));
            ok(&listed.into())
        }
        (&Method::GET, [reference]) => {
            let name = one(reference)?;
            ok(&written(&name, known[&name].as_ref()))
        }
        (&Method::POST, ["create"]) => {
            let network = read(&body(asked)?);
            let name = network.name.clone();
            if name.is_empty() {
                return Err(ErrorResponse::bad("a network needs a name"));
            }
            if known.contains_key(&name) {
                let text = format!("network with name {name} already exists");
                return Err(ErrorResponse(StatusCode::CONFLICT, text));
            }
            let message = v1::UpdateClusterRequest { network_add: vec![network], ..Default::default() };
            client.call(message).await?;
            Ok(of(StatusCode::CREATED, &json!({ "Id": id_of(&name), "Warning": "" })))
        }
        (&Method::DELETE, [reference]) => {
            let removed = || Ok(of(StatusCode::NO_CONTENT, &Value::Null));
            let name = match one(reference) {
                Ok(name) => name,
                Err(_) if of_services().remove(*reference) => return removed(),
                Err(missing) => return Err(missing),
            };
            if OF_EVERY_ENGINE.contains(&name.as_str()) {
                let text = format!("{name} is a pre-defined network and cannot be removed");
                return Err(ErrorResponse(StatusCode::FORBIDDEN, text));
            }
            let is_on_it = |service: &&Service| {
                let run = service.spec.as_ref().and_then(|spec| spec.run.as_ref());
                run.is_some_and(|run| run.networks.contains(&name))
            };
            if let Some(service) = all(client).await?.iter().find(is_on_it) {
                let service = service.spec.as_ref().map_or("", |spec| &spec.name);
                return Err(ErrorResponse::bad(format!("network {name} is in use by service {service}")));
            }
            of_services().remove(&id_of(&name));
            let message = v1::UpdateClusterRequest { network_rm: vec![name], ..Default::default() };
            client.call(message).await?;
            removed()
        }
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
}

fn is_meant(network: &Value, filters: &Filters) -> bool {
    let (id, name) = (text(&network["Id"]), text(&network["Name"]));
    let kind = if OF_EVERY_ENGINE.contains(&name.as_str()) { "builtin" } else { "custom" };
    filters.any("id", |wanted| id.starts_with(wanted))
        && filters.any("name", |wanted| name.contains(wanted))
        && filters.any("driver", |wanted| network["Driver"] == wanted)
        && filters.any("scope", |wanted| network["Scope"] == wanted)
        && filters.any("type", |wanted| wanted == kind)
        && filters.labels("label", &labels(&network["Labels"]))
}

fn read(body: &Value) -> ClusterNetwork {
    let driver = text(&body["Driver"]);
    let mut network = v1::Network::default();
    settings::read(NETWORK, body, &mut network);
    // Networks do not span machines here. On one engine, a bridge does the same as an overlay.
    if matches!(driver.as_str(), "overlay" | "bridge") {
        network.driver.clear();
    }
    let subnets = items(&body["IPAM"]["Config"]).map(|raw| {
        let mut subnet = Subnet::default();
        settings::read(SUBNET, raw, &mut subnet);
        subnet
    });
    network.subnets = subnets.collect();
    ClusterNetwork {
        name: text(&body["Name"]),
        network: Some(network),
        driver,
        attachable: body["Attachable"] == true,
        created_at_ms: 0,
    }
}

fn written(name: &str, known: Option<&ClusterNetwork>) -> Value {
    let ClusterNetwork { network, driver, attachable, created_at_ms, .. } = known.cloned().unwrap_or_default();
    let network = network.unwrap_or_default();
    let subnets = network.subnets.iter().map(|subnet| settings::object(SUBNET, subnet));
    let driver = match name {
        "host" => "host",
        "none" => "null",
        _ if driver.is_empty() => "bridge",
        _ => &driver,
    };
    let mut written = json!({
        "Name": name, "Id": id_of(name),
        "Scope": if known.is_some() { "swarm" } else { "local" }, "Driver": driver, "EnableIPv6": network.ipv6,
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
pub(super) async fn join(run: &mut RunSpec, spec: &Value, client: &Client) -> Result<(), ErrorResponse> {
    let lists = [&spec["TaskTemplate"]["Networks"], &spec["Networks"]];
    let told: Vec<&Value> = lists.into_iter().find_map(Value::as_array).into_iter().flatten().collect();
    let before = run.options.as_mut().map(|options| std::mem::take(&mut options.networks)).unwrap_or_default();
    run.networks.clear();
    if told.is_empty() {
        return Ok(());
    }
    let known = known(client).await?;
    let mut uses = Vec::new();
    for network in told {
        let target = text(&network["Target"]);
        let found = known.keys().find(|name| **name == target || id_of(name) == target);
        let name = found.ok_or_else(|| ErrorResponse::missing("network", &target))?;
        let old = before.iter().find(|old| old.name == *name).cloned();
        let mut own = NetworkUse { name: name.clone(), ..old.unwrap_or_default() };
        settings::clear(NETWORK_USE, &mut own);
        settings::read(NETWORK_USE, network, &mut own);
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

    fn names(known: &Known, query: &str) -> Vec<String> {
        let filters = Filters::parse(query, &["driver", "scope", "type", "label"]).ok();
        let listed = known.iter().map(|(name, network)| written(name, network.as_ref()));
        let listed = listed.filter(|network| filters.as_ref().is_some_and(|filters| is_meant(network, filters)));
        listed.map(|network| text(&network["Name"])).collect()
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
        let spec =
            ServiceSpec { run: Some(run), labels: [(STACK.into(), "app".into())].into(), ..ServiceSpec::default() };
        let known = networks(vec![Service { spec: Some(spec), ..Service::default() }], Vec::new());
        assert_eq!(names(&known, r#"{"label":["com.docker.stack.namespace=app"]}"#), ["app_default"]);
        assert_eq!(names(&known, r#"{"scope":["swarm"]}"#), ["app_default"]);
    }
}
