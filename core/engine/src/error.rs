//! Defines the errors of requests to an engine, and converts them into gRPC statuses.

use std::error::Error;
use std::io;
use std::sync::Arc;

use rustls::pki_types::InvalidDnsNameError;
use tonic::{Code, Status};
use wardroom_api::NO_LEADER;

/// A part of Docker's error message for an update of an object that another client has changed since it was read.
pub const OUTDATED: &str = "update out of sequence";

/// Why a request to a Docker Engine has failed.
///
/// The underlying errors are wrapped in `Arc` to make this type `Clone`. When polling a Swarm fails, every client that
/// is watching the Swarm gets a copy of the same error.
#[derive(Clone, Debug, thiserror::Error)]
pub enum EngineError {
    /// The engine has responded with an error status. All other variants mean that there is no usable response.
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
    /// The connection was closed before the response arrived. The root cause is shown, because hyper's own message does
    /// not say why.
    #[error("{}", root_cause(&**.0))]
    Disconnected(#[source] Arc<hyper::Error>),
    #[error(transparent)]
    Http(Arc<hyper::Error>),
    /// The body of the response is incomplete or too long.
    #[error(transparent)]
    Body(Arc<dyn Error + Send + Sync>),
    /// A line of a streamed response is not valid JSON.
    #[error(transparent)]
    Json(Arc<serde_json::Error>),
    #[error("the engine is not responding")]
    Timeout,
}

impl EngineError {
    /// The HTTP status of the engine's response, or `None` if the engine has not responded with an error.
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

    /// Whether the error's message contains `text`. Most of Docker's errors have no code, so only their messages tell
    /// them apart.
    pub fn mentions(&self, text: &str) -> bool {
        self.to_string().contains(text)
    }
}

fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    match error.source() {
        Some(cause) => root_cause(cause),
        None => error,
    }
}

impl From<hyper::Error> for EngineError {
    fn from(error: hyper::Error) -> Self {
        Self::Http(Arc::new(error))
    }
}

impl From<EngineError> for Status {
    fn from(error: EngineError) -> Self {
        let http_status = error.status();
        let message = error.to_string();
        // The HTTP status does not identify a Swarm without a leader or a locked manager, so look at Docker's message.
        if message.contains("does not have a leader") {
            return Status::unavailable(NO_LEADER);
        }
        if message.contains("locked") && http_status == Some(503) {
            return Status::failed_precondition("this swarm manager is locked: unlock it with `docker swarm unlock`");
        }

        let code = match http_status {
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
