//! Changes the files of a task as its orders say, and sends the receipt of each change.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_api::v1::TaskState;
use wardroom_keys::failpoint::reach;

use super::contents::PublishError;
use super::context::TaskContext;
use super::file_sets::FileSets;
use super::receipts::Receipts;
use super::{FAILPOINT, Order, TaskEnd, Withdrawn, sleep_until_due};
use crate::assignments::{AssignedFile, AssignedTask, Desired};
use crate::executor::Executor;

/// Whether publishing this set has failed before.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Attempt {
    First,
    Again,
}

pub(super) enum PublishOutcome {
    /// The files that were replaced, about which the workload must be notified.
    Done {
        changed: Vec<AssignedFile>,
    },
    Overtaken,
    Failed(PublishError),
}

pub(super) struct FileKeeper {
    pub(super) orders: watch::Receiver<Order>,
    context: Arc<TaskContext>,
    pub(super) file_sets: FileSets,
    pub(super) receipts: Receipts,
}

impl FileKeeper {
    pub(super) fn new(context: Arc<TaskContext>, orders: watch::Receiver<Order>, withdrawn: Withdrawn) -> Self {
        let TaskContext { task, shared, reads, .. } = &*context;
        let file_sets = FileSets::new(task, Arc::clone(reads), shared);
        let receipts = Receipts::new(task.id.clone(), Arc::clone(&shared.outbox), withdrawn);
        Self { orders, context, file_sets, receipts }
    }

    /// Publishes `files` and sends their receipts, or reports the failure. In both cases, unwanted files are erased.
    pub(super) fn publish(
        &mut self,
        executor: &dyn Executor,
        files: &[AssignedFile],
        attempt: Attempt,
    ) -> PublishOutcome {
        let mut changed = self.file_sets.changed(files);
        let inserted_before = self.file_sets.insertions();
        self.receipts.begin_file_change();
        reach(FAILPOINT);
        self.file_sets.id_offsets = executor.id_offsets();
        self.file_sets.note_expired(&self.receipts.expired);
        let placed = match self.file_sets.publish(executor.reach(), files, &self.context.shared) {
            Ok(proofs) => {
                reach(FAILPOINT);
                self.update_mask();
                for (file, digest) in proofs {
                    self.receipts.present(&file, digest);
                }
                // After a restore, another value can have the same version number.
                let is_same = |a: &AssignedFile, b: &AssignedFile| a.target == b.target && a.version_id == b.version_id;
                let is_new = |now: &AssignedFile| !inserted_before.iter().any(|before| is_same(before, now));
                changed.extend(self.file_sets.insertions().into_iter().filter(is_new));
                PublishOutcome::Done { changed }
            }
            Err(PublishError::Missing) if self.orders.has_changed().unwrap_or(false) => PublishOutcome::Overtaken,
            Err(error) => {
                self.failed(&changed, &error.to_string(), attempt);
                self.erase_unwanted(files, attempt);
                if self.file_sets.is_published(files) {
                    // The new set only lacked some files, and those are erased now.
                    PublishOutcome::Done { changed: Vec::new() }
                } else {
                    PublishOutcome::Failed(error)
                }
            }
        };
        self.erase_due();
        // After the receipts of their erasure, so that the managers keep the reason.
        self.report_withheld(files);
        self.receipts.end_file_change();
        placed
    }

    /// Reports the templates among `files` that are left out.
    pub(super) fn report_withheld(&mut self, files: &[AssignedFile]) {
        for withheld in self.file_sets.withheld().iter().filter(|withheld| files.contains(&withheld.file)) {
            self.receipts.failed(std::slice::from_ref(&withheld.file), &withheld.to_string());
        }
    }

    /// Erases unwanted files from the visible set, so that a revocation succeeds even if no new set can be written.
    pub(super) fn erase_unwanted(&mut self, files: &[AssignedFile], attempt: Attempt) {
        let (gone, failure) = self.file_sets.erase_unwanted(files);
        self.erased(&gone);
        if let Some(error) = failure {
            let unerased_files = self.file_sets.unerased_files();
            self.failed(&unerased_files, &error.to_string(), attempt);
        }
    }

    /// Sends receipts for erased files. From now on, the task's output masks their values by fingerprint only.
    pub(super) fn erased(&mut self, gone: &[AssignedFile]) {
        reach(FAILPOINT);
        self.update_mask();
        for file in gone {
            self.context.reads.forget_file(file);
        }
        self.receipts.erased(gone);
    }

    /// Masks the values of files that are gone by fingerprint from now on.
    fn update_mask(&self) {
        let known = self.context.log.masked_values();
        let held = self.file_sets.existing_files();
        let value = |file: &AssignedFile| {
            if file.is_config {
                return None;
            }
            let value = known.get(&file.version_id).cloned();
            let value = value.or_else(|| self.context.shared.values.find(&file.version_id))?;
            Some((file.version_id.clone(), value))
        };
        let values: BTreeMap<_, _> = held.iter().filter_map(value).chain(self.file_sets.texts_to_mask()).collect();
        if !values.keys().eq(known.keys()) {
            self.context.log.set_masked_values(values);
        }
    }

