//! Defines tasks. A task is one replica of a service on one node, together with the exact secret versions that it gets.

use serde::{Deserialize, Serialize};
use wardroom_records::task::{ProgramHealth, TaskActivity};

use crate::model::ids::{NodeId, SecretId, ServiceId, TaskId, VersionId};
use crate::model::service::OnChange;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub id: TaskId,
    pub service: ServiceId,
    /// A name such as `web.1`, or `web.<node id>` for a global service.
    pub name: String,
    /// Which replica of its service this task is, counted from 1. It is 0 for a global service, which has one task on
    /// each node.
    pub slot: u32,
    /// Generation of the service's run spec when the task was created.
    pub generation: u64,
    /// The node that runs the task; `None` until the task is placed.
    pub node: Option<NodeId>,
    pub desired: TaskState,
    pub status: TaskStatus,
    /// The secret files that the task should have, each with an exact version, sorted by target (file name).
    pub files: Vec<SecretFile>,
    pub created_at_ms: i64,
    pub version_index: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    pub state: TaskState,
    pub since_ms: i64,
    /// When the task started to run; 0 if it never has.
    pub running_since_ms: i64,
    pub message: String,
    pub error: String,
    pub exit_code: i32,
    /// The id of the task's process; 0 if it has none.
    pub pid: u32,
    /// Directory of the task's files on the worker's host.
    pub secrets_dir: String,
    /// The result of the task's health check: `starting`, `healthy`, or a description of the failure. Empty if the task
    /// has no health check.
    pub health: String,
}

impl TaskStatus {
    /// Returns what the task is doing to apply a change of its secret files, such as reloading its program. Returns
    /// `None` if the status message reports no such activity.
    pub fn activity(&self) -> Option<TaskActivity<'_>> {
        TaskActivity::parse(&self.message)
    }

    /// Whether the task's reload hook has ended, and its worker is monitoring the host's programs.
    pub(crate) fn monitors_programs(&self) -> bool {
        self.state == TaskState::Running
            && self.activity().is_none()
            && ProgramHealth::parse(&self.health) == ProgramHealth::Monitored
    }
}

/// One file that a task should have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretFile {
    pub target: String,
    pub secret: SecretId,
    pub version_id: VersionId,
    pub version: u32,
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    pub on_change: OnChange,
}

/// Docker Swarm's task states, in Swarm's order. The order matters, because all states after `Running` are final.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TaskState {
    #[default]
    New,
    Pending,
    Assigned,
    Accepted,
    Preparing,
    Ready,
    Starting,
    Running,
    Complete,
    Shutdown,
    Failed,
    Rejected,
    Remove,
    Orphaned,
}

impl TaskState {
    /// Whether the task has ended or will never start.
    pub fn is_final(self) -> bool {
        self > Self::Running
    }
}

impl Task {
    /// Whether the task should run and has not ended, so that it needs its files.
    pub fn is_live(&self) -> bool {
        !self.desired.is_final() && !self.status.state.is_final()
    }

    pub fn is_placed_and_live(&self) -> bool {
        self.node.is_some() && self.is_live()
    }

    /// Whether one of the task's files has this version of the secret.
    pub(crate) fn has_version(&self, secret: &SecretId, version: u32) -> bool {
        self.files.iter().any(|file| file.secret == *secret && file.version == version)
    }

    pub fn file_at(&self, target: &str) -> Option<&SecretFile> {
        self.files.iter().find(|file| file.target == target)
    }
}
