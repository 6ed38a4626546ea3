//! Keeps a task's files in line with its assignment, and reports each change to the managers in a *receipt*. The worker
//! passes each new assignment to the task as an *order*.
//!
//! The other parts of a task wait through [`FileKeeper::wait_for_order`] and
//! [`FileKeeper::await_while_erasing_revoked`], so that files are erased on time whatever the task is waiting for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_api::v1::TaskState;
use wardroom_keys::failpoint::reach;

use super::contents::{FileDigest, PublishError};
use super::context::TaskContext;
use super::file_sets::{Erasure, FileSets};
use super::receipts::Receipts;
use super::record::SavedSets;
use super::{FAILPOINT, Order, TaskEnd, Withdrawn, sleep_until_due};
use crate::assignments::{AssignedFile, AssignedTask, Desired};
use crate::executor::Executor;
use crate::files::{FilesError, SetName};

/// Whether a change of the files is tried for the first time. Failures are reported only then, because retries fail in
/// the same way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Attempt {
    First,
    Retry,
}

pub(super) enum PublishOutcome {
    /// The files are visible. The workload must be notified of the `changed` ones.
    Done {
        changed: Vec<AssignedFile>,
    },
    /// A secret value is missing, and a newer assignment is waiting that may no longer need it. The caller should
    /// continue with that assignment.
    Superseded,
    Failed(PublishError),
}

pub(super) struct FileKeeper {
    orders: watch::Receiver<Order>,
    context: Arc<TaskContext>,
    sets: FileSets,
    receipts: Receipts,
}

impl FileKeeper {
    pub(super) fn new(context: Arc<TaskContext>, orders: watch::Receiver<Order>, withdrawn: Withdrawn) -> Self {
        let TaskContext { task, shared, reads, .. } = &*context;
        let sets = FileSets::new(task, Arc::clone(reads), shared);
        let receipts = Receipts::new(task.id.clone(), Arc::clone(&shared.outbox), withdrawn);
        Self { orders, context, sets, receipts }
    }

    /// Takes over the files from an earlier run of the worker, and sends the saved receipts of those that still exist.
    pub(super) fn adopt(&mut self, saved: SavedSets, existing_sets: Vec<SetName>, digests: &[FileDigest]) {
        self.sets.restore(saved, existing_sets);
        let existing_keys: BTreeSet<_> = self.sets.existing_files().iter().map(AssignedFile::key).collect();
        for (file, digest) in digests {
            if existing_keys.contains(&file.key()) {
                self.receipts.send_present(file, *digest);
            }
        }
        self.report_withheld_templates(&self.context.task.files.clone());
    }

    pub(super) fn sets(&self) -> &FileSets {
        &self.sets
    }

    pub(super) fn receipts(&self) -> &Receipts {
        &self.receipts
    }

    /// Whether assigned files are missing because their leases have expired.
    pub(super) fn has_expired_files(&self) -> bool {
        !self.receipts.expired_files.is_empty()
    }

    pub(super) fn accept_selinux_labels(&mut self) {
        self.sets.accept_selinux_labels();
    }

    /// Returns the task's latest assignment, or `None` if the task must end. This marks the assignment as seen, and
    /// notes which files it lists as expired or withdrawn. A task that must end no longer waits for expired files.
    pub(super) fn current_assignment(&mut self) -> Option<AssignedTask> {
        let is_worker_gone = self.orders.has_changed().is_err();
        let order = self.orders.borrow_and_update().clone();
        let assignment = match order {
            Some(assignment) if assignment.desired != Desired::Stopped && !is_worker_gone => assignment,
            _ => {
                self.receipts.expired_files = Vec::new();
                return None;
            }
        };

        self.receipts.expired_files.clone_from(&assignment.expired);
        if assignment.run != self.context.task.run {
            tracing::error!(
                task = %self.context.task.id,
                "a manager sent a different run spec for a running task; the task keeps its current spec"
            );
        }
        self.sets.set_withdrawn(&assignment.withdrawn);
        Some(assignment)
    }

    /// Waits until the worker sends this task a new assignment. Meanwhile, it erases old files as their grace period
    /// ends.
    pub(super) async fn wait_for_order(&mut self) {
        loop {
            reach(FAILPOINT);
            let next_erasure = self.sets.next_erasure_time();
            tokio::select! {
                biased;
                // An error means that the worker is gone, which the next call of `current_assignment` handles.
                _ = self.orders.changed() => return,
                () = sleep_until_due(next_erasure) => {
                    self.receipts.begin_file_change();
                    self.erase_due();
                    self.receipts.end_file_change();
                }
            }
        }
    }

    /// Returns a separate receiver for the task's assignments. Waiting on it does not mark an assignment as seen here.
    pub(super) fn watch_orders(&self) -> watch::Receiver<Order> {
        self.orders.clone()
    }

