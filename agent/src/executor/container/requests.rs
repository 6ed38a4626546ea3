//! Sends the Docker Engine requests that inspect, signal and remove a single container.

use serde_json::Value;
use wardroom_engine::{Engine as Docker, EngineError, percent_encode};

use super::objects::InspectedContainer;

pub(super) async fn inspect(docker: &Docker, name: &str) -> Result<InspectedContainer, EngineError> {
    docker.read(&format!("/containers/{name}/json")).await
}

/// Kills and removes a container with its anonymous volumes. Succeeds if it no longer exists.
pub(crate) async fn remove_container(docker: &Docker, name: &str) -> Result<(), EngineError> {
    match docker.delete(&format!("/containers/{name}?force=1&v=1")).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

/// Sends a signal to the container's first process.
pub(crate) async fn kill(docker: &Docker, name: &str, signal: &str) -> Result<(), EngineError> {
    docker.post(&format!("/containers/{name}/kill?signal={}", percent_encode(signal)), &Value::Null).await.map(drop)
}
