//! Finds the socket of this host's container engine, connects to it, and explains its errors.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Access, access};
use serde_json::Value;
use tokio::time::{Duration, timeout};

use crate::client::Engine;
use crate::error::EngineError;

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// Docker 20.10, the first version with all features of Swarm that services here can use.
const API_MIN: (u32, u32) = (1, 41);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// An error of this host's engine, in one line and with the next step.
#[derive(Debug, thiserror::Error)]
pub enum LocalEngineError {
    #[error(
        "DOCKER_HOST is {}, which is not a local socket; secrets are mounted from this host's memory, so use unix:// \
         and a path",
        host.escape_default()
    )]
    NotASocket { host: String },
    #[error("no container engine at {path}: there is no such socket; start it or set DOCKER_HOST")]
    NoSocket { path: String, source: EngineError },
    #[error("no container engine at {path}: {}; start it or set DOCKER_HOST", without_address(source))]
    Unreachable { path: String, source: EngineError },
    #[error("this user may not use the container engine at {path}; add the user to the socket's group")]
    Denied { path: String, source: EngineError },
    #[error("no container engine at {path}: it is not responding; start it or set DOCKER_HOST")]
    Timeout { path: String },
    #[error(
        "the container engine at {path} supports API {}, but {}.{} is required; update it to Docker 20.10 or later",
        version.escape_default(),
        API_MIN.0,
        API_MIN.1
    )]
    TooOld { path: String, version: String },
    #[error("{}", .0.to_string().split_whitespace().collect::<Vec<_>>().join(" "))]
    Response(#[source] EngineError),
}

fn is_denied(error: &EngineError) -> bool {
    matches!(error, EngineError::Connect { source, .. } if source.kind() == ErrorKind::PermissionDenied)
}

/// For a message that names the address already.
fn without_address(error: &EngineError) -> String {
    match error {
        EngineError::Connect { source, .. } => source.to_string(),
        other => other.to_string(),
    }
}

/// The address of this host's engine, which may not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalEngine(Address);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Address {
    Socket(Arc<str>),
    /// Any other value of `DOCKER_HOST`.
    Remote(Arc<str>),
}

impl LocalEngine {
    /// The engine in `DOCKER_HOST`, or the default socket.
    pub fn from_environment() -> Self {
        match std::env::var("DOCKER_HOST") {
            Ok(host) if !host.is_empty() => Self::at(&host),
            _ => Self::at(DEFAULT_SOCKET),
        }
    }

    /// The path of the socket, for callers that send their own requests.
    pub fn socket(&self) -> Option<PathBuf> {
        self.path().ok().map(PathBuf::from)
    }

    /// The engine behind a socket, given as a path or as `unix://` and a path.
    pub fn at(host: &str) -> Self {
        let path = host.strip_prefix("unix://").unwrap_or(host);
        Self(if path.starts_with('/') { Address::Socket(path.into()) } else { Address::Remote(host.into()) })
    }

    /// The text from which [`Self::at`] finds the same engine in another process.
    pub fn address(&self) -> &str {
        let (Address::Socket(address) | Address::Remote(address)) = &self.0;
        address
    }

    /// A client of an engine that may not answer. `None` if the address is no socket.
    pub fn client(&self) -> Option<Engine> {
        self.path().ok().map(Engine::for_containers)
    }

    /// Connects to the engine, and checks that it answers and is not too old.
    pub async fn connect(&self) -> Result<Engine, LocalEngineError> {
        let path = self.path()?;
        let engine = Engine::for_containers(path);
        let version = timeout(CONNECT_TIMEOUT, engine.version()).await;
        let version = version.map_err(|_elapsed| LocalEngineError::Timeout { path: path.to_owned() })?;
        let version = version.map_err(|error| self.explain(error))?;
        let number =
            version.split_once('.').and_then(|(major, minor)| Some((major.parse().ok()?, minor.parse().ok()?)));
        if number.is_none_or(|number| number < API_MIN) {
            return Err(LocalEngineError::TooOld { path: path.to_owned(), version: version.to_owned() });
        }
        Ok(engine)
    }

    /// The engine's whole answer to `GET /info`. `None` if there is none, or this user may not use it.
    pub async fn info(&self) -> Result<Option<Value>, LocalEngineError> {
        let is_closed = |socket: PathBuf| access(&socket, Access::WRITE_OK).is_err();
        if self.socket().is_some_and(is_closed) {
            return Ok(None);
        }
        self.connect().await?.get("/info").await.map(Some).map_err(|error| self.explain(error))
    }

    /// Adds what is known about the socket to an error without a response.
    pub fn explain(&self, source: EngineError) -> LocalEngineError {
        match self.path() {
            _ if source.status().is_some() => LocalEngineError::Response(source),
            Ok(path) if is_denied(&source) => LocalEngineError::Denied { path: path.to_owned(), source },
            Ok(path) if Path::new(path).exists() => LocalEngineError::Unreachable { path: path.to_owned(), source },
            Ok(path) => LocalEngineError::NoSocket { path: path.to_owned(), source },
            Err(error) => error,
        }
    }

    fn path(&self) -> Result<&str, LocalEngineError> {
        match &self.0 {
            Address::Socket(path) => Ok(path),
            Address::Remote(host) => Err(LocalEngineError::NotASocket { host: host.to_string() }),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[tokio::test]
    async fn the_error_names_the_socket_of_a_missing_engine() {
        let error = LocalEngine::at("/no/such/socket").connect().await.err().unwrap().to_string();
        assert_eq!(
            error,
            "no container engine at /no/such/socket: there is no such socket; start it or set DOCKER_HOST"
        );
        let error = LocalEngine::at("tcp://10.0.0.1:2375").connect().await.err().unwrap().to_string();
        assert!(error.contains("DOCKER_HOST is tcp://10.0.0.1:2375"), "{error}");
    }

    #[tokio::test]
    async fn the_error_names_a_socket_without_an_engine() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("docker.sock");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let error = LocalEngine::at(path.to_str().unwrap()).connect().await.err().unwrap().to_string();
        assert!(error.contains("refused") && error.contains("set DOCKER_HOST"), "{error}");
    }
}