    /// Awaits a future that must not be cancelled, without letting it delay revocations.
    ///
    /// If a new assignment arrives meanwhile, the files that it removes are erased at once. Its other changes are left
    /// to the caller, whose next [`Self::wait_for_order`] returns immediately.
    pub(super) async fn await_while_erasing_revoked<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = std::pin::pin!(future);
        let mut has_new_order = false;
        loop {
            let is_worker_gone = self.orders.has_changed().is_err();
            if is_worker_gone {
                return future.await;
            }
            tokio::select! {
                biased;
                output = &mut future => {
                    if has_new_order {
                        self.orders.mark_changed();
                    }
                    return output;
                }
                () = self.wait_for_order() => has_new_order = true,
            }
            self.erase_files_removed_by_order();
        }
    }

    /// Erases the files that the latest assignment no longer lists, but does not write any new ones.
    fn erase_files_removed_by_order(&mut self) {
        let order = self.orders.borrow().clone();
        let Some(assignment) = order else { return };
        self.receipts.expired_files = assignment.expired;
        self.receipts.begin_file_change();
        self.sets.set_withdrawn(&assignment.withdrawn);
        self.erase_unassigned(&assignment.files, Attempt::First);
        self.erase_due();
        self.receipts.end_file_change();
    }

    /// Writes `files`, makes them visible to the task, and reports the result to the managers. Files that are no longer
    /// assigned are erased even if the writing fails.
    pub(super) fn publish(
        &mut self,
        executor: &dyn Executor,
        files: &[AssignedFile],
        attempt: Attempt,
    ) -> PublishOutcome {
        // The workload must be told about these files and, further below, about new values inside its templates.
        let mut changed = self.sets.changed_files(files);
        let previous_insertions = self.sets.insertions();
        self.receipts.begin_file_change();
        reach(FAILPOINT);
        self.sets.id_offsets = executor.id_offsets();
        self.sets.note_expired_leases(&self.receipts.expired_files);

        let outcome = match self.sets.publish(executor.file_access(), files, &self.context.shared) {
            Ok(digests) => {
                reach(FAILPOINT);
                self.update_log_mask();
                for (file, digest) in digests {
                    self.receipts.send_present(&file, digest);
                }
                let insertions = self.sets.insertions().into_iter();
                changed.extend(insertions.filter(|insertion| !insertion.has_same_version_in(&previous_insertions)));
                PublishOutcome::Done { changed }
            }
            // A newer assignment is waiting, and may no longer need the value that the worker has dropped.
            Err(PublishError::MissingValue) if self.orders.has_changed().unwrap_or(false) => PublishOutcome::Superseded,
            Err(error) => {
                self.report_failure(&changed, &error.to_string(), attempt);
                self.erase_unassigned(files, attempt);
                if self.sets.is_published(files) {
                    // The new assignment only removed files, so erasing them has brought the task up to date after all.
                    PublishOutcome::Done { changed: Vec::new() }
                } else {
                    PublishOutcome::Failed(error)
                }
            }
        };

        self.erase_due();
        // A template that lacks a secret gets two receipts: "erased" for its old file, and "failed" with the reason.
        // Only the last receipt of a file is kept, so send the failure after the erasures.
        self.report_withheld_templates(files);
        self.receipts.end_file_change();
        outcome
    }

    /// Call this after applying an assignment. Reports the files that it has removed as erased if they are gone, and
    /// those that it has assigned again as present. Then notes that the task's files have stopped changing.
    pub(super) fn send_remaining_receipts(&mut self) {
        self.send_withdrawn_receipts();
        self.receipts.end_file_change();
    }

    /// Sends a failed receipt for each of the `files`, but only on the first attempt, because retries fail alike.
    pub(super) fn report_failure(&mut self, files: &[AssignedFile], error: &str, attempt: Attempt) {
        if attempt == Attempt::First {
            self.receipts.send_failed(files, error);
        }
    }

    /// Reports each template among `files` as failed that was not written because the task has lost a secret it needs.
    fn report_withheld_templates(&mut self, files: &[AssignedFile]) {
        for withheld in self.sets.withheld() {
            if files.contains(&withheld.file) {
                self.receipts.send_failed(std::slice::from_ref(&withheld.file), &withheld.to_string());
            }
        }
    }

    /// Reports files that were removed from the assignment as erased, once they are gone. If such a file was assigned
    /// again before it was erased, reports it as present again.
    fn send_withdrawn_receipts(&mut self) {
        self.receipts.send_for_withdrawn_files(&self.sets.existing_files());
        if let Some(assignment) = &*self.orders.borrow()
            && self.sets.is_published(&assignment.files)
        {
            self.receipts.repeat_present_receipts(&assignment.files);
        }
    }

    /// Erases the files that are no longer assigned, and sends their receipts. This writes no new set of files, so a
    /// revocation succeeds even if the tmpfs is full.
    fn erase_unassigned(&mut self, assigned: &[AssignedFile], attempt: Attempt) {
        let Erasure { erased_files, error } = self.sets.erase_unassigned(assigned);
        self.report_erased(&erased_files);
        if let Some(error) = error {
            let unerased_files = self.sets.unerased_files();
            self.report_failure(&unerased_files, &error.to_string(), attempt);
        }
    }

    /// Erases the files whose erasure is due, and sends their receipts.
    fn erase_due(&mut self) {
        let Erasure { erased_files, error } = self.sets.erase_due();
        self.report_erased(&erased_files);
        if let Some(error) = error {
            tracing::warn!(task = %self.context.task.id, %error, "an erasure failed and will be retried");
        }
    }

    /// Reports files as erased to the managers, and stops watching them for reads. The task's log keeps copies of
    /// values in order to mask them, so the log must drop those copies first.
    fn report_erased(&mut self, erased_files: &[AssignedFile]) {
        reach(FAILPOINT);
        self.update_log_mask();
        for key in erased_files.iter().filter_map(|file| self.context.reads.watched_key(file)) {
            self.context.shared.outbox.change(|ledger| ledger.await_verdict(key));
        }
        self.receipts.send_erased(erased_files);
        for file in erased_files {
            self.context.reads.forget_file(file);
        }
    }

    /// Tells the task's log which secret values to mask: those of the files that exist now. For older values the log
    /// keeps only hashes.
    fn update_log_mask(&self) {
        let masked_values = self.context.log.masked_values();
        let mut values = BTreeMap::new();
        for file in self.sets.existing_files().into_iter().filter(|file| !file.is_config) {
            // Look in the log's own values first. For a replaced file, the worker has already dropped its copy of the
            // value.
            let value = match masked_values.get(&file.version_id) {
                Some(value) => Some(Arc::clone(value)),
                None => self.context.shared.values.find(&file.version_id),
            };
            if let Some(value) = value {
                values.insert(file.version_id, value);
            }
        }
        values.extend(self.sets.texts_to_mask());

        if !values.keys().eq(masked_values.keys()) {
            self.context.log.set_masked_values(values);
        }
    }

    /// Erases all files of the task. Reports to the managers first that the task has ended, and then for each file
    /// whether it was erased.
    pub(super) fn erase_all_and_report_end(&mut self, end: &TaskEnd) {
        // Files whose leases have expired will not be written again, so they must no longer hold back the inventory.
        self.receipts.expired_files = Vec::new();
        self.receipts.begin_file_change();
        let erasure = self.sets.erase_all();
        reach(FAILPOINT);

        let TaskContext { task, shared, .. } = &*self.context;
        let mut report = end.to_report(&task.id);
        let files_remain = erasure.is_err() && !self.sets.existing_files().is_empty();
        if files_remain {
            // The managers assume that the files of an ended task are erased, unless they are told otherwise.
            shared.outbox.change(|ledger| ledger.repeat_present_receipts(&task.id));
            if end.state == TaskState::Rejected {
                // Report a failure instead. The managers assume that a rejected task never had any files, and would not
                // wait for these to be erased.
                report.set_state(TaskState::Failed);
            }
        }
        self.context.send_report(report);

        match erasure {
            Ok(erased_files) => self.report_erased(&erased_files),
            Err(error) => self.receipts.send_failed(&self.sets.existing_files(), &error.to_string()),
        }
        self.send_remaining_receipts();
    }

    /// Erases all files when the worker is gone, and nobody is left to send receipts.
    pub(super) fn erase_all_without_receipts(&mut self) -> Result<(), FilesError> {
        self.sets.erase_all().map(drop)
    }

    /// After the task has ended, keeps sending the receipts that the managers wait for, and retries a failed erasure.
    /// Returns when the task is no longer assigned and has no files, or when the worker is gone.
    pub(super) async fn send_receipts_until_unassigned(&mut self) {
        loop {
            let has_files = !self.sets.existing_files().is_empty();
            let order = self.orders.borrow_and_update().clone();
            let is_assigned = order.is_some();
            if !has_files {
                self.receipts.send_all_erased();
                if let Some(assignment) = &order {
                    self.receipts.send_for_unwritten_files(assignment);
                }
            }
            self.send_withdrawn_receipts();
            if !has_files && !is_assigned {
                return;
            }

            let retry_delay = self.context.shared.timings.erase_retry;
            let retry_at = has_files.then(|| Instant::now() + retry_delay);
            tokio::select! {
                biased;
                change = self.orders.changed() => {
                    let is_worker_gone = change.is_err();
                    if is_worker_gone {
                        return;
                    }
                }
                () = sleep_until_due(retry_at) => {
                    if let Ok(erased_files) = self.sets.erase_all() {
                        self.report_erased(&erased_files);
                    }
                }
            }
        }
    }
}
