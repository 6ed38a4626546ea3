//! Defines why an executor cannot prepare, start or notify a workload. Users see each message as the error of a task.

use super::container::ContainerError;
use super::files_only::FOR_PROCESS;
use super::process::{SignalError, SpawnError};
use super::reload::ReloadError;
use super::reload_result::RunReloadError;
use super::user::UserError;
use crate::files::service_paths::ServicePathError;
use crate::sandbox::{HiddenDirectoryHint, PrivateMountError};

#[derive(Debug, thiserror::Error)]
pub enum ExecutorError {
    #[error("this worker does not support executor {0}; update it to the managers' version")]
    UnknownExecutor(i32),
    #[error("this worker does not run containers; use the process or the files executor")]
    NoContainers,
    #[error("the worker was restarted, and cannot take over tasks of this executor")]
    NotAdoptable,
    #[error(transparent)]
    Container(#[from] ContainerError),

    #[error(transparent)]
    User(#[from] UserError),
    #[error(
        "the working directory {} does not exist on this node; create it or choose another{hint}",
        dir.escape_default()
    )]
    WorkingDirectory { dir: String, hint: HiddenDirectoryHint },
    #[error("cannot start '{}': {source}{hint}", command.escape_default())]
    Start { command: String, source: SpawnError, hint: HiddenDirectoryHint },
    #[error(transparent)]
    Signal(#[from] SignalError),

    #[error(transparent)]
    PrivateMount(#[from] PrivateMountError),
    #[error(transparent)]
    ServicePath(#[from] ServicePathError),
    #[error("{FOR_PROCESS} must be a process id and its start time")]
    InvalidProcess,
    #[error("a task of the files executor has no process to signal; use on-change swap")]
    NoProcess,
    #[error(transparent)]
    Reload(#[from] ReloadError),
    #[error(transparent)]
    RunReload(#[from] RunReloadError),
}
