//! Sends HTTP requests to a Docker Engine, over its socket, TLS or ssh.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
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
use wardroom_api::{BoxStream, EngineHost};

use crate::address::{AddressError, EngineAddress};
use crate::api_version;
use crate::error::{EngineError, OUTDATED};
use crate::json;
use crate::objects::{Info, ObjectVersion};

/// Longer than the 20 seconds after which a manager without a quorum answers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Starting and removing a container takes longer than a change of the swarm's objects.
const CONTAINER_TIMEOUT: Duration = Duration::from_secs(60);
/// A task has about 3 KB, and a swarm can have thousands.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// How long ssh may take to exit after its connection has closed.
const SSH_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The path of the request for the unlock key.
pub const UNLOCK_KEY: &str = "/swarm/unlockkey";

/// The fields of a request that can contain a secret value.
const FIELDS_WITH_VALUES: [&str; 2] = ["Data", "Env"];

type Connection = SendRequest<Full<Bytes>>;

pub type Headers = Vec<(&'static str, String)>;

/// Escapes a text for the path or the query of a request.
pub fn escaped(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'/').remove(b':').remove(b'@');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The part of a query that selects objects, such as those with one of these labels.
pub fn filters(values: &[(&str, &[&str])]) -> String {
    let values: BTreeMap<_, _> = values.iter().copied().collect();
    format!("filters={}", escaped(&json!(values).to_string()))
}

/// A client of one engine. Clones share their connections.
#[derive(Clone)]
pub struct Engine {
    address: EngineAddress,
    /// The API version of the engine. A lower version would lose fields.
    version: Arc<OnceCell<String>>,
    /// The API version for requests about containers.
    container_version: Arc<OnceCell<String>>,
    uses_container_version: bool,
    /// Idle connections for the next requests.
    idle: Arc<Mutex<Vec<Connection>>>,
    /// How many requests may run at the same time.
    permits: Arc<Semaphore>,
    timeout: Duration,
    /// How far the engine's clock is ahead of the local one.
    ahead_ms: Arc<AtomicI64>,
    /// The error output of ssh when it last failed.
    ssh_stderr: watch::Sender<String>,
}

/// The body of a response with an error.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    #[serde(deserialize_with = "json::optional")]
    message: Option<String>,
}

/// The answer to `GET /version`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Versions {
    #[serde(rename = "MinAPIVersion")]
    oldest: Option<String>,
}

/// An object of a swarm whose spec is sent back, with all fields that the engine has given it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Editable {
    pub version: ObjectVersion,
    pub spec: Value,
}

