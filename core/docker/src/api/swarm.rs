//! Handles the routes for the Swarm itself: its state, init, join, leave, settings, join tokens and unlock key.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use wardroom_api::{CallError, CallKind, Client, Labeled, v1};
use wardroom_engine::json;
use wardroom_keys::SecretBytes;

use super::request::{is_unset, unsupported};
use super::response::{self, host_of};
use super::routes::{ApiResult, list, list_all, ok, parse_body};
use super::{ApiRequest, ErrorResponse, StatusCode};
use crate::objects::SwarmSpec;

/// The timeout for slow calls to the cluster. It is long enough to join a cluster, or to unlock a manager that has a
/// long Raft log to replay.
const SLOW_CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Settings of overlay networks, which this cluster does not have.
const OVERLAY_NETWORK_FIELDS: [&str; 3] = ["/DataPathAddr", "/DataPathPort", "/DefaultAddrPool"];

/// The error for init, join and leave if the whole cluster runs inside one `wardroom` process, as the demo does. The
/// message starts with Docker's own wording, because scripts search for that.
const SINGLE_PROCESS_CLUSTER_MESSAGE: &str = "\
    This node is already part of a swarm. The whole swarm runs inside the `wardroom` process that \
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

pub(super) async fn handle(request: &ApiRequest, subpath: &[&str], client: &Client) -> ApiResult {
    // These calls carry unlock keys and join tokens, so they go to the cluster over a connection of their own. It is
    // closed afterwards, so the secrets do not linger in the buffers of the shared connection.
    let client = &client.with_own_connection();
    match (request.method.as_str(), subpath) {
        ("GET", []) => inspect(client).await,
        ("GET", ["unlockkey"]) => unlock_key(client).await,
        ("POST", ["update"]) => update(request, client).await,
        ("POST", ["init"]) => init(request, client).await,
        ("POST", ["join"]) => join(request, client).await,
        ("POST", ["leave"]) => leave(request, client).await,
        ("POST", ["unlock"]) => unlock(request, client).await,
        _ => Err(ErrorResponse::unknown_route()),
    }
}

/// Creates a cluster on this node, and responds with the node's id.
async fn init(request: &ApiRequest, client: &Client) -> ApiResult {
    let sent = parse_body(request)?;
    refuse_fields(&sent, &OVERLAY_NETWORK_FIELDS)?;
    let init: InitRequest = json::read(&sent);
    let spec = &init.spec;
    let message = v1::InitRequest {
        listen: init.listen_addr,
        advertise: init.advertise_addr,
        availability: parse_availability(&init.availability).into(),
        force_new_cluster: init.force_new_cluster,
        certificate_lifetime_ms: spec.ca_config.node_cert_expiry.as_ms(),
        heartbeat_ms: spec.dispatcher.heartbeat_period.as_ms(),
        task_history: spec.orchestration.task_history(),
        snapshot_every: spec.raft.snapshot_interval,
        name: String::new(),
        autolock: init.auto_lock_managers || spec.has_autolock(),
    };
    let response = client.call_within(SLOW_CALL_TIMEOUT, message).await.map_err(membership_error)?;
    ok(&json!(response.node_id))
}

async fn join(request: &ApiRequest, client: &Client) -> ApiResult {
    let sent = parse_body(request)?;
    refuse_fields(&sent, &OVERLAY_NETWORK_FIELDS)?;
    let join: JoinRequest = json::read_and_wipe(sent);
    let message = v1::JoinRequest {
        token: Some(v1::Confidential::new(join.join_token.expose().to_vec())),
        remotes: join.remote_addrs,
        listen: join.listen_addr,
        advertise: join.advertise_addr,
        availability: parse_availability(&join.availability).into(),
    };
    client.call_within(SLOW_CALL_TIMEOUT, message).await.map_err(membership_error)?;
    ok(&Value::Null)
}

async fn leave(request: &ApiRequest, client: &Client) -> ApiResult {
    let force = request.is_set("force");
    client.call_within(SLOW_CALL_TIMEOUT, v1::LeaveRequest { force }).await.map_err(membership_error)?;
    ok(&Value::Null)
}

/// Passes the unlock key to the locked manager. If the key was split into shares, the request carries one share, and
/// gets an error response until enough shares have been entered.
async fn unlock(request: &ApiRequest, client: &Client) -> ApiResult {
    let UnlockRequest { unlock_key } = json::read_and_wipe(parse_body(request)?);
    let key = Some(v1::Confidential::new(unlock_key.expose().to_vec()));
    match client.call_within(SLOW_CALL_TIMEOUT, v1::UnlockRequest { key }).await {
        Ok(lock_state) if lock_state.locked => Err(ErrorResponse::bad_request(format!(
            "still locked: {} of {} shares were entered",
            lock_state.shares_have, lock_state.shares_need
        ))),
        Ok(_) => ok(&Value::Null),
        Err(error) if error.kind() == CallKind::Precondition => {
            Err(ErrorResponse::new(StatusCode::CONFLICT, "swarm is not locked"))
        }
        Err(error) => Err(error.into()),
    }
}

