//! Serves the swarm routes of Docker's Engine API for a wardroom cluster. Its clients have the same rights as other
//! clients of the cluster.
//!
//! `routes` passes each request to the file of its noun. `request` reads what clients send, and `response` writes what
//! they get.

mod as_sent;
mod containers;
mod events;
mod logs;
mod networks;
mod read_only;
mod request;
mod response;
mod routes;
mod secrets;
mod spec_version;
mod swarm;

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

/// The API version that is announced. Clients with older versions down to `OLDEST` are accepted.
const VERSION: &str = "1.47";
const OLDEST: &str = "1.24";
const LOGIN: &str = "x-registry-auth";
/// A config has up to 1,000 KiB in Docker, and base64 adds a third.
const BODY_BYTES_MAX: usize = 1_536 * 1024;
/// How long a connection may wait for the whole head of its next request, and then for the whole body. A response has
/// no time limit, because logs and events go on.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Fails where a stream breaks off, so that the client does not take that for the end.
pub(crate) type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// What the clients of a socket may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// All that their user may do in the cluster.
    Full,
    /// Only find services and their tasks.
    ReadOnly,
}

/// A service as `GET /services/ID` returns it, with all defaults.
pub fn service(service: &Service) -> Value {
    response::service(service, true, None)
}

/// A service's spec as `GET /services/ID` returns it, with all defaults.
pub fn service_spec(spec: &ServiceSpec) -> Value {
    as_sent::spec(spec, true)
}

/// The status and the message with which a request is refused.
pub(crate) struct ErrorResponse(pub(crate) StatusCode, pub(crate) String);

impl ErrorResponse {
    pub(crate) fn bad_request(text: impl Into<String>) -> Self {
        Self(StatusCode::BAD_REQUEST, text.into())
    }

    pub(crate) fn not_found(noun: &str, reference: &str) -> Self {
        Self(StatusCode::NOT_FOUND, format!("{noun} {reference} not found"))
    }
}

impl From<CallError> for ErrorResponse {
    fn from(error: CallError) -> Self {
        let text = error.to_string();
        match error.kind() {
            CallKind::NotFound => Self(StatusCode::NOT_FOUND, text),
            CallKind::AlreadyExists => {
                Self(StatusCode::CONFLICT, format!("rpc error: code = AlreadyExists desc = {text}"))
            }
            CallKind::PermissionDenied => Self(StatusCode::FORBIDDEN, text),
            // Ansible retries after this text.
            CallKind::Conflict => Self(
                StatusCode::INTERNAL_SERVER_ERROR,
                "rpc error: code = Unknown desc = update out of sequence".to_owned(),
            ),
            // Ansible expects this status together with this text.
            CallKind::Precondition if error.cause() == Some(Cause::NotAManager) => {
                Self(StatusCode::SERVICE_UNAVAILABLE, text)
            }
            CallKind::Invalid | CallKind::Precondition => {
                Self::bad_request(format!("rpc error: code = InvalidArgument desc = {text}"))
            }
            _ => Self(StatusCode::INTERNAL_SERVER_ERROR, text),
        }
    }
}

/// A request, without the API version in its path.
pub(crate) struct ApiRequest {
    pub(crate) method: Method,
    pub(crate) path: Vec<String>,
    /// Path and query as received.
    pub(crate) uri: String,
    /// The minor number of the API version.
    pub(crate) version: u32,
    pub(crate) query: Vec<(String, String)>,
    pub(crate) login: Option<String>,
    pub(crate) body: Zeroizing<Vec<u8>>,
}

impl ApiRequest {
    pub(crate) fn query(&self, name: &str) -> &str {
        let mut query = self.query.iter();
        query.find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }

    pub(crate) fn is_set(&self, name: &str) -> bool {
        matches!(self.query(name), "1" | "t" | "T" | "true" | "True" | "TRUE")
    }

    /// Refuses a change unless the client has read the object at one of these versions.
    pub(crate) fn check_version(&self, noun: &str, current: &RangeInclusive<u64>) -> Result<(), ErrorResponse> {
        let read: Result<u64, _> = self.query("version").parse();
        match read {
            Ok(read) if current.contains(&read) => Ok(()),
            Ok(_) => Err(CallError::Conflict(String::new()).into()),
            Err(_) => Err(ErrorResponse::bad_request(format!("invalid {noun} version: a number is expected"))),
        }
    }
}

