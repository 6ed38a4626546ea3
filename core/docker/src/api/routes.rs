//! Dispatches each of Docker's routes to its handler, and provides the helpers that the handlers share.

use hyper::body::Bytes;
use hyper::{Method, Response, StatusCode};
use serde_json::{Value, json};
use wardroom_api::{Client, ClusterObject, v1};
use wardroom_engine::Engine;

use super::request::normalize_field_names;
use super::{
    API_VERSION, API_VERSION_MIN, ApiRequest, Body, ErrorResponse, events, full_body, json_response, networks, nodes,
    secrets, services, swarm, tasks,
};

pub(super) type ApiResult = Result<Response<Body>, ErrorResponse>;

/// Returns a `200 OK` response with this JSON body.
#[expect(clippy::unnecessary_wraps, reason = "every route ends in it, and a route may refuse")]
pub(super) fn ok(body: &Value) -> ApiResult {
    Ok(json_response(StatusCode::OK, body))
}

/// Passes a request to the handler for the first segment of its path. `engine` is this node's Docker Engine, if it has
/// one.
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
            "Version": env!("CARGO_PKG_VERSION"), "ApiVersion": API_VERSION, "MinAPIVersion": API_VERSION_MIN,
            "Os": "linux", "Arch": std::env::consts::ARCH, "Platform": { "Name": "wardroom" }, "Components": [],
        })),
        ["info"] => swarm::info(client).await,
        ["swarm", subpath @ ..] => swarm::handle(request, subpath, client).await,
        ["secrets" | "configs", subpath @ ..] => {
            let is_config = path[0] == "configs";
            secrets::handle(request, is_config, subpath, client).await
        }
        ["services", subpath @ ..] => services::handle(request, subpath, client).await,
        ["tasks", subpath @ ..] if method == Method::GET => tasks::handle(request, subpath, client, engine).await,
        ["nodes", subpath @ ..] => nodes::handle(request, subpath, client).await,
        ["networks", subpath @ ..] => networks::handle(request, subpath, client).await,
        ["events"] if method == Method::GET => events::handle(request, client).await,
        ["distribution", ..] => Err(ErrorResponse::new(StatusCode::NOT_FOUND, "images are resolved by the nodes")),
        ["containers" | "images" | "exec" | "volumes" | "build", ..] => {
            // A GET must get a 404. `docker inspect NAME` tries containers, images and volumes in turn, and goes on to
            // other kinds of objects, such as services, only after "not found".
            let status = if method == Method::GET { StatusCode::NOT_FOUND } else { StatusCode::NOT_IMPLEMENTED };
            let text =
                format!("{} belong to the engine of a node; connect to /var/run/docker.sock on that node", path[0]);
            Err(ErrorResponse::new(status, text))
        }
        _ => Err(ErrorResponse::unknown_route()),
    }
}

/// Lists the cluster's objects of type `T` that `selection` selects.
pub(super) async fn list<T: ClusterObject>(
    client: &Client,
    selection: v1::ListRequest,
) -> Result<Vec<T>, ErrorResponse> {
    let objects = client.call(v1::ListRequest { kind: T::KIND.into(), ..selection }).await?.objects;
    Ok(objects.into_iter().filter_map(T::from_object).collect())
}

pub(super) async fn list_all<T: ClusterObject>(client: &Client) -> Result<Vec<T>, ErrorResponse> {
    list(client, v1::ListRequest::default()).await
}

/// Asks the cluster for the object of type `T` with this name, id or id prefix. An ambiguous reference is an error.
pub(super) async fn get_one<T: ClusterObject>(client: &Client, reference: &str) -> Result<T, ErrorResponse> {
    let selection = v1::ListRequest { references: vec![reference.to_owned()], ..Default::default() };
    list(client, selection).await?.pop().ok_or_else(|| ErrorResponse::not_found("object", reference))
}

/// Finds one of `objects` by its id, by its name, or by a unique prefix of its id. Use this where `get_one` cannot ask
/// the cluster to do the lookup, as for networks. `noun` names the kind of object in errors.
pub(super) fn find<T>(
    objects: Vec<T>,
    reference: &str,
    noun: &str,
    id_and_name: impl Fn(&T) -> [&str; 2],
) -> Result<T, ErrorResponse> {
    let (mut matches, others): (Vec<T>, Vec<T>) = objects
        .into_iter()
        .partition(|object| id_and_name(object).iter().any(|text| text.eq_ignore_ascii_case(reference)));
    if matches.is_empty() {
        matches = others;
        matches.retain(|object| {
            let [id, _name] = id_and_name(object);
            id.starts_with(reference)
        });
    }

    let count = matches.len();
    if count > 1 {
        return Err(ErrorResponse::bad_request(format!("{noun} {reference} is ambiguous ({count} matches found)")));
    }
    matches.pop().ok_or_else(|| ErrorResponse::not_found(noun, reference))
}

/// Refuses a request that would change an object, if `reference` is only a very short prefix of the object's id. Such a
/// reference may be a mistyped name that matches an unrelated object by accident. GET requests always pass.
pub(super) fn refuse_short_id_prefix(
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

/// Parses the request's body as JSON, and changes the field names to Docker's spelling.
pub(super) fn parse_body(request: &ApiRequest) -> Result<Value, ErrorResponse> {
    // The parser's error is left out, because it could quote a part of a secret's value.
    let Ok(body) = serde_json::from_slice(&request.body) else {
        return Err(ErrorResponse::bad_request("the body is not valid JSON"));
    };
    Ok(normalize_field_names(body))
}
