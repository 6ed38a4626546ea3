//! Keeps the last receipt sent for each file of a task, and sends those that are due.
//!
//! A file that was assigned and withdrawn again needs a receipt, too, even if the task never saw the assignment.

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
    pub(super) expired: Vec<AssignedFile>,
    /// The last receipt of each file.
    sent: BTreeMap<FileKey, Receipt>,
    /// Files that were withdrawn after their last receipt, but still exist.
    unproven: BTreeSet<FileKey>,
}

impl Receipts {
    pub(super) fn new(task: TaskId, outbox: Arc<Outbox>, withdrawn: Withdrawn) -> Self {
        Self { task, outbox, withdrawn, expired: Vec::new(), sent: BTreeMap::new(), unproven: BTreeSet::new() }
    }

    /// Notes that files are being written or erased. No inventory is sent until [`Receipts::end_file_change`].
    pub(super) fn begin_file_change(&self) {
        self.outbox.change(|ledger| ledger.begin_file_change(&self.task));
    }

    /// Notes that the files no longer change, so that an inventory may be sent. Not while files are missing because of
    /// their leases: they must first be restored or withdrawn.
    pub(super) fn end_file_change(&self) {
        if self.expired.is_empty() {
            self.outbox.change(|ledger| ledger.end_file_change(&self.task));
        } else {
            self.begin_file_change();
        }
    }

    fn receipt(&self, file: &AssignedFile, state: FileRecordState) -> Receipt {
        Receipt {
            task_id: self.task.to_string(),
            secret_id: file.secret.to_string(),
            version: file.version,
            target: file.target.clone(),
            state: state.into(),
            ..Default::default()
        }
    }

    pub(super) fn present(&mut self, file: &AssignedFile, digest: [u8; 32]) {
        self.send(Receipt { digest: digest.to_vec(), ..self.receipt(file, FileRecordState::Present) });
    }

    /// The digest in the last receipt of the file, if that says it is present.
    pub(super) fn digest(&self, file: &AssignedFile) -> Option<[u8; 32]> {
        self.sent.get(&file.key())?.digest.as_slice().try_into().ok()
    }

    pub(super) fn failed(&mut self, files: &[AssignedFile], error: &str) {
        for file in files {
            self.send(Receipt { message: error.to_owned(), ..self.receipt(file, FileRecordState::Failed) });
        }
    }

    pub(super) fn erased(&mut self, gone: &[AssignedFile]) {
        for file in gone {
            let receipt = self.receipt(file, FileRecordState::Erased);
            // This also applies to an older version at the same target, which the expired version was to replace.
            let is_same = |expired: &AssignedFile| expired.secret == file.secret && expired.target == file.target;
            if self.expired.iter().any(is_same) {
                let receipt = Receipt { message: "lease ran out".to_owned(), ..receipt };
                self.record(&receipt);
                self.outbox.change(|ledger| ledger.queue_lease_expiry(receipt));
            } else {
                self.send(receipt);
            }
        }
    }

    /// Sends receipts for files that were assigned to an ended task and never written. Managers that had ended the task
    /// before they heard of its failure wait until its files are erased.
    pub(super) fn send_never_held_receipts(&mut self, wanted: &AssignedTask) {
        let is_settled = |file: &&AssignedFile| match self.last_sent(file) {
            Some(FileRecordState::Failed) => wanted.desired != Desired::Stopped,
            sent => sent == Some(FileRecordState::Erased),
        };
        let unsent: Vec<AssignedFile> = wanted.files.iter().filter(|file| !is_settled(file)).cloned().collect();
        self.erased(&unsent);
    }

    /// After everything was erased, sends a receipt for every file that was last reported as present. A panic may have
    /// prevented these receipts before.
    pub(super) fn send_erased_receipts(&mut self) {
        let sent = self.sent.values();
        let present = sent.filter(|receipt| receipt.state() == FileRecordState::Present);
        let gone = |receipt: &Receipt| Receipt {
            state: FileRecordState::Erased.into(),
            digest: Vec::new(),
            message: String::new(),
            ..receipt.clone()
        };
        for receipt in present.map(gone).collect::<Vec<_>>() {
            self.send(receipt);
        }
    }

    /// Sends receipts for withdrawn files. Files that do not exist are reported as erased. Files that still exist may
    /// be assigned again, and then need a new receipt.
    pub(super) fn send_withdrawn_receipts(&mut self, held: &[AssignedFile]) {
        let withdrawn = self.withdrawn.lock().clone();
        let answered = withdrawn.len();
        let held: BTreeSet<FileKey> = held.iter().map(AssignedFile::key).collect();
        let (here, gone): (Vec<_>, Vec<_>) = withdrawn.into_iter().partition(|file| held.contains(&file.key()));
        let unsent = |file: &AssignedFile| self.last_sent(file) != Some(FileRecordState::Erased);
        let gone: Vec<AssignedFile> = gone.into_iter().filter(unsent).collect();
        self.erased(&gone);
        self.unproven.extend(here.iter().map(AssignedFile::key));
        // Remove these only now, so that the next call handles them if there was a panic. New orders append behind
        // them.
        self.withdrawn.lock().drain(..answered);
    }

    /// Repeats the receipts of visible files that were withdrawn and assigned again, because the manager has dropped
    /// the earlier ones.
    pub(super) fn repeat_present_receipts(&mut self, shown: &[AssignedFile]) {
        let again = shown.iter().map(AssignedFile::key);
        let again = again.filter(|key| self.unproven.contains(key));
        let sent = again.filter_map(|key| self.sent.get(&key));
        let proofs = sent.filter(|receipt| receipt.state() == FileRecordState::Present);
        for proof in proofs.cloned().collect::<Vec<_>>() {
            self.send(proof);
        }
    }

    fn send(&mut self, receipt: Receipt) {
        self.record(&receipt);
        self.outbox.change(|ledger| ledger.queue_receipt(receipt));
    }

    fn record(&mut self, receipt: &Receipt) {
        let secret = SecretId::new(receipt.secret_id.clone());
        let key = FileKey { secret, version: receipt.version, target: receipt.target.clone() };
        self.unproven.remove(&key);
        if receipt.state() == FileRecordState::Present {
            // Otherwise this would grow with each rotation. At worst, an erasure is reported once more.
            self.sent.retain(|old, sent| old.target != key.target || sent.state() != FileRecordState::Erased);
        }
        self.sent.insert(key, receipt.clone());
    }

    fn last_sent(&self, file: &AssignedFile) -> Option<FileRecordState> {
        self.sent.get(&file.key()).map(Receipt::state)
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
            receipts.present(&file("db", version + 1), [0; 32]);
            receipts.erased(&[file("db", version)]);
        }
        assert_eq!(receipts.sent.keys().map(|key| key.version).collect::<Vec<_>>(), [99, 100]);
    }
}
