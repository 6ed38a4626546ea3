//! Answers the routes for the swarm itself: its state, init, join, leave, settings, tokens and unlock key.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use wardroom_api::{CallError, CallKind, Client, Word, v1};
use wardroom_engine::json;
use wardroom_keys::SecretBytes;

use super::request::{is_unset, unsupported};
use super::routes::{ApiResult, list, list_all, ok, parse_body};
use super::{ApiRequest, ErrorResponse, StatusCode, response};
use crate::objects::SwarmSpec;

/// Long enough to join, or to unlock a manager with a long log.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Settings of overlay networks, which this cluster does not have.
const OVERLAY_FIELDS: [&str; 3] = ["/DataPathAddr", "/DataPathPort", "/DefaultAddrPool"];

/// Begins with Docker's text, which scripts search for.
const EMBEDDED: &str = "This node is already part of a swarm. The whole swarm runs inside the `wardroom` process that \
                        started it: to leave, stop that process.";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct InitRequest {
    listen_addr: String,
    advertise_addr: String,
    availability: String,
    force_new_cluster: bool,
    auto_lock_managers: bool,
    spec: SwarmSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct JoinRequest {
    listen_addr: String,
    advertise_addr: String,
    availability: String,
    remote_addrs: Vec<String>,
    #[serde(deserialize_with = "json::secret")]
    join_token: SecretBytes,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct UnlockRequest {
    #[serde(deserialize_with = "json::secret")]
    unlock_key: SecretBytes,
}

pub(super) async fn handle(request: &ApiRequest, rest: &[&str], client: &Client) -> ApiResult {
    // Uses a separate connection, because keys and tokens pass through it.
    let client = &client.once();
    match (request.method.as_str(), rest) {
        ("GET", []) => inspect(client).await,
        ("GET", ["unlockkey"]) => unlock_key(client).await,
        ("POST", ["update"]) => update(request, client).await,
        ("POST", ["init"]) => {
            let sent = parse_body(request)?;
            refuse_fields(&sent, &OVERLAY_FIELDS)?;
            let init: InitRequest = json::read(&sent);
            let spec = &init.spec;
            let message = v1::InitRequest {
                listen: init.listen_addr,
                advertise: init.advertise_addr,
                availability: availability(&init.availability).into(),
                force_new_cluster: init.force_new_cluster,
                certificate_lifetime_ms: spec.ca_config.node_cert_expiry.as_ms(),
                heartbeat_ms: spec.dispatcher.heartbeat_period.as_ms(),
                task_history: spec.orchestration.task_history(),
                snapshot_every: spec.raft.snapshot_interval,
                name: String::new(),
                autolock: init.auto_lock_managers || spec.has_autolock(),
            };
            ok(&json!(client.call_within(TIMEOUT, message).await.map_err(unavailable)?.node_id))
        }
        ("POST", ["join"]) => {
            let sent = parse_body(request)?;
            refuse_fields(&sent, &OVERLAY_FIELDS)?;
            let join: JoinRequest = json::read_and_wipe(sent);
            let message = v1::JoinRequest {
                token: Some(v1::Confidential::new(join.join_token.expose().to_vec())),
                remotes: join.remote_addrs,
                listen: join.listen_addr,
                advertise: join.advertise_addr,
                availability: availability(&join.availability).into(),
            };
            client.call_within(TIMEOUT, message).await.map_err(unavailable)?;
            ok(&Value::Null)
        }
        ("POST", ["leave"]) => {
            let force = request.is_set("force");
            client.call_within(TIMEOUT, v1::LeaveRequest { force }).await.map_err(unavailable)?;
            ok(&Value::Null)
        }
        ("POST", ["unlock"]) => {
            let UnlockRequest { unlock_key } = json::read_and_wipe(parse_body(request)?);
            let key = Some(v1::Confidential::new(unlock_key.expose().to_vec()));
            match client.call_within(TIMEOUT, v1::UnlockRequest { key }).await {
                Err(error) if error.kind() == CallKind::Precondition => {
                    Err(ErrorResponse(StatusCode::CONFLICT, "swarm is not locked".to_owned()))
                }
                Ok(facts) if facts.locked => Err(ErrorResponse::bad_request(format!(
                    "still locked: {} of {} shares were entered",
                    facts.shares_have, facts.shares_need
                ))),
                result => result.map_err(ErrorResponse::from).and_then(|_| ok(&Value::Null)),
            }
        }
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
}

/// Docker's status for a node that is already in a swarm, or in none. Scripts that only ensure this state ignore it.
fn unavailable(error: CallError) -> ErrorResponse {
    let text = error.to_string();
    match error.kind() {
        // Only a daemon has these calls. Any other cluster is part of `wardroom` or `wardroom demo`.
        CallKind::Invalid if matches!(error, CallError::UnknownCall(_)) => {
            ErrorResponse(StatusCode::SERVICE_UNAVAILABLE, EMBEDDED.to_owned())
        }
        CallKind::Precondition => ErrorResponse(StatusCode::SERVICE_UNAVAILABLE, text),
        _ => error.into(),
    }
}

async fn cluster(client: &Client) -> Result<v1::Cluster, ErrorResponse> {
    list_all(client).await?.pop().ok_or_else(|| ErrorResponse::not_found("swarm", ""))
}

async fn inspect(client: &Client) -> ApiResult {
    let cluster = cluster(client).await?;
    let mut tokens = BTreeMap::new();
    for (name, role) in [("Worker", v1::Role::Worker), ("Manager", v1::Role::Manager)] {
        let mut token = String::new();
        if cluster.join_tokens.iter().any(|facts| facts.role() == role)
            && let Some(stored) = client.call(v1::GetJoinTokenRequest { role: role.into() }).await?.token
        {
            token = String::from_utf8_lossy(&stored.bytes).into_owned();
        }
        tokens.insert(name, token);
    }
    ok(&response::swarm(&cluster, &tokens))
}

/// Returns the unlock key and activates it. Docker's API has no separate call to confirm a key.
async fn unlock_key(client: &Client) -> ApiResult {
    let stored = client.call(v1::GetUnlockKeyRequest::default()).await?;
    let key = stored.key.map_or_else(String::new, |key| String::from_utf8_lossy(&key.bytes).into_owned());
    let keys = cluster(client).await?.keys.unwrap_or_default();
    if !key.is_empty() && keys.unlock_key_kept_at_ms == 0 {
        client.call(v1::KeepUnlockKeyRequest { epoch: stored.epoch }).await?;
    }
    ok(&json!({ "UnlockKey": key }))
}

/// Applies the differences of the spec and the switches in the query.
async fn update(request: &ApiRequest, client: &Client) -> ApiResult {
    let sent = parse_body(request)?;
    let cluster = cluster(client).await?;
    request.check_version("swarm", &(cluster.version_index..=cluster.version_index))?;
    refuse_fields(&sent, &["/Raft/KeepOldSnapshots", "/CAConfig/ExternalCAs", "/CAConfig/SigningCACert", "/Labels"])?;
    let spec: SwarmSpec = json::read(&sent);
    let other = |now: u64, sent: u64| (sent > 0 && sent != now).then_some(sent);
    let history = spec.orchestration.task_history_retention_limit;
    let history = history.and_then(|history| u32::try_from(history).ok());
    let autolock = spec.encryption_config.auto_lock_managers;
    let message = v1::UpdateClusterRequest {
        certificate_lifetime_ms: other(cluster.certificate_lifetime_ms, spec.ca_config.node_cert_expiry.as_ms()),
        heartbeat_ms: other(cluster.heartbeat_ms, spec.dispatcher.heartbeat_period.as_ms()),
        task_history: history.filter(|history| *history != cluster.task_history),
        snapshot_every: other(cluster.snapshot_every, spec.raft.snapshot_interval),
        autolock: autolock.filter(|on| *on != cluster.autolock),
        ..Default::default()
    };
    if message != v1::UpdateClusterRequest::default() {
        client.call(message).await?;
    }
    for (query, role) in [("rotateWorkerToken", v1::Role::Worker), ("rotateManagerToken", v1::Role::Manager)] {
        if request.is_set(query) {
            let message = v1::RotateJoinTokenRequest { role: role.into(), ..Default::default() };
            client.call(message).await?;
        }
    }
    if request.is_set("rotateManagerUnlockKey") {
        client.call(v1::RotateUnlockKeyRequest::default()).await?;
    }
    // Always returned as 0, so any higher value requests a new root.
    if spec.ca_config.force_rotate > 0 {
        client.call(v1::RotateRootRequest::default()).await?;
    }
    ok(&Value::Null)
}

fn refuse_fields(sent: &Value, fields: &[&str]) -> Result<(), ErrorResponse> {
    match fields.iter().find(|field| sent.pointer(field).is_some_and(|value| !is_unset(value))) {
        None => Ok(()),
        Some(field) => Err(unsupported(field.rsplit('/').next().unwrap_or_default())),
    }
}

fn availability(word: &str) -> v1::Availability {
    v1::Availability::of_word(word).unwrap_or(v1::Availability::Active)
}

/// Answers whether this machine is in a swarm, and whether it is a manager. Clients send this request first, so it
/// succeeds even without a leader.
pub(super) async fn info(client: &Client) -> ApiResult {
    let (name, swarm) = match client.call(v1::StatusRequest {}).await {
        Ok(status) => from_manager(&status.answered_by, client).await?,
        Err(error) => from_node(&error, client).await,
    };
    ok(&json!({
        "ID": swarm["NodeID"], "Name": name, "ServerVersion": env!("CARGO_PKG_VERSION"), "OSType": "linux",
        "Architecture": std::env::consts::ARCH, "OperatingSystem": "wardroom", "Containers": 0, "Images": 0,
        "NCPU": std::thread::available_parallelism().map_or(0, std::num::NonZero::get),
        "MemTotal": memory(&std::fs::read_to_string("/proc/meminfo").unwrap_or_default()),
        "Swarm": swarm,
    }))
}

/// The bytes of memory of this machine, or 0 if the kernel does not say.
fn memory(meminfo: &str) -> u64 {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"));
    total.and_then(|total| total.parse::<u64>().ok()).unwrap_or(0) * 1024
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or("", |(host, _)| host)
}

/// The hostname of a manager, and its view of the swarm, also without a leader.
async fn from_manager(id: &str, client: &Client) -> Result<(String, Value), ErrorResponse> {
    let nodes = list::<v1::Node>(client, v1::ListRequest { stale: true, ..Default::default() }).await?;
    let managers = nodes.iter().filter(|node| node.role() == v1::Role::Manager);
    let own = nodes.iter().find(|node| node.id == id).cloned().unwrap_or_default();
    let remote = managers.clone().map(|node| json!({ "NodeID": node.id, "Addr": node.address }));
    let swarm = json!({
        "NodeID": own.id, "NodeAddr": host(&own.address), "LocalNodeState": "active", "ControlAvailable": true,
        "Error": "", "RemoteManagers": remote.collect::<Vec<_>>(), "Nodes": nodes.len(), "Managers": managers.count(),
    });
    Ok((own.hostname, swarm))
}

/// The state of this machine while no manager responds on it.
async fn from_node(error: &CallError, client: &Client) -> (String, Value) {
    // Without a daemon, only the error is known.
    let only_error = |_| v1::InfoResponse { error: error.to_string(), ..Default::default() };
    let own = client.call(v1::InfoRequest {}).await.unwrap_or_else(only_error);
    let state = match own.state() {
        v1::LocalState::Unspecified if error.kind() == CallKind::Locked => v1::LocalState::Locked,
        v1::LocalState::Unspecified => v1::LocalState::Error,
        known => known,
    };
    let remote = own.managers.iter().map(|address| json!({ "Addr": address }));
    let swarm = json!({
        "NodeID": own.node_id, "NodeAddr": host(&own.address), "LocalNodeState": state.word(),
        "ControlAvailable": false, "Error": own.error, "RemoteManagers": remote.collect::<Vec<_>>(),
    });
    (own.hostname, swarm)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_embedded_cluster_counts_as_a_swarm() {
        let unknown = CallError::UnknownCall("wardroom.v1.Daemon/Init".to_owned());
        let ErrorResponse(status, text) = unavailable(unknown);
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(text.starts_with("This node is already part of a swarm."), "{text}");
        assert_eq!(unavailable(CallError::Invalid("no such address".to_owned())).0, StatusCode::BAD_REQUEST);
    }

    #[test]
    fn the_memory_is_in_bytes() {
        assert_eq!(memory("MemTotal:        8056012 kB\nMemFree:          123 kB\n"), 8_056_012 * 1024);
        assert_eq!(memory(""), 0);
    }
}