/// Converts the error of an init, join or leave into the response that Docker would give.
///
/// Docker responds with 503 if the node is already in a swarm (init, join) or is not in one (leave). Scripts rely on
/// that status to tell "nothing to do" from a real failure.
fn membership_error(error: CallError) -> ErrorResponse {
    match error.kind() {
        // Only wardroom's daemon implements init, join and leave. If the call is unknown, the cluster must be one that
        // runs inside a single `wardroom` process, such as the demo.
        CallKind::Invalid if matches!(error, CallError::UnknownCall(_)) => {
            ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, SINGLE_PROCESS_CLUSTER_MESSAGE)
        }
        CallKind::Precondition => ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        _ => error.into(),
    }
}

async fn get_cluster(client: &Client) -> Result<v1::Cluster, ErrorResponse> {
    list_all(client).await?.pop().ok_or_else(|| ErrorResponse::not_found("swarm", ""))
}

/// Responds with the cluster's settings and its join tokens. A role without a token gets an empty string.
async fn inspect(client: &Client) -> ApiResult {
    let cluster = get_cluster(client).await?;
    let mut tokens = BTreeMap::new();
    for (name, role) in [("Worker", v1::Role::Worker), ("Manager", v1::Role::Manager)] {
        let mut token_text = String::new();
        if cluster.join_tokens.iter().any(|info| info.role() == role)
            && let Some(token) = client.call(v1::GetJoinTokenRequest { role: role.into() }).await?.token
        {
            token_text = String::from_utf8_lossy(&token.bytes).into_owned();
        }
        tokens.insert(name, token_text);
    }
    ok(&response::swarm(&cluster, &tokens))
}

/// Responds with the unlock key. If the key is new, this also confirms to the cluster that the operator has saved it.
///
/// A new key takes effect only after that confirmation, and Docker's API has no separate request for it.
async fn unlock_key(client: &Client) -> ApiResult {
    let response = client.call(v1::GetUnlockKeyRequest::default()).await?;
    let key = response.key.map_or_default(|key| String::from_utf8_lossy(&key.bytes).into_owned());
    let key_info = get_cluster(client).await?.keys.unwrap_or_default();
    let is_unconfirmed = key_info.unlock_key_kept_at_ms == 0;
    if !key.is_empty() && is_unconfirmed {
        client.call(v1::KeepUnlockKeyRequest { epoch: response.epoch }).await?;
    }
    ok(&json!({ "UnlockKey": key }))
}

/// Handles `POST /swarm/update`. Applies the changed settings, and then rotates the join tokens, the unlock key and the
/// root certificate, each only if the client has asked for it.
async fn update(request: &ApiRequest, client: &Client) -> ApiResult {
    let sent = parse_body(request)?;
    let cluster = get_cluster(client).await?;
    request.check_version("swarm", &(cluster.version_index..=cluster.version_index))?;
    refuse_fields(&sent, &["/Raft/KeepOldSnapshots", "/CAConfig/ExternalCAs", "/CAConfig/SigningCACert", "/Labels"])?;

    let spec: SwarmSpec = json::read(&sent);
    let message = changed_settings(&cluster, &spec);
    if message != v1::UpdateClusterRequest::default() {
        client.call(message).await?;
    }

    for (flag, role) in [("rotateWorkerToken", v1::Role::Worker), ("rotateManagerToken", v1::Role::Manager)] {
        if request.is_set(flag) {
            let message = v1::RotateJoinTokenRequest { role: role.into(), ..Default::default() };
            client.call(message).await?;
        }
    }
    if request.is_set("rotateManagerUnlockKey") {
        client.call(v1::RotateUnlockKeyRequest::default()).await?;
    }
    // A client asks for a new root certificate by increasing `ForceRotate`. wardroom always reports that counter as 0,
    // so any higher value is such a request.
    if spec.ca_config.force_rotate > 0 {
        client.call(v1::RotateRootRequest::default()).await?;
    }
    ok(&Value::Null)
}

/// Returns a request with only those settings in which the client's spec differs from the cluster.
fn changed_settings(cluster: &v1::Cluster, spec: &SwarmSpec) -> v1::UpdateClusterRequest {
    let mut request = v1::UpdateClusterRequest {
        certificate_lifetime_ms: if_changed(cluster.certificate_lifetime_ms, spec.ca_config.node_cert_expiry.as_ms()),
        heartbeat_ms: if_changed(cluster.heartbeat_ms, spec.dispatcher.heartbeat_period.as_ms()),
        snapshot_every: if_changed(cluster.snapshot_every, spec.raft.snapshot_interval),
        ..Default::default()
    };
    if let Some(limit) = spec.orchestration.task_history_retention_limit
        && let Ok(limit) = u32::try_from(limit)
        && limit != cluster.task_history
    {
        request.task_history = Some(limit);
    }
    if let Some(autolock) = spec.encryption_config.auto_lock_managers
        && autolock != cluster.autolock
    {
        request.autolock = Some(autolock);
    }
    request
}

