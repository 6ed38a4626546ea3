//! Recognizes files on workers that hold "lost" versions of secrets. A version is lost if it was created after the
//! backup from which the cluster was restored.
//!
//! The restored cluster reuses their version numbers for new values. A worker's first report can therefore seem to be
//! about a version that the worker has never received.

use tokio_util::sync::CancellationToken;
use wardroom_state::State;
use wardroom_state::command::Receipt;
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState};
use wardroom_state::model::ids::NodeId;

use crate::context::Context;
use crate::wire::WorkerReport;

/// Waits until the worker may get its assignments, which replace its lost versions, or until its session ends.
pub(super) async fn wait_while_suspended(context: Context, node: NodeId, session_end_token: CancellationToken) {
    let mut applied = context.replica.subscribe_index();
    while context.replica.read(|state| state.is_worker_suspended(&node)) {
        tokio::select! {
            biased;
            () = session_end_token.cancelled() => return,
            () = context.stop.cancelled() => return,
            Ok(()) = applied.changed() => {}
        }
    }
}

/// Removes everything about lost versions from `inventory`, a worker's report of the files it has.
///
/// A version is lost if it was created after the backup from which the cluster was restored. A file with such a version
/// would count as a failed delivery, although the worker replaces it as soon as it gets its assignments.
pub(super) fn remove_from_inventory(state: &State, node: &NodeId, inventory: &mut WorkerReport) {
    // Lost versions can only appear in a worker's first inventory after a restore. The restore lists the worker in
    // `suspect_machines` until that inventory arrives, so there is nothing to do for other workers.
    if !state.suspect_machines().contains_key(node) {
        return;
    }

    let lost_receipts: Vec<Receipt> =
        inventory.receipts.extract_if(.., |receipt| is_for_lost_version(state, node, receipt)).collect();
    inventory.reads.retain(|read| {
        let file = (&read.task, &read.secret, read.version, &read.target);
        lost_receipts.iter().all(|lost| (&lost.task, &lost.secret, lost.version, &lost.target) != file)
    });
}

/// Whether `receipt`, a worker's report about one file, is for a secret version that was lost when the cluster was
/// restored from a backup. That is so if this cluster has not delivered the file yet, and has another value under that
/// version number.
fn is_for_lost_version(state: &State, node: &NodeId, receipt: &Receipt) -> bool {
    let version = state.version(&receipt.secret, receipt.version);
    let has_other_value = version.is_some_and(|version| receipt.digest != Some(version.receipt_digest));
    if receipt.state != FileRecordState::Present || !has_other_value {
        return false;
    }

    let key = FileRecordKey {
        secret: receipt.secret.clone(),
        version: receipt.version,
        node: node.clone(),
        task: receipt.task.clone(),
        target: receipt.target.clone(),
    };
    match state.file_records().get(&key) {
        Some(record) => record.state == FileRecordState::Pending && !record.erasure_pending,
        // A value that is inserted into a template has no file record until its first receipt creates one.
        None => key.insertion().is_some(),
    }
}
