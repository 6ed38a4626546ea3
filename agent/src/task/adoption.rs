//! Leaves a running task to the next run of the worker, and takes one over from the run before.
//!
//! A task has a record only while nothing is left to do for it: its files are the assigned ones, and its program was
//! told of them. So an adopted task needs no values, and goes on like one whose worker was only cut off. A task with a
//! lease has no record, because nobody would erase its files in time.

use std::collections::BTreeSet;
use std::sync::Arc;

use wardroom_api::v1::TaskReport;

use super::context::TaskContext;
use super::file_keeper::FileKeeper;
use super::record::Record;
use crate::executor::Executor;

/// What the supervision of an adopted task goes on with.
pub(super) struct Resumed {
    pub(super) report: TaskReport,
    pub(super) unsignalled: BTreeSet<String>,
}

pub(super) struct RecordKeeper {
    context: Arc<TaskContext>,
    /// Whether the next run of the worker can adopt the task.
    pub(super) exists: bool,
}

impl RecordKeeper {
    pub(super) fn new(context: Arc<TaskContext>) -> Self {
        Self { context, exists: false }
    }

    /// Writes the record of a task that has nothing left to do, if it can be adopted.
    pub(super) fn save(
        &mut self,
        files: &FileKeeper,
        executor: &dyn Executor,
        report: &TaskReport,
        unsignalled: &BTreeSet<String>,
    ) {
        // A worker that ends has dropped its values, and with them what it knew of their leases.
        if !self.context.shared.files.keeps_records()
            || !executor.can_adopt()
            || self.context.shared.restart.is_cancelled()
        {
            return;
        }
        let Some(record) = self.record(files, report, unsignalled) else {
            return self.remove();
        };
        // Set before the attempt, so that what a failed one leaves is removed.
        self.exists = true;
        if let Err(error) = self.context.shared.files.write_record(&self.context.task.id, &record.encode()) {
            tracing::warn!(task = %self.context.task.id, %error, "this task would not survive a restart of its worker");
            self.remove();
        }
    }

    pub(super) fn remove(&mut self) {
        if std::mem::take(&mut self.exists)
            && let Err(error) = self.context.shared.files.remove_record(&self.context.task.id)
        {
            tracing::debug!(task = %self.context.task.id, %error, "a record stays until the task's files are erased");
        }
    }

    fn record(&self, files: &FileKeeper, report: &TaskReport, unsignalled: &BTreeSet<String>) -> Option<Record> {
        let held = files.file_sets.existing_files();
        if !files.receipts.expired.is_empty()
            || held.iter().any(|file| self.context.shared.values.has_lease(&file.version_id))
        {
            return None;
        }
        let proof = |file| files.receipts.digest(&file).map(|digest| (file, digest));
        Some(Record {
            task: self.context.task.id.clone(),
            name: self.context.task.name.clone(),
            service: (*self.context.task.service).clone(),
            slot: self.context.task.slot,
            run: (*self.context.task.run).clone(),
            report: report.clone(),
            sets: files.file_sets.save()?,
            proofs: held.into_iter().map(proof).collect::<Option<_>>()?,
            unsignalled: unsignalled.clone(),
            mask: self.context.log.save_mask(),
            reads: self.context.reads.save(),
        })
    }
}
