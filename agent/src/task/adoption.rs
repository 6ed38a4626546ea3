//! Writes and removes a task's *record*, the file from which a restarted worker can adopt (take over) the running task.
//!
//! A task has a record only while its files are the assigned ones, and its program has been notified of them or its
//! reload hook is running. An adopted task therefore needs no values, and continues as it would after a network
//! partition. A task with a lease never has a record, because nobody would erase its files in time while the worker is
//! down.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use wardroom_api::v1::TaskReport;

use super::context::TaskContext;
use super::file_keeper::FileKeeper;
use super::record::Record;
use crate::assignments::AssignedTask;
use crate::executor::Executor;

/// The state with which the supervision of an adopted task continues.
pub(super) struct Supervision {
    pub(super) report: TaskReport,
    /// The paths of files that changed while no signal was configured for them, so that the program was not told.
    pub(super) unsignalled: BTreeSet<String>,
    pub(super) hook_began_at: Option<SystemTime>,
}

pub(super) struct RecordKeeper {
    context: Arc<TaskContext>,
    exists: bool,
}

impl RecordKeeper {
    pub(super) fn new(context: Arc<TaskContext>) -> Self {
        Self { context, exists: false }
    }

    /// Whether the task has a record, so that the next run of the worker can adopt it.
    pub(super) fn exists(&self) -> bool {
        self.exists
    }

    /// Takes over the record that an earlier run of the worker has written.
    pub(super) fn adopt(&mut self) {
        self.exists = true;
    }

    /// Saves the record from which a restarted worker can adopt this task, or removes the record if the task is no
    /// longer adoptable. Call this only when the task's files are up to date.
    pub(super) fn save(
        &mut self,
        files: &FileKeeper,
        executor: &dyn Executor,
        supervision: Supervision,
        assignment: &AssignedTask,
    ) {
        let TaskContext { task, shared, .. } = &*self.context;
        if !shared.files.keeps_records() || !executor.can_adopt() {
            return;
        }
        // A worker that shuts down for a restart has dropped its secret values, so `build_record` could not tell
        // whether any has a lease. Leave the existing record as it is.
        if shared.is_restarting() {
            return;
        }
        let Some(record) = self.build_record(files, supervision, assignment) else {
            self.remove();
            return;
        };

        // Set this first, so that `remove` also cleans up after a failed write.
        self.exists = true;
        if let Err(error) = shared.files.write_record(&task.id, &record.encode()) {
            tracing::warn!(task = %task.id, %error, "this task would not survive a restart of its worker");
            self.remove();
        }
    }

    pub(super) fn remove(&mut self) {
        if !self.exists {
            return;
        }
        self.exists = false;
        let TaskContext { task, shared, .. } = &*self.context;
        if let Err(error) = shared.files.remove_record(&task.id) {
            tracing::debug!(task = %task.id, %error, "a record stays until the task's files are erased");
        }
    }

    /// Collects the state that a restarted worker needs to adopt (take over) this task. Returns `None` if the task must
    /// not be adopted, because one of its files has a lease, could not be erased, or is not reported as present.
    fn build_record(&self, files: &FileKeeper, supervision: Supervision, assignment: &AssignedTask) -> Option<Record> {
        let TaskContext { task, shared, reads, log } = &*self.context;
        let Supervision { report, unsignalled, hook_began_at } = supervision;
        let existing_files = files.sets().existing_files();
        if files.has_expired_files() || existing_files.iter().any(|file| shared.values.has_lease(&file.version_id)) {
            return None;
        }
        let sets = files.sets().save()?;
        let mut digests = Vec::new();
        for file in existing_files {
            let digest = files.receipts().present_digest(&file)?;
            digests.push((file, digest));
        }

        Some(Record {
            task: task.id.clone(),
            name: task.name.clone(),
            service: (*task.service).clone(),
            slot: task.slot,
            run: (*task.run).clone(),
            report,
            monitor_ms: assignment.monitor_ms,
            revoked_targets: assignment.revoked_targets.clone(),
            hook_began_at,
            sets,
            digests,
            unsignalled,
            mask: log.save_mask(),
            reads: reads.save(),
        })
    }
}
