//! Defines why a container cannot be created, started or signalled, or why its image cannot be pulled.

use std::io;

use wardroom_api::spec::mistakes::Mistake;
use wardroom_engine::{EngineError, LocalEngine, LocalEngineError};

use super::routes::Overlap;
use crate::sandbox::MOUNT_ON_HOST;

/// The text by which we recognize Docker's error for a bind mount whose source directory does not exist.
pub(super) const MISSING_BIND_SOURCE: &str = "bind source path does not exist";

#[derive(Debug, thiserror::Error)]
pub enum ContainerError {
    #[error(transparent)]
    Engine(#[from] LocalEngineError),
    #[error("this worker does not support mounts of kind {0}; update it")]
    UnknownMount(i32),
    #[error(
        "image {} is not on this node and cannot be pulled: {source}{}",
        image.escape_default(),
        credentials_hint(source, *has_credentials)
    )]
    Pull { image: String, has_credentials: bool, source: Box<PullError> },
    #[error("the path of a link is too long for an archive")]
    LinkTooLong(#[source] io::Error),
    #[error(transparent)]
    Setting(Mistake),
    #[error(transparent)]
    Subnet(Overlap),
    #[error("cannot start '{}': {source}{}", image.escape_default(), start_hints(*lacks_files, *lacks_network))]
    Start { image: String, source: Box<Self>, lacks_files: bool, lacks_network: bool },
    #[error("the engine cannot see the secret files; {MOUNT_ON_HOST}")]
    FilesNotVisible(#[source] LocalEngineError),
    #[error("cannot signal the process: {0}")]
    Signal(#[source] LocalEngineError),
}

#[derive(Debug, thiserror::Error)]
pub enum PullError {
    #[error("the registry credentials are invalid")]
    InvalidCredentials,
    #[error(transparent)]
    Engine(LocalEngineError),
    /// The engine has ended the pull with this message.
    #[error("{}", message.as_deref().unwrap_or("the engine gave no reason"))]
    Aborted { message: Option<String> },
}

/// A failed step in the creation of a container. [`SetUpError::explain`] turns it into an error for users.
pub(super) enum SetUpError {
    Engine(EngineError),
    LinkTooLong(io::Error),
    Setting(Mistake),
    Subnet(Overlap),
}

impl From<EngineError> for SetUpError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}

impl SetUpError {
    /// Whether a network that the container needs no longer exists.
    pub(super) fn lacks_network(&self) -> bool {
        matches!(self, Self::Engine(error) if error.is_not_found() && error.mentions("network"))
    }

    /// Whether the node has the image only for another platform.
    pub(super) fn lacks_platform(&self) -> bool {
        matches!(self, Self::Engine(error) if error.is_not_found() && error.mentions("platform"))
    }

    pub(super) fn explain(self, engine: &LocalEngine) -> ContainerError {
        match self {
            Self::Engine(error) => engine.explain(error).into(),
            Self::LinkTooLong(error) => ContainerError::LinkTooLong(error),
            Self::Setting(mistake) => ContainerError::Setting(mistake),
            Self::Subnet(overlap) => ContainerError::Subnet(overlap),
        }
    }
}

/// The advice to append to a pull error if the registry has refused access. Otherwise it is empty.
fn credentials_hint(error: &PullError, has_credentials: bool) -> &'static str {
    let message = error.to_string();
    let is_access_refused = ["unauthorized", "denied", "no basic auth"].iter().any(|text| message.contains(text));
    if !is_access_refused {
        ""
    } else if has_credentials {
        "; the registry rejected the service's credentials; provide new credentials with --with-registry-auth"
    } else {
        "; if the registry requires credentials, run `docker login`, then update the service with --with-registry-auth"
    }
}

/// The advice to append to a start error if the engine cannot find the secret files or a network.
fn start_hints(lacks_files: bool, lacks_network: bool) -> String {
    let mut hints = String::new();
    if lacks_files {
        hints.push_str("; the engine cannot see the secret files; ");
        hints.push_str(MOUNT_ON_HOST);
    }
    if lacks_network {
        hints.push_str("; create it on this machine's engine, or through the cluster's docker.sock");
    }
    hints
}
