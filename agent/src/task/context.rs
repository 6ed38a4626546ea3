//! Holds what all parts of one task use: its first assignment, its log, and its access to the worker.

use std::sync::Arc;

use wardroom_api::v1::{TaskReport, TaskState};

use super::{Shared, task_report};
use crate::assignments::AssignedTask;
use crate::output::Log;
use crate::reads::TaskReads;

pub(super) struct TaskContext {
    /// The task as it was first assigned. Later assignments may change its files and desired state, but not its run
    /// spec.
    pub(super) task: AssignedTask,
    pub(super) shared: Shared,
    pub(super) reads: Arc<TaskReads>,
    pub(super) log: Arc<Log>,
}

impl TaskContext {
    pub(super) fn new(task: AssignedTask, shared: Shared) -> Self {
        let audience =
            shared.executors.select(&task.run).map(|executor| executor.audience(&task.run, &task.service.name));
        let reads =
            Arc::new(TaskReads::new(&shared.reads, &task.id, task.run.executor(), audience.unwrap_or_default()));
        let log = shared.logs.open(&task.id);
        Self { task, shared, reads, log }
    }

    pub(super) fn report_state(&self, state: TaskState, message: &str) {
        self.send_report(task_report(&self.task.id, state, message));
    }

    pub(super) fn send_report(&self, report: TaskReport) {
        self.shared.outbox.change(|ledger| ledger.queue_task_report(report));
    }
}
