//! Defines the `Executor` trait, which prepares, starts, follows and stops a task's workload.
//!
//! Executors never handle secret values. They get the path of a directory with complete files, and a log that masks
//! values.

mod container;
mod error;
mod files_only;
mod health;
mod host_programs;
mod process;
mod reload;
pub mod reload_result;
pub mod shim;
mod unit;
pub mod user;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use wardroom_api::ProgramHealth;
use wardroom_api::v1::{Executor as ExecutorKind, RunSpec};
use wardroom_docker::sync::SwarmSync;

pub(crate) use container::{
    CleanupHelper, ContainerTest, images, kill, read_in_container, remove_container, remove_if_requested,
    standalone_request,
};
pub use container::{ContainerError, Containers, PullError};
pub use error::ExecutorError;
pub use files_only::{FilesOnly, HeldFiles};
pub(crate) use host_programs::StoppedUnits;
pub use process::{Processes, SignalError, SpawnError};
pub use reload::{CommandError, PidfileError, ProcessGroup, ReloadError, host_command};
pub(crate) use unit::stop_bound_units;
pub use wardroom_engine::LocalEngine;

use crate::assignments::ServiceInfo;
use crate::files::FileAccess;
use crate::ids::TaskId;
use crate::output::Log;
use crate::reads::{Audience, TaskReads};
use crate::values::Value;

/// The time between asking a workload to stop and killing it, unless its service sets one.
pub(crate) const DEFAULT_STOP_GRACE: Duration = Duration::from_secs(10);

/// Everything that an executor knows about a task.
#[derive(Clone, Default)]
pub struct Job {
    pub task: TaskId,
    /// The task's name for messages, such as `web.1`.
    pub name: String,
    pub service: Arc<ServiceInfo>,
    pub run: Arc<RunSpec>,
    pub secrets_dir: PathBuf,
    /// The host directory that contains the secret files of all tasks. It must be hidden from the task's process.
    pub secrets_root: Option<PathBuf>,
    pub log: Arc<Log>,
    /// Tracks who reads the task's files. The executor must tell it about health checks and `exec` sessions, so that
    /// their reads are not mistaken for reads by the task's program.
    pub reads: Arc<TaskReads>,
    pub credentials: RegistryCredentials,
    /// The files that the task starts without, because a revocation has taken them from its service.
    pub revoked_targets: BTreeSet<String>,
    /// The executor sends progress messages for users here while it prepares the task, such as `pulling image nginx`.
    pub progress: Arc<watch::Sender<String>>,
}

/// The credentials for an image's registry, if the service has any: Docker's `AuthConfig` as JSON.
#[derive(Clone, Default)]
pub struct RegistryCredentials(pub(crate) Option<Arc<Value>>);

/// How a workload has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    /// The exit code as in a shell: 128 + n after signal n.
    pub code: i32,
    /// The reason for a failure. It is empty after a success.
    pub error: String,
}

impl Exit {
    pub fn with_code(code: i32) -> Self {
        Self { code, error: if code == 0 { String::new() } else { format!("exit code {code}") } }
    }
}

/// Something that has happened to a running workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkloadEvent {
    /// The health check has succeeded for the first time, or again after failures.
    Healthy,
    /// The health check has failed, but not often enough for the workload to be unhealthy.
    Failing(String),
    /// The health check has failed too often, so the workload must be stopped.
    Unhealthy(String),
    /// The state of the workload is unknown for this reason.
    Unknown(String),
    /// The state of the workload is known again, after an [`Self::Unknown`] event.
    KnownAgain,
    /// The health of the host programs that use the task's files.
    Programs(ProgramHealth),
    Ended(Exit),
}

/// A change of a task's files that is about to be made.
pub struct FileChange {
    /// Whether the task has only just started, and so has its files already.
    pub is_start: bool,
    /// The task's files afterwards.
    pub targets: BTreeSet<String>,
    /// The files that a revocation or the end of a lease takes away. At the start, and for a hook that only reloads,
    /// also those that are still missing.
    pub revoked: BTreeSet<String>,
    /// Whether the files have already changed, and a restart of the worker has cut their trial short.
    pub resumes_trial: bool,
    /// When the reload hook began, if that restart has cut it short too.
    pub resumes_hook: Option<SystemTime>,
    /// How long the programs must run afterwards.
    pub monitor: Duration,
}

/// With user namespaces, the host's user id and group id to which root inside a container is mapped. Otherwise zero.
#[derive(Clone, Copy, Debug, Default)]
pub struct IdOffsets {
    pub uid: u32,
    pub gid: u32,
}

/// Runs workloads of one kind.
#[tonic::async_trait]
pub trait Executor: Send + Sync {
    /// Who reads the files of a task of `service`.
    fn audience(&self, _run: &RunSpec, _service: &str) -> Audience {
        Audience::Task
    }

    /// How this executor's workloads reach their files, which decides who may enter the task's directory on the host.
    fn file_access(&self) -> FileAccess;

    /// The offsets to add to the owner and the group of each file, if workloads run in a user namespace.
    fn id_offsets(&self) -> IdOffsets {
        IdOffsets::default()
    }

