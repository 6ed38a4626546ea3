//! Changes the files of a task as its orders say, and sends the receipt of each change.

use std::collections::BTreeMap;

use wardroom_keys::failpoint::reach;

use super::contents::PublishError;
use super::lifecycle::{FAILPOINT, TaskRunner, sleep_until_due};
use crate::assignments::AssignedFile;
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

impl TaskRunner {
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
        let placed = match self.file_sets.publish(executor.reach(), files, &self.shared) {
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
            self.reads.forget_file(file);
        }
        self.receipts.erased(gone);
    }

    /// Masks the values of files that are gone by fingerprint from now on.
    fn update_mask(&self) {
        let known = self.log.masked_values();
        let held = self.file_sets.existing_files();
        let value = |file: &AssignedFile| {
            if file.is_config {
                return None;
            }
            let value = known.get(&file.version_id).cloned();
            let value = value.or_else(|| self.shared.values.find(&file.version_id))?;
            Some((file.version_id.clone(), value))
        };
        let values: BTreeMap<_, _> = held.iter().filter_map(value).chain(self.file_sets.texts_to_mask()).collect();
        if !values.keys().eq(known.keys()) {
            self.log.set_masked_values(values);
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
            tracing::warn!(task = %self.task.id, %error, "an erasure failed and will be retried");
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
}
