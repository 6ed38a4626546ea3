//! Runs tasks as containers of this host's Docker Engine, with their secrets mounted read-only at `/run/secrets`.
//!
//! ```text
//! prepare: check engine > pull image if missing    start: networks > create > links > attach > start
//! follow:  wait + health events                    end:   read output > remove, then erase the files
//! ```
//!
//! By default the engine's log drivers get no output of containers, because they store it on disk. Instead, this worker
//! attaches to a container before it starts. Containers that a killed worker left behind are found by their labels, and
//! removed before any file is wiped. While the engine does not answer, a container may still use its files. So the
//! worker keeps the files and retries until the engine answers.

mod create;
mod engine;
pub(crate) mod images;
mod links;
mod networks;
mod remove;
mod running;
mod self_test;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tokio::sync::OnceCell;
use tokio::time::{Duration, timeout};
use wardroom_api::v1::MountKind;
use wardroom_docker::{Engine as Docker, EngineError, escaped, texts};

use self::create::Labels;
pub(crate) use self::create::attached_body;
pub use self::engine::Engine;
use self::engine::is_for_a_network;
pub(crate) use self::remove::{kill, remove_container};
use self::running::Container;
pub(crate) use self::running::{exit_code, inspect};
pub(crate) use self::self_test::read_in_container;
use super::{Executor, Job, Running, cannot_start};
use crate::files::Reach;
use crate::sandbox;

/// How long the start of a worker waits for the removal of old containers.
const SWEEP_DEADLINE: Duration = Duration::from_secs(20);

pub struct Containers {
    engine: Engine,
    labels: Labels,
    /// The engine's description of itself. It is read at the first connection, after old containers were removed.
    info: OnceCell<Value>,
}

impl Containers {
    /// Runs the containers of `node` in `cluster`, on the engine in `DOCKER_HOST` or on the default one.
    pub fn new(cluster: &str, node: &str) -> Self {
        Self::on(Engine::from_environment(), cluster, node)
    }

    pub fn on(engine: Engine, cluster: &str, node: &str) -> Self {
        Self { engine, labels: Labels::new(cluster, node), info: OnceCell::new() }
    }

    /// Removes containers that an earlier run of this node or a worker that no longer runs has left behind. Call this
    /// before the files of an earlier run are wiped, and only while no other agent of this node runs. If the engine
    /// does not answer, this is repeated before the first container starts.
    pub fn sweep_now(&self) {
        // A worker's start is synchronous, and must wait for this to finish.
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                let Ok(runtime) = runtime else { return };
                match runtime.block_on(async { timeout(SWEEP_DEADLINE, self.connect()).await }) {
                    Ok(Ok(_docker)) => {}
                    Ok(Err(error)) => tracing::debug!(%error, "cannot search for old containers of this node"),
                    Err(_elapsed) => {
                        tracing::warn!("the engine is slow; old containers of this node will be removed later");
                    }
                }
            });
        });
    }

    async fn connect(&self) -> Result<Docker, String> {
        let docker = self.engine.connect().await?;
        let first = || async {
            remove::sweep(&docker, &self.labels).await?;
            docker.get("/info").await
        };
        match self.info.get_or_try_init(first).await {
            Ok(_info) => Ok(docker),
            Err(trouble) => {
                let words = self.engine.words(&trouble);
                tracing::warn!(words, "old containers of this node may still be running");
                Err(words)
            }
        }
    }

    /// Whether the engine uses this security option.
    fn has(&self, option: &str) -> bool {
        let options = self.info.get().map(|info| texts(&info["SecurityOptions"])).unwrap_or_default();
        let mut parts = options.iter().flat_map(|found| found.split(','));
        parts.any(|part| part.strip_prefix("name=") == Some(option))
    }

    /// Creates and starts the container. After an error, the caller must remove it.
    async fn set_up(&self, container: &mut Container, job: &Job, absolute: &[String]) -> Result<(), EngineError> {
        let (docker, name) = (container.docker.clone(), container.name.clone());
        container.entered = networks::create_networks(&docker, job).await?;
        let mut body = create::body(job, &self.labels, self.has("selinux"));
        if job.run.read_only && !absolute.is_empty() {
            body["Image"] = container.image_with_links(&job.run.image, self.labels.owner(job), absolute).await?.into();
        }
        let create = format!("/containers/create?name={name}");
        match docker.post(&create, &body).await {
            // The container exists from an earlier attempt whose answer was lost.
            Err(EngineError { status: 409, .. }) => {
                remove_container(&docker, &name).await?;
                docker.post(&create, &body).await?;
            }
            created => drop(created?),
        }
        for network in job.run.networks.iter().skip(1) {
            let request = json!({ "Container": name, "EndpointConfig": networks::endpoint(job, network) });
            docker.post(&format!("/networks/{}/connect", escaped(network)), &request).await?;
        }
        if !job.run.read_only {
            container.changed_links(absolute).await?;
        }
        container.attach().await?;
        docker.post(&format!("/containers/{name}/start"), &Value::Null).await?;
        container.read_settings().await
    }
}

