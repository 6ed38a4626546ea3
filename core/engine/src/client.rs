//! Sends HTTP requests to a Docker Engine, over its socket, TLS or ssh.

use std::collections::BTreeMap;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::HeaderValue;
use hyper::http;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use jiff::fmt::rfc2822;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::pki_types::ServerName;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::net::{TcpStream, UnixStream};
use tokio::process::Command;
use tokio::sync::{Mutex, OnceCell, Semaphore, watch};
use tokio_rustls::TlsConnector;
use wardroom_api::{BoxStream, EngineHost};

use crate::address::{AddressError, EngineAddress};
use crate::api_version;
use crate::clock::ClockOffset;
use crate::error::{EngineError, OUTDATED};
use crate::json;
use crate::objects::{Info, ObjectVersion};

/// The time limit for a request. A Docker Swarm manager without a quorum responds with an error after 20 seconds. The
/// limit is longer than that, so that the user sees this error instead of a timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for a request about a container. Starting or removing one takes longer than changing a Swarm object.
const CONTAINER_TIMEOUT: Duration = Duration::from_secs(60);
/// The size limit for a response. It is so large because a task takes about 3 KB, and a Swarm can have many thousands.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// How long to wait for ssh to exit with an error message, after its connection has closed.
const SSH_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The API version to assume if an engine does not state its own.
const FALLBACK_API_VERSION: &str = "1.41";

/// The path of the request for the unlock key of a Docker Swarm.
pub const UNLOCK_KEY_PATH: &str = "/swarm/unlockkey";

/// The top-level JSON fields of a request body that can contain a secret value. A connection that has sent one of them
/// is closed afterwards, instead of being reused.
const FIELDS_WITH_SECRETS: [&str; 2] = ["Data", "Env"];

type Connection = SendRequest<Full<Bytes>>;

pub type Headers = Vec<(&'static str, String)>;

/// Escapes a text for the path or the query of a request.
pub fn percent_encode(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'/').remove(b':').remove(b'@');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Builds the query parameter `filters`, which selects the objects of a list. Each pair is the name of a filter, such
/// as `label`, and its values.
pub fn filters_query(values: &[(&str, &[&str])]) -> String {
    let values: BTreeMap<_, _> = values.iter().copied().collect();
    format!("filters={}", percent_encode(&json!(values).to_string()))
}

/// A client of one engine. Clones share their connections.
#[derive(Clone)]
pub struct Engine {
    address: EngineAddress,
    /// The newest API version that the engine supports, cached at first use. Requests use this version by default,
    /// because responses in an older version lack some fields.
    newest_api_version: Arc<OnceCell<String>>,
    /// The API version for requests about containers, if the engine's newest version is too new for them.
    container_api_version: Arc<OnceCell<String>>,
    uses_container_api: bool,
    idle_connections: Arc<Mutex<Vec<Connection>>>,
    /// Limits how many requests may run at the same time.
    permits: Arc<Semaphore>,
    timeout: Duration,
    clock_offset: Arc<ClockOffset>,
    /// The error output of the last ssh process that has failed.
    ssh_stderr: watch::Sender<String>,
}

/// The body of an error response.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    #[serde(deserialize_with = "json::optional")]
    message: Option<String>,
}

/// The response to `GET /version`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Versions {
    #[serde(rename = "MinAPIVersion")]
    oldest: Option<String>,
}

/// An object of a Docker Swarm that is read in order to be updated. Its spec is kept as raw JSON, so that the update
/// preserves the fields that wardroom does not know.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Editable {
    pub version: ObjectVersion,
    pub spec: Value,
}

