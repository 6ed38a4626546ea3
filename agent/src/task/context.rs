//! Holds what all parts of one task share, and what does not change while the task exists.

use std::sync::Arc;

use super::Shared;
use crate::assignments::AssignedTask;
use crate::output::Log;
use crate::reads::TaskReads;

pub(super) struct TaskContext {
    /// The first assignment. Its run spec never changes.
    pub(super) task: AssignedTask,
    pub(super) shared: Shared,
    pub(super) reads: Arc<TaskReads>,
    pub(super) log: Arc<Log>,
}

impl TaskContext {
    pub(super) fn new(task: AssignedTask, shared: Shared) -> Self {
        let reads = Arc::new(TaskReads::new(&shared.reads, &task.id, task.run.executor()));
        let log = shared.logs.open(&task.id);
        Self { task, shared, reads, log }
    }
}
