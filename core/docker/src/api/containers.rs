//! Passes requests about a task's container to this node's engine, and records each `exec` first, because its program
//! can read the task's secrets.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue, UPGRADE};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::{Value, json};
use wardroom_api::Client;
use wardroom_api::v1;
use wardroom_engine::json::WithRaw;
use wardroom_engine::objects::{Labels, Summary};
use wardroom_engine::{Engine, EngineError, filters};

use super::routes::{ApiResult, list_all, ok, parse_body};
use super::{ApiRequest, Body, ErrorResponse, json_response, logs};
use crate::names::id_from_name;

const TASK: &str = "com.docker.swarm.task.id";
/// How long a list of tasks waits for the engine.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(2);

/// A container in the engine's list.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ListedContainer {
    id: String,
    labels: Labels,
    ports: Vec<PortMapping>,
    network_settings: NetworkSettings,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct PortMapping {
    #[serde(rename = "Type")]
    protocol: String,
    private_port: u32,
    /// `None` for a port that is not published.
    public_port: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct NetworkSettings {
    networks: BTreeMap<String, Endpoint>,
}

/// A container's addresses on one network. They are empty where it has none.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Endpoint {
    #[serde(rename = "IPAddress")]
    ipv4_address: String,
    #[serde(rename = "IPPrefixLen")]
    ipv4_prefix_length: u32,
    #[serde(rename = "GlobalIPv6Address")]
    ipv6_address: String,
    #[serde(rename = "GlobalIPv6PrefixLen")]
    ipv6_prefix_length: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct InspectedContainer {
    config: ContainerConfig,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ContainerConfig {
    labels: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ExecRequest {
    cmd: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct InspectedExec {
    #[serde(rename = "ContainerID")]
    container_id: String,
}

/// Empty for a container that belongs to no task.
fn task_id(labels: &Labels) -> String {
    labels.get(TASK).cloned().unwrap_or_default()
}

/// Where a task runs, in the format of Docker's tasks.
pub(super) struct Container {
    pub(super) id: String,
    /// The networks on which the engine has given it an address.
    pub(super) networks: Vec<Value>,
    pub(super) ports: Vec<Value>,
}

impl Container {
    fn of(listed: ListedContainer) -> Self {
        let networks = listed.network_settings.networks.iter().filter_map(|(name, endpoint)| {
            let addresses = [
                (&endpoint.ipv4_address, endpoint.ipv4_prefix_length),
                (&endpoint.ipv6_address, endpoint.ipv6_prefix_length),
            ];
            let addresses = addresses.iter().filter(|(address, _)| !address.is_empty());
            let addresses: Vec<String> = addresses.map(|(address, length)| format!("{address}/{length}")).collect();
            let network = json!({ "ID": id_from_name(name), "Spec": { "Name": name } });
            (!addresses.is_empty()).then(|| json!({ "Network": network, "Addresses": addresses }))
        });
        let mut ports = Vec::new();
        for port in listed.ports.iter().filter(|port| port.public_port.is_some()) {
            let port = json!({
                "Protocol": port.protocol, "TargetPort": port.private_port, "PublishedPort": port.public_port,
                "PublishMode": "host",
            });
            // The engine lists a port for IPv4 and for IPv6.
            if !ports.contains(&port) {
                ports.push(port);
            }
        }
        Self { id: listed.id, networks: networks.collect(), ports }
    }
}

/// The containers of this machine's tasks, by task id. Only this machine's engine knows their addresses.
pub(super) async fn of_tasks(engine: Option<&Engine>) -> BTreeMap<String, Container> {
    let Some(engine) = engine else { return BTreeMap::new() };
    let running = format!("/containers/json?{}", filters(&[("label", &[TASK])]));
    let found: Vec<ListedContainer> = match tokio::time::timeout(ENGINE_TIMEOUT, engine.read(&running)).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => {
            tracing::debug!(error = error.to_string(), "the addresses of tasks are unknown");
            Vec::new()
        }
        Err(_elapsed) => Vec::new(),
    };
    found.into_iter().map(|listed| (task_id(&listed.labels), Container::of(listed))).collect()
}

impl From<EngineError> for ErrorResponse {
    fn from(error: EngineError) -> Self {
        let status = error.status().and_then(|status| StatusCode::from_u16(status).ok());
        Self(status.unwrap_or(StatusCode::BAD_GATEWAY), error.to_string())
    }
}

pub(super) async fn handle(
    request: &ApiRequest,
    upgrade: Option<OnUpgrade>,
    client: &Client,
    engine: &Engine,
) -> ApiResult {
    let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
    let mut sent = request.body.to_vec();
    match (&request.method, path.as_slice()) {
        // Allows the images' metadata, but not their contents.
        (&Method::GET, ["images", .., "json"]) => {}
        (&Method::GET, ["containers", "json"]) => {
            let all: Vec<WithRaw<Summary>> = engine.read(&request.uri).await?;
            let tasks = tasks(client).await?;
            let ours = all.into_iter().filter(|container| tasks.contains(&task_id(&container.labels)));
            return ok(&ours.map(|container| container.raw).collect());
        }
        (&Method::GET, ["containers", id, "logs"]) => {
            let task = task_of(id, client, engine).await?;
            return logs::of_task(request, &task, client).await;
        }
        (&Method::GET, ["containers", id, "json" | "top" | "stats"])
        | (&Method::POST, ["containers", id, "resize" | "wait"]) => {
            task_of(id, client, engine).await?;
        }
        (&Method::POST, ["containers", id, "exec"]) => {
            let task_id = task_of(id, client, engine).await?;
            let exec = WithRaw::<ExecRequest>::new(parse_body(request)?);
            // Only the program is recorded, because its arguments may contain a password.
            let program = exec.cmd.first().cloned().unwrap_or_default();
            // Sends the parsed body, because the engine would also read a `cmd` field that was not recorded.
            sent = exec.raw.to_string().into_bytes();
            let message = v1::EnterTaskRequest { task_id, program };
            client.call(message).await?;
        }
        (&Method::GET, ["exec", id, "json"]) | (&Method::POST, ["exec", id, "start" | "resize"]) => {
            let known: InspectedExec = engine.read(&format!("/exec/{id}/json")).await?;
            task_of(&known.container_id, client, engine).await?;
        }
        _ => {
            let text = "containers in this cluster are tasks of services: change the service, or use the node's Docker \
                        Engine directly";
            return Err(ErrorResponse(StatusCode::FORBIDDEN, text.to_owned()));
        }
    }
    let headers = upgrade.as_ref().map(|_| wardroom_engine::upgrade()).unwrap_or_default();
    let mut upstream = engine.pass(request.method.clone(), &request.uri, headers, sent).await?;
    let status = upstream.status();
    let kind = upstream.headers().get(CONTENT_TYPE).cloned();
    let mut response = match upgrade {
        Some(upgrade) if status == StatusCode::SWITCHING_PROTOCOLS => {
            let engines = hyper::upgrade::on(&mut upstream);
            tokio::spawn(async move {
                if let (Ok(client_side), Ok(engine_side)) = tokio::join!(upgrade, engines) {
                    let mut client_side = TokioIo::new(client_side);
                    let mut engine_side = TokioIo::new(engine_side);
                    let _ = tokio::io::copy_bidirectional(&mut client_side, &mut engine_side).await;
                }
            });
            let mut response = json_response(StatusCode::SWITCHING_PROTOCOLS, &Value::Null);
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            response.headers_mut().insert(UPGRADE, HeaderValue::from_static("tcp"));
            response
        }
        _ => {
            let mut response = Response::new(streamed(upstream.into_body()));
            *response.status_mut() = status;
            response
        }
    };
    if let Some(kind) = kind {
        response.headers_mut().insert(CONTENT_TYPE, kind);
    }
    Ok(response)
}

fn streamed(body: Incoming) -> Body {
    let data = body.into_data_stream();
    StreamBody::new(data.map(|data| data.map(Frame::data).map_err(std::io::Error::other))).boxed_unsync()
}

/// The containers of other teams are left out, because the engine shows their commands and variables.
async fn tasks(client: &Client) -> Result<Vec<String>, ErrorResponse> {
    Ok(list_all::<v1::Task>(client).await?.into_iter().filter(|task| !task.hidden).map(|task| task.id).collect())
}

/// The task of a container. Other containers of this engine are reported as missing.
async fn task_of(container: &str, client: &Client, engine: &Engine) -> Result<String, ErrorResponse> {
    let known: InspectedContainer = engine.read(&format!("/containers/{container}/json")).await?;
    let task = task_id(&known.config.labels);
    if tasks(client).await?.contains(&task) {
        return Ok(task);
    }
    Err(ErrorResponse(StatusCode::NOT_FOUND, format!("No such container: {container}")))
}

#[cfg(test)]
mod tests {
    use wardroom_engine::json::read;

    use super::*;

    #[test]
    fn only_known_addresses_and_open_ports_are_listed() {
        let container = Container::of(read(&json!({
            "Id": "c1",
            "NetworkSettings": { "Networks": {
                "app_default": { "IPAddress": "172.18.0.2", "IPPrefixLen": 16, "GlobalIPv6Address": "" },
                "host": { "IPAddress": "", "IPPrefixLen": 0 },
            } },
            "Ports": [
                { "IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp" },
                { "IP": "::", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp" },
                { "PrivatePort": 443, "Type": "tcp" },
            ],
        })));
        let network = json!({ "ID": id_from_name("app_default"), "Spec": { "Name": "app_default" } });
        assert_eq!(container.networks, [json!({ "Network": network, "Addresses": ["172.18.0.2/16"] })]);
        let port = json!({ "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host" });
        assert_eq!((container.id.as_str(), container.ports), ("c1", vec![port]));
    }
}