impl Engine {
    /// Creates a client for the Docker Engine at `host`, without connecting yet. `read_variable` looks up the
    /// environment variables that say where Docker's contexts and certificates are, such as `DOCKER_CONFIG`.
    pub fn find(host: &EngineHost, read_variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, AddressError> {
        Ok(Self::new(EngineAddress::find(host, read_variable)?))
    }

    /// Creates a client for managing containers through the engine's Unix socket. It has a longer timeout than other
    /// clients, and uses the API version that `api_version` chooses for containers.
    pub fn for_containers(socket: &str) -> Self {
        Self { timeout: CONTAINER_TIMEOUT, ..Self::new(EngineAddress::Socket(socket.into())) }.with_container_api()
    }

    /// Makes this client use the API version for containers, which may be older than the engine's newest version.
    #[must_use]
    pub fn with_container_api(self) -> Self {
        Self { uses_container_api: true, ..self }
    }

    /// Returns a clone that uses the engine's newest API version, so that its responses have all fields.
    #[must_use]
    pub fn with_newest_api(&self) -> Self {
        Self { uses_container_api: false, ..self.clone() }
    }

    /// Creates a client for the same engine that shares nothing with this one. It asks the engine for its API version
    /// again, which may be higher if the engine was upgraded.
    #[must_use]
    pub fn new_client(&self) -> Self {
        Self::new(self.address.clone())
    }

    fn new(address: EngineAddress) -> Self {
        // Over ssh, each new connection needs a login, which takes much longer than a request. So allow only one
        // request at a time, which lets all requests share one connection.
        let permits = if matches!(address, EngineAddress::Ssh(_)) { 1 } else { Semaphore::MAX_PERMITS };
        Self {
            address,
            newest_api_version: Arc::default(),
            container_api_version: Arc::default(),
            uses_container_api: false,
            idle_connections: Arc::default(),
            permits: Arc::new(Semaphore::new(permits)),
            timeout: REQUEST_TIMEOUT,
            clock_offset: Arc::default(),
            ssh_stderr: watch::Sender::default(),
        }
    }

    /// The current time on the engine's clock, which may differ from the local clock. It is accurate to about a second.
    pub fn now_ms(&self) -> i64 {
        Timestamp::now().as_millisecond() + self.clock_offset.as_ms()
    }

    /// Whether this engine is a manager of a Docker Swarm. An engine that does not respond is not.
    pub async fn is_manager(&self) -> bool {
        self.info().await.unwrap_or_default().swarm.is_manager()
    }

    pub async fn info(&self) -> Result<Info, EngineError> {
        self.read("/info").await
    }

    async fn connect(&self) -> Result<BoxStream, EngineError> {
        match &self.address {
            EngineAddress::Socket(path) => {
                let stream = UnixStream::connect(path).await;
                Ok(Box::new(stream.map_err(|error| connect_error(&path.to_string_lossy(), error))?))
            }
            EngineAddress::Tls(address, tls) => connect_over_tls(address, tls).await,
            EngineAddress::Ssh(host) => self.connect_over_ssh(host),
        }
    }

    /// Runs `docker system dial-stdio` on a host. The input and output of ssh then form a connection to its engine.
    fn connect_over_ssh(&self, host: &str) -> Result<BoxStream, EngineError> {
        // `BatchMode` keeps ssh from prompting on the console's terminal. The `--` keeps a host that begins with a dash
        // from being read as an option.
        let mut ssh = Command::new("ssh")
            .args(["-T", "-o", "ConnectTimeout=10", "-o", "BatchMode=yes", "--", &format!("ssh://{host}")])
            .args(["docker", "system", "dial-stdio"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| EngineError::SshStart(Arc::new(error)))?;
        let (Some(stdout), Some(stdin)) = (ssh.stdout.take(), ssh.stdin.take()) else {
            return Err(EngineError::SshStreams);
        };

        // There is no need to kill ssh later. Dropping the connection closes ssh's input, and ssh then exits. This task
        // only saves ssh's error output, to explain a failed connection.
        let ssh_stderr = self.ssh_stderr.clone();
        tokio::spawn(async move {
            if let Ok(output) = ssh.wait_with_output().await
                && !output.status.success()
            {
                ssh_stderr.send_replace(String::from_utf8_lossy(&output.stderr).trim().to_owned());
            }
        });
        Ok(Box::new(tokio::io::join(stdout, stdin)))
    }

    /// Sends a request without a time limit, and returns the response before its body is read. The connection is not
    /// reused after a successful request.
    pub async fn send_raw(
        &self,
        method: Method,
        path: &str,
        headers: Headers,
        body: Vec<u8>,
    ) -> Result<Response<Incoming>, EngineError> {
        let path = self.versioned_path(path).await?;
        let (response, _connection) = self.exchange(method, &path, headers, body).await?;
        Ok(response)
    }

    /// Sends a request that needs its own headers or a body that is not JSON, and returns the JSON of the response.
    pub async fn request_with_headers(
        &self,
        method: Method,
        path: &str,
        headers: Headers,
        body: Vec<u8>,
    ) -> Result<Value, EngineError> {
        let request = async { read_body(self.send_raw(method, path, headers, body).await?).await };
        let response_body = self.with_timeout(request).await?;
        Ok(parse_json(&response_body))
    }

    /// Attaches to a program in a container. Returns a stream that carries the program's input and output.
    pub async fn attach(&self, path: &str) -> Result<BoxStream, EngineError> {
        let request = async {
            let response = self.send_raw(Method::POST, path, upgrade_headers(), Vec::new()).await?;
            Ok(hyper::upgrade::on(response).await?)
        };
        let upgraded_connection = self.with_timeout(request).await?;
        Ok(Box::new(TokioIo::new(upgraded_connection)))
    }

    /// Returns the objects of a response that has one JSON object on each line, such as events, as they arrive. The
    /// request is sent only when the stream is first polled.
    pub fn stream_json_lines(
        &self,
        method: Method,
        path: String,
        headers: Headers,
    ) -> stream::BoxStream<'static, Result<Value, EngineError>> {
        let engine = self.clone();
        let request = async move {
            let response = engine.with_timeout(engine.send_raw(method, &path, headers, Vec::new())).await?;
            let lines = JsonLines { body: response.into_body(), buffer: Vec::new() };
            let objects = stream::unfold(lines, |mut lines| async move {
                let object = lines.next_object().await?;
                Some((object, lines))
            });
            Ok::<_, EngineError>(objects)
        };
        stream::once(request).try_flatten().boxed()
    }

    pub(crate) async fn with_timeout<T>(
        &self,
        request: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T, EngineError> {
        let result = tokio::time::timeout(self.timeout, request).await;
        result.map_err(|_elapsed| EngineError::Timeout)?
    }

    /// Keeps a connection for a later request, unless the engine has closed it.
    async fn keep_for_reuse(&self, mut connection: Connection) {
        if connection.ready().await.is_ok() {
            self.idle_connections.lock().await.push(connection);
        }
    }

    /// Sends a request over an idle connection if one still works, or else over a new connection.
    async fn send(&self, mut request: Request<Full<Bytes>>) -> Result<(Response<Incoming>, Connection), EngineError> {
        while let Some(mut connection) = self.take_idle_connection().await {
            let mut error = match connection.try_send_request(request).await {
                Ok(response) => return Ok((response, connection)),
                Err(error) => error,
            };
            // The engine may have closed the idle connection. hyper hands the request back only if it was never sent,
            // so it is safe to try it again on another connection.
            match error.take_message() {
                Some(unsent_request) => request = unsent_request,
                None => return Err(self.disconnection_error(error.into_error()).await),
            }
        }

        let stream = self.connect().await?;
        let (mut connection, driver) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(driver.with_upgrades());
        match connection.send_request(request).await {
            Ok(response) => Ok((response, connection)),
            Err(error) => Err(self.disconnection_error(error).await),
        }
    }

    async fn take_idle_connection(&self) -> Option<Connection> {
        self.idle_connections.lock().await.pop()
    }

    /// Builds the error for a connection that has closed unexpectedly. Over ssh, this waits briefly for ssh's error
    /// output, because that explains the cause better than hyper's error does.
    async fn disconnection_error(&self, error: hyper::Error) -> EngineError {
        if let EngineAddress::Ssh(host) = &self.address {
            let mut receiver = self.ssh_stderr.subscribe();
            let stderr = tokio::time::timeout(SSH_EXIT_TIMEOUT, receiver.wait_for(|stderr| !stderr.is_empty())).await;
            if let Ok(Ok(stderr)) = stderr {
                return EngineError::SshExit { host: host.clone(), stderr: stderr.clone() };
            }
        }
        EngineError::Disconnected(Arc::new(error))
    }

    /// Sends a request to `path`, without adding an API version to it. An HTTP error status becomes an `EngineError`.
    ///
    /// A successful response is returned with its connection, which the caller may keep for reuse after reading the
    /// body.
    fn exchange<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        headers: Headers,
        body: Vec<u8>,
    ) -> BoxFuture<'a, Result<(Response<Incoming>, Connection), EngineError>> {
        Box::pin(async move {
            // The body of a POST may contain a secret value, which would linger in the connection's buffers. So if a
            // POST fails, its connection is closed below rather than reused.
            let may_carry_secret = method == Method::POST;
            let request = build_request(method, path, headers, body)?;
            let (response, connection) = self.send(request).await?;
            self.update_clock_offset(&response);
            if is_success(response.status()) {
                return Ok((response, connection));
            }

            let status = response.status().as_u16();
            let body = read_body(response).await.unwrap_or_default();
            if !may_carry_secret {
                self.keep_for_reuse(connection).await;
            }
            let ErrorBody { message } = json::read(&parse_json(&body));
            let message = message.unwrap_or_else(|| format!("the engine responded with status {status}"));
            Err(EngineError::Response { status, message })
        })
    }

