//! Sends the receipts of a task's files, and remembers the last receipt of each.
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
    /// Files that were withdrawn after their last receipt, but still exist. The managers have dropped those receipts,
    /// so each needs a new one if it is assigned again.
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

    /// Notes that files are being written or erased. No inventory is sent until [`Receipts::end_file_change`].
    pub(super) fn begin_file_change(&self) {
        self.outbox.change(|ledger| ledger.begin_file_change(&self.task));
    }

    /// Allows an inventory again. While files are missing because their leases have expired, the inventory keeps
    /// waiting until they are restored or withdrawn.
    pub(super) fn end_file_change(&self) {
        if self.expired_files.is_empty() {
            self.outbox.change(|ledger| ledger.end_file_change(&self.task));
        } else {
            self.begin_file_change();
        }
    }

    pub(super) fn send_present(&mut self, file: &AssignedFile, digest: [u8; 32]) {
        self.send(Receipt { digest: digest.to_vec(), ..self.new_receipt(file, FileRecordState::Present) });
    }

    /// The digest in the last receipt of `file`, if that receipt reported the file as present.
    pub(super) fn present_digest(&self, file: &AssignedFile) -> Option<[u8; 32]> {
        let receipt = self.last_sent.get(&file.key())?;
        receipt.digest.as_slice().try_into().ok()
    }

    pub(super) fn send_failed(&mut self, files: &[AssignedFile], error: &str) {
        for file in files {
            self.send(Receipt { message: error.to_owned(), ..self.new_receipt(file, FileRecordState::Failed) });
        }
    }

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

    /// Whether a lease has expired for the secret and target of `file`. Versions are not compared, because an older
    /// version is erased together with the expired version that was meant to replace it.
    fn has_lease_expired(&self, file: &AssignedFile) -> bool {
        self.expired_files.iter().any(|expired| expired.secret == file.secret && expired.target == file.target)
    }

    /// Reports the assigned files of an ended task as erased, even if they were never written. Managers that stopped
    /// the task before they learned of its failure are waiting for these receipts.
    pub(super) fn send_for_unwritten_files(&mut self, assignment: &AssignedTask) {
        let mut unreported_files = Vec::new();
        for file in &assignment.files {
            let needs_receipt = match self.last_state(file) {
                Some(FileRecordState::Erased) => false,
                // A failed receipt explains the failure, so it stays until the managers stop the task.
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

    /// Reports each withdrawn file as erased, unless it is among the `existing_files`. Those get their receipt when
    /// they are erased or assigned again.
    pub(super) fn send_for_withdrawn_files(&mut self, existing_files: &[AssignedFile]) {
        let withdrawn = self.withdrawn.lock().clone();
        let handled_count = withdrawn.len();
        let existing_keys: BTreeSet<FileKey> = existing_files.iter().map(AssignedFile::key).collect();
        let (present_files, mut absent_files): (Vec<_>, Vec<_>) =
            withdrawn.into_iter().partition(|file| existing_keys.contains(&file.key()));

        absent_files.retain(|file| self.last_state(file) != Some(FileRecordState::Erased));
        self.send_erased(&absent_files);
        self.withdrawn_but_present.extend(present_files.iter().map(AssignedFile::key));

        // The files leave the list last, so that the next call handles them again after a panic. New orders may have
        // appended more files in the meantime.
        self.withdrawn.lock().drain(..handled_count);
    }

    /// Repeats the receipts of visible files that were withdrawn and then assigned again, because the managers have
    /// dropped the earlier receipts.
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

    /// Stores `receipt` as the last one of its file.
    fn remember(&mut self, receipt: &Receipt) {
        let secret = SecretId::new(receipt.secret_id.clone());
        let key = FileKey { secret, version: receipt.version, target: receipt.target.clone() };
        self.withdrawn_but_present.remove(&key);
        if receipt.state() == FileRecordState::Present {
            // Forget the erased versions at this target, or the map would grow with each rotation. At worst, an erasure
            // is reported twice.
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
