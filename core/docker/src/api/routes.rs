//! Translates each of Docker's routes into calls of wardroom's API.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use hyper::body::Bytes;
use hyper::{Method, Response, StatusCode};
use serde_json::{Value, json};
use wardroom_api::v1::{self, Availability, Role, TaskState};
use wardroom_api::{CallError, Client, ClusterObject, Word};
use wardroom_engine::Engine;
use wardroom_engine::json;

use super::request::{Filters, canonical, check, service};
use super::{
    ApiRequest, Body, ErrorResponse, OLDEST, VERSION, as_sent, containers, events, full_body, json_response, logs,
    networks, response, secrets, swarm,
};
use crate::objects::{self, NodeSpec};

/// How often a service is read again because its state has changed between reading and updating it.
const UPDATE_ATTEMPTS_MAX: u32 = 10;

pub(super) type ApiResult = Result<Response<Body>, ErrorResponse>;

#[expect(clippy::unnecessary_wraps, reason = "every route ends in it, and a route may refuse")]
pub(super) fn ok(body: &Value) -> ApiResult {
    Ok(json_response(StatusCode::OK, body))
}

pub(super) async fn handle(request: &ApiRequest, client: &Client, engine: Option<&Engine>) -> ApiResult {
    let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
    let method = &request.method;
    match path.as_slice() {
        ["_ping"] => {
            let mut response = json_response(StatusCode::OK, &Value::Null);
            *response.body_mut() = full_body(Bytes::from_static(b"OK"));
            Ok(response)
        }
        ["version"] => ok(&json!({
            "Version": env!("CARGO_PKG_VERSION"), "ApiVersion": VERSION, "MinAPIVersion": OLDEST, "Os": "linux",
            "Arch": std::env::consts::ARCH, "Platform": { "Name": "wardroom" }, "Components": [],
        })),
        ["info"] => swarm::info(client).await,
        ["swarm", rest @ ..] => swarm::handle(request, rest, client).await,
        ["secrets" | "configs", rest @ ..] => secrets::handle(request, path[0] == "configs", rest, client).await,
        ["services", rest @ ..] => services(request, rest, client).await,
        ["tasks", rest @ ..] if method == Method::GET => tasks(request, rest, client, engine).await,
        ["nodes", rest @ ..] => nodes(request, rest, client).await,
        ["networks", rest @ ..] => networks::handle(request, rest, client).await,
        ["events"] if method == Method::GET => events::handle(request, client).await,
        ["distribution", ..] => {
            Err(ErrorResponse(StatusCode::NOT_FOUND, "images are resolved by the nodes".to_owned()))
        }
        // `docker inspect` first looks for containers, images and volumes, and continues if there is none.
        ["containers" | "images" | "exec" | "volumes" | "build", ..] => Err(ErrorResponse(
            if *method == Method::GET { StatusCode::NOT_FOUND } else { StatusCode::NOT_IMPLEMENTED },
            format!("{} belong to the engine of a node; connect to /var/run/docker.sock on that node", path[0]),
        )),
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
}

/// The objects of one kind that the request selects.
pub(super) async fn list<T: ClusterObject>(
    client: &Client,
    selection: v1::ListRequest,
) -> Result<Vec<T>, ErrorResponse> {
    let objects = client.call(v1::ListRequest { kind: T::KIND.into(), ..selection }).await?.objects;
    Ok(objects.into_iter().filter_map(T::of).collect())
}

pub(super) async fn list_all<T: ClusterObject>(client: &Client) -> Result<Vec<T>, ErrorResponse> {
    list(client, v1::ListRequest::default()).await
}

/// The object of one kind with this reference. The cluster refuses an ambiguous one.
pub(super) async fn get_one<T: ClusterObject>(client: &Client, reference: &str) -> Result<T, ErrorResponse> {
    let selection = v1::ListRequest { references: vec![reference.to_owned()], ..Default::default() };
    list(client, selection).await?.pop().ok_or_else(|| ErrorResponse::not_found("object", reference))
}

/// Finds an object that the cluster cannot look up: by id, by name, or by a unique prefix of the id.
pub(super) fn find<T>(
    all: Vec<T>,
    reference: &str,
    noun: &str,
    names: impl Fn(&T) -> [&str; 2],
) -> Result<T, ErrorResponse> {
    let exact = |one: &T| names(one).iter().any(|name| name.eq_ignore_ascii_case(reference));
    let (mut found, others): (Vec<T>, Vec<T>) = all.into_iter().partition(exact);
    if found.is_empty() {
        found = others;
        found.retain(|one| names(one)[0].starts_with(reference));
    }
    match (found.len(), found.pop()) {
        (1, Some(one)) => Ok(one),
        (0, _) => Err(ErrorResponse::not_found(noun, reference)),
        (several, _) => {
            Err(ErrorResponse::bad_request(format!("{noun} {reference} is ambiguous ({several} matches found)")))
        }
    }
}

/// Refuses to change an object that only a few characters of its id have selected.
pub(super) fn check_reference(
    request: &ApiRequest,
    reference: &str,
    noun: &str,
    [id, name]: [&str; 2],
) -> Result<(), ErrorResponse> {
    if request.method.as_str() != "GET" && wardroom_api::reference::is_short_prefix(reference, id, name) {
        return Err(ErrorResponse::not_found(noun, reference));
    }
    Ok(())
}

pub(super) fn parse_body(request: &ApiRequest) -> Result<Value, ErrorResponse> {
    // Omits the parser's error, which could show a part of a value.
    let body =
        serde_json::from_slice(&request.body).map_err(|_| ErrorResponse::bad_request("the body is not valid JSON"))?;
    Ok(canonical(body))
}

/// The requested spec of a service. Docker's references have an id or a name; wardroom's need the name.
async fn wanted(
    request: &ApiRequest,
    before: Option<&v1::ServiceSpec>,
    client: &Client,
) -> Result<v1::ServiceSpec, ErrorResponse> {
    let sent = parse_body(request)?;
    check(&sent)?;
    let docker: objects::ServiceSpec = json::read(&sent);
    let job = docker.mode.replicated_job.as_ref();
    let completions = job.and_then(|job| job.total_completions).unwrap_or(1);
    // `docker service scale` sends the whole spec back, so an unchanged limit is accepted.
    let is_limit =
        |at_once| (1..completions).contains(&at_once) && before.is_none_or(|spec| u64::from(spec.replicas) != at_once);
    if job.is_some_and(|job| is_limit(job.max_concurrent)) {
        return Err(ErrorResponse::bad_request(
            "all tasks of a job run at once on this cluster; omit --max-concurrent",
        ));
    }
    let mut spec = service(&sent, before);
    networks::join(spec.run.get_or_insert_default(), &docker, client).await?;
    let secrets: Vec<v1::Secret> = if spec.grants.is_empty() { Vec::new() } else { list_all(client).await? };
    for grant in &mut spec.grants {
        let reference = if grant.secret_id.is_empty() { &grant.secret_name } else { &grant.secret_id };
        let found = secrets.iter().find(|it| it.id == *reference || it.name.eq_ignore_ascii_case(reference));
        let found = found.ok_or_else(|| ErrorResponse::bad_request(format!("secret not found: {reference}")))?;
        grant.secret_id = found.id.clone();
        grant.secret_name = found.name.clone();
    }
    as_sent::keep(&mut spec, &sent);
    Ok(spec)
}

async fn services(request: &ApiRequest, rest: &[&str], client: &Client) -> ApiResult {
    let login =
        request.login.as_ref().and_then(|login| URL_SAFE.decode(login).or_else(|_| STANDARD.decode(login)).ok());
    let login = login.filter(|login| login.len() > 2).map(v1::Confidential::new);
    let once = login.is_some().then(|| client.once());
    let client = once.as_ref().unwrap_or(client);
    if let ("POST", ["create"]) = (request.method.as_str(), rest) {
        let message = v1::CreateServiceRequest {
            spec: Some(wanted(request, None, client).await?),
            registry_credentials: login,
            ..Default::default()
        };
        let created = client.call(message).await?;
        return Ok(json_response(StatusCode::CREATED, &json!({ "ID": created.id })));
    }
    let Some((reference, rest)) = rest.split_first() else {
        return listed(request, client).await;
    };
    let found = get_one::<v1::Service>(client, reference).await?;
    let id = found.id.clone();
    check_reference(request, reference, "service", [&id, found.spec.as_ref().map_or("", |spec| &spec.name)])?;
    match (request.method.as_str(), rest) {
        ("GET", []) => ok(&response::service(&found, request.is_set("insertDefaults"), None)),
        ("DELETE", []) => {
            client.call(v1::RemoveServiceRequest { reference: id }).await?;
            ok(&Value::Null)
        }
        ("POST", ["update"]) if request.query("rollback") == "previous" => {
            request.check_version("service", &response::service_versions(&found))?;
            let message = v1::RollbackServiceRequest { reference: id, ..Default::default() };
            client.call(message).await?;
            ok(&json!({ "Warnings": null }))
        }
        ("POST", ["update"]) => update_service(request, found, login, client).await,
        ("GET", ["logs"]) => logs::of_service(request, &found, client).await,
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
}

/// Replaces the service's spec, if it is still the one that the client has read.
async fn update_service(
    request: &ApiRequest,
    mut found: v1::Service,
    login: Option<v1::Confidential>,
    client: &Client,
) -> ApiResult {
    let mut attempts = 1..UPDATE_ATTEMPTS_MAX;
    loop {
        request.check_version("service", &response::service_versions(&found))?;
        let message = v1::UpdateServiceRequest {
            reference: found.id.clone(),
            spec: Some(wanted(request, found.spec.as_ref(), client).await?),
            expected: Some(found.version_index),
            registry_credentials: login.clone(),
            ..Default::default()
        };
        match client.call(message).await {
            // The service has changed since the last reading, perhaps only the state of its update.
            Err(CallError::Conflict(_)) if attempts.next().is_some() => {
                found = get_one(client, &found.id).await?;
            }
            result => break result.map_err(Into::into).and_then(|_| ok(&json!({ "Warnings": null }))),
        }
    }
}

async fn listed(request: &ApiRequest, client: &Client) -> ApiResult {
    let mut services: Vec<v1::Service> = list_all(client).await?;
    let filters = Filters::parse(request.query("filters"), &["id", "name", "label", "mode", "runtime"])?;
    services.retain(|service| {
        let spec = service.spec.clone().unwrap_or_default();
        !spec.one_off
            && filters.any("id", |id| service.id.starts_with(id))
            && filters.any("name", |name| spec.name.starts_with(name))
            && filters.any("mode", |wanted| wanted == spec.mode())
            && filters.labels("label", &spec.labels)
    });
    let tasks: Vec<v1::Task> = if request.is_set("status") { list_all(client).await? } else { Vec::new() };
    let nodes: Vec<v1::Node> = if request.is_set("status") { list_all(client).await? } else { Vec::new() };
    let down = nodes.iter().filter(|node| node.state() == v1::NodeState::Down);
    let down: std::collections::BTreeSet<&String> = down.map(|node| &node.id).collect();
    let listed = services.iter().map(|service| {
        let own = tasks.iter().filter(|task| task.service_id == service.id);
        let spec = service.spec.as_ref();
        let wanted = own.clone().filter(|task| response::desired(task, spec) == "running").count();
        let wanted = match spec {
            // Counts tasks that do not exist yet or fit on no node.
            Some(spec) if !spec.global && !spec.is_job() => spec.replicas as usize,
            _ => wanted,
        };
        let runs = |task: &&v1::Task| task.state() == TaskState::Running && !down.contains(&task.node_id);
        let running = own.clone().filter(runs).count();
        let complete =
            own.filter(|task| task.state() == TaskState::Complete && task.generation == service.generation).count();
        let status = request.is_set("status").then_some(response::TaskCounts { running, wanted, complete });
        response::service(service, request.is_set("insertDefaults"), status)
    });
    ok(&listed.collect())
}

async fn tasks(request: &ApiRequest, rest: &[&str], client: &Client, engine: Option<&Engine>) -> ApiResult {
    if let [reference, "logs"] = rest {
        return logs::of_task(request, reference, client).await;
    }
    let services = list_all::<v1::Service>(client).await?;
    let service = |task: &v1::Task| services.iter().find(|service| service.id == task.service_id);
    let local_containers = containers::of_tasks(engine).await;
    let written = |task: &v1::Task| {
        response::task(task, service(task).and_then(|service| service.spec.as_ref()), local_containers.get(&task.id))
    };
    match rest {
        [] => {}
        [reference] => return ok(&written(&get_one::<v1::Task>(client, reference).await?)),
        _ => return Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
    let nodes: Vec<v1::Node> = list_all(client).await?;
    let mut all: Vec<v1::Task> = list_all(client).await?;
    let known = ["id", "name", "service", "node", "label", "desired-state", "runtime", "_up-to-date"];
    let filters = Filters::parse(request.query("filters"), &known)?;
    all.retain(|task| {
        let service = service(task);
        let spec = service.and_then(|service| service.spec.as_ref());
        let name = spec.map_or("", |spec| spec.name.as_str());
        let nothing = BTreeMap::new();
        let host = nodes.iter().find(|node| node.id == task.node_id).map_or("", |node| node.hostname.as_str());
        let is_current = service.is_some_and(|service| service.generation == task.generation);
        let desired = response::desired(task, spec);
        filters.any("id", |id| task.id.starts_with(id))
            && filters.any("name", |wanted| task.name.starts_with(wanted))
            && filters.any("service", |wanted| task.service_id.starts_with(wanted) || name == wanted)
            && filters.any("node", |wanted| task.node_id.starts_with(wanted) || host == wanted)
            && filters.any("desired-state", |wanted| wanted == desired)
            && filters.labels("label", spec.map_or(&nothing, |spec| &spec.labels))
            && (!filters.is_set("_up-to-date") || is_current)
    });
    ok(&all.iter().map(written).collect())
}

async fn nodes(request: &ApiRequest, rest: &[&str], client: &Client) -> ApiResult {
    let status = client.call(v1::StatusRequest::default()).await?;
    let written =
        |node: &v1::Node| response::node(node, status.managers.iter().find(|manager| manager.node_id == node.id));
    let Some((reference, rest)) = rest.split_first() else {
        let filters =
            Filters::parse(request.query("filters"), &["id", "name", "role", "membership", "label", "node.label"])?;
        let mut all = list_all::<v1::Node>(client).await?;
        all.retain(|node| {
            let of_engine = node.facts.iter().filter_map(|(fact, value)| {
                let label = fact.strip_prefix("engine.labels.")?;
                Some((label.to_owned(), value.clone()))
            });
            filters.any("id", |id| node.id.starts_with(id))
                && filters.any("name", |name| node.hostname.starts_with(name))
                && filters.any("role", |wanted| wanted == node.role().word())
                && filters.any("membership", |wanted| wanted == "accepted")
                && filters.labels("label", &of_engine.collect())
                && filters.labels("node.label", &node.labels)
        });
        return ok(&all.iter().map(written).collect());
    };
    let node = get_one::<v1::Node>(client, reference).await?;
    check_reference(request, reference, "node", [&node.id, &node.hostname])?;
    match (request.method.as_str(), rest) {
        ("GET", []) => ok(&written(&node)),
        ("DELETE", []) => {
            let message =
                v1::RemoveNodeRequest { reference: node.id, force: request.is_set("force"), ..Default::default() };
            client.call(message).await?;
            ok(&Value::Null)
        }
        ("POST", ["update"]) => {
            let NodeSpec { role, availability, labels: wanted } = json::read(&parse_body(request)?);
            let invalid = |field: &str, value: &str| ErrorResponse::bad_request(format!("invalid {field}: {value:?}"));
            let availability =
                Availability::of_word(&availability).ok_or_else(|| invalid("Availability", &availability))?;
            let role = Role::of_word(&role).ok_or_else(|| invalid("Role", &role))?;
            request.check_version("node", &(node.version_index..=node.version_index))?;
            let gone = node.labels.keys().filter(|label| !wanted.contains_key(*label));
            let message = v1::UpdateNodeRequest {
                reference: node.id.clone(),
                label_rm: gone.cloned().collect(),
                label_add: wanted,
                availability: availability.into(),
                role: role.into(),
                ..Default::default()
            };
            client.call(message).await?;
            ok(&Value::Null)
        }
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
}