    /// Records how far the engine's clock is ahead of the local clock, if the response has a valid `Date` header.
    fn update_clock_offset(&self, response: &Response<Incoming>) {
        if let Some(date) = header_text(response, "date")
            && let Ok(date) = rfc2822::parse(date)
        {
            let offset_ms = date.timestamp().as_millisecond() - Timestamp::now().as_millisecond();
            self.clock_offset.record(offset_ms);
        }
    }

    /// Prefixes a path with a version of Docker's API, as in `/v1.41/info`. That is normally the engine's newest one.
    ///
    /// A client that manages containers avoids versions after 1.47 if the engine allows it, because they refuse sysctls
    /// for `eth0`, and their responses lack fields that Docker clients expect.
    async fn versioned_path(&self, path: &str) -> Result<String, EngineError> {
        let mut version = self.version().await?;
        if self.uses_container_api && api_version::is_too_new_for_containers(version) {
            version = self.container_api_version.get_or_try_init(|| self.negotiate_container_api_version()).await?;
        }
        Ok(format!("/v{version}{path}"))
    }

    /// Chooses the API version for requests about containers, on an engine whose newest version is later than 1.47.
    /// Asks the engine for the oldest version that it accepts, and returns that or 1.47, whichever is later.
    async fn negotiate_container_api_version(&self) -> Result<String, EngineError> {
        let (response, _) = self.exchange(Method::GET, "/version", Vec::new(), Vec::new()).await?;
        let versions: Versions = json::read(&parse_json(&read_body(response).await?));
        Ok(api_version::choose_for_containers(versions.oldest.as_deref()).to_owned())
    }

