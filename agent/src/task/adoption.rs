//! Leaves a running task to the next run of the worker, and takes one over from the run before.
//!
//! A task has a record only while nothing is left to do for it: its files are the assigned ones, and its program was
//! told of them. So an adopted task needs no values, and goes on like one whose worker was only cut off. A task with a
//! lease has no record, because nobody would erase its files in time.

use std::collections::BTreeSet;
use std::sync::Arc;

use wardroom_api::v1::TaskReport;

use super::TaskEnd;
use super::lifecycle::TaskRunner;
use super::record::{Adoptable, Record};
use crate::assignments::AssignedFile;
use crate::executor::Executor;

/// What the supervision of an adopted task goes on with.
pub(super) struct Resumed {
    pub(super) report: TaskReport,
    pub(super) unsignalled: BTreeSet<String>,
}

impl TaskRunner {
    /// Takes over the files, and queues their receipts. This must happen before the worker's first inventory, because
    /// the managers count what that leaves out as erased.
    pub(super) fn adopt_files(&mut self, Adoptable { record, sets }: Adoptable) -> Resumed {
        let Record { report, sets: saved, proofs, unsignalled, mask, reads, .. } = record;
        self.has_record = true;
        self.log.restore_mask(mask);
        self.reads.restore(reads);
        self.reads.set_first_process(report.pid);
        self.file_sets.restore(saved, sets);
        let held: BTreeSet<_> = self.file_sets.existing_files().iter().map(AssignedFile::key).collect();
        for (file, digest) in proofs.iter().filter(|(file, _)| held.contains(&file.key())) {
            self.receipts.present(file, *digest);
        }
        self.report_withheld(&self.task.files.clone());
        Resumed { report, unsignalled }
    }

    /// Takes over the workload, and supervises it. The results are those of a task that was started here.
    pub(super) async fn adopt_workload(&mut self, resumed: Resumed) -> Result<Option<TaskEnd>, TaskEnd> {
        let failed = |end: TaskEnd| TaskEnd::failed("adoption failed", end.error);
        let (executor, job) = self.job().map_err(failed)?;
        self.started = Some((Arc::clone(&executor), job.clone()));
        // Not `complete`, which would erase a revoked file before the copy of a unit is gone.
        let adopted = executor.adopt(&job, &self.file_sets.absolute_paths()).await;
        let running = adopted.map_err(|error| failed(TaskEnd::rejected(error)))?;
        Ok(self.supervise(&*executor, &job, running, Some(resumed)).await)
    }

    /// Writes the record of a task that has nothing left to do, if it can be adopted.
    pub(super) fn save_record(&mut self, executor: &dyn Executor, report: &TaskReport, unsignalled: &BTreeSet<String>) {
        // A worker that ends has dropped its values, and with them what it knew of their leases.
        if !self.shared.files.keeps_records() || !executor.can_adopt() || self.shared.restart.is_cancelled() {
            return;
        }
        let Some(record) = self.record(report, unsignalled) else {
            return self.remove_record();
        };
        // Set before the attempt, so that what a failed one leaves is removed.
        self.has_record = true;
        if let Err(error) = self.shared.files.write_record(&self.task.id, &record.encode()) {
            tracing::warn!(task = %self.task.id, %error, "this task would not survive a restart of its worker");
            self.remove_record();
        }
    }

    pub(super) fn remove_record(&mut self) {
        if std::mem::take(&mut self.has_record)
            && let Err(error) = self.shared.files.remove_record(&self.task.id)
        {
            tracing::debug!(task = %self.task.id, %error, "a record stays until the task's files are erased");
        }
    }

    fn record(&self, report: &TaskReport, unsignalled: &BTreeSet<String>) -> Option<Record> {
        let held = self.file_sets.existing_files();
        if !self.receipts.expired.is_empty() || held.iter().any(|file| self.shared.values.has_lease(&file.version_id)) {
            return None;
        }
        let proof = |file| self.receipts.digest(&file).map(|digest| (file, digest));
        Some(Record {
            task: self.task.id.clone(),
            name: self.task.name.clone(),
            service: (*self.task.service).clone(),
            slot: self.task.slot,
            run: (*self.task.run).clone(),
            report: report.clone(),
            sets: self.file_sets.save()?,
            proofs: held.into_iter().map(proof).collect::<Option<_>>()?,
            unsignalled: unsignalled.clone(),
            mask: self.log.save_mask(),
            reads: self.reads.save(),
        })
    }
}
