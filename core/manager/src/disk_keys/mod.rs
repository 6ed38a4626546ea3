//! Re-encrypts this manager's keyring, log, snapshots and node key when the cluster's key settings change.
//!
//! The leader records in the cluster state which keys each manager uses. So even while a manager is down, the cluster
//! knows which unlock key it needs, and which key changes it has missed.
//!
//! ```text
//! state ─> decide ─> rewrap: the keyring under the unlock key in force, one file, one step
//!              └───> rotate: keyring begun ─> log rolled ─> snapshot ─> purge ─> node key ─> finished
//! progress ─> status ─> record (leader) ─> state
//! ```
//!
//! No progress is stored. After a crash at any point, the next comparison of the keyring, the disk and the state finds
//! the remaining steps. The calls of `reach` between the steps mark the points at which tests stop a manager.

mod decide;
#[cfg(test)]
mod decide_tests;
mod rotate;

use std::sync::Arc;
use std::time::Duration;

use decide::{KeyStep, decide};
use tokio::sync::broadcast::Receiver;
use tokio::sync::watch;
use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::keys::ManagerKeys;

use crate::context::Context;
use crate::replica::{Applied, discard_queued, next_change};
use crate::status_table::StatusTable;

pub(crate) use decide::{KeyProgress, dek_rotation_due_ms};

/// Pause after a failed attempt to change this manager's disk keys, for example because the disk is full.
const PAUSE: Duration = Duration::from_secs(5);
/// The longest sleep while waiting for the disk key's next rotation. Timers stop while the machine is suspended, so the
/// clock has to be checked regularly.
const LONGEST_WAIT: Duration = Duration::from_secs(3600);

/// Changes this manager's keys as the state requires, and reports the progress to `progress`. Never returns.
pub(crate) async fn run(context: Context, progress: watch::Sender<KeyProgress>) {
    KeyUpdater { applied: context.replica.subscribe(), context, progress }.run().await;
}

struct KeyUpdater {
    context: Context,
    progress: watch::Sender<KeyProgress>,
    applied: Receiver<Arc<Applied>>,
}

