//! Translates each of Docker's routes into calls of wardroom's API.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use hyper::body::Bytes;
use hyper::{Method, Response, StatusCode};
use serde_json::{Value, json};
use wardroom_api::v1::{self, Availability, Role, TaskState};
use wardroom_api::{CallError, Client, ClusterObject, Word};

use super::request::{Filters, canonical, check, service};
use super::{
    ApiRequest, Body, ErrorResponse, OLDEST, VERSION, as_sent, containers, events, logs, networks, of, response,
    secrets, swarm, whole,
};
use crate::engine::Engine;
use crate::from_docker::labels;

/// How often a service is read again because its state has changed between reading and updating it.
const UPDATE_TRIES: u32 = 10;

pub(super) type Answer = Result<Response<Body>, ErrorResponse>;

#[expect(clippy::unnecessary_wraps, reason = "every route ends in it, and a route may refuse")]
pub(super) fn ok(body: &Value) -> Answer {
    Ok(of(StatusCode::OK, body))
}

pub(super) async fn answer(asked: &ApiRequest, client: &Client, engine: Option<&Engine>) -> Answer {
    let path: Vec<&str> = asked.path.iter().map(String::as_str).collect();
    let method = &asked.method;
    match path.as_slice() {
        ["_ping"] => {
            let mut response = of(StatusCode::OK, &Value::Null);
            *response.body_mut() = whole(Bytes::from_static(b"OK"));
            Ok(response)
        }
        ["version"] => ok(&json!({
            "Version": env!("CARGO_PKG_VERSION"), "ApiVersion": VERSION, "MinAPIVersion": OLDEST, "Os": "linux",
            "Arch": std::env::consts::ARCH, "Platform": { "Name": "wardroom" }, "Components": [],
        })),
        ["info"] => swarm::info(client).await,
        ["swarm", rest @ ..] => swarm::answer(asked, rest, client).await,
        ["secrets" | "configs", rest @ ..] => secrets::answer(asked, path[0] == "configs", rest, client).await,
        ["services", rest @ ..] => services(asked, rest, client).await,
        ["tasks", rest @ ..] if method == Method::GET => tasks(asked, rest, client, engine).await,
        ["nodes", rest @ ..] => nodes(asked, rest, client).await,
        ["networks", rest @ ..] => networks::answer(asked, rest, client).await,
        ["events"] if method == Method::GET => events::answer(asked, client).await,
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
pub(super) async fn list<T: ClusterObject>(client: &Client, ask: v1::ListRequest) -> Result<Vec<T>, ErrorResponse> {
    let objects = client.call(v1::ListRequest { kind: T::KIND.into(), ..ask }).await?.objects;
    Ok(objects.into_iter().filter_map(T::of).collect())
}

pub(super) async fn all<T: ClusterObject>(client: &Client) -> Result<Vec<T>, ErrorResponse> {
    list(client, v1::ListRequest::default()).await
}

/// The object of one kind with this reference. The cluster refuses an ambiguous one.
pub(super) async fn one<T: ClusterObject>(client: &Client, reference: &str) -> Result<T, ErrorResponse> {
    let ask = v1::ListRequest { references: vec![reference.to_owned()], ..Default::default() };
    list(client, ask).await?.pop().ok_or_else(|| ErrorResponse::missing("object", reference))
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
        (0, _) => Err(ErrorResponse::missing(noun, reference)),
        (several, _) => Err(ErrorResponse::bad(format!("{noun} {reference} is ambiguous ({several} matches found)"))),
    }
}

/// Refuses to change an object that only a few characters of its id have selected.
pub(super) fn check_reference(
    asked: &ApiRequest,
    reference: &str,
    noun: &str,
    [id, name]: [&str; 2],
) -> Result<(), ErrorResponse> {
    if asked.method.as_str() != "GET" && wardroom_api::reference::is_short_prefix(reference, id, name) {
        return Err(ErrorResponse::missing(noun, reference));
    }
    Ok(())
}

pub(super) fn body(asked: &ApiRequest) -> Result<Value, ErrorResponse> {
    // Omits the parser's error, which could show a part of a value.
    let body = serde_json::from_slice(&asked.body).map_err(|_| ErrorResponse::bad("the body is not valid JSON"))?;
    Ok(canonical(body))
}

/// The requested spec of a service. Docker's references have an id or a name; wardroom's need the name.
async fn wanted(
    asked: &ApiRequest,
    before: Option<&v1::ServiceSpec>,
    client: &Client,
) -> Result<v1::ServiceSpec, ErrorResponse> {
    let told = body(asked)?;
    check(&told)?;
    let job = &told["Mode"]["ReplicatedJob"];
    let completions = job["TotalCompletions"].as_u64().unwrap_or(1);
    // `docker service scale` sends the whole spec back, so an unchanged limit is accepted.
    let is_limit =
        |at_once| (1..completions).contains(&at_once) && before.is_none_or(|spec| u64::from(spec.replicas) != at_once);
    if job["MaxConcurrent"].as_u64().is_some_and(is_limit) {
        return Err(ErrorResponse::bad("all tasks of a job run at once on this cluster; leave --max-concurrent out"));
    }
    let mut spec = service(&told, before);
    networks::join(spec.run.get_or_insert_default(), &told, client).await?;
    let secrets: Vec<v1::Secret> = if spec.grants.is_empty() { Vec::new() } else { all(client).await? };
    for grant in &mut spec.grants {
        let reference = if grant.secret_id.is_empty() { &grant.secret_name } else { &grant.secret_id };
        let found = secrets.iter().find(|it| it.id == *reference || it.name.eq_ignore_ascii_case(reference));
        let found = found.ok_or_else(|| ErrorResponse::bad(format!("secret not found: {reference}")))?;
        (grant.secret_id, grant.secret_name) = (found.id.clone(), found.name.clone());
    }
    as_sent::keep(&mut spec, &told);
    Ok(spec)
}

async fn services(asked: &ApiRequest, rest: &[&str], client: &Client) -> Answer {
    let login = asked.login.as_ref().and_then(|login| URL_SAFE.decode(login).or_else(|_| STANDARD.decode(login)).ok());
    let login = login.filter(|login| login.len() > 2).map(v1::Confidential::new);
    let once = login.is_some().then(|| client.once());
    let client = once.as_ref().unwrap_or(client);
    if let ("POST", ["create"]) = (asked.method.as_str(), rest) {
        let message = v1::CreateServiceRequest {
            spec: Some(wanted(asked, None, client).await?),
            registry_login: login,
            ..Default::default()
        };
        let made = client.call(message).await?;
        return Ok(of(StatusCode::CREATED, &json!({ "ID": made.id })));
    }
    let Some((reference, rest)) = rest.split_first() else {
        return listed(asked, client).await;
    };
    let found = one::<v1::Service>(client, reference).await?;
    let id = found.id.clone();
    check_reference(asked, reference, "service", [&id, found.spec.as_ref().map_or("", |spec| &spec.name)])?;
    match (asked.method.as_str(), rest) {
        ("GET", []) => ok(&response::service(&found, asked.is_set("insertDefaults"), None)),
        ("DELETE", []) => {
            client.call(v1::RemoveServiceRequest { reference: id }).await?;
            ok(&Value::Null)
        }
        ("POST", ["update"]) if asked.query("rollback") == "previous" => {
            asked.check_version("service", &response::service(&found, false, None))?;
            let message = v1::RollbackServiceRequest { reference: id, ..Default::default() };
            client.call(message).await?;
            ok(&json!({ "Warnings": null }))
        }
        ("POST", ["update"]) => update_service(asked, found, login, client).await,
        ("GET", ["logs"]) => logs::of_service(asked, &found, client).await,
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
}

/// Replaces the service's spec, if it is still the one that the client has read.
async fn update_service(
    asked: &ApiRequest,
    mut found: v1::Service,
    login: Option<v1::Confidential>,
    client: &Client,
) -> Answer {
    let mut tries = 1..UPDATE_TRIES;
    loop {
        asked.check_version("service", &response::service(&found, false, None))?;
        let message = v1::UpdateServiceRequest {
            reference: found.id.clone(),
            spec: Some(wanted(asked, found.spec.as_ref(), client).await?),
            expected: Some(found.version_index),
            registry_login: login.clone(),
            ..Default::default()
        };
        match client.call(message).await {
            // The service has changed since the last reading, perhaps only the state of its update.
            Err(CallError::Conflict(_)) if tries.next().is_some() => {
                found = one(client, &found.id).await?;
            }
            answer => break answer.map_err(Into::into).and_then(|_| ok(&json!({ "Warnings": null }))),
        }
    }
}

async fn listed(asked: &ApiRequest, client: &Client) -> Answer {
    let mut services: Vec<v1::Service> = all(client).await?;
    let filters = Filters::parse(asked.query("filters"), &["id", "name", "label", "mode", "runtime"])?;
    services.retain(|service| {
        let spec = service.spec.clone().unwrap_or_default();
        !spec.one_off
            && filters.any("id", |id| service.id.starts_with(id))
            && filters.any("name", |name| spec.name.starts_with(name))
            && filters.any("mode", |wanted| wanted == spec.mode())
            && filters.labels("label", &spec.labels)
    });
    let tasks: Vec<v1::Task> = if asked.is_set("status") { all(client).await? } else { Vec::new() };
    let listed = services.iter().map(|service| {
        let own = tasks.iter().filter(|task| task.service_id == service.id);
        let spec = service.spec.as_ref();
        let wanted = own.clone().filter(|task| response::desired(task, spec) == "running").count();
        let wanted = match spec {
            // Counts tasks that do not exist yet or fit on no node.
            Some(spec) if !spec.global && !spec.is_job() => spec.replicas as usize,
            _ => wanted,
        };
        let running = own.clone().filter(|task| task.state() == TaskState::Running).count();
        let complete =
            own.filter(|task| task.state() == TaskState::Complete && task.generation == service.generation).count();
        let status = asked.is_set("status").then_some([running, wanted, complete]);
        response::service(service, asked.is_set("insertDefaults"), status)
    });
    ok(&listed.collect())
}

async fn tasks(asked: &ApiRequest, rest: &[&str], client: &Client, engine: Option<&Engine>) -> Answer {
    if let [reference, "logs"] = rest {
        return logs::of_task(asked, reference, client).await;
    }
    let services = all::<v1::Service>(client).await?;
    let service = |task: &v1::Task| services.iter().find(|service| service.id == task.service_id);
    let places = containers::of_tasks(engine).await;
    let written = |task: &v1::Task| {
        response::task(task, service(task).and_then(|service| service.spec.as_ref()), places.get(&task.id))
    };
    match rest {
        [] => {}
        [reference] => return ok(&written(&one::<v1::Task>(client, reference).await?)),
        _ => return Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
    let nodes: Vec<v1::Node> = all(client).await?;
    let mut all: Vec<v1::Task> = all(client).await?;
    let known = ["id", "name", "service", "node", "label", "desired-state", "runtime", "_up-to-date"];
    let filters = Filters::parse(asked.query("filters"), &known)?;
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

async fn nodes(asked: &ApiRequest, rest: &[&str], client: &Client) -> Answer {
    let status = client.call(v1::StatusRequest::default()).await?;
    let written =
        |node: &v1::Node| response::node(node, status.managers.iter().find(|manager| manager.node_id == node.id));
    let Some((reference, rest)) = rest.split_first() else {
        let filters =
            Filters::parse(asked.query("filters"), &["id", "name", "role", "membership", "label", "node.label"])?;
        let mut all = all::<v1::Node>(client).await?;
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
    let node = one::<v1::Node>(client, reference).await?;
    check_reference(asked, reference, "node", [&node.id, &node.hostname])?;
    match (asked.method.as_str(), rest) {
        ("GET", []) => ok(&written(&node)),
        ("DELETE", []) => {
            let message =
                v1::RemoveNodeRequest { reference: node.id, force: asked.is_set("force"), ..Default::default() };
            client.call(message).await?;
            ok(&Value::Null)
        }
        ("POST", ["update"]) => {
            let body = body(asked)?;
            let invalid = |field: &str| {
                ErrorResponse::bad(format!("invalid {field}: {:?}", body[field].as_str().unwrap_or_default()))
            };
            let availability = body["Availability"].as_str().and_then(Availability::of_word);
            let availability = availability.ok_or_else(|| invalid("Availability"))?;
            let role = body["Role"].as_str().and_then(Role::of_word).ok_or_else(|| invalid("Role"))?;
            asked.check_version("node", &written(&node))?;
            let wanted = labels(&body["Labels"]);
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
