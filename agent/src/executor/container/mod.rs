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
use wardroom_docker::sync::{Owner, SwarmSync};
use wardroom_engine::objects::Info;
use wardroom_engine::{Engine as Docker, LocalEngine, LocalEngineError};

pub(crate) use self::create::standalone_request;
use self::error::SetUpError;
pub use self::error::{ContainerError, PullError};
use self::labels::Labels;
pub(crate) use self::remove_after_kill::{Remover, remove_if_requested};
pub(crate) use self::requests::{kill, remove_container};
use self::running::Container;
pub(crate) use self::self_test::read_in_container;
use super::{Executor, ExecutorError, IdOffsets, Job, Running};
use crate::files::Reach;
use crate::ids::TaskId;

/// How long the start of a worker waits for the removal of old containers.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(20);

/// Whether the containers of ended workers have had their grace period.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OldContainers {
    Stopped,
    MayRun,
}

pub struct Containers {
    engine: LocalEngine,
    labels: Labels,
    /// The engine's description of itself. It is read at the first connection, after old containers were removed.
    info: OnceCell<Info>,
}

impl Containers {
    /// Runs the containers of `node` in `cluster`.
    pub fn on(engine: LocalEngine, cluster: &str, node: &str) -> Self {
        Self { engine, labels: Labels::new(cluster, node), info: OnceCell::new() }
    }

    /// Has the containers of these tasks of an earlier run stay.
    #[must_use]
    pub(crate) fn adopting(mut self, tasks: &BTreeSet<TaskId>) -> Self {
        self.labels.adopted.clone_from(tasks);
        self
    }

    /// Stops and removes containers that an earlier run of this node or a worker that no longer runs has left behind.
    /// Call this only while no other agent of this node runs. If the engine does not answer, this is repeated before
    /// the first container starts.
    pub async fn sweep(&self) {
        // Before the time limit begins, which a grace period may exceed.
        if let Some(docker) = self.engine.client() {
            left_behind::stop_left_behind(&docker, &self.labels).await;
        }
        match timeout(SWEEP_TIMEOUT, self.connect_and_sweep(OldContainers::Stopped)).await {
            Ok(Ok(_docker)) => {}
            Ok(Err(error)) => tracing::debug!(%error, "cannot search for old containers of this node"),
            Err(_elapsed) => tracing::warn!("the engine is slow; old containers of this node will be removed later"),
        }
    }

    async fn connect(&self) -> Result<Docker, LocalEngineError> {
        self.connect_and_sweep(OldContainers::MayRun).await
    }

    /// The first connection removes old containers.
    async fn connect_and_sweep(&self, old: OldContainers) -> Result<Docker, LocalEngineError> {
        let docker = self.engine.connect().await?;
        let first = || async {
            if old == OldContainers::MayRun {
                left_behind::stop_left_behind(&docker, &self.labels).await;
            }
            left_behind::sweep(&docker, &self.labels).await?;
            docker.info().await
        };
        match self.info.get_or_try_init(first).await {
            Ok(_info) => Ok(docker),
            Err(error) => {
                let error = self.engine.explain(error);
                tracing::warn!(words = error.to_string(), "old containers of this node may still be running");
                Err(error)
            }
        }
    }

    async fn set_up(&self, container: &mut Container, job: &Job, absolute: &[String]) -> Result<(), SetUpError> {
        let needs_selinux_labels = self.info.get().is_some_and(Info::needs_labels);
        container.set_up(job, &self.labels, needs_selinux_labels, absolute).await
    }
}

#[tonic::async_trait]
impl Executor for Containers {
    fn reach(&self) -> Reach {
        Reach::Container
    }

    async fn prepare(&self, job: &Job) -> Result<(), ExecutorError> {
        if let Some(mount) = job.run.mounts.iter().find(|mount| mount.kind() == MountKind::Unspecified) {
            return Err(ContainerError::UnknownMount(mount.kind).into());
        }
        let docker = self.connect().await.map_err(ContainerError::Engine)?;
        let report = |progress| drop(job.progress.send_replace(progress));
        Ok(images::fetch(job, &docker, &self.engine, report).await?)
    }