#[tonic::async_trait]
impl Executor for Containers {
    fn reach(&self) -> Reach {
        Reach::Container
    }

    async fn prepare(&self, job: &Job) -> Result<(), String> {
        if let Some(mount) = job.run.mounts.iter().find(|mount| mount.kind() == MountKind::Unspecified) {
            return Err(format!("this worker does not know mounts of kind {}; update it", mount.kind));
        }
        let docker = self.connect().await?;
        let say = |words| drop(job.progress.send_replace(words));
        images::fetch(job, &docker, &self.engine, say).await
    }

    fn owners_from(&self) -> (u32, u32) {
        // With user namespaces, the engine's root directory is named after the first user and group id.
        let root = self.info.get().and_then(|info| info["DockerRootDir"].as_str()?.rsplit('/').next());
        let numbers = root.filter(|_| self.has("userns")).and_then(|root| root.split_once('.'));
        numbers.and_then(|(uid, gid)| Some((uid.parse().ok()?, gid.parse().ok()?))).unwrap_or_default()
    }

    async fn facts(&self) -> BTreeMap<String, String> {
        // Without an engine there are no facts to report.
        let _ = self.connect().await;
        let Some(info) = self.info.get() else { return BTreeMap::new() };
        let labels = texts(&info["Labels"]);
        let labels = labels.iter().filter_map(|label| label.split_once('='));
        let labels = labels.map(|(name, value)| (format!("engine.labels.{name}"), value.to_owned()));
        let id = info["ID"].as_str().map(|id| ("engine.id".to_owned(), id.to_owned()));
        labels.chain(id).collect()
    }

    async fn start(&self, job: &Job, absolute: &[String]) -> Result<Box<dyn Running>, String> {
        let docker = self.connect().await?;
        let mut container = Container::new(docker, self.engine.clone(), job);
        let mut made = self.set_up(&mut container, job, absolute).await;
        if made.as_ref().is_err_and(is_for_a_network) {
            // Another worker on this machine has just removed a network that this container needs. Try once more.
            container.remove_with_retries().await;
            container = Container::new(container.docker.clone(), self.engine.clone(), job);
            made = self.set_up(&mut container, job, absolute).await;
        }
        match made {
            Ok(()) => Ok(Box::new(container)),
            Err(trouble) => {
                let mut reason = self.engine.words(&trouble);
                let is_ours = reason.contains(&*job.secrets_dir.to_string_lossy());
                if is_ours && reason.contains("bind source path does not exist") && job.secrets_dir.is_dir() {
                    reason = format!("{reason}; the engine does not see the secret files; {}", sandbox::MOUNT_ON_HOST);
                }
                if is_for_a_network(&trouble) {
                    reason.push_str("; create it on this machine's engine, or at the docker.sock of the cluster");
                }
                // The container may exist, and even run. Its files must not be erased before it is removed.
                container.remove_with_retries().await;
                Err(cannot_start(&job.run.image, &reason))
            }
        }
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
