//! A task of a Docker Swarm.

use serde::Deserialize;
use wardroom_engine::json::Time;
use wardroom_engine::objects::ObjectVersion;

use super::TaskSpec;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Task {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) version: ObjectVersion,
    pub(crate) created_at: Time,
    #[serde(rename = "ServiceID")]
    pub(crate) service_id: String,
    #[serde(rename = "NodeID")]
    pub(crate) node_id: String,
    /// The number of the replica that this task runs. `None` for a task of a global service, and for the first task of
    /// a job, because Docker omits a slot of 0.
    pub(crate) slot: Option<u32>,
    pub(crate) spec: TaskSpec,
    pub(crate) status: TaskStatus,
    pub(crate) desired_state: String,
}

impl Task {
    /// Whether one of the task's files uses the Docker secret or config with this id.
    pub(crate) fn has_version(&self, id: &str) -> bool {
        self.spec.container_spec.references().any(|reference| reference.version_id() == id)
    }

    pub(crate) fn has_any_version(&self, ids: &[String]) -> bool {
        ids.iter().any(|id| self.has_version(id))
    }

    /// Whether the task's container is starting or running, and therefore has the task's files.
    pub(crate) fn has_container(&self) -> bool {
        matches!(self.status.state.as_str(), "starting" | "running")
    }

    pub(crate) fn is_running(&self) -> bool {
        self.status.state == "running"
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_exited_or_failed() || matches!(self.status.state.as_str(), "shutdown" | "orphaned" | "remove")
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.status.state.as_str(), "failed" | "rejected")
    }

    /// Whether the task has ended although Docker did not stop it. An exit with status 0 counts too, because a service
    /// is meant to keep running.
    pub(crate) fn has_exited_or_failed(&self) -> bool {
        self.has_failed() || self.status.state == "complete"
    }

    /// Whether Docker wants the task to run, either now or as soon as the task that it replaces has stopped.
    pub(crate) fn is_wanted(&self) -> bool {
        self.should_run() || self.desired_state == "ready"
    }

    /// Whether Docker wants the task to run now.
    pub(crate) fn should_run(&self) -> bool {
        self.desired_state == "running"
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct TaskStatus {
    /// When the task entered its current state.
    pub(crate) timestamp: Time,
    pub(crate) state: String,
    pub(crate) message: String,
    #[serde(rename = "Err")]
    pub(crate) error: String,
    pub(crate) container_status: ContainerStatus,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ContainerStatus {
    #[serde(rename = "ContainerID")]
    pub(crate) container_id: String,
    #[serde(rename = "PID")]
    pub(crate) pid: u32,
    pub(crate) exit_code: i32,
}
