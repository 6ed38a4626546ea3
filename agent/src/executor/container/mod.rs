//! Runs tasks as containers of this host's Docker Engine, with their secrets mounted read-only at `/run/secrets`.
//!
//! ```text
//! prepare: check engine > pull image if missing    start: networks > create > links > attach > start
//! follow:  wait + health events                    end:   read output > remove, then erase the files
//! ```
//!
//! By default the engine's log drivers get no output of containers, because they store it on disk. Instead, this worker
//! attaches to a container before it starts. Containers that an earlier run has left behind are found by their labels.
//! Those that are not adopted are stopped and removed before the worker starts. While the engine does not answer, a
//! container may still use its files. So the worker keeps the files and retries until the engine answers.

mod create;
mod error;
pub(crate) mod images;
mod labels;
mod left_behind;
mod links;
mod networks;
mod objects;
mod remove_after_kill;
mod requests;
mod routes;
mod running;
mod self_test;

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::OnceCell;
use tokio::time::{Duration, timeout};
use wardroom_api::host_files::SWARM_MANAGER_FACT;
use wardroom_api::v1::MountKind;
use wardroom_docker::sync::{Owner, SwarmSync, TakeOver};
use wardroom_engine::objects::{Info, Selinux};
use wardroom_engine::{Engine as Docker, EngineError, LocalEngine, LocalEngineError};

pub(crate) use self::create::standalone_request;
pub use self::error::{ContainerError, PullError};
use self::error::{MISSING_BIND_SOURCE, SetUpError};
use self::labels::Labels;
pub(crate) use self::remove_after_kill::{CleanupHelper, remove_if_requested};
pub(crate) use self::requests::{kill, remove_container};
use self::running::Container;
pub(crate) use self::self_test::{ContainerTest, read_in_container};
use super::{Executor, ExecutorError, IdOffsets, Job, Running};
use crate::files::FileAccess;
use crate::ids::TaskId;

/// How long the start of a worker waits for the removal of old containers.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);

/// Whether the containers that dead workers have left behind still need a graceful stop before they are removed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OldContainers {
    /// The containers were already asked to stop and given their grace period. They only need to be removed.
    AlreadyStopped,
    NeedStopping,
}

/// The executor for containers.
pub struct Containers {
    pub(crate) engine: LocalEngine,
    labels: Labels,
    /// The engine's description of itself. It is read at the first connection, after old containers were removed.
    info: OnceCell<Info>,
}

impl Containers {
    /// Creates the executor for `node` in `cluster`. It does not connect to the engine yet.
    pub fn new(engine: LocalEngine, cluster: &str, node: &str) -> Self {
        Self { engine, labels: Labels::new(cluster, node), info: OnceCell::new() }
    }

    /// Keeps the cleanup from removing the containers of `tasks`, which the worker takes over after its restart.
    #[must_use]
    pub(crate) fn adopting(mut self, tasks: &BTreeSet<TaskId>) -> Self {
        self.labels.adopted.clone_from(tasks);
        self
    }

    /// Stops and removes the containers that an earlier run of this node, or another ended worker, has left behind.
    /// Call this only while no other agent of this node runs. If the engine does not answer, this is repeated before
    /// the first container starts.
    pub async fn remove_leftovers(&self) {
        // Stop the containers outside of `REMOVAL_TIMEOUT`, because their grace period may be longer than that.
        if let Some(docker) = self.engine.client() {
            left_behind::stop_containers(&docker, &self.labels).await;
        }
        match timeout(REMOVAL_TIMEOUT, self.connect_and_remove_leftovers(OldContainers::AlreadyStopped)).await {
            Ok(Ok(_docker)) => {}
            Ok(Err(error)) => tracing::debug!(%error, "cannot search for old containers of this node"),
            Err(_elapsed) => tracing::warn!("the engine is slow; old containers of this node will be removed later"),
        }
    }

    async fn connect(&self) -> Result<Docker, LocalEngineError> {
        self.connect_and_remove_leftovers(OldContainers::NeedStopping).await
    }

    /// Connects to the Docker Engine. The first successful call also removes leftover containers and fills `self.info`.
    async fn connect_and_remove_leftovers(&self, old_containers: OldContainers) -> Result<Docker, LocalEngineError> {
        let docker = self.engine.connect().await?;
        let info = self.info.get_or_try_init(|| self.remove_leftovers_and_read_info(&docker, old_containers)).await;
        if let Err(error) = info {
            let error = self.engine.explain(error);
            tracing::warn!(words = error.to_string(), "old containers of this node may still be running");
            return Err(error);
        }
        Ok(docker)
    }

    async fn remove_leftovers_and_read_info(
        &self,
        docker: &Docker,
        old_containers: OldContainers,
    ) -> Result<Info, EngineError> {
        if old_containers == OldContainers::NeedStopping {
            left_behind::stop_containers(docker, &self.labels).await;
        }
        left_behind::remove_all(docker, &self.labels).await?;
        docker.info().await
    }

    /// Creates and starts the container. After an error, the caller must remove it.
    async fn set_up(&self, container: &mut Container, job: &Job, absolute_paths: &[String]) -> Result<(), SetUpError> {
        let selinux = self.info.get().map_or(Selinux::Off, Info::selinux);
        container.set_up(job, &self.labels, selinux, absolute_paths).await
    }