/// Serves one connection until it is closed. `engine` is this node's, if it has one.
pub fn answer(stream: BoxStream, client: Client, engine: Option<Engine>, access: Access) -> BoxFuture<'static, ()> {
    Box::pin(serve(stream, client, engine.map(Engine::with_container_api), access, REQUEST_TIMEOUT))
}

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

async fn respond(
    mut request: Request<Incoming>,
    client: &Client,
    engine: Option<&Engine>,
    access: Access,
    timeout: Duration,
) -> Response<Body> {
    let is_head = request.method() == Method::HEAD;
    let is_about = |noun| request.uri().path().split('/').any(|part| part == noun);
    let has_login = request.headers().contains_key(LOGIN);
    let carries_secret = has_login || is_about("secrets") && request.method() == Method::POST || is_about("swarm");
    let upgrade = request.headers().contains_key(UPGRADE).then(|| hyper::upgrade::on(&mut request));
    let received = tokio::time::timeout(timeout, read(request)).await.unwrap_or_else(|_elapsed| {
        let text = format!("the request was not complete after {} seconds", timeout.as_secs());
        Err(ErrorResponse(StatusCode::REQUEST_TIMEOUT, text))
    });
    let result = match received {
        Ok(request) if access == Access::ReadOnly => read_only::handle(&request, client, engine).await,
        Ok(request) => match (request.path.first().map(String::as_str), engine) {
            (Some("containers" | "exec" | "images"), Some(engine)) => {
                containers::handle(&request, upgrade, client, engine).await
            }
            _ => routes::handle(&request, client, engine).await,
        },
        Err(error) => Err(error),
    };
    let mut response =
        result.unwrap_or_else(|ErrorResponse(status, message)| json_response(status, &json!({ "message": message })));
    if is_head {
        *response.body_mut() = full_body(Bytes::new());
    }
    let headers = response.headers_mut();
    if carries_secret {
        // Closes the connection, so that buffers with the secret's bytes are freed.
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    for (name, value) in
        [("api-version", VERSION), ("ostype", "linux"), ("docker-experimental", "false"), ("server", "wardroom")]
    {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}

async fn read(request: Request<Incoming>) -> Result<ApiRequest, ErrorResponse> {
    let (parts, body) = request.into_parts();
    let mut path: Vec<String> = parts.uri.path().split('/').filter(|part| !part.is_empty()).map(decoded).collect();
    let mut uri = parts.uri.to_string();
    let number = |version: &str| version.split_once('.').and_then(|(_, minor)| minor.parse::<u32>().ok());
    let mut minor = number(VERSION);
    if let Some(version) =
        path.first().and_then(|first| first.strip_prefix('v')).filter(|version| number(version).is_some())
    {
        if number(version) < number(OLDEST) {
            return Err(ErrorResponse::bad_request(format!(
                "client version {version} is too old. Minimum supported API version is {OLDEST}"
            )));
        }
        if number(version) > number(VERSION) {
            return Err(ErrorResponse::bad_request(format!(
                "client version {version} is too new. Maximum supported API version is {VERSION}"
            )));
        }
        minor = number(version);
        path.remove(0);
        let after = uri.trim_start_matches('/').find('/').map_or(uri.len(), |at| at + 1);
        uri.drain(..after);
    }
    let query = parts.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
    let login = parts.headers.get(LOGIN).and_then(|login| login.to_str().ok());
    let query = query.map(|(key, value)| (decoded(key), decoded(value))).collect();
    let login = login.map(str::to_owned);
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
    let body = body
        .map_err(|_| ErrorResponse(StatusCode::PAYLOAD_TOO_LARGE, "the request is larger than 1.5 MiB".to_owned()))?;
    Ok(ApiRequest {
        method: parts.method,
        path,
        uri,
        version: minor.unwrap_or_default(),
        query,
        login,
        body: Zeroizing::new(body.to_bytes().into()),
    })
}

/// Decodes a form value.
fn decoded(text: &str) -> String {
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

pub(crate) fn full_body(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

pub(crate) fn json_response(status: StatusCode, body: &Value) -> Response<Body> {
    let text = if body.is_null() { String::new() } else { format!("{body}\n") };
    let mut response = Response::new(full_body(Bytes::from(text)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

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
        let status = |text: &str| ErrorResponse::from(CallError::Precondition(text.to_owned())).0;
        let worker = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state.";
        assert_eq!(status(worker), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(status("secret db is in use by the following service: web"), StatusCode::BAD_REQUEST);
    }
}
