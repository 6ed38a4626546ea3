//! Frees space on a manager whose disk is almost full, by replacing the entries of its log with a snapshot. Deleted
//! objects keep taking up space in the log until that happens.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::context::Context;
use crate::status_table::StatusTable;

/// How long it may take to write a snapshot and remove the Raft log entries that it covers.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Shortest pause between two snapshots.
const PAUSE: Duration = Duration::from_secs(5);

/// Compacts the log whenever this manager's disk is almost full. Returns only when the manager stops.
pub(crate) async fn run(context: Context) {
    context.consensus.log.restore_reserves();
    let mut statuses = context.managers.subscribe();
    let mut applied_index = context.replica.subscribe_index();
    while statuses.wait_for(|table| needs_space(table, &context.config.node_id)).await.is_ok() {
        applied_index.mark_unchanged();
        // Called for its side effect. On a full disk, the check makes the log turn its reserve (disk space that it has
        // set aside) into a log segment. That has to happen before the snapshot can take part of the space.
        context.consensus.log.check_space(0).await;
        let is_compacted = compact_log(&context).await;
        // Check again, so that the status shows whether there is space now.
        context.consensus.log.check_space(0).await;
        sleep(PAUSE).await;

        // If the compaction failed, try again. If it succeeded, a second one would free nothing more, so wait until the
        // cluster state has changed.
        if is_compacted && applied_index.changed().await.is_err() {
            return;
        }
    }
}

/// Whether a manager's status shows a full disk, or a snapshot for which its disk had no space.
fn needs_space(table: &StatusTable, manager_id: &str) -> bool {
    let Some((_, status)) = table.statuses().find(|(node_id, _)| *node_id == manager_id) else {
        return false;
    };
    status.is_disk_full || status.log.is_some_and(|log| log.unsaved_snapshot_bytes > 0)
}

/// Replaces the log with a snapshot, logs the result, and returns whether it succeeded.
async fn compact_log(context: &Context) -> bool {
    match timeout(COMPACTION_TIMEOUT, context.consensus.compact()).await {
        Ok(Ok(())) => {
            tracing::info!("replaced the log with a snapshot, because the disk is almost full");
            true
        }
        Ok(Err(reason)) => {
            tracing::warn!(%reason, "cannot free space on the almost full disk");
            false
        }
        Err(_elapsed) => {
            tracing::warn!("could not free space on the almost full disk in time");
            false
        }
    }
}