/// Returns `sent` if the client wants to change a setting to it. Returns `None` if it equals the current value, or if
/// it is 0, which means that the client has not set it.
fn if_changed(current: u64, sent: u64) -> Option<u64> {
    (sent != 0 && sent != current).then_some(sent)
}

/// Fails if the client has set the field at one of these JSON paths, which this cluster does not support.
fn refuse_fields(sent: &Value, paths: &[&str]) -> Result<(), ErrorResponse> {
    for path in paths {
        if sent.pointer(path).is_some_and(|value| !is_unset(value)) {
            let field_name = path.rsplit('/').next().unwrap_or_default();
            return Err(unsupported(field_name));
        }
    }
    Ok(())
}

fn parse_availability(text: &str) -> v1::Availability {
    v1::Availability::from_label(text).unwrap_or(v1::Availability::Active)
}

/// Handles `GET /info`, which says whether this machine is in a swarm and whether it is a manager. Clients send this
/// request first, so it must succeed even if the cluster has no leader.
pub(super) async fn info(client: &Client) -> ApiResult {
    let (hostname, swarm) = match client.call(v1::StatusRequest {}).await {
        Ok(status) => manager_info(&status.answered_by, client).await?,
        Err(error) => non_manager_info(&error, client).await,
    };
    let cpu_count = std::thread::available_parallelism().map_or_default(std::num::NonZero::get);
    let meminfo = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    ok(&json!({
        "ID": swarm["NodeID"], "Name": hostname, "ServerVersion": env!("CARGO_PKG_VERSION"), "OSType": "linux",
        "Architecture": std::env::consts::ARCH, "OperatingSystem": "wardroom", "Containers": 0, "Images": 0,
        "NCPU": cpu_count, "MemTotal": total_memory_bytes(&meminfo), "Swarm": swarm,
    }))
}

/// Reads the size of the machine's memory from the text of `/proc/meminfo`. Returns 0 if it is not listed.
fn total_memory_bytes(meminfo: &str) -> u64 {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"));
    let kibibytes: u64 = total.unwrap_or_default().parse().unwrap_or(0);
    kibibytes * 1024
}

/// Returns the hostname and the `Swarm` field of `GET /info` for the manager `node_id`. Works without a leader.
async fn manager_info(node_id: &str, client: &Client) -> Result<(String, Value), ErrorResponse> {
    // `stale` lets the manager answer from its own copy of the state, without asking the leader.
    let nodes = list::<v1::Node>(client, v1::ListRequest { stale: true, ..Default::default() }).await?;
    let this_node = nodes.iter().find(|node| node.id == node_id).cloned().unwrap_or_default();
    let managers: Vec<Value> = nodes
        .iter()
        .filter(|node| node.role() == v1::Role::Manager)
        .map(|node| json!({ "NodeID": node.id, "Addr": node.address }))
        .collect();
    let swarm = json!({
        "NodeID": this_node.id, "NodeAddr": host_of(&this_node.address), "LocalNodeState": "active",
        "ControlAvailable": true, "Error": "", "RemoteManagers": managers, "Nodes": nodes.len(),
        "Managers": managers.len(),
    });
    Ok((this_node.hostname, swarm))
}

/// Returns the hostname and the `Swarm` field of `GET /info` for a machine on which no manager responds.
/// `status_error` is the error of the request for the manager's status.
async fn non_manager_info(status_error: &CallError, client: &Client) -> (String, Value) {
    let info = match client.call(v1::InfoRequest {}).await {
        Ok(info) => info,
        // No daemon of wardroom answers either, so all that can be reported is the error of the status request.
        Err(_) => v1::InfoResponse { error: status_error.to_string(), ..Default::default() },
    };
    // Without a state from the daemon, the error of the status request shows whether the manager is locked.
    let state = match info.state() {
        v1::LocalState::Unspecified if status_error.kind() == CallKind::Locked => v1::LocalState::Locked,
        v1::LocalState::Unspecified => v1::LocalState::Error,
        state => state,
    };
    let managers: Vec<Value> = info.managers.iter().map(|address| json!({ "Addr": address })).collect();
    let swarm = json!({
        "NodeID": info.node_id, "NodeAddr": host_of(&info.address), "LocalNodeState": state.label(),
        "ControlAvailable": false, "Error": info.error, "RemoteManagers": managers,
    });
    (info.hostname, swarm)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_embedded_cluster_counts_as_a_swarm() {
        let unknown = CallError::UnknownCall("wardroom.v1.Daemon/Init".to_owned());
        let ErrorResponse { status, message } = membership_error(unknown);
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(message.starts_with("This node is already part of a swarm."), "{message}");
        assert_eq!(membership_error(CallError::Invalid("no such address".to_owned())).status, StatusCode::BAD_REQUEST);
    }

    #[test]
    fn the_memory_is_in_bytes() {
        assert_eq!(total_memory_bytes("MemTotal:        8056012 kB\nMemFree:          123 kB\n"), 8_056_012 * 1024);
        assert_eq!(total_memory_bytes(""), 0);
    }
}
