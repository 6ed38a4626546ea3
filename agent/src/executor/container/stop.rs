//! Stops the containers that an earlier run of this worker has left behind, each with its own signal and grace period.

use futures_util::StreamExt;
use futures_util::future::join_all;
use tokio::time::{Duration, timeout};
use wardroom_engine::{Engine as Docker, EngineError, Method};

use super::create::{Labels, NODE_LABEL};
use super::objects::InspectedContainer;
use super::remove::{kill, left_behind};
use super::running::DEFAULT_STOP_SIGNAL;
use crate::executor::DEFAULT_STOP_GRACE;

/// How long an engine may take to list its containers. The start of a worker waits for that.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns once each container has ended or has had its grace period. Errors are left to the removal that follows.
pub(super) async fn stop_left_behind(docker: &Docker, own: &Labels) {
    if let Ok(Ok(containers)) = timeout(LIST_TIMEOUT, left_behind(docker, own)).await {
        // The start of this worker does not wait for the containers of another one that is gone for good.
        let of_node = containers.iter().filter(|found| found.labels.get(NODE_LABEL) == Some(&own.node));
        join_all(of_node.map(|found| stop(docker, &found.id))).await;
    }
}

/// Does not use the engine's `stop`, because a grace period can be longer than the time limit of a request.
async fn stop(docker: &Docker, id: &str) -> Result<(), EngineError> {
    let InspectedContainer { state, config, .. } = docker.read(&format!("/containers/{id}/json")).await?;
    if !state.running {
        return Ok(());
    }
    let grace = config.stop_timeout.map_or(DEFAULT_STOP_GRACE, Duration::from_secs);
    tracing::info!(container = id, ?grace, "stopping a container of a worker that was killed");
    kill(docker, id, if config.stop_signal.is_empty() { DEFAULT_STOP_SIGNAL } else { &config.stop_signal }).await?;
    let mut ended = docker.objects(Method::POST, format!("/containers/{id}/wait?condition=not-running"), Vec::new());
    let _ = timeout(grace, ended.next()).await;
    Ok(())
}