impl Engine {
    /// `variable` reads the environment, which can set the directory of Docker's contexts and certificates.
    pub fn find(host: &EngineHost, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, AddressError> {
        Ok(Self::new(EngineAddress::find(host, variable)?))
    }

    /// The engine behind a socket, for requests about containers.
    pub fn for_containers(socket: &str) -> Self {
        Self { timeout: CONTAINER_TIMEOUT, ..Self::new(EngineAddress::Socket(socket.into())) }.with_container_api()
    }

    #[must_use]
    pub fn with_container_api(self) -> Self {
        Self { uses_container_version: true, ..self }
    }

    /// The same engine, whose answers have all its fields.
    #[must_use]
    pub fn with_newest_api(&self) -> Self {
        Self { uses_container_version: false, ..self.clone() }
    }

    /// Another client of the same engine. It asks for the API version again, which an upgrade may have raised.
    #[must_use]
    pub fn fresh(&self) -> Self {
        Self::new(self.address.clone())
    }

    fn new(address: EngineAddress) -> Self {
        // Over ssh, each connection is a login, which takes much longer than a request. So all requests share one.
        let permits = if matches!(address, EngineAddress::Ssh(_)) { 1 } else { Semaphore::MAX_PERMITS };
        Self {
            address,
            version: Arc::default(),
            container_version: Arc::default(),
            uses_container_version: false,
            idle: Arc::default(),
            permits: Arc::new(Semaphore::new(permits)),
            timeout: REQUEST_TIMEOUT,
            ahead_ms: Arc::default(),
            ssh_stderr: watch::Sender::default(),
        }
    }

    /// The engine's time, to the second. The local clock may differ.
    pub fn now_ms(&self) -> i64 {
        Timestamp::now().as_millisecond() + self.ahead_ms.load(Ordering::Relaxed)
    }

    /// Whether this engine is a manager of a Docker Swarm.
    pub async fn is_manager(&self) -> bool {
        self.info().await.unwrap_or_default().swarm.is_manager()
    }

    pub async fn info(&self) -> Result<Info, EngineError> {
        self.read("/info").await
    }

    async fn connect(&self) -> Result<BoxStream, EngineError> {
        let failed =
            |address: &str, error| EngineError::Connect { address: address.to_owned(), source: Arc::new(error) };
        match &self.address {
            EngineAddress::Socket(path) => {
                let stream = UnixStream::connect(path).await;
                Ok(Box::new(stream.map_err(|error| failed(&path.to_string_lossy(), error))?))
            }
            EngineAddress::Tls(address, tls) => {
                let stream = TcpStream::connect(address).await.map_err(|error| failed(address, error))?;
                let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
                let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
                let name = ServerName::try_from(host)
                    .map_err(|error| EngineError::InvalidHost { address: address.clone(), source: Arc::new(error) })?;
                Ok(Box::new(tls.connect(name, stream).await.map_err(|error| failed(address, error))?))
            }
            EngineAddress::Ssh(host) => {
                // ssh must not prompt on the console's terminal. The `--` keeps a host that begins with a dash from
                // being read as an option.
                let started = Command::new("ssh")
                    .args(["-T", "-o", "ConnectTimeout=10", "-o", "BatchMode=yes", "--", &format!("ssh://{host}")])
                    .args(["docker", "system", "dial-stdio"])
                    .stdin(Stdio::piped())
                    .stdout(Stdio::piped())
                    .stderr(Stdio::piped())
                    .spawn();
                let mut ssh = started.map_err(|error| EngineError::SshStart(Arc::new(error)))?;
                let (Some(output), Some(input)) = (ssh.stdout.take(), ssh.stdin.take()) else {
                    return Err(EngineError::SshStreams);
                };
                // ssh exits when its input is closed.
                let stderr = self.ssh_stderr.clone();
                tokio::spawn(async move {
                    if let Ok(ended) = ssh.wait_with_output().await
                        && !ended.status.success()
                    {
                        stderr.send_replace(String::from_utf8_lossy(&ended.stderr).trim().to_owned());
                    }
                });
                Ok(Box::new(tokio::io::join(output, input)))
            }
        }
    }

    /// Sends a request without a time limit. The connection is not used again.
    pub async fn pass(
        &self,
        method: Method,
        path: &str,
        headers: Headers,
        body: Vec<u8>,
    ) -> Result<Response<Incoming>, EngineError> {
        let path = self.path(path).await?;
        Ok(self.exchange(method, &path, headers, body).await?.0)
    }

    /// Sends a request that needs its own headers, or a body that is not JSON.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        headers: Headers,
        body: Vec<u8>,
    ) -> Result<Value, EngineError> {
        let called = async { read_body(self.pass(method, path, headers, body).await?).await };
        Ok(parse(&self.with_timeout(called).await?))
    }

    /// Attaches to a program, whose input and output the connection becomes.
    pub async fn attach(&self, path: &str) -> Result<BoxStream, EngineError> {
        let attached = async {
            let response = self.pass(Method::POST, path, upgrade(), Vec::new()).await?;
            Ok(hyper::upgrade::on(response).await?)
        };
        Ok(Box::new(TokioIo::new(self.with_timeout(attached).await?)))
    }

