//! Serves the Swarm routes of Docker's Engine API for a wardroom cluster. Clients of this API have the same rights as
//! other clients of the cluster.
//!
//! `routes` passes each request to the module for its kind of object. `request` parses what clients send, and
//! `response` writes the JSON that they receive.

mod as_sent;
mod containers;
mod events;
mod logs;
mod networks;
mod nodes;
mod read_only;
mod request;
mod response;
mod routes;
mod secrets;
mod services;
mod spec_version;
mod swarm;
mod tasks;

use std::convert::Infallible;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue, UPGRADE};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use wardroom_api::v1::{Service, ServiceSpec};
use wardroom_api::{BoxStream, CallError, CallKind, Cause, Client};
use wardroom_engine::Engine;
use zeroize::Zeroizing;

/// The newest version of Docker's API that is supported, and the one that is announced to clients.
const API_VERSION: &str = "1.47";
const API_VERSION_MIN: &str = "1.24";
/// The header in which a client sends its credentials for an image registry.
const REGISTRY_AUTH_HEADER: &str = "x-registry-auth";
/// The limit for a request body. It fits Docker's largest config of 1,000 KiB, to which base64 adds a third.
const BODY_BYTES_MAX: usize = 1_536 * 1024;
/// How long a client may take to send the headers of its next request. It gets the same time again for the body.
/// Responses have no time limit, because logs and events are streamed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The body of a response. A stream that breaks off ends with an error, so that the client knows it is incomplete.
pub(crate) type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// What the clients of a socket may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Clients may do everything that their user may do in the cluster.
    Full,
    /// Clients may only discover services, tasks, nodes and networks, and follow events.
    ReadOnly,
}

/// Returns the JSON of a service as `GET /services/ID` returns it, with all defaults filled in.
pub fn service_json(service: &Service) -> Value {
    response::service(service, as_sent::spec_with_defaults, None)
}

/// Returns the JSON of a service's spec as `GET /services/ID` returns it, with all defaults filled in.
pub fn service_spec_json(spec: &ServiceSpec) -> Value {
    as_sent::spec_with_defaults(spec)
}

/// The HTTP status and the message with which a request is refused.
pub(crate) struct ErrorResponse {
    status: StatusCode,
    message: String,
}

impl ErrorResponse {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(noun: &str, reference: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("{noun} {reference} not found"))
    }

    pub(crate) fn unknown_route() -> Self {
        Self::new(StatusCode::NOT_FOUND, "page not found")
    }
}

impl From<CallError> for ErrorResponse {
    /// Converts the cluster's error into the status and wording that Docker uses for the same problem.
    fn from(error: CallError) -> Self {
        let text = error.to_string();
        match error.kind() {
            CallKind::NotFound => Self::new(StatusCode::NOT_FOUND, text),
            CallKind::AlreadyExists => {
                Self::new(StatusCode::CONFLICT, format!("rpc error: code = AlreadyExists desc = {text}"))
            }
            CallKind::PermissionDenied => Self::new(StatusCode::FORBIDDEN, text),
            // Keep Docker's exact wording: Ansible looks for it, and retries the request when it finds it.
            CallKind::Conflict => {
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, "rpc error: code = Unknown desc = update out of sequence")
            }
            // Ansible expects this status from a node that is not a manager.
            CallKind::Precondition if error.cause() == Some(Cause::NotAManager) => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
            }
            CallKind::Invalid | CallKind::Precondition => {
                Self::bad_request(format!("rpc error: code = InvalidArgument desc = {text}"))
            }
            _ => Self::new(StatusCode::INTERNAL_SERVER_ERROR, text),
        }
    }
}

/// A request that has been read completely.
pub(crate) struct ApiRequest {
    pub(crate) method: Method,
    /// The decoded segments of the path, without the API version.
    pub(crate) path: Vec<String>,
    /// The path and query as they were received, but without the API version.
    pub(crate) uri: String,
    /// The minor number of the client's API version, such as 47 for 1.47.
    pub(crate) minor_version: u32,
    pub(crate) query: Vec<(String, String)>,
    /// The client's credentials for an image registry, in base64.
    pub(crate) registry_auth: Option<String>,
    pub(crate) body: Zeroizing<Vec<u8>>,
}

impl ApiRequest {
    /// Returns the value of a query parameter, or an empty string if it is missing.
    pub(crate) fn query(&self, name: &str) -> &str {
        match self.query.iter().find(|(key, _)| key == name) {
            Some((_, value)) => value,
            None => "",
        }
    }

    /// Whether a boolean query parameter is true.
    pub(crate) fn is_set(&self, name: &str) -> bool {
        matches!(self.query(name), "1" | "t" | "T" | "true" | "True" | "TRUE")
    }

    /// Refuses a change if somebody else has changed the object since the client read it.
    ///
    /// The client sends the version that it has read in the query parameter `version`, which must be in
    /// `current_versions`.
    pub(crate) fn check_version(
        &self,
        noun: &str,
        current_versions: &RangeInclusive<u64>,
    ) -> Result<(), ErrorResponse> {
        match self.query("version").parse::<u64>() {
            Ok(version) if current_versions.contains(&version) => Ok(()),
            // The conflict needs no text, because the conversion gives it Docker's wording.
            Ok(_) => Err(CallError::Conflict(String::new()).into()),
            Err(_) => Err(ErrorResponse::bad_request(format!("invalid {noun} version: a number is expected"))),
        }
    }
}

