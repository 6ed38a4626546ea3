//! Removes containers with their volumes, networks and images: that of an ended task, and those that killed workers
//! left behind. The latter are recognized by their labels, or by a directory of secrets that no worker has locked.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;
use tokio::time::sleep;
use wardroom_engine::objects::Summary;
use wardroom_engine::{Engine as Docker, EngineError, escaped, filters};

use super::create::{INSTANCE_LABEL, Labels, NODE_LABEL, ROOT_LABEL, TASK_LABEL};
use super::links::LINKS_LABEL;
use super::networks;
use super::running::{Container, Phase, RETRY_BACKOFF};
use crate::ids::TaskId;

/// Kills and removes a container with its anonymous volumes. Succeeds if it no longer exists.
pub(crate) async fn remove_container(docker: &Docker, name: &str) -> Result<(), EngineError> {
    match docker.delete(&format!("/containers/{name}?force=1&v=1")).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

/// Sends a signal to the container's first process.
pub(crate) async fn kill(docker: &Docker, name: &str, signal: &str) -> Result<(), EngineError> {
    docker.post(&format!("/containers/{name}/kill?signal={}", escaped(signal)), &Value::Null).await.map(drop)
}

impl Container {
    /// Kills and removes the container, and retries until the engine answers.
    pub(super) async fn remove_with_retries(&mut self) {
        let mut backoff = RETRY_BACKOFF;
        while self.phase != Phase::Removed {
            match remove_container(&self.docker, &self.name).await {
                Ok(()) => {
                    self.phase = Phase::Removed;
                    release_resources(&self.docker, std::mem::take(&mut self.networks_in_use), self.own_image.take())
                        .await;
                }
                Err(error) => {
                    if backoff == RETRY_BACKOFF {
                        tracing::warn!(
                            container = self.name,
                            words = self.engine.explain(error).to_string(),
                            "the container cannot be removed yet; its files stay until then"
                        );
                    }
                    sleep(backoff.fail()).await;
                }
            }
        }
    }

    pub(super) async fn kill(&mut self, signal: &str) -> Result<(), EngineError> {
        match kill(&self.docker, &self.name, signal).await {
            // The container does not run or no longer exists. How it ended is reported elsewhere.
            Err(error) if error.is_not_found() || error.is_conflict() => Ok(()),
            result => result,
        }
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if matches!(self.phase, Phase::Removed | Phase::Detached) {
            return;
        }
        // Remove the container in the background. Without a runtime, the next start of this node removes it.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let docker = self.docker.clone();
            let name = std::mem::take(&mut self.name);
            let networks_in_use = std::mem::take(&mut self.networks_in_use);
            let own_image = self.own_image.take();
            runtime.spawn(async move {
                let _ = remove_container(&docker, &name).await;
                release_resources(&docker, networks_in_use, own_image).await;
            });
        }
    }
}

/// Removes the networks and the image of a container that no longer exists.
async fn release_resources(docker: &Docker, networks_in_use: Vec<String>, own_image: Option<String>) {
    networks::release_networks(docker, networks_in_use).await;
    if let Some(image) = own_image {
        let _ = docker.delete(&format!("/images/{image}")).await;
    }
}

/// The containers of an earlier run of this worker, or of a worker that is gone.
pub(super) async fn left_behind(docker: &Docker, own: &Labels) -> Result<Vec<Summary>, EngineError> {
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