    /// Waits for a future that must not be cancelled. Meanwhile no files are published, but files that an order removes
    /// are erased. The caller has to carry out the rest of the order: [`Self::wait_for_order`] returns it again.
    pub(super) async fn run_to_completion<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = std::pin::pin!(future);
        let mut has_order = false;
        loop {
            if self.orders.has_changed().is_err() {
                return future.await;
            }
            tokio::select! {
                biased;
                done = &mut future => {
                    if has_order {
                        self.orders.mark_changed();
                    }
                    return done;
                }
                () = self.wait_for_order() => has_order = true,
            }
            let order = self.orders.borrow().clone();
            if let Some(wanted) = order {
                self.receipts.expired = wanted.expired;
                self.receipts.begin_file_change();
                self.file_sets.withdraw(&wanted.withdrawn);
                self.erase_unwanted(&wanted.files, Attempt::First);
                self.erase_due();
                self.receipts.end_file_change();
            }
        }
    }

    /// Reports a failure for each file, but only at the first attempt, because retries fail in the same way.
    pub(super) fn failed(&mut self, files: &[AssignedFile], error: &str, attempt: Attempt) {
        if attempt == Attempt::First {
            self.receipts.failed(files, error);
        }
    }

    /// Erases files that are no longer needed, and sends their receipts.
    pub(super) fn erase_due(&mut self) {
        let (gone, failure) = self.file_sets.erase_due();
        self.erased(&gone);
        if let Some(error) = failure {
            tracing::warn!(task = %self.context.task.id, %error, "an erasure failed and will be retried");
        }
    }

    /// Waits for the manager's next order. Meanwhile, erases old sets when their grace period ends.
    pub(super) async fn wait_for_order(&mut self) {
        loop {
            reach(FAILPOINT);
            let due = self.file_sets.next_due();
            tokio::select! {
                biased;
                // An error means that the worker was dropped. The next call of `wanted` handles that.
                _ = self.orders.changed() => return,
                () = sleep_until_due(due) => {
                    self.receipts.begin_file_change();
                    self.erase_due();
                    self.receipts.end_file_change();
                }
            }
        }
    }

    /// Erases the files, then reports the task's end, then sends the receipts.
    pub(super) fn finish(&mut self, end: &TaskEnd) {
        self.receipts.expired = Vec::new();
        self.receipts.begin_file_change();
        let erased = self.file_sets.erase_all();
        reach(FAILPOINT);
        let mut report = end.report(&self.context.task.id);
        if erased.is_err() && !self.file_sets.existing_files().is_empty() {
            self.context.shared.outbox.change(|ledger| ledger.repeat_present_receipts(&self.context.task.id));
            if end.state == TaskState::Rejected {
                // The manager takes a rejected task for one that never had files.
                report.set_state(TaskState::Failed);
            }
        }
        self.context.shared.outbox.change(|ledger| ledger.queue_task_report(report));
        match erased {
            Ok(gone) => self.erased(&gone),
            Err(error) => {
                let held = self.file_sets.existing_files();
                self.failed(&held, &error.to_string(), Attempt::First);
            }
        }
        self.send_withdrawn_receipts();
        self.receipts.end_file_change();
    }

    /// Sends receipts for withdrawn files, and repeats the receipts of those that are assigned again.
    pub(super) fn send_withdrawn_receipts(&mut self) {
        self.receipts.send_withdrawn_receipts(&self.file_sets.existing_files());
        if let Some(wanted) = &*self.orders.borrow()
            && self.file_sets.is_published(&wanted.files)
        {
            self.receipts.repeat_present_receipts(&wanted.files);
        }
    }

    /// Sends receipts for an ended task, until the task is no longer assigned and all its files are erased.
    pub(super) async fn send_receipts_until_forgotten(&mut self) {
        loop {
            let held = !self.file_sets.existing_files().is_empty();
            let order = self.orders.borrow_and_update().clone();
            match order {
                None if !held => {
                    self.receipts.send_erased_receipts();
                    self.send_withdrawn_receipts();
                    return;
                }
                Some(wanted) if !held => {
                    self.receipts.send_erased_receipts();
                    self.receipts.send_never_held_receipts(&wanted);
                }
                _ => {}
            }
            self.send_withdrawn_receipts();
            tokio::select! {
                biased;
                changed = self.orders.changed() => if changed.is_err() {
                    return;
                },
                () = sleep_until_due(held.then(|| Instant::now() + self.context.shared.timings.erase_retry)) => {
                    if let Ok(gone) = self.file_sets.erase_all() {
                        self.erased(&gone);
                    }
                }
            }
        }
    }

    /// Returns the current assignment, or `None` if the task must end.
    pub(super) fn current_assignment(&mut self) -> Option<AssignedTask> {
        let is_orphan = self.orders.has_changed().is_err();
        let order = self.orders.borrow_and_update().clone();
        let wanted = order.filter(|wanted| wanted.desired != Desired::Stopped && !is_orphan);
        self.receipts.expired = wanted.iter().flat_map(|wanted| wanted.expired.clone()).collect();
        if let Some(wanted) = &wanted {
            if wanted.run != self.context.task.run {
                tracing::error!(
                    task = %self.context.task.id,
                    "a manager sent a different run spec for a running task; the task keeps its current spec"
                );
            }
            self.file_sets.withdraw(&wanted.withdrawn);
        }
        wanted
    }
}
