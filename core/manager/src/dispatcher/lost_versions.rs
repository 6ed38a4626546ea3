//! Recognizes files with values that a restore has lost. The restored cluster gives their version numbers to new
//! values, so the first report of a worker can seem to be about a version that the worker has never received.

use wardroom_state::State;
use wardroom_state::command::Receipt;
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState};
use wardroom_state::model::ids::NodeId;

use crate::wire::Reported;

/// Removes such files from an inventory, with their reads. They would count as failed deliveries, although the worker
/// replaces them as soon as it has its assignments.
pub(super) fn leave_out(state: &State, node: &NodeId, inventory: &mut Reported) {
    // The workers of a restored cluster are suspect until their first inventory.
    if !state.suspect_machines().contains_key(node) {
        return;
    }
    let key_of = |it: &Receipt| FileRecordKey {
        secret: it.secret.clone(),
        version: it.version,
        node: node.clone(),
        task: it.task.clone(),
        target: it.target.clone(),
    };
    let is_lost = |receipt: &Receipt| {
        let version = state.version(&receipt.secret, receipt.version);
        let has_other_value = version.is_some_and(|version| receipt.digest != Some(version.receipt_digest));
        let key = key_of(receipt);
        let is_undelivered = match state.file_records().get(&key) {
            Some(file_record) => file_record.state == FileRecordState::Pending && !file_record.erasure_pending,
            // The receipt would create the holding of an inserted value.
            None => key.insertion().is_some(),
        };
        receipt.state == FileRecordState::Present && has_other_value && is_undelivered
    };
    let lost: Vec<FileRecordKey> = inventory.receipts.extract_if(.., |it| is_lost(it)).map(|it| key_of(&it)).collect();
    inventory.reads.retain(|read| {
        let file = (&read.task, &read.secret, read.version, &read.target);
        lost.iter().all(|key| (&key.task, &key.secret, key.version, &key.target) != file)
    });
}
