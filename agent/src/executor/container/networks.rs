//! Creates a service's own networks on this engine, and removes them after their last container. On all networks except
//! the engine's default ones, a container can be reached by its service's name.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tokio::sync::Mutex;
use wardroom_api::v1::{Network, NetworkUse};
use wardroom_engine::objects::Summary;
use wardroom_engine::settings::{self, NETWORK, SUBNET, without_empty};
use wardroom_engine::{Engine as Docker, EngineError, escaped, filters};

use super::error::SetUpError;
use super::labels::Labels;
use super::routes;
use crate::executor::Job;

/// The label of networks that workers have created.
const NETWORK_LABEL: &str = "wardroom.network";

/// How many containers of this process's workers use each of these networks, or are about to. The lock prevents that a
/// network is removed while another container is about to use it.
static USED: Mutex<BTreeMap<String, usize>> = Mutex::const_new(BTreeMap::new());

/// Creates missing networks. Release the returned names with [`release_networks`].
pub(super) async fn create_networks(docker: &Docker, job: &Job, labels: &Labels) -> Result<Vec<String>, SetUpError> {
    let own = own(job);
    let mut used = USED.lock().await;
    for (name, network) in &own {
        // A network that exists has a route of its own.
        if let Err(overlap) = routes::check(network)
            && ids(docker, name).await?.is_empty()
        {
            return Err(SetUpError::Subnet(overlap));
        }
    }
    for (name, network) in &own {
        ensure(docker, name, &request(name, network, labels.owner(job))).await?;
    }
    Ok(count_use(job, &mut used))
}

/// Does the same for a container that is in its networks already.
pub(super) async fn adopt_networks(job: &Job) -> Vec<String> {
    count_use(job, &mut *USED.lock().await)
}

fn count_use(job: &Job, used: &mut BTreeMap<String, usize>) -> Vec<String> {
    let names: Vec<String> = own(job).iter().map(|(name, _)| (*name).to_owned()).collect();
    for name in &names {
        *used.entry(name.clone()).or_default() += 1;
    }
    names
}

/// Removes networks without containers. The engine refuses to remove a network that another worker's container uses.
pub(super) async fn release_networks(docker: &Docker, names: Vec<String>) {
    let mut used = USED.lock().await;
    for name in names {
        match used.get_mut(&name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                used.remove(&name);
                let _ = remove(docker, &name).await;
            }
        }
    }
}

/// Removes the networks for whose labels `is_left_behind` holds. An unused network of a worker that still runs must
/// stay, because that worker may be about to start a container in it.
pub(super) async fn sweep(
    docker: &Docker,
    is_left_behind: impl Fn(&BTreeMap<String, String>) -> bool,
) -> Result<(), EngineError> {
    for network in list(docker, "label", NETWORK_LABEL).await? {
        if is_left_behind(&network.labels) {
            // The engine refuses to remove a network that is in use.
            let _ = remove(docker, &network.id).await;
        }
    }
    Ok(())
}

async fn list(docker: &Docker, filter: &str, value: &str) -> Result<Vec<Summary>, EngineError> {
    docker.read(&format!("/networks?{}", filters(&[(filter, &[value])]))).await
}

async fn remove(docker: &Docker, network: &str) -> Result<(), EngineError> {
    docker.delete(&format!("/networks/{}", escaped(network))).await
}

fn own(job: &Job) -> Vec<(&str, &Network)> {
    let uses = job.run.options.iter().flat_map(|options| &options.networks);
    uses.filter_map(|used| Some((used.name.as_str(), used.own.as_ref()?))).collect()
}

/// Creates a network and removes duplicates. If two processes create a network at the same time, the engine accepts
/// both, and then refuses the ambiguous name. Unused duplicates are removed, and the first id stays.
async fn ensure(docker: &Docker, name: &str, request: &Value) -> Result<(), EngineError> {
    if ids(docker, name).await?.is_empty() {
        create(docker, request).await?;
    }
    let existing = ids(docker, name).await?;
    let Some((first, others)) = existing.split_first() else { return Ok(()) };
    let mut kept = 0;
    for id in others.iter().chain([first]) {
        // Keep the first network unless another one is in use. The engine refuses to remove a network with containers.
        if kept > 0 || id != first {
            kept += usize::from(remove(docker, id).await.is_err());
        }
    }
    Ok(())
}

/// The ids of the networks with this name, sorted.
async fn ids(docker: &Docker, name: &str) -> Result<Vec<String>, EngineError> {
    let networks = list(docker, "name", name).await?;
    // The engine's filter also matches parts of names.
    let networks = networks.into_iter().filter(|network| network.name == name);
    let mut ids: Vec<String> = networks.map(|network| network.id).collect();
    ids.sort();
    Ok(ids)
}

fn request(name: &str, network: &Network, owner: [(&str, String); 3]) -> Value {
    let mut request = settings::object(NETWORK, network);
    request["Name"] = name.into();
    request["Labels"][NETWORK_LABEL] = name.into();
    for (label, value) in owner {
        request["Labels"][label] = value.into();
    }
    if !network.subnets.is_empty() {
        request["IPAM"]["Config"] = network.subnets.iter().map(|subnet| settings::object(SUBNET, subnet)).collect();
    }
    request
}

async fn create(docker: &Docker, request: &Value) -> Result<(), EngineError> {
    match docker.post("/networks/create", request).await {
        // Another process has created the network meanwhile.
        Err(error) if error.is_conflict() => Ok(()),
        created => created.map(drop),
    }
}

/// The names by which other containers on the network reach the task: its service's name and aliases, and each with the
/// prefix `tasks.`.
pub(super) fn endpoint(job: &Job, network: &str) -> Value {
    let mut networks = job.run.options.iter().flat_map(|options| &options.networks);
    let settings = networks.find(|used| used.name == network).cloned().unwrap_or_default();
    let NetworkUse { aliases, ipv4_address, ipv6_address, driver_options, .. } = &settings;
    let names = [&job.service.name].into_iter().chain(aliases);
    let names = names.filter(|name| !name.is_empty() && is_named(network));
    let aliases: Vec<String> = names.flat_map(|name| [name.clone(), format!("tasks.{name}")]).collect();
    without_empty(json!({
        "Aliases": aliases,
        "IPAMConfig": without_empty(json!({ "IPv4Address": ipv4_address, "IPv6Address": ipv6_address })),
        "DriverOpts": driver_options,
    }))
}

/// Whether containers have names on this network. They have none on the engine's default networks.
fn is_named(network: &str) -> bool {
    !matches!(network, "host" | "none" | "bridge" | "default") && !network.starts_with("container:")
}
