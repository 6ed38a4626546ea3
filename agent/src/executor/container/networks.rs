//! Creates the Docker networks that a service defines, and removes each one when its last container is gone.
//!
//! On all networks except Docker's default ones, a container can be reached by its service's name.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tokio::sync::Mutex;
use wardroom_api::v1::{Network, NetworkUse};
use wardroom_engine::objects::Summary;
use wardroom_engine::settings::{self, NETWORK, SUBNET, without_empty};
use wardroom_engine::{Engine as Docker, EngineError, filters_query, percent_encode};

use super::error::SetUpError;
use super::labels::{Labels, OwnerLabels};
use super::routes;
use crate::executor::Job;

/// The label of networks that workers have created.
const NETWORK_LABEL: &str = "wardroom.network";

/// For each network name, how many containers started by this process use the network or are about to.
///
/// Networks are created and removed under this lock, so that one task cannot remove a network that another task is
/// about to join.
static USE_COUNTS: Mutex<BTreeMap<String, usize>> = Mutex::const_new(BTreeMap::new());

/// Creates the networks that the service defines, unless they exist, and counts the job's container as a user of each.
///
/// Returns the names of all these networks. The caller must pass them to [`release_networks`] later.
pub(super) async fn create_networks(docker: &Docker, job: &Job, labels: &Labels) -> Result<Vec<String>, SetUpError> {
    let networks = own_networks(job);
    let mut use_counts = USE_COUNTS.lock().await;
    for (name, network) in &networks {
        // An overlap only matters for a new network. If the network exists already, it overlaps with its own route.
        if let Err(overlap) = routes::check(network)
            && find_ids(docker, name).await?.is_empty()
        {
            return Err(SetUpError::Subnet(overlap));
        }
    }
    for (name, network) in &networks {
        ensure_exists_once(docker, name, &create_request(name, network, labels.owner(job))).await?;
    }
    Ok(count_use(job, &mut use_counts))
}

/// Counts an adopted container as a user of its networks. Returns their names for [`release_networks`].
pub(super) async fn adopt_networks(job: &Job) -> Vec<String> {
    count_use(job, &mut *USE_COUNTS.lock().await)
}

/// Adds one to the use count of each of the service's own networks, and returns their names.
fn count_use(job: &Job, use_counts: &mut BTreeMap<String, usize>) -> Vec<String> {
    let names: Vec<String> = own_networks(job).iter().map(|(name, _)| (*name).to_owned()).collect();
    for name in &names {
        *use_counts.entry(name.clone()).or_default() += 1;
    }
    names
}

/// Subtracts one from the use count of each network, and removes those that are no longer used. The engine refuses to
/// remove a network that another worker's container uses.
pub(super) async fn release_networks(docker: &Docker, names: Vec<String>) {
    let mut use_counts = USE_COUNTS.lock().await;
    for name in names {
        match use_counts.get_mut(&name) {
            Some(count) if *count > 1 => *count -= 1,
            // This was the last user.
            _ => {
                use_counts.remove(&name);
                let _ = remove(docker, &name).await;
            }
        }
    }
}

/// Removes the networks that workers have created, if `is_left_behind` returns `true` for their labels.
pub(super) async fn remove_left_behind(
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
    docker.read(&format!("/networks?{}", filters_query(&[(filter, &[value])]))).await
}

async fn remove(docker: &Docker, network: &str) -> Result<(), EngineError> {
    docker.delete(&format!("/networks/{}", percent_encode(network))).await
}

/// The settings for each network that the job's container joins.
fn network_uses(job: &Job) -> &[NetworkUse] {
    match &job.run.options {
        Some(options) => &options.networks,
        None => &[],
    }
}

/// The networks that the service defines itself, with their names. All others must exist on the engine already.
fn own_networks(job: &Job) -> Vec<(&str, &Network)> {
    network_uses(job).iter().filter_map(|network| Some((network.name.as_str(), network.own.as_ref()?))).collect()
}

/// Makes sure that exactly one network is called `name`, by creating it or by removing duplicates.
///
/// If two processes create the same network at once, Docker creates both. It then rejects the name as ambiguous.
async fn ensure_exists_once(docker: &Docker, name: &str, request: &Value) -> Result<(), EngineError> {
    if find_ids(docker, name).await?.is_empty() {
        create(docker, request).await?;
    }

    // Keep the network with the lowest id, so that all processes make the same choice. But if another duplicate already
    // has containers and cannot be removed, remove the one with the lowest id instead.
    let ids = find_ids(docker, name).await?;
    let Some((first_id, duplicate_ids)) = ids.split_first() else { return Ok(()) };
    let mut is_duplicate_in_use = false;
    for id in duplicate_ids {
        if remove(docker, id).await.is_err() {
            is_duplicate_in_use = true;
        }
    }
    if is_duplicate_in_use {
        let _ = remove(docker, first_id).await;
    }
    Ok(())
}

/// The ids of the networks with this name, sorted.
async fn find_ids(docker: &Docker, name: &str) -> Result<Vec<String>, EngineError> {
    let networks = list(docker, "name", name).await?;
    // The engine's filter also matches parts of names.
    let networks = networks.into_iter().filter(|network| network.name == name);
    let mut ids: Vec<String> = networks.map(|network| network.id).collect();
    ids.sort();
    Ok(ids)
}

fn create_request(name: &str, network: &Network, owner: OwnerLabels) -> Value {
    let mut request = settings::to_json_object(NETWORK, network);
    request["Name"] = name.into();
    request["Labels"][NETWORK_LABEL] = name.into();
    for (label, value) in owner {
        request["Labels"][label] = value.into();
    }
    if !network.subnets.is_empty() {
        request["IPAM"]["Config"] =
            network.subnets.iter().map(|subnet| settings::to_json_object(SUBNET, subnet)).collect();
    }
    request
}

async fn create(docker: &Docker, request: &Value) -> Result<(), EngineError> {
    match docker.post("/networks/create", request).await {
        // Another process has created the network meanwhile.
        Err(error) if error.is_conflict() => Ok(()),
        result => result.map(drop),
    }
}

/// The engine's settings for the container's connection to `network`. Other containers can reach it by its service's
/// name and aliases, and by each of those with the prefix `tasks.`.
pub(super) fn endpoint(job: &Job, network: &str) -> Value {
    let settings = network_uses(job).iter().find(|settings| settings.name == network).cloned().unwrap_or_default();
    let NetworkUse { aliases, ipv4_address, ipv6_address, driver_options, .. } = &settings;

    let mut names = Vec::new();
    if supports_names(network) {
        for name in std::iter::once(&job.service.name).chain(aliases).filter(|name| !name.is_empty()) {
            names.push(name.clone());
            names.push(format!("tasks.{name}"));
        }
    }
    without_empty(json!({
        "Aliases": names,
        "IPAMConfig": without_empty(json!({ "IPv4Address": ipv4_address, "IPv6Address": ipv6_address })),
        "DriverOpts": driver_options,
    }))
}

/// Whether containers can have names on this network. They cannot on the engine's default networks.
fn supports_names(network: &str) -> bool {
    !matches!(network, "host" | "none" | "bridge" | "default") && !network.starts_with("container:")
}