    /// Facts about the node, for placement constraints.
    async fn node_attributes(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Refuses workloads that cannot start on this node, and fetches what is missing. Can be cancelled at any await
    /// point.
    async fn prepare(&self, _job: &Job) -> Result<(), ExecutorError> {
        Ok(())
    }

    /// Starts the workload, and returns once its own command runs. After an error, no process is left that could read
    /// the files. `absolute_paths` are the targets outside the secrets directory, at which a container needs links.
    async fn start(&self, job: &Job, absolute_paths: &[String]) -> Result<Box<dyn Running>, ExecutorError>;

    /// Connects a task of the swarm executor to the Docker Swarm of the node's engine. Such a task has no workload.
    async fn connect_swarm(&self, _job: &Job) -> Result<SwarmSync, ExecutorError> {
        Err(ExecutorError::NoContainers)
    }

    /// Whether this executor's workloads keep running when the worker exits, so that a restarted worker can adopt (take
    /// over) them.
    fn can_adopt(&self) -> bool {
        false
    }

    /// Takes over a workload that an earlier run of the worker has started, and that may have ended since.
    async fn adopt(&self, _job: &Job, _absolute_paths: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        Err(ExecutorError::NotAdoptable)
    }

    /// Removes the workload, and returns once none of its processes runs. This is called after the task's supervision
    /// has panicked. The panic has dropped the [`Running`], which kills the workload but does not wait for it.
    async fn remove(&self, _job: &Job) {}
}

/// A running workload. It is killed if this is dropped without [`Running::stop`].
///
/// [`Running::next_event`] can be cancelled at any await point and called again. So can [`Running::notify_changed`] in
/// two cases: if it restarts a systemd unit that copies the secret files, or if it asks `wardroom run` whether its
/// program works with the new files. All other calls must run to their end.
#[tonic::async_trait]
pub trait Running: Send {
    /// The process id, or 0 if there is no process.
    fn pid(&self) -> u32;

    /// Whether the workload has a health check. If so, it only counts as running after the first success.
    fn has_health_check(&self) -> bool {
        false
    }

    /// Names a job of the host that a change of the files would interrupt.
    async fn job_at_work(&mut self) -> Option<String> {
        None
    }

    /// Waits for the next event. Can be cancelled without losing anything. Once the workload has ended, every call
    /// returns [`WorkloadEvent::Ended`].
    async fn next_event(&mut self) -> WorkloadEvent;

    /// Waits until the workload has ended, and ignores all other events.
    async fn wait(&mut self) -> Exit {
        loop {
            if let WorkloadEvent::Ended(exit) = self.next_event().await {
                return exit;
            }
        }
    }

    /// Notes the state of the host programs that use the files, and returns their health for the time of the change.
    /// They are watched from the next [`Running::next_event`]. Returns `None` if the task has a program of its own.
    async fn prepare_change(&mut self, _change: &FileChange) -> Option<ProgramHealth> {
        None
    }

    /// Whether a systemd unit copies the task's secret files when it starts, as with `LoadCredential=`.
    /// Those copies must be removed before the worker reports a file as erased.
    fn has_unit_that_copies_files(&self) -> bool {
        false
    }

    /// Stops the systemd unit that has copied the task's secret files, which removes its copies. Call this before the
    /// files change. [`Running::notify_changed`] starts the unit again.
    async fn stop_unit_that_copies_files(&mut self) -> Result<(), ExecutorError> {
        Ok(())
    }

    /// Whether [`Running::notify_changed`] waits for `wardroom run` to say if its program works with the new files.
    fn asks_run_for_reload_result(&self) -> bool {
        false
    }

    /// Notifies the workload that its files have changed, in the way that its service specifies. `_absolute_paths` are
    /// the targets outside the secrets directory, at which a container needs links.
    async fn notify_changed(&mut self, _absolute_paths: &[String]) -> Result<(), ExecutorError> {
        Ok(())
    }

    /// Sends a signal, such as `SIGHUP`, to the workload. A service can ask for this whenever one of its secrets
    /// changes.
    async fn signal(&mut self, signal: &str) -> Result<(), ExecutorError>;

    /// Asks the workload to stop, kills it after `grace`, and returns when it has ended.
    async fn stop(&mut self, grace: Duration) -> Exit;

    /// Lets the workload keep running after this is dropped. Only called if the executor
    /// [can adopt](Executor::can_adopt) it.
    fn detach(&mut self) {}
}

/// The executors of one worker. The container executor also serves tasks that sync into a Docker Swarm.
#[derive(Clone)]
pub struct Executors {
    pub process: Arc<dyn Executor>,
    pub files: Arc<dyn Executor>,
    pub container: Option<Arc<dyn Executor>>,
}

impl Executors {
    pub(crate) fn select(&self, run: &RunSpec) -> Result<Arc<dyn Executor>, ExecutorError> {
        match ExecutorKind::try_from(run.executor) {
            Ok(ExecutorKind::Process | ExecutorKind::Unspecified) => Ok(Arc::clone(&self.process)),
            Ok(ExecutorKind::Files) => Ok(Arc::clone(&self.files)),
            // A swarm task runs no container, but needs that executor's connection to the engine.
            Ok(ExecutorKind::Container | ExecutorKind::Swarm) => {
                self.container.clone().ok_or(ExecutorError::NoContainers)
            }
            Err(_) => Err(ExecutorError::UnknownExecutor(run.executor)),
        }
    }
}
