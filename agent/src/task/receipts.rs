//! Sends a task's *receipts*, which tell the managers that a file is present, was erased or could not be written.
//! Remembers the last receipt of each file.
//!
//! A file that was assigned and then withdrawn needs a receipt too, even if the task never saw the assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wardroom_api::v1::{FileRecordState, Receipt};

use super::Withdrawn;
use crate::assignments::{AssignedFile, AssignedTask, Desired, FileKey};
use crate::ids::{SecretId, TaskId};
use crate::report::Outbox;

pub(super) struct Receipts {
    task: TaskId,
    outbox: Arc<Outbox>,
    withdrawn: Withdrawn,
    /// Assigned files that are missing because their leases have expired.
    pub(super) expired_files: Vec<AssignedFile>,
    last_sent: BTreeMap<FileKey, Receipt>,
    /// Files that were removed from the assignment, but have not been erased yet. The managers no longer list them as
    /// delivered, so if one is assigned again, it must be reported as present again.
    withdrawn_but_present: BTreeSet<FileKey>,
}

impl Receipts {
    pub(super) fn new(task: TaskId, outbox: Arc<Outbox>, withdrawn: Withdrawn) -> Self {
        Self {
            task,
            outbox,
            withdrawn,
            expired_files: Vec::new(),
            last_sent: BTreeMap::new(),
            withdrawn_but_present: BTreeSet::new(),
        }
    }

    /// Notes that files are being written or erased. This holds back the worker's inventory (its full list of files)
    /// until [`Receipts::end_file_change`].
    pub(super) fn begin_file_change(&self) {
        self.outbox.change(|ledger| ledger.begin_file_change(&self.task));
    }

    /// Notes that the files have stopped changing, so that the worker may send its inventory (its full list of files).
    ///
    /// If files are missing because their leases have expired, the inventory stays on hold until they are written again
    /// or unassigned.
    pub(super) fn end_file_change(&self) {
        if self.expired_files.is_empty() {
            self.outbox.change(|ledger| ledger.end_file_change(&self.task));
        } else {
            // Keep the inventory on hold.
            self.begin_file_change();
        }
    }

    pub(super) fn send_present(&mut self, file: &AssignedFile, digest: [u8; 32]) {
        self.send(Receipt { digest: digest.to_vec(), ..self.new_receipt(file, FileRecordState::Present) });
    }

    /// The digest in the last receipt of `file`, if that receipt reported the file as present.
    pub(super) fn present_digest(&self, file: &AssignedFile) -> Option<[u8; 32]> {
        let receipt = self.last_sent.get(&file.key())?;
        // Any other receipt has an empty digest, for which the conversion fails.
        receipt.digest.as_slice().try_into().ok()
    }

    pub(super) fn send_failed(&mut self, files: &[AssignedFile], error: &str) {
        for file in files {
            self.send(Receipt { message: error.to_owned(), ..self.new_receipt(file, FileRecordState::Failed) });
        }
    }

    /// Reports `files` as erased. If an expired lease is the cause, the receipt says so and is sent before all others.
    pub(super) fn send_erased(&mut self, files: &[AssignedFile]) {
        for file in files {
            let mut receipt = self.new_receipt(file, FileRecordState::Erased);
            if self.has_lease_expired(file) {
                receipt.message = "lease ran out".into();
                self.remember(&receipt);
                self.outbox.change(|ledger| ledger.queue_lease_expiry(receipt));
            } else {
                self.send(receipt);
            }
        }
    }

    /// Whether `file` is being erased because a lease has expired.
    ///
    /// This compares the secret and the path, but not the version. If a new version expires before it was written, the
    /// older version at that path is erased as well.
    fn has_lease_expired(&self, file: &AssignedFile) -> bool {
        self.expired_files.iter().any(|expired| expired.secret == file.secret && expired.target == file.target)
    }

    /// After the task has ended, reports all of its assigned files as erased, even those that were never written. The
    /// managers cannot know that a file was never written, and wait for its erasure.
    pub(super) fn send_for_unwritten_files(&mut self, assignment: &AssignedTask) {
        let mut unreported_files = Vec::new();
        for file in &assignment.files {
            let needs_receipt = match self.last_state(file) {
                Some(FileRecordState::Erased) => false,
                // Keep the "failed" receipt until the managers stop the task, because its message tells users what went
                // wrong.
                Some(FileRecordState::Failed) => assignment.desired == Desired::Stopped,
                _ => true,
            };
            if needs_receipt {
                unreported_files.push(file.clone());
            }
        }
        self.send_erased(&unreported_files);
    }