/// Serves Docker's API on one connection until it is closed. `engine` is this node's Docker Engine, if it has one.
pub fn serve_connection(
    stream: BoxStream,
    client: Client,
    engine: Option<Engine>,
    access: Access,
) -> BoxFuture<'static, ()> {
    Box::pin(serve(stream, client, engine.map(Engine::with_container_api), access, REQUEST_TIMEOUT))
}

/// Serves HTTP requests on one connection until it is closed. `timeout` limits how long the client may take to send a
/// request's headers, and again its body.
async fn serve(stream: BoxStream, client: Client, engine: Option<Engine>, access: Access, timeout: Duration) {
    let service = service_fn(|request| {
        let client = client.clone();
        let engine = engine.clone();
        async move { Ok::<_, Infallible>(respond(request, &client, engine.as_ref(), access, timeout).await) }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(timeout);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).with_upgrades().await {
        tracing::debug!(%error, "a client of Docker's API has disconnected");
    }
}

/// Reads one request, passes it to the handler for its route, and returns the response with Docker's usual headers.
/// `timeout` limits how long the client may take to send the body.
async fn respond(
    mut request: Request<Incoming>,
    client: &Client,
    engine: Option<&Engine>,
    access: Access,
    timeout: Duration,
) -> Response<Body> {
    let is_head = request.method() == Method::HEAD;
    let carries_secret = may_carry_secret(&request);
    let upgrade = request.headers().contains_key(UPGRADE).then(|| hyper::upgrade::on(&mut request));

    let api_request = tokio::time::timeout(timeout, read_request(request)).await.unwrap_or_else(|_elapsed| {
        let text = format!("the request was not complete after {} seconds", timeout.as_secs());
        Err(ErrorResponse::new(StatusCode::REQUEST_TIMEOUT, text))
    });
    let result = match api_request {
        Ok(request) if access == Access::ReadOnly => read_only::handle(&request, client, engine).await,
        Ok(request) => match (request.path.first().map(String::as_str), engine) {
            (Some("containers" | "exec" | "images"), Some(engine)) => {
                containers::handle(&request, upgrade, client, engine).await
            }
            _ => routes::handle(&request, client, engine).await,
        },
        Err(error) => Err(error),
    };

    let mut response = result.unwrap_or_else(|error| json_response(error.status, &json!({ "message": error.message })));
    if is_head {
        *response.body_mut() = full_body(Bytes::new());
    }
    let headers = response.headers_mut();
    if carries_secret {
        // The request or response may contain a secret, which would linger in the connection's buffers. Close the
        // connection, so that those buffers are freed.
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    for (name, value) in
        [("api-version", API_VERSION), ("ostype", "linux"), ("docker-experimental", "false"), ("server", "wardroom")]
    {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}

/// Whether the request or its response may contain registry credentials, a secret value, a join token or an unlock key.
fn may_carry_secret<B>(request: &Request<B>) -> bool {
    let path = decode_path(request.uri().path());
    let sends_value = request.method() == Method::POST && path.iter().any(|segment| segment == "secrets");
    let is_about_swarm = path.iter().any(|segment| segment == "swarm");
    request.headers().contains_key(REGISTRY_AUTH_HEADER) || sends_value || is_about_swarm
}

/// Reads the whole request, and removes the API version from its path. Fails if that version is not supported.
async fn read_request(request: Request<Incoming>) -> Result<ApiRequest, ErrorResponse> {
    let (parts, body) = request.into_parts();
    let mut path = decode_path(parts.uri.path());
    let mut uri = parts.uri.path_and_query().map_or_default(ToString::to_string);
    let mut minor_version = parse_minor_version(API_VERSION).unwrap_or_default();
    if let Some(first_segment) = path.first()
        && let Some(version) = first_segment.strip_prefix('v')
        && let Some(client_minor_version) = parse_minor_version(version)
    {
        check_api_version(version)?;
        minor_version = client_minor_version;
        path.remove(0);
        remove_first_segment(&mut uri);
    }

    let parameters = parts.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
    let query = parameters.map(|(key, value)| (url_decode(key), url_decode(value))).collect();
    let registry_auth = match parts.headers.get(REGISTRY_AUTH_HEADER) {
        Some(header) => header.to_str().ok().map(str::to_owned),
        None => None,
    };

    let Ok(body) = Limited::new(body, BODY_BYTES_MAX).collect().await else {
        return Err(ErrorResponse::new(StatusCode::PAYLOAD_TOO_LARGE, "the request is larger than 1.5 MiB"));
    };
    let body = Zeroizing::new(body.to_bytes().into());
    Ok(ApiRequest { method: parts.method, path, uri, minor_version, query, registry_auth, body })
}

/// Returns 47 for `1.47`, or `None` if the text is not an API version.
fn parse_minor_version(version: &str) -> Option<u32> {
    let (_major, minor) = version.split_once('.')?;
    minor.parse().ok()
}

/// Refuses an API version that is too old or too new, with Docker's wording.
fn check_api_version(version: &str) -> Result<(), ErrorResponse> {
    let minor_version = parse_minor_version(version);
    if minor_version < parse_minor_version(API_VERSION_MIN) {
        return Err(ErrorResponse::bad_request(format!(
            "client version {version} is too old. Minimum supported API version is {API_VERSION_MIN}"
        )));
    }
    if minor_version > parse_minor_version(API_VERSION) {
        return Err(ErrorResponse::bad_request(format!(
            "client version {version} is too new. Maximum supported API version is {API_VERSION}"
        )));
    }
    Ok(())
}

/// Turns `/v1.47/services?a=b` into `/services?a=b`.
fn remove_first_segment(uri: &mut String) {
    *uri = match uri.trim_start_matches('/').split_once('/') {
        Some((_, rest)) => format!("/{rest}"),
        None => String::new(),
    };
}

/// Splits a path into its decoded segments, without empty ones.
fn decode_path(path: &str) -> Vec<String> {
    path.split('/').filter(|segment| !segment.is_empty()).map(url_decode).collect()
}

/// Decodes the percent escapes in a part of a URL, and turns `+` into a space.
fn url_decode(text: &str) -> String {
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

/// Returns a body that is sent at once instead of being streamed.
pub(crate) fn full_body(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// Returns a response with a JSON body. If `body` is null, the response has an empty body.
pub(crate) fn json_response(status: StatusCode, body: &Value) -> Response<Body> {
    let text = if body.is_null() { String::new() } else { format!("{body}\n") };
    let mut response = Response::new(full_body(Bytes::from(text)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::tests::mock_engine::MockEngine;

    #[tokio::test]
    async fn idle_connections_and_incomplete_requests_are_closed() {
        for (sent, expected) in [
            ("", ""),
            ("GET /_ping HTTP/1.1\r\nHost:", ""),
            ("GET /_ping HTTP/1.1\r\n\r\n", "HTTP/1.1 200"),
            ("POST /services/create HTTP/1.1\r\nContent-Length: 9\r\n\r\n{", "HTTP/1.1 408"),
        ] {
            let (mut near, far) = tokio::io::duplex(4_096);
            near.write_all(sent.as_bytes()).await.unwrap();
            let (client, _incoming) = Client::in_memory("test".to_owned());
            let served = serve(Box::new(far), client, None, Access::Full, Duration::from_millis(50));
            tokio::time::timeout(Duration::from_secs(20), served).await.expect(sent);
            let mut response = String::new();
            near.read_to_string(&mut response).await.unwrap();
            assert!(response.starts_with(expected), "{sent}: {response}");
        }
    }

    #[test]
    fn only_a_node_without_a_manager_is_unavailable() {
        let status = |text: &str| ErrorResponse::from(CallError::Precondition(text.to_owned())).status;
        let worker = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state.";
        assert_eq!(status(worker), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(status("secret db is in use by the following service: web"), StatusCode::BAD_REQUEST);
    }

    #[test]
    fn a_route_with_secrets_is_recognized_in_any_spelling() {
        let carries_secret = |path: &str| may_carry_secret(&Request::post(path).body(()).unwrap());
        for path in ["/v1.47/secrets/create", "/%73ecrets/create", "/v1.47/sw%61rm/unlock"] {
            assert!(carries_secret(path), "{path}");
        }
        assert!(!carries_secret("/services/create"));
    }

    /// Sends a GET request to a node that has this engine, and returns the whole response.
    async fn get(target: &str, engine: &MockEngine) -> String {
        let (mut near, far) = tokio::io::duplex(4_096);
        near.write_all(format!("GET {target} HTTP/1.1\r\nConnection: close\r\n\r\n").as_bytes()).await.unwrap();
        let (client, _incoming) = Client::in_memory("test".to_owned());
        serve_connection(Box::new(far), client, Some(engine.client()), Access::Full).await;
        let mut response = String::new();
        near.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn a_path_that_leaves_its_route_is_not_forwarded() {
        let engine = MockEngine::start(|_| Some(Value::Null));
        for (target, expected) in [
            ("/images/example.org/shop/web:1.2/json", "HTTP/1.1 200"),
            ("/images/../containers/other/json", "HTTP/1.1 400"),
            ("/images/%2e%2e%2Fcontainers/other/json", "HTTP/1.1 400"),
        ] {
            let response = get(target, &engine).await;
            assert!(response.starts_with(expected), "{target}: {response}");
        }
    }

    #[tokio::test]
    async fn the_engine_gets_the_path_that_was_checked() {
        let engine = MockEngine::start(|path| Some(json!(path)));
        for target in ["/v1.47/images/web/json", "///v1.47/images/web/json", "http://plugins/v1.47/images/web/json"] {
            let response = get(target, &engine).await;
            assert!(response.contains(r#""/images/web/json""#), "{target}: {response}");
        }
    }
}