    /// The newest API version of the engine, such as `1.41`. It is requested only once.
    pub async fn version(&self) -> Result<&str, EngineError> {
        let version = self.newest_api_version.get_or_try_init(|| self.request_newest_api_version()).await?;
        Ok(version)
    }

    async fn request_newest_api_version(&self) -> Result<String, EngineError> {
        let (response, connection) = self.exchange(Method::GET, "/_ping", Vec::new(), Vec::new()).await?;
        let version = header_text(&response, "api-version").unwrap_or(FALLBACK_API_VERSION).to_owned();
        read_body(response).await?;
        self.keep_for_reuse(connection).await;
        Ok(version)
    }

    /// Sends a request with an optional JSON body within the time limit, and returns the JSON of the response.
    async fn request_json(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, EngineError> {
        let request = async {
            // Close a connection that has carried a secret value or the unlock key, so that its buffers are freed.
            let carries_secret = body.is_some_and(may_contain_secret) || path == UNLOCK_KEY_PATH;
            let path = self.versioned_path(path).await?;
            let request_body = match body {
                None | Some(Value::Null) => Vec::new(),
                Some(json) => json.to_string().into_bytes(),
            };
            let (response, connection) = self.exchange(method, &path, Vec::new(), request_body).await?;
            let response_body = read_body(response).await?;
            if !carries_secret {
                self.keep_for_reuse(connection).await;
            }
            Ok::<_, EngineError>(response_body)
        };

        // Acquiring a permit cannot fail, because the semaphore is never closed.
        let _permit = self.permits.acquire().await;
        Ok(parse_json(&self.with_timeout(request).await?))
    }

    pub async fn get(&self, path: &str) -> Result<Value, EngineError> {
        self.request_json(Method::GET, path, None).await
    }

    /// Gets an object, and reads the fields that `T` declares.
    pub async fn read<T: DeserializeOwned + Default>(&self, path: &str) -> Result<T, EngineError> {
        Ok(json::read(&self.get(path).await?))
    }

    pub async fn post(&self, path: &str, body: &Value) -> Result<Value, EngineError> {
        self.request_json(Method::POST, path, Some(body)).await
    }

    pub async fn delete(&self, path: &str) -> Result<(), EngineError> {
        self.request_json(Method::DELETE, path, None).await?;
        Ok(())
    }

    /// Sends a GET request whose response keeps arriving, such as events or logs, and returns its body unread.
    pub async fn open_stream(&self, path: &str) -> Result<Incoming, EngineError> {
        let response = self.with_timeout(self.send_raw(Method::GET, path, Vec::new(), Vec::new())).await?;
        Ok(response.into_body())
    }

    /// Updates the spec of a Docker Swarm object, which is `services/ID`, `nodes/ID`, `secrets/ID` or `swarm`.
    ///
    /// `change` edits the current spec, and returns whether it has changed anything. If it has not, nothing is sent,
    /// and the result is `false`. If another client updates the object in the meantime, `change` is called again.
    pub async fn edit(&self, object: &str, change: impl Fn(&mut Value) -> bool) -> Result<bool, EngineError> {
        self.edit_version(object, None, change).await
    }

    /// Updates the spec of an object like [`Self::edit`]: the result is `false`, and nothing is sent, if `change`
    /// returns `false`. If `expected_version` is set and the object has another version, fails with the error that
    /// Docker sends for an outdated update.
    pub async fn edit_version(
        &self,
        object: &str,
        expected_version: Option<u64>,
        change: impl Fn(&mut Value) -> bool,
    ) -> Result<bool, EngineError> {
        const ATTEMPTS_MAX: u32 = 10;
        let mut attempt = 1;
        loop {
            let Editable { version, mut spec } = self.read(&format!("/{object}")).await?;
            let version = version.index;
            if expected_version.is_some_and(|expected| version != expected) {
                return Err(EngineError::Response { status: 500, message: OUTDATED.to_owned() });
            }
            if !change(&mut spec) {
                return Ok(false);
            }

            match self.post(&format!("/{object}/update?version={version}"), &spec).await {
                Ok(_) => return Ok(true),
                // Another client has updated the object since it was read, so it is read again.
                Err(error) if error.mentions(OUTDATED) && attempt < ATTEMPTS_MAX => attempt += 1,
                Err(error) => return Err(error),
            }
        }
    }
}

/// A response body that has one JSON object on each line.
struct JsonLines {
    body: Incoming,
    /// The bytes that have arrived, but were not parsed yet.
    buffer: Vec<u8>,
}

impl JsonLines {
    /// Waits for the next complete line, and parses it. Returns `None` at the end of the body.
    async fn next_object(&mut self) -> Option<Result<Value, EngineError>> {
        loop {
            if let Some(newline) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=newline).collect();
                return Some(serde_json::from_slice(&line).map_err(|error| EngineError::Json(Arc::new(error))));
            }
            match self.body.frame().await? {
                Ok(frame) => self.buffer.extend(frame.into_data().unwrap_or_default()),
                Err(error) => return Some(Err(error.into())),
            }
        }
    }
}