    fn id_offsets(&self) -> IdOffsets {
        // With user namespaces, the engine's root directory is named after the first user and group id.
        let root =
            self.info.get().filter(|info| info.has("userns")).and_then(|info| info.docker_root_dir.rsplit('/').next());
        let numbers = root.and_then(|root| root.split_once('.'));
        numbers
            .and_then(|(uid, gid)| Some(IdOffsets { uid: uid.parse().ok()?, gid: gid.parse().ok()? }))
            .unwrap_or_default()
    }

    async fn facts(&self) -> BTreeMap<String, String> {
        // Without an engine there are no facts to report.
        let was_known = self.info.initialized();
        // The engine may have joined or left a Docker Swarm since it was first asked.
        let fresh = match self.connect().await {
            Ok(docker) if was_known => docker.info().await.ok(),
            _ => None,
        };
        let Some(info) = fresh.as_ref().or(self.info.get()) else { return BTreeMap::new() };
        let labels = info.labels.iter().filter_map(|label| label.split_once('='));
        let labels = labels.map(|(name, value)| (format!("engine.labels.{name}"), value.to_owned()));
        let id = info.id.clone().map(|id| ("engine.id".to_owned(), id));
        let role = info.swarm.is_manager().then(|| (SWARM_MANAGER_FACT.to_owned(), true.to_string()));
        labels.chain(id).chain(role).collect()
    }

    async fn swarm(&self, job: &Job) -> Result<SwarmSync, ExecutorError> {
        let docker = self.engine.connect().await.map_err(ContainerError::Engine)?;
        let owner = Owner { cluster: self.labels.cluster.clone(), service: job.service.name.clone() };
        Ok(SwarmSync::new(&docker, owner, job.run.take_over))
    }

    async fn start(&self, job: &Job, absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let docker = self.connect().await.map_err(ContainerError::Engine)?;
        let mut container = Container::new(docker, self.engine.clone(), job);
        let mut result = self.set_up(&mut container, job, absolute).await;
        if result.as_ref().is_err_and(SetUpError::lacks_platform) {
            // The node has an image of that name, but for another platform.
            container.remove_with_retries().await;
            images::pull(job, &container.docker, &self.engine, |progress| drop(job.progress.send_replace(progress)))
                .await?;
            container = Container::new(container.docker.clone(), self.engine.clone(), job);
            result = self.set_up(&mut container, job, absolute).await;
        }
        if result.as_ref().is_err_and(SetUpError::lacks_network) {
            // Another worker on this machine has just removed a network that this container needs. Try once more.
            container.remove_with_retries().await;
            container = Container::new(container.docker.clone(), self.engine.clone(), job);
            result = self.set_up(&mut container, job, absolute).await;
        }
        match result {
            Ok(()) => Ok(Box::new(container)),
            Err(error) => {
                let lacks_network = error.lacks_network();
                let source = Box::new(error.explain(&self.engine));
                let message = source.to_string();
                let is_ours = message.contains(&*job.secrets_dir.to_string_lossy());
                let lacks_files =
                    is_ours && message.contains("bind source path does not exist") && job.secrets_dir.is_dir();
                // The container may exist, and even run. Its files must not be erased before it is removed.
                container.remove_with_retries().await;
                Err(ContainerError::Start { image: job.run.image.clone(), source, lacks_files, lacks_network }.into())
            }
        }
    }

    fn can_adopt(&self) -> bool {
        true
    }

    async fn adopt(&self, job: &Job, absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let docker = self.engine.client().ok_or(ExecutorError::NoContainers)?;
        // An engine that does not answer is asked again while the container is followed.
        let _ = self.connect().await;
        job.log.note("the worker was restarted; the task's earlier output is lost");
        let mut container = Container::new(docker, self.engine.clone(), job);
        container.networks_in_use = networks::adopt_networks(job).await;
        container.adopt(absolute).await;
        Ok(Box::new(container))
    }

    async fn remove(&self, job: &Job) {
        if let Some(docker) = self.engine.client() {
            Container::new(docker, self.engine.clone(), job).remove_with_retries().await;
        }
    }
}

fn name(job: &Job) -> String {
    let plain = |char: char| {
        if char.is_ascii_alphanumeric() || "_.-".contains(char) { char } else { '_' }
    };
    let task: String = job.name.chars().map(plain).collect();
    format!("wardroom.{task}.{}", job.task)
}
