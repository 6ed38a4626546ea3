//! Handles the requests on the read-only socket, which shows only what proxies and monitoring need to find tasks.
//!
//! Both the routes and the visible task settings are allowlists, so a new route or setting stays hidden until it is
//! added here.

use http_body_util::BodyExt;
use hyper::{Method, StatusCode};
use serde_json::Value;
use wardroom_api::Client;
use wardroom_engine::Engine;

use super::routes::{self, ApiResult, ok};
use super::{ApiRequest, ErrorResponse};

/// The visible fields of a container's spec. Variables, commands, health checks and mounts are left out, because people
/// put passwords there.
const VISIBLE_CONTAINER_FIELDS: [&str; 2] = ["Image", "Labels"];
/// The fields of a task's spec that clients of the read-only socket may see.
const VISIBLE_TASK_FIELDS: [&str; 5] = ["ContainerSpec", "Networks", "Placement", "Resources", "ForceUpdate"];
/// More fields to remove from services and tasks, each as the JSON path of its parent and its name.
///
/// All of them could leak a password: a service's previous spec contains environment variables, and status messages can
/// quote a program's output.
const HIDDEN_FIELDS: [(&str, &str); 4] =
    [("", "PreviousSpec"), ("/UpdateStatus", "Message"), ("/Status", "Err"), ("/Status", "Message")];

/// Handles an allowed request as usual, and then redacts the services or tasks in the response.
pub(super) async fn handle(request: &ApiRequest, client: &Client, engine: Option<&Engine>) -> ApiResult {
    let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
    if !is_allowed(&request.method, &path) {
        let text = "this socket is read-only: it shows only services, tasks, nodes, networks and events";
        return Err(ErrorResponse::new(StatusCode::FORBIDDEN, text));
    }

    let response = routes::handle(request, client, engine).await?;
    // The JSON path of the task spec, which is the part of each object that gets redacted.
    let template_path = match path[0] {
        "services" => "/Spec/TaskTemplate",
        "tasks" => "/Spec",
        _ => return Ok(response),
    };
    let body = response.into_body().collect().await.map(http_body_util::Collected::to_bytes);
    let mut objects: Value = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
    match &mut objects {
        Value::Array(list) => list.iter_mut().for_each(|object| redact(object, template_path)),
        object => redact(object, template_path),
    }
    ok(&objects)
}

/// Whether a client of the read-only socket may make this request.
fn is_allowed(method: &Method, path: &[&str]) -> bool {
    match path {
        ["_ping"] => method == Method::GET || method == Method::HEAD,
        ["version" | "info" | "events"] => method == Method::GET,
        [kind] | [kind, _] => ["services", "tasks", "nodes", "networks"].contains(kind) && method == Method::GET,
        _ => false,
    }
}

/// Removes the fields that may contain a password from a service or task. `template_path` is the JSON path of the task
/// spec within the object.
fn redact(object: &mut Value, template_path: &str) {
    retain_fields(object, template_path, |name| VISIBLE_TASK_FIELDS.contains(&name));
    retain_fields(object, &format!("{template_path}/ContainerSpec"), |name| VISIBLE_CONTAINER_FIELDS.contains(&name));
    for (parent_path, hidden_name) in HIDDEN_FIELDS {
        retain_fields(object, parent_path, |name| name != hidden_name);
    }
}

/// In the JSON object at `path`, keeps only the fields whose names `should_keep` accepts.
fn retain_fields(object: &mut Value, path: &str, should_keep: impl Fn(&str) -> bool) {
    if let Some(Value::Object(fields)) = object.pointer_mut(path) {
        fields.retain(|name, _| should_keep(name));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_lists_and_single_objects_can_be_read() {
        let allows = |method: Method, path: &str| is_allowed(&method, &path.split('/').collect::<Vec<_>>());
        for path in ["_ping", "version", "services", "services/web", "tasks", "nodes", "networks/n", "events"] {
            assert!(allows(Method::GET, path), "{path}");
            assert!(!allows(Method::POST, path) && !allows(Method::DELETE, path), "{path}");
        }
        let hidden = ["swarm", "swarm/unlockkey", "secrets", "configs/c", "services/web/logs", "tasks/t/logs"];
        for path in hidden.into_iter().chain(["containers/json", "containers/c/json", "images/i/json", ""]) {
            assert!(!allows(Method::GET, path), "{path}");
        }
    }

    #[test]
    fn a_service_keeps_its_labels_and_loses_what_may_contain_a_password() {
        let container = json!({ "Image": "web", "Env": ["A=pw"], "Args": ["pw"], "Labels": { "Env": "kept" } });
        let template = json!({ "ContainerSpec": container, "LogDriver": { "Options": { "token": "pw" } } });
        let spec = json!({ "Labels": { "traefik.enable": "true" }, "TaskTemplate": template });
        let mut service = json!({ "Spec": spec, "PreviousSpec": spec, "UpdateStatus": { "Message": "pw" } });
        redact(&mut service, "/Spec/TaskTemplate");
        let template = json!({ "ContainerSpec": { "Image": "web", "Labels": { "Env": "kept" } } });
        let spec = json!({ "Labels": { "traefik.enable": "true" }, "TaskTemplate": template });
        assert_eq!(service, json!({ "Spec": spec, "UpdateStatus": {} }));
    }
}