    /// Reports every file as erased that was last reported as present. Call this only after all files were erased. It
    /// makes up for receipts that a panic has prevented.
    pub(super) fn send_all_erased(&mut self) {
        let present_receipts: Vec<Receipt> =
            self.last_sent.values().filter(|receipt| receipt.state() == FileRecordState::Present).cloned().collect();
        for receipt in present_receipts {
            let state = FileRecordState::Erased.into();
            self.send(Receipt { state, digest: Vec::new(), message: String::new(), ..receipt });
        }
    }

    /// Reports the files that were removed from the assignment as erased. A file in `existing_files` is skipped: it is
    /// reported later, when it is erased or assigned again.
    pub(super) fn send_for_withdrawn_files(&mut self, existing_files: &[AssignedFile]) {
        let withdrawn = self.withdrawn.lock().clone();
        let handled_count = withdrawn.len();
        let existing_keys: BTreeSet<FileKey> = existing_files.iter().map(AssignedFile::key).collect();
        let (present_files, mut absent_files): (Vec<_>, Vec<_>) =
            withdrawn.into_iter().partition(|file| existing_keys.contains(&file.key()));

        absent_files.retain(|file| self.last_state(file) != Some(FileRecordState::Erased));
        self.send_erased(&absent_files);
        self.withdrawn_but_present.extend(present_files.iter().map(AssignedFile::key));

        // Remove the files from the list only now, so that they are handled again if the code above panics. Remove only
        // the ones we saw, because the worker may have appended more meanwhile.
        self.withdrawn.lock().drain(..handled_count);
    }

    /// Reports files as present again if they were unassigned and then reassigned without being erased in between. The
    /// managers discarded the first report when they unassigned the file.
    pub(super) fn repeat_present_receipts(&mut self, visible_files: &[AssignedFile]) {
        for key in visible_files.iter().map(AssignedFile::key) {
            if self.withdrawn_but_present.contains(&key)
                && let Some(receipt) = self.last_sent.get(&key)
                && receipt.state() == FileRecordState::Present
            {
                self.send(receipt.clone());
            }
        }
    }

    fn new_receipt(&self, file: &AssignedFile, state: FileRecordState) -> Receipt {
        Receipt {
            task_id: self.task.to_string(),
            secret_id: file.secret.to_string(),
            version: file.version,
            target: file.target.clone(),
            state: state.into(),
            ..Default::default()
        }
    }

    fn send(&mut self, receipt: Receipt) {
        self.remember(&receipt);
        self.outbox.change(|ledger| ledger.queue_receipt(receipt));
    }

    /// Stores `receipt` as the latest report sent about its file. If the file was waiting to be reported as present a
    /// second time, this receipt takes the place of that report.
    fn remember(&mut self, receipt: &Receipt) {
        let secret = SecretId::new(receipt.secret_id.clone());
        let key = FileKey { secret, version: receipt.version, target: receipt.target.clone() };
        self.withdrawn_but_present.remove(&key);
        if receipt.state() == FileRecordState::Present {
            // Forget the erased older versions of this file, or `last_sent` would grow with each rotation. At worst, an
            // erasure is then reported twice.
            self.last_sent
                .retain(|old_key, old| old_key.target != key.target || old.state() != FileRecordState::Erased);
        }
        self.last_sent.insert(key, receipt.clone());
    }

    fn last_state(&self, file: &AssignedFile) -> Option<FileRecordState> {
        self.last_sent.get(&file.key()).map(Receipt::state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::fixture::file;

    #[test]
    fn the_receipts_of_a_task_do_not_grow_with_its_rotations() {
        let mut receipts = Receipts::new(TaskId::new("t1"), Arc::default(), Withdrawn::default());
        for version in 1..100 {
            receipts.send_present(&file("db", version + 1), [0; 32]);
            receipts.send_erased(&[file("db", version)]);
        }
        assert_eq!(receipts.last_sent.keys().map(|key| key.version).collect::<Vec<_>>(), [99, 100]);
    }
}
