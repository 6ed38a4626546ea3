//! Frees space on a manager whose disk is almost full: a snapshot replaces the entries of its log. Until then, removed
//! data still takes space there.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::context::Context;
use crate::status_table::StatusTable;

/// How long the snapshot and the removal of the entries may take.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Shortest pause between two snapshots.
const PAUSE: Duration = Duration::from_secs(5);

/// Returns only when the manager stops.
pub(crate) async fn run(context: Context) {
    context.consensus.log.restore_reserves();
    let mut managers = context.managers.subscribe();
    let mut applied = context.replica.indices();
    let needs_space = |table: &StatusTable| {
        let mut own = table.statuses().filter(|(node, _)| *node == context.config.node_id);
        own.any(|(_, status)| status.is_disk_full || status.log.is_some_and(|log| log.unsaved_snapshot_bytes > 0))
    };
    while managers.wait_for(needs_space).await.is_ok() {
        applied.mark_unchanged();
        // Lets the log turn its reserve into a segment first, because the snapshot would take a part of that space.
        context.consensus.log.room(0).await;
        let compacted = timeout(COMPACTION_TIMEOUT, context.consensus.compact()).await;
        match &compacted {
            Ok(Ok(())) => tracing::info!("replaced the log with a snapshot, because the disk is almost full"),
            Ok(Err(reason)) => tracing::warn!(%reason, "cannot free space on the almost full disk"),
            Err(_elapsed) => tracing::warn!("could not free space on the almost full disk in time"),
        }
        // Checks whether there is space now.
        context.consensus.log.room(0).await;
        sleep(PAUSE).await;
        // Without another change, the next snapshot would be the same. One that found no room is tried again.
        if matches!(compacted, Ok(Ok(()))) && applied.changed().await.is_err() {
            return;
        }
    }
}