    /// Sends a request when the stream is first read. The engine answers with one object a line, until it has no more.
    pub fn objects(
        &self,
        method: Method,
        path: String,
        headers: Headers,
    ) -> stream::BoxStream<'static, Result<Value, EngineError>> {
        let engine = self.clone();
        let opened = async move {
            let response = engine.with_timeout(engine.pass(method, &path, headers, Vec::new())).await?;
            let read = (response.into_body(), Vec::<u8>::new());
            Ok::<_, EngineError>(stream::unfold(read, |(mut body, mut buffer)| async move {
                loop {
                    if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                        let line: Vec<u8> = buffer.drain(..=end).collect();
                        let object = serde_json::from_slice(&line).map_err(|error| EngineError::Json(Arc::new(error)));
                        return Some((object, (body, buffer)));
                    }
                    match body.frame().await? {
                        Ok(frame) => buffer.extend(frame.into_data().unwrap_or_default()),
                        Err(error) => return Some((Err(error.into()), (body, buffer))),
                    }
                }
            }))
        };
        stream::once(opened).try_flatten().boxed()
    }

    pub(crate) async fn with_timeout<T>(
        &self,
        request: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T, EngineError> {
        let response = tokio::time::timeout(self.timeout, request).await;
        response.map_err(|_elapsed| EngineError::Timeout)?
    }

    /// Keeps a connection for the next request, if the engine has not closed it.
    async fn reuse(&self, mut connection: Connection) {
        if connection.ready().await.is_ok() {
            self.idle.lock().await.push(connection);
        }
    }

    /// Sends a request over an idle connection, or over a new one.
    async fn send(&self, mut request: Request<Full<Bytes>>) -> Result<(Response<Incoming>, Connection), EngineError> {
        loop {
            let idle = self.idle.lock().await.pop();
            let Some(mut connection) = idle else { break };
            match connection.try_send_request(request).await {
                Ok(response) => return Ok((response, connection)),
                // The engine had closed the connection before it received the request.
                Err(mut error) => match error.take_message() {
                    Some(unsent) => request = unsent,
                    None => return Err(self.disconnected(error.into_error()).await),
                },
            }
        }
        let stream = self.connect().await?;
        let (mut connection, driver) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(driver.with_upgrades());
        match connection.send_request(request).await {
            Ok(response) => Ok((response, connection)),
            Err(error) => Err(self.disconnected(error).await),
        }
    }

    /// Describes why a connection ended, with the error output of ssh if it has any.
    async fn disconnected(&self, error: hyper::Error) -> EngineError {
        if let EngineAddress::Ssh(host) = &self.address {
            let mut stderr = self.ssh_stderr.subscribe();
            let stderr = tokio::time::timeout(SSH_EXIT_TIMEOUT, stderr.wait_for(|stderr| !stderr.is_empty())).await;
            if let Ok(Ok(stderr)) = stderr {
                return EngineError::SshExit { host: host.clone(), stderr: stderr.clone() };
            }
        }
        EngineError::Disconnected(Arc::new(error))
    }

    fn exchange<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        headers: Headers,
        body: Vec<u8>,
    ) -> BoxFuture<'a, Result<(Response<Incoming>, Connection), EngineError>> {
        Box::pin(async move {
            let is_reusable = method != Method::POST;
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
            let (response, connection) = self.send(request).await?;
            let date = response.headers().get("date").and_then(|date| date.to_str().ok());
            if let Some(date) = date.and_then(|date| rfc2822::parse(date).ok()) {
                let ahead = date.timestamp().as_millisecond() - Timestamp::now().as_millisecond();
                self.ahead_ms.store(ahead, Ordering::Relaxed);
            }
            // An engine answers "not modified" if a container has been started already.
            let is_done = matches!(response.status(), StatusCode::SWITCHING_PROTOCOLS | StatusCode::NOT_MODIFIED);
            if response.status().is_success() || is_done {
                return Ok((response, connection));
            }
            let status = response.status().as_u16();
            let body = read_body(response).await.unwrap_or_default();
            if is_reusable {
                self.reuse(connection).await;
            }
            let ErrorBody { message } = json::read(&parse(&body));
            Err(EngineError::Response {
                status,
                message: message.unwrap_or_else(|| format!("the engine responded with status {status}")),
            })
        })
    }

    async fn path(&self, path: &str) -> Result<String, EngineError> {
        let newest = self.version().await?;
        if !self.uses_container_version || !api_version::is_later(newest) {
            return Ok(format!("/v{newest}{path}"));
        }
        let version = self.container_version.get_or_try_init(|| async {
            let (response, _) = self.exchange(Method::GET, "/version", Vec::new(), Vec::new()).await?;
            let versions: Versions = json::read(&parse(&read_body(response).await?));
            Ok::<_, EngineError>(api_version::for_later_engine(versions.oldest.as_deref()).to_owned())
        });
        Ok(format!("/v{}{path}", version.await?))
    }

    /// The engine's version of the API, such as `1.41`.
    pub async fn version(&self) -> Result<&str, EngineError> {
        let version = self.version.get_or_try_init(|| async {
            let (response, connection) = self.exchange(Method::GET, "/_ping", Vec::new(), Vec::new()).await?;
            let version = response.headers().get("api-version").and_then(|version| version.to_str().ok());
            let version = version.unwrap_or("1.41").to_owned();
            read_body(response).await?;
            self.reuse(connection).await;
            Ok(version)
        });
        version.await.map(String::as_str)
    }

    async fn request(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, EngineError> {
        let request = async {
            // A connection that has carried a value or the unlock key is not reused, so that its buffers are freed.
            let has_value = |body: &Value| FIELDS_WITH_VALUES.iter().any(|field| !body[field].is_null());
            let is_reusable = !body.is_some_and(has_value) && path != UNLOCK_KEY;
            let path = self.path(path).await?;
            let body = body.filter(|body| !body.is_null()).map(|body| body.to_string().into_bytes());
            let (response, connection) = self.exchange(method, &path, Vec::new(), body.unwrap_or_default()).await?;
            let response = read_body(response).await?;
            if is_reusable {
                self.reuse(connection).await;
            }
            Ok::<_, EngineError>(response)
        };
        // Never fails, because the semaphore is never closed.
        let _permit = self.permits.acquire().await;
        Ok(parse(&self.with_timeout(request).await?))
    }

    pub async fn get(&self, path: &str) -> Result<Value, EngineError> {
        self.request(Method::GET, path, None).await
    }

    /// Gets an object, and reads the fields that `T` declares.
    pub async fn read<T: DeserializeOwned + Default>(&self, path: &str) -> Result<T, EngineError> {
        Ok(json::read(&self.get(path).await?))
    }

    pub async fn post(&self, path: &str, body: &Value) -> Result<Value, EngineError> {
        self.request(Method::POST, path, Some(body)).await
    }

    pub async fn delete(&self, path: &str) -> Result<(), EngineError> {
        self.request(Method::DELETE, path, None).await.map(drop)
    }

    /// Returns a response body that continues, such as events or logs.
    pub async fn open(&self, path: &str) -> Result<Incoming, EngineError> {
        Ok(self.with_timeout(self.pass(Method::GET, path, Vec::new(), Vec::new())).await?.into_body())
    }

    /// Changes the newest spec of an object. Fields that `change` does not touch stay as they are. Returns false if
    /// nothing changed. `object` is `services/ID`, `nodes/ID`, `secrets/ID`, or `swarm`.
    pub async fn edit(&self, object: &str, change: impl Fn(&mut Value) -> bool) -> Result<bool, EngineError> {
        self.edit_version(object, None, change).await
    }

    /// Like `edit`, but refuses with Docker's error if the object no longer has this version.
    pub async fn edit_version(
        &self,
        object: &str,
        expected: Option<u64>,
        change: impl Fn(&mut Value) -> bool,
    ) -> Result<bool, EngineError> {
        const ATTEMPTS_MAX: u32 = 10;
        for attempt in 1.. {
            let Editable { version, mut spec } = self.read(&format!("/{object}")).await?;
            let version = version.index;
            if expected.is_some_and(|expected| version != expected) {
                return Err(EngineError::Response { status: 500, message: OUTDATED.to_owned() });
            }
            if !change(&mut spec) {
                return Ok(false);
            }
            match self.post(&format!("/{object}/update?version={version}"), &spec).await {
                Err(error) if error.mentions(OUTDATED) && attempt < ATTEMPTS_MAX => {}
                done => return done.map(|_| true),
            }
        }
        Ok(false)
    }
}

/// The headers of a request whose connection becomes a stream to a program.
pub fn upgrade() -> Headers {
    vec![("connection", "Upgrade".to_owned()), ("upgrade", "tcp".to_owned())]
}

pub(crate) async fn read_body(response: Response<Incoming>) -> Result<Bytes, EngineError> {
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
    Ok(body.map_err(|error| EngineError::Body(error.into()))?.to_bytes())
}

/// Null for a body that is not JSON, such as an empty one.
pub(crate) fn parse(body: &[u8]) -> Value {
    serde_json::from_slice(body).unwrap_or_default()
}

fn invalid_request(error: impl Into<http::Error>) -> EngineError {
    EngineError::InvalidRequest(Arc::new(error.into()))
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;
