//! Why a request to an engine has failed, and the gRPC status for it.

use std::error::Error;
use std::io;
use std::sync::Arc;

use rustls::pki_types::InvalidDnsNameError;
use tonic::{Code, Status};
use wardroom_api::NO_LEADER;

/// Part of Docker's error when another client has changed the object since it was read.
pub const OUTDATED: &str = "update out of sequence";

/// Sources are shared, so that each watcher of a swarm can get the error of the same request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum EngineError {
    /// The engine has responded with an error. After all other variants there is no response.
    #[error("{message}")]
    Response { status: u16, message: String },
    #[error("cannot connect to the engine at {address}: {source}")]
    Connect { address: String, source: Arc<io::Error> },
    #[error("{address}: {source}")]
    InvalidHost { address: String, source: Arc<InvalidDnsNameError> },
    #[error("cannot start ssh: {0}")]
    SshStart(#[source] Arc<io::Error>),
    #[error("ssh has no input or output")]
    SshStreams,
    #[error("ssh to {host}: {stderr}")]
    SshExit { host: String, stderr: String },
    #[error(transparent)]
    InvalidRequest(Arc<hyper::http::Error>),
    /// The connection has ended before the response. hyper's own text does not say why, only its cause does.
    #[error("{}", root_cause(&**.0))]
    Disconnected(#[source] Arc<hyper::Error>),
    #[error(transparent)]
    Http(Arc<hyper::Error>),
    /// The body of the response broke off, or is too long.
    #[error(transparent)]
    Body(Arc<dyn Error + Send + Sync>),
    /// A line of a stream is not JSON.
    #[error(transparent)]
    Json(Arc<serde_json::Error>),
    #[error("the engine is not responding")]
    Timeout,
}

impl EngineError {
    /// The status of the engine's response, if there was one.
    pub fn status(&self) -> Option<u16> {
        if let Self::Response { status, .. } = self { Some(*status) } else { None }
    }

    pub fn is_not_found(&self) -> bool {
        self.status() == Some(404)
    }

    /// Whether the object exists already, or its state forbids the request.
    pub fn is_conflict(&self) -> bool {
        self.status() == Some(409)
    }

    /// Whether the message contains `text`. Docker has no codes that tell most of its errors apart.
    pub fn mentions(&self, text: &str) -> bool {
        self.to_string().contains(text)
    }
}

fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, root_cause)
}

impl From<hyper::Error> for EngineError {
    fn from(error: hyper::Error) -> Self {
        Self::Http(Arc::new(error))
    }
}

impl From<EngineError> for Status {
    fn from(error: EngineError) -> Self {
        let status = error.status();
        let message = error.to_string();
        if message.contains("does not have a leader") {
            return Status::unavailable(NO_LEADER);
        }
        if message.contains("locked") && status == Some(503) {
            return Status::failed_precondition("this swarm manager is locked: unlock it with `docker swarm unlock`");
        }
        let code = match status {
            Some(400) => Code::InvalidArgument,
            Some(403) => Code::PermissionDenied,
            Some(404) => Code::NotFound,
            Some(409) => Code::AlreadyExists,
            Some(503) => Code::FailedPrecondition,
            None => Code::Unavailable,
            Some(_) => Code::Aborted,
        };
        Status::new(code, format!("Docker: {message}"))
    }
}