/// Connects to `HOST:PORT`, and verifies that the engine's certificate is valid for the host.
async fn connect_over_tls(address: &str, tls: &TlsConnector) -> Result<BoxStream, EngineError> {
    let stream = TcpStream::connect(address).await.map_err(|error| connect_error(address, error))?;

    let host = match address.rsplit_once(':') {
        Some((host, _port)) => host,
        None => address,
    };
    let host_without_brackets = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let server_name = ServerName::try_from(host_without_brackets)
        .map_err(|error| EngineError::InvalidHost { address: address.to_owned(), source: Arc::new(error) })?;

    let stream = tls.connect(server_name, stream).await.map_err(|error| connect_error(address, error))?;
    Ok(Box::new(stream))
}

fn connect_error(address: &str, source: io::Error) -> EngineError {
    EngineError::Connect { address: address.to_owned(), source: Arc::new(source) }
}

/// Builds a request with the content type JSON, which `headers` may replace.
fn build_request(
    method: Method,
    path: &str,
    headers: Headers,
    body: Vec<u8>,
) -> Result<Request<Full<Bytes>>, EngineError> {
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("host", "docker")
        .header("content-type", "application/json")
        .body(Full::new(Bytes::from(body)))
        .map_err(invalid_request)?;
    for (name, value) in headers {
        request.headers_mut().insert(name, HeaderValue::try_from(value).map_err(invalid_request)?);
    }
    Ok(request)
}