    /// Turns a failed start into an error for users, with hints for the usual causes.
    fn start_error(&self, error: SetUpError, job: &Job) -> ContainerError {
        let lacks_network = error.lacks_network();
        let source = Box::new(error.explain(&self.engine));
        // If the secrets directory exists for us but Docker says that it does not, then Docker runs in a different
        // mount namespace and cannot see our files.
        let message = source.to_string();
        let lacks_files = message.contains(&*job.secrets_dir.to_string_lossy())
            && message.contains(MISSING_BIND_SOURCE)
            && job.secrets_dir.is_dir();
        ContainerError::Start { image: job.run.image.clone(), source, lacks_files, lacks_network }
    }
}

#[tonic::async_trait]
impl Executor for Containers {
    fn file_access(&self) -> FileAccess {
        FileAccess::Container
    }

    async fn prepare(&self, job: &Job) -> Result<(), ExecutorError> {
        if let Some(mount) = job.run.mounts.iter().find(|mount| mount.kind() == MountKind::Unspecified) {
            return Err(ContainerError::UnknownMount(mount.kind).into());
        }
        let docker = self.connect().await.map_err(ContainerError::Engine)?;
        Ok(images::fetch(job, &docker, &self.engine, |progress| report_progress(job, progress)).await?)
    }

    fn id_offsets(&self) -> IdOffsets {
        match self.info.get() {
            // With user namespaces, the name of the engine's root directory contains the offsets.
            Some(info) if info.has_security_option("userns") => {
                parse_id_offsets(&info.docker_root_dir).unwrap_or_default()
            }
            _ => IdOffsets::default(),
        }
    }

    async fn node_attributes(&self) -> BTreeMap<String, String> {
        // The engine may have joined or left a Docker Swarm since `self.info` was cached, so ask it again. That is not
        // needed if the cache is still empty, because `connect` then fills it.
        let was_cached = self.info.initialized();
        if let Ok(docker) = self.connect().await
            && was_cached
            && let Ok(info) = docker.info().await
        {
            return engine_facts(&info);
        }
        self.info.get().map_or_default(engine_facts)
    }

    async fn connect_swarm(&self, job: &Job) -> Result<SwarmSync, ExecutorError> {
        let docker = self.engine.connect().await.map_err(ContainerError::Engine)?;
        let owner = Owner { cluster: self.labels.cluster.clone(), service: job.service.name.clone() };
        Ok(SwarmSync::new(&docker, owner, TakeOver::new(job.run.take_over, &job.service.labels)))
    }

    async fn start(&self, job: &Job, absolute_paths: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let docker = self.connect().await.map_err(ContainerError::Engine)?;
        let mut container = Container::new(docker.clone(), self.engine.clone(), job);
        let mut result = self.set_up(&mut container, job, absolute_paths).await;

        if result.as_ref().is_err_and(SetUpError::lacks_platform) {
            // The node has an image of that name, but for another platform. Pull the right one and try again.
            container.remove_with_retries().await;
            images::pull(job, &docker, &self.engine, |progress| report_progress(job, progress)).await?;
            container = Container::new(docker.clone(), self.engine.clone(), job);
            result = self.set_up(&mut container, job, absolute_paths).await;
        }
        if result.as_ref().is_err_and(SetUpError::lacks_network) {
            // Another worker on this machine has just removed a network that this container needs. Try once more.
            container.remove_with_retries().await;
            container = Container::new(docker, self.engine.clone(), job);
            result = self.set_up(&mut container, job, absolute_paths).await;
        }

        if let Err(error) = result {
            let error = self.start_error(error, job);
            // Despite the error, the container may exist and even run. Remove it now, because the caller goes on to
            // erase the task's files.
            container.remove_with_retries().await;
            return Err(error.into());
        }
        Ok(Box::new(container))
    }

    fn can_adopt(&self) -> bool {
        true
    }

    async fn adopt(&self, job: &Job, absolute_paths: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let docker = self.engine.client().ok_or(ExecutorError::NoContainers)?;
        // Adopt the container even if Docker is down right now. `Container` keeps retrying until Docker answers.
        let _ = self.connect().await;
        job.log.note("the worker was restarted; the task's earlier output is lost");
        let mut container = Container::new(docker, self.engine.clone(), job);
        container.adopt(job, absolute_paths).await;
        Ok(Box::new(container))
    }

    async fn remove(&self, job: &Job) {
        if let Some(docker) = self.engine.client() {
            Container::new(docker, self.engine.clone(), job).remove_with_retries().await;
        }
    }
}

fn report_progress(job: &Job, progress: String) {
    job.progress.send_replace(progress);
}

/// Reads the id offsets from the engine's root directory. With user namespaces, that directory is named after the first
/// user id and group id, as in `/var/lib/docker/100000.100000`.
fn parse_id_offsets(docker_root_dir: &str) -> Option<IdOffsets> {
    let name = docker_root_dir.rsplit('/').next()?;
    let (uid, gid) = name.split_once('.')?;
    Some(IdOffsets { uid: uid.parse().ok()?, gid: gid.parse().ok()? })
}

/// The facts for placement constraints: the engine's labels and id, and whether it is a Docker Swarm manager.
fn engine_facts(info: &Info) -> BTreeMap<String, String> {
    let mut facts = BTreeMap::new();
    for (name, value) in info.labels.iter().filter_map(|label| label.split_once('=')) {
        facts.insert(format!("engine.labels.{name}"), value.to_owned());
    }
    if let Some(id) = &info.id {
        facts.insert("engine.id".to_owned(), id.clone());
    }
    if info.swarm.is_manager() {
        facts.insert(SWARM_MANAGER_FACT.to_owned(), true.to_string());
    }
    facts
}
