//! Stops and removes the containers that killed workers have left behind, and removes their networks and images.

use std::collections::BTreeMap;
use std::path::Path;

use futures_util::StreamExt;
use futures_util::future::join_all;
use tokio::time::{Duration, timeout};
use wardroom_engine::objects::Summary;
use wardroom_engine::{Engine as Docker, EngineError, Method, filters_query};

use super::labels::{INSTANCE_LABEL, LINKS_LABEL, Labels, NODE_LABEL, ROOT_LABEL, TASK_LABEL};
use super::networks;
use super::requests::{inspect, kill, remove_container};
use super::running::DEFAULT_STOP_SIGNAL;
use crate::executor::DEFAULT_STOP_GRACE;
use crate::files::is_abandoned;
use crate::ids::TaskId;

/// How long to wait for Docker to list its containers. The limit keeps a hung engine from blocking the worker's start.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks the containers of an earlier run of this node to stop, and waits until each has ended or has had its grace
/// period. Errors are ignored, because [`remove_all`] kills the containers afterwards.
pub(super) async fn stop_containers(docker: &Docker, this_run: &Labels) {
    let Ok(Ok(containers)) = timeout(LIST_TIMEOUT, list_containers(docker, this_run)).await else { return };
    // Stop only this node's containers gracefully. Those of other dead workers on this machine are simply killed later,
    // so that they do not delay the start of this worker.
    let node_containers =
        containers.iter().filter(|container| container.labels.get(NODE_LABEL) == Some(&this_run.node));
    join_all(node_containers.map(|container| stop_container(docker, &container.id))).await;
}

/// Sends a container its stop signal, and waits for it to end, at most for its grace period. The engine's own `stop` is
/// not used, because a grace period can be longer than the time limit of a request.
async fn stop_container(docker: &Docker, id: &str) -> Result<(), EngineError> {
    let container = inspect(docker, id).await?;
    if !container.state.running {
        return Ok(());
    }
    let config = &container.config;
    let grace = match config.stop_timeout {
        Some(seconds) => Duration::from_secs(seconds),
        None => DEFAULT_STOP_GRACE,
    };
    let signal = if config.stop_signal.is_empty() { DEFAULT_STOP_SIGNAL } else { &config.stop_signal };

    tracing::info!(container = id, ?grace, "stopping a container of a worker that was killed");
    kill(docker, id, signal).await?;
    let mut exit =
        docker.stream_json_lines(Method::POST, format!("/containers/{id}/wait?condition=not-running"), Vec::new());
    let _ = timeout(grace, exit.next()).await;
    Ok(())
}

/// Lists the containers that an earlier run of this worker, or another ended worker, has left behind.
async fn list_containers(docker: &Docker, this_run: &Labels) -> Result<Vec<Summary>, EngineError> {
    let path = format!("/containers/json?all=1&{}", filters_query(&[("label", &[NODE_LABEL])]));
    let mut containers: Vec<Summary> = docker.read(&path).await?;
    containers.retain(|container| is_left_behind(&container.labels, this_run, is_abandoned));
    Ok(containers)
}

/// Kills and removes the containers that ended workers have left behind, and removes their networks and images.
pub(super) async fn remove_all(docker: &Docker, this_run: &Labels) -> Result<(), EngineError> {
    for Summary { id, .. } in list_containers(docker, this_run).await? {
        match remove_container(docker, &id).await {
            Ok(()) => tracing::info!(container = id, "removed a container of a worker that was killed"),
            // Another process is removing the container.
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error),
        }
    }

    networks::remove_left_behind(docker, |labels| has_no_running_worker(labels, this_run)).await?;

    let images: Vec<Summary> =
        docker.read(&format!("/images/json?{}", filters_query(&[("label", &[LINKS_LABEL])]))).await?;
    for Summary { id, labels, .. } in images {
        if has_no_running_worker(&labels, this_run) {
            // This fails if a container still uses the image, in which case the image should stay anyway.
            let _ = docker.delete(&format!("/images/{id}")).await;
        }
    }
    Ok(())
}

/// Whether the worker that created a network or image with these labels is gone, so that the object may be removed.
///
/// Being unused is not enough: a running worker may be just about to create a container with that network or image.
fn has_no_running_worker(labels: &BTreeMap<String, String>, this_run: &Labels) -> bool {
    let is_from_earlier_release = !labels.contains_key(NODE_LABEL);
    is_from_earlier_release || is_left_behind(labels, this_run, is_abandoned)
}

/// Whether the Docker object with these labels is a leftover that should be removed.
///
/// An object of this node is a leftover if an earlier run created it and its task was not adopted. An object of another
/// node is a leftover if `is_abandoned` says that nobody uses that node's secrets directory any more.
fn is_left_behind(labels: &BTreeMap<String, String>, this_run: &Labels, is_abandoned: impl Fn(&Path) -> bool) -> bool {
    if label(labels, NODE_LABEL) == this_run.node {
        let is_from_earlier_run = label(labels, INSTANCE_LABEL) != this_run.instance;
        return is_from_earlier_run && !this_run.adopted.contains(&TaskId::new(label(labels, TASK_LABEL)));
    }
    let root = Path::new(label(labels, ROOT_LABEL));
    root.is_absolute() && is_abandoned(root)
}

/// The value of a label, or an empty string if it is missing.
fn label<'a>(labels: &'a BTreeMap<String, String>, name: &str) -> &'a str {
    labels.get(name).map_or_default(String::as_str)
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
