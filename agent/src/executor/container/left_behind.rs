//! Stops and removes the containers that killed workers have left behind, and removes their networks and images.

use std::collections::BTreeMap;
use std::path::Path;

use futures_util::StreamExt;
use futures_util::future::join_all;
use tokio::time::{Duration, timeout};
use wardroom_engine::objects::Summary;
use wardroom_engine::{Engine as Docker, EngineError, Method, filters};

use super::labels::{INSTANCE_LABEL, LINKS_LABEL, Labels, NODE_LABEL, ROOT_LABEL, TASK_LABEL};
use super::networks;
use super::objects::InspectedContainer;
use super::requests::{kill, remove_container};
use super::running::DEFAULT_STOP_SIGNAL;
use crate::executor::DEFAULT_STOP_GRACE;
use crate::ids::TaskId;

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

/// The containers of an earlier run of this worker, or of a worker that is gone.
async fn left_behind(docker: &Docker, own: &Labels) -> Result<Vec<Summary>, EngineError> {
    let mut containers: Vec<Summary> =
        docker.read(&format!("/containers/json?all=1&{}", filters(&[("label", &[NODE_LABEL])]))).await?;
    containers.retain(|found| is_left_behind(&found.labels, own, crate::files::is_abandoned));
    Ok(containers)
}

/// Kills and removes those containers, and removes the networks and images of the same workers.
pub(super) async fn sweep(docker: &Docker, own: &Labels) -> Result<(), EngineError> {
    for Summary { id, .. } in left_behind(docker, own).await? {
        match remove_container(docker, &id).await {
            Ok(()) => tracing::info!(container = id, "removed a container of a worker that was killed"),
            // Another process is removing the container.
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error),
        }
    }
    // Another worker may be about to create a container with its network or image. Those of earlier versions do not
    // name their worker.
    let has_no_worker = |labels: &BTreeMap<String, String>| {
        !labels.contains_key(NODE_LABEL) || is_left_behind(labels, own, crate::files::is_abandoned)
    };
    networks::sweep(docker, has_no_worker).await?;
    let images: Vec<Summary> = docker.read(&format!("/images/json?{}", filters(&[("label", &[LINKS_LABEL])]))).await?;
    for Summary { id, labels, .. } in images {
        if has_no_worker(&labels) {
            // The engine refuses to remove an image that is in use.
            let _ = docker.delete(&format!("/images/{id}")).await;
        }
    }
    Ok(())
}

fn is_left_behind(labels: &BTreeMap<String, String>, own: &Labels, is_abandoned: impl Fn(&Path) -> bool) -> bool {
    let label = |name: &str| labels.get(name).map(String::as_str).unwrap_or_default();
    if label(NODE_LABEL) == own.node {
        return label(INSTANCE_LABEL) != own.instance && !own.adopted.contains(&TaskId::new(label(TASK_LABEL)));
    }
    label(ROOT_LABEL).starts_with('/') && is_abandoned(Path::new(label(ROOT_LABEL)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_containers_of_ended_workers_are_removed() {
        let own = Labels::new("c1", "n1");
        let left = |node: &str, instance: &str, root: &str, abandoned: bool| {
            let labels = [(NODE_LABEL, node), (INSTANCE_LABEL, instance), (ROOT_LABEL, root)];
            let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned()));
            is_left_behind(&BTreeMap::from(labels), &own, |_| abandoned)
        };
        assert!(left("n1", "earlier", "/run/n1", false), "this node's place is this life's");
        assert!(!left("n1", &own.instance, "/run/n1", true));
        assert!(left("n2", "any", "/run/n2", true));
        assert!(!left("n2", "any", "/run/n2", false), "it may live");
        assert!(!left("n2", "any", "", true), "nobody knows");
    }
}