fn invalid_request(error: impl Into<http::Error>) -> EngineError {
    EngineError::InvalidRequest(Arc::new(error.into()))
}

/// Whether the body of a request has a field that can contain a secret value.
fn may_contain_secret(body: &Value) -> bool {
    FIELDS_WITH_SECRETS.iter().any(|field| !body[field].is_null())
}

/// Whether the HTTP status means success. That includes 304 Not Modified, which Docker sends when it is asked to start
/// a container that is already running.
fn is_success(status: StatusCode) -> bool {
    status.is_success() || matches!(status, StatusCode::SWITCHING_PROTOCOLS | StatusCode::NOT_MODIFIED)
}

fn header_text<'r>(response: &'r Response<Incoming>, name: &str) -> Option<&'r str> {
    response.headers().get(name)?.to_str().ok()
}

/// The headers that ask the engine to turn the connection into a raw stream of a program's input and output.
pub fn upgrade_headers() -> Headers {
    vec![("connection", "Upgrade".to_owned()), ("upgrade", "tcp".to_owned())]
}

pub(crate) async fn read_body(response: Response<Incoming>) -> Result<Bytes, EngineError> {
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
    Ok(body.map_err(|error| EngineError::Body(error.into()))?.to_bytes())
}

/// Parses the body of a response. A body that is not JSON, such as an empty one, becomes null.
pub(crate) fn parse_json(body: &[u8]) -> Value {
    serde_json::from_slice(body).unwrap_or_default()
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;
