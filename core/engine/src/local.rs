//! Finds the socket of this host's container engine, connects to it, and explains its errors.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Access, access};
use serde_json::Value;
use tokio::time::{Duration, timeout};

use crate::api_version;
use crate::client::Engine;
use crate::error::EngineError;

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// The oldest supported API version. It belongs to Docker 20.10, the first release with all service settings that
/// wardroom offers.
const API_MIN: (u32, u32) = (1, 41);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// An error of this host's engine. Its message is one line, and says what to do next if that is known.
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

/// Formats an error without the engine's address, for a message that contains the address already.
fn without_address(error: &EngineError) -> String {
    match error {
        EngineError::Connect { source, .. } => source.to_string(),
        other => other.to_string(),
    }
}

/// The address of this host's container engine. No engine has to be running there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalEngine(Address);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Address {
    Socket(Arc<str>),
    /// A value of `DOCKER_HOST` that is not a local socket. Such an engine cannot be used.
    Remote(Arc<str>),
}

impl LocalEngine {
    /// Returns the engine that `DOCKER_HOST` specifies, or the one at the default socket.
    pub fn from_environment() -> Self {
        match std::env::var("DOCKER_HOST") {
            Ok(host) if !host.is_empty() => Self::at(&host),
            _ => Self::at(DEFAULT_SOCKET),
        }
    }

    /// The path of the engine's socket, or `None` if its address is not a local socket.
    pub fn socket(&self) -> Option<PathBuf> {
        self.socket_path().ok().map(PathBuf::from)
    }

    /// Returns the engine at a socket, which is given as an absolute path with or without `unix://`. Any other address
    /// causes an error when the engine is used.
    pub fn at(host: &str) -> Self {
        let path = host.strip_prefix("unix://").unwrap_or(host);
        Self(if path.starts_with('/') { Address::Socket(path.into()) } else { Address::Remote(host.into()) })
    }

    /// The engine's address as text. Another process can pass it to [`Self::at`] to find the same engine.
    pub fn address(&self) -> &str {
        let (Address::Socket(address) | Address::Remote(address)) = &self.0;
        address
    }

    /// Creates a client without checking that the engine responds. Returns `None` if the address is not a local socket.
    pub fn client(&self) -> Option<Engine> {
        self.socket_path().ok().map(Engine::for_containers)
    }

    /// Connects to the engine, and checks that it responds and is not too old.
    pub async fn connect(&self) -> Result<Engine, LocalEngineError> {
        let path = self.socket_path()?;
        let engine = Engine::for_containers(path);
        let version = match timeout(CONNECT_TIMEOUT, engine.version()).await {
            Ok(Ok(version)) => version,
            Ok(Err(error)) => return Err(self.explain(error)),
            Err(_elapsed) => return Err(LocalEngineError::Timeout { path: path.to_owned() }),
        };

        let is_supported = api_version::parse(version).is_some_and(|number| number >= API_MIN);
        if !is_supported {
            return Err(LocalEngineError::TooOld { path: path.to_owned(), version: version.to_owned() });
        }
        Ok(engine)
    }

    /// Returns the engine's whole response to `GET /info`. Returns `None` if its socket does not exist, or if this user
    /// may not use it.
    pub async fn info(&self) -> Result<Option<Value>, LocalEngineError> {
        if let Some(socket) = self.socket()
            && access(&socket, Access::WRITE_OK).is_err()
        {
            return Ok(None);
        }
        let engine = self.connect().await?;
        let info = engine.get("/info").await.map_err(|error| self.explain(error))?;
        Ok(Some(info))
    }

    /// Turns the error of a request to this engine into one that tells the user what to do. If the engine has not
    /// responded, this finds out why: its socket may be missing, or this user may not be allowed to use it.
    pub fn explain(&self, source: EngineError) -> LocalEngineError {
        if source.status().is_some() {
            return LocalEngineError::Response(source);
        }
        let path = match self.socket_path() {
            Ok(path) => path.to_owned(),
            Err(error) => return error,
        };
        if is_denied(&source) {
            LocalEngineError::Denied { path, source }
        } else if Path::new(&path).exists() {
            LocalEngineError::Unreachable { path, source }
        } else {
            LocalEngineError::NoSocket { path, source }
        }
    }

    fn socket_path(&self) -> Result<&str, LocalEngineError> {
        match &self.0 {
            Address::Socket(path) => Ok(path),
            Address::Remote(host) => Err(LocalEngineError::NotASocket { host: host.to_string() }),
        }
    }
}

#[cfg(test)]
mod tests {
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