impl KeyUpdater {
    /// Changes this manager's unlock key and disk key whenever the cluster state or the disk key's age or use requires
    /// it. A failed change is tried again.
    async fn run(mut self) {
        // The node's TLS key has to be saved again after each change of the keyring. A crash or an error may have come
        // between those two writes, so save the node key once after startup, and again after every error.
        let mut is_node_key_saved = false;
        loop {
            discard_queued(&mut self.applied);
            wait_until_state_is_current(&self.context).await;
            let result = match next_step(&self.context) {
                KeyStep::Wait { until_ms } if is_node_key_saved => {
                    self.clear_progress();
                    self.wait_for_work(until_ms).await;
                    continue;
                }
                KeyStep::Wait { .. } => {
                    is_node_key_saved = true;
                    rotate::save_node_key(&self.context)
                }
                KeyStep::Rewrap(target) => rotate::rewrap_keyring(&self.context, &target),
                KeyStep::BeginRotation { dek_order } => rotate::begin_rotation(&self.context, dek_order),
                KeyStep::ContinueRotation => {
                    // Switching to a new unlock key must not wait for a long DEK rotation. So interrupt the rotation if
                    // a switch becomes necessary. A later round of this loop resumes it.
                    tokio::select! {
                        biased;
                        () = wait_until_rewrap_is_needed(&self.context, &mut self.applied) => continue,
                        result = rotate::continue_rotation(&self.context, &self.progress) => result,
                    }
                }
            };

            match result {
                Ok(()) => self.progress.send_modify(|progress| progress.finished_steps += 1),
                Err(error) => {
                    is_node_key_saved = false;
                    self.report_failure(error.to_string());
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Logs why a step has failed, and shows the reason in this manager's status.
    fn report_failure(&self, reason: String) {
        tracing::error!(%reason, "could not update this manager's keys; retrying");
        update_progress(&self.progress, |progress| progress.error = reason);
    }

    /// Shows in this manager's status that no key change is running or has failed.
    fn clear_progress(&self) {
        update_progress(&self.progress, |progress| {
            progress.step = "";
            progress.error.clear();
        });
    }

    /// Waits until the cluster's key settings may have changed, or until the time `until_ms` has come.
    async fn wait_for_work(&mut self, until_ms: Option<i64>) {
        tokio::select! {
            biased;
            () = next_key_change(&mut self.applied) => {}
            () = sleep_until_due(&self.context, until_ms) => {}
        }
    }
}

/// Applies `change` to the progress, and notifies the subscribers if that made a difference.
fn update_progress(sender: &watch::Sender<KeyProgress>, change: impl FnOnce(&mut KeyProgress)) {
    sender.send_if_modified(|progress| {
        let before = progress.clone();
        change(progress);
        *progress != before
    });
}

/// Compares this manager's keys with the cluster state, and returns which key change to make next.
fn next_step(context: &Context) -> KeyStep {
    let keys = context.keyring.status();
    let record_count = context.consensus.log.record_count();
    let now_ms = context.clock.now_ms();
    context.replica.read(|state| decide(state, &keys, record_count, now_ms))
}

/// Waits until a leader is known, and this manager has applied all entries that it knows to be committed.
///
/// While a starting manager replays its log, the cluster state passes through old key settings. The manager must not
/// change its keys to match those.
async fn wait_until_state_is_current(context: &Context) {
    let mut leadership = context.leadership.clone();
    if leadership.wait_for(|current| current.leader.is_some()).await.is_err() {
        return std::future::pending().await; // the manager is stopping
    }
    let committed_index = context.consensus.status().log_indexes.committed;
    context.replica.wait_index(committed_index).await;
}

/// Waits until the state asks for another unlock key or another autolock setting.
async fn wait_until_rewrap_is_needed(context: &Context, applied: &mut Receiver<Arc<Applied>>) {
    loop {
        next_key_change(applied).await;
        if matches!(next_step(context), KeyStep::Rewrap(_)) {
            return;
        }
    }
}

/// Waits for a change of the cluster object, which includes the key settings. Never returns once the replica is gone.
async fn next_key_change(applied: &mut Receiver<Arc<Applied>>) {
    let is_running = next_change(applied, |applied| applied.touches(|key| *key == ObjectKey::Cluster)).await;
    if !is_running {
        std::future::pending::<()>().await;
    }
}

/// Sleeps until `due_ms`, but at most for [`LONGEST_WAIT`]. Never returns if `due_ms` is `None`.
async fn sleep_until_due(context: &Context, due_ms: Option<i64>) {
    let Some(due_ms) = due_ms else {
        return std::future::pending().await;
    };
    let remaining_ms = u64::try_from(due_ms.saturating_sub(context.clock.now_ms())).unwrap_or(0);
    tokio::time::sleep(Duration::from_millis(remaining_ms).min(LONGEST_WAIT)).await;
}

/// How long the leader waits before it tries again to record which keys a manager uses. An attempt can fail, for
/// example, because the leader is changing.
const RECORD_PAUSE: Duration = Duration::from_millis(500);

/// On the leader: records in the state which keys each manager reports in its status. Returns when the manager stops.
pub(crate) async fn record_manager_keys(context: Context) {
    let mut statuses = context.managers.subscribe();
    let mut applied = context.replica.subscribe();
    loop {
        discard_queued(&mut applied);
        let table = statuses.borrow_and_update().clone();
        let changed_keys = context.replica.read(|state| unrecorded_keys(state, &table));
        let mut must_retry = false;
        for (node, keys) in changed_keys {
            let command = Command::RecordKeys { node, keys };
            if let Err(reason) = context.proposer.propose_as_system(command).await {
                tracing::debug!(%reason, "could not record a manager's keys yet");
                must_retry = true;
            }
        }

        tokio::select! {
            biased;
            changed = statuses.changed() => if changed.is_err() { return },
            () = next_key_change(&mut applied) => {}
            () = tokio::time::sleep(RECORD_PAUSE), if must_retry => {}
        }
    }
}

/// Returns each manager that reports other keys in its status than the cluster state has on record, together with the
/// reported keys. Statuses of nodes that are not managers are ignored.
fn unrecorded_keys(state: &State, table: &StatusTable) -> Vec<(NodeId, ManagerKeys)> {
    let mut unrecorded = Vec::new();
    for (node_id, status) in table.statuses() {
        let Some(reported_keys) = status.keys.as_ref().and_then(to_manager_keys) else {
            continue;
        };
        let node_id = NodeId::new(node_id);
        let is_manager = state.managers().any(|manager| manager.id == node_id);
        let recorded_keys = state.keys().managers.get(&node_id);
        let is_recorded = recorded_keys.is_some_and(|keys| equal_except_time(keys, &reported_keys));
        if is_manager && !is_recorded {
            unrecorded.push((node_id, reported_keys));
        }
    }
    unrecorded
}

fn equal_except_time(recorded: &ManagerKeys, reported: &ManagerKeys) -> bool {
    *recorded == ManagerKeys { at_ms: recorded.at_ms, ..reported.clone() }
}

/// Converts the key information that a manager reports in its status to the form in which the cluster state stores it.
/// Returns `None` if it cannot be parsed, which means that the manager runs an incompatible version.
fn to_manager_keys(status: &v1::KeyStatus) -> Option<ManagerKeys> {
    let dek_check = u32::from_str_radix(&status.dek_check, 16).ok()?.to_be_bytes();
    Some(ManagerKeys {
        kek_epoch: status.kek_epoch,
        needs_unlock_key: status.autolock,
        dek_epoch: status.dek_epoch,
        dek_check,
        dek_created_at_ms: status.dek_created_at_ms,
        dek_order: status.dek_order,
        at_ms: 0, // set by the state machine
    })
}

#[cfg(test)]
mod record_tests {
    use std::sync::Arc;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;
    use crate::status_table::StatusEntry;

    fn table_with(node: &str, kek_epoch: u32) -> StatusTable {
        let keys =
            v1::KeyStatus { kek_epoch, dek_epoch: 1, dek_check: "01020304".to_owned(), ..v1::KeyStatus::default() };
        let status = v1::ManagerStatus { keys: Some(keys), ..v1::ManagerStatus::default() };
        let mut table = StatusTable::default();
        table.entries.insert(node.to_owned(), (1, StatusEntry::Status(Arc::new(status))));
        table
    }

    #[test]
    fn known_keys_are_not_recorded_again() {
        let mut cluster = TestCluster::with_managers(2);
        let changed = unrecorded_keys(&cluster.state, &table_with("m2", 1));
        assert_eq!(changed.len(), 1);
        assert_eq!((changed[0].1.kek_epoch, changed[0].1.dek_check), (1, [1, 2, 3, 4]));
        let (node, keys) = changed[0].clone();
        cluster.apply(Command::RecordKeys { node, keys });
        assert_eq!(unrecorded_keys(&cluster.state, &table_with("m2", 1)), []);
        assert_eq!(unrecorded_keys(&cluster.state, &table_with("m2", 2)).len(), 1);
    }

    #[test]
    fn only_managers_that_answer_have_keys_to_record() {
        let cluster = TestCluster::with_managers(2);
        for node in ["w1", "nobody"] {
            assert_eq!(unrecorded_keys(&cluster.state, &table_with(node, 1)), [], "{node}");
        }
        let mut table = table_with("m2", 1);
        table.entries.insert("m2".to_owned(), (2, StatusEntry::Unreachable("gone".to_owned())));
        assert_eq!(unrecorded_keys(&cluster.state, &table), []);
    }
}
