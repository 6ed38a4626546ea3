//! Keeps this manager's keyring, log, snapshots and node key in line with the replicated state.
//!
//! The leader records the progress of every manager. So the cluster knows which key a manager that is down needs, and
//! which changes it has not made yet.
//!
//! ```text
//! state ─> decide ─> rewrap: the keyring under the unlock key in force, one file, one step
//!              └───> rotate: keyring begun ─> log rolled ─> snapshot ─> purge ─> node key ─> finished
//! progress ─> status ─> record (leader) ─> state
//! ```
//!
//! No progress is stored. After a crash at any point, the next comparison of the keyring, the disk and the state finds
//! the remaining steps. The points at which tests stop a manager are named beside the steps.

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
use crate::replica::{Applied, next_change, skip};
use crate::status_table::StatusTable;

pub(crate) use decide::{KeyProgress, due_ms};

/// Pause after a failed step, for example because the disk is full.
const PAUSE: Duration = Duration::from_secs(5);
/// Timers stop while the machine is suspended, so the clock is checked at least this often.
const LONGEST_WAIT: Duration = Duration::from_secs(3600);

/// Changes this manager's keys as the state requires.
pub(crate) async fn run(context: Context, progress: watch::Sender<KeyProgress>) {
    KeyUpdater { applied: context.replica.subscribe(), context, progress }.keep().await;
}

struct KeyUpdater {
    context: Context,
    progress: watch::Sender<KeyProgress>,
    applied: Receiver<Arc<Applied>>,
}

impl KeyUpdater {
    async fn keep(mut self) {
        // A crash may have interrupted a change between the keyring and the node key.
        let mut is_at_rest = false;
        loop {
            skip(&mut self.applied);
            caught_up(&self.context).await;
            let step = next_step(&self.context);
            let done = match step {
                KeyStep::Wait { until_ms } if is_at_rest => {
                    self.update_progress("", String::new());
                    self.wait(until_ms).await;
                    continue;
                }
                KeyStep::Wait { .. } => {
                    is_at_rest = true;
                    rotate::rest_node_key(&self.context)
                }
                KeyStep::Rewrap(wanted) => rotate::rewrap(&self.context, &wanted),
                KeyStep::Begin { order } => rotate::begin(&self.context, order),
                KeyStep::Continue => {
                    // A new unlock key must not wait for a DEK rotation. The rotation continues afterwards.
                    tokio::select! {
                        biased;
                        () = wants_rewrap(&self.context, &mut self.applied) => continue,
                        done = rotate::continue_rotation(&self.context, &self.progress) => done,
                    }
                }
            };
            match done {
                Ok(()) => self.progress.send_modify(|current| current.done += 1),
                Err(error) => self.failed(error.to_string(), &mut is_at_rest).await,
            }
        }
    }

    async fn failed(&self, reason: String, is_at_rest: &mut bool) {
        tracing::error!(%reason, "could not update this manager's keys; retrying");
        *is_at_rest = false;
        let step = self.progress.borrow().step;
        self.update_progress(step, reason);
        tokio::time::sleep(PAUSE).await;
    }

    fn update_progress(&self, step: &'static str, error: String) {
        update_progress(&self.progress, |current| {
            current.step = step;
            current.error = error;
        });
    }

    /// Waits until the next step may have changed.
    async fn wait(&mut self, until_ms: Option<i64>) {
        tokio::select! {
            biased;
            () = next_key_change(&mut self.applied) => {}
            () = until(&self.context, until_ms) => {}
        }
    }
}

/// Publishes the progress if it has changed.
fn update_progress(progress: &watch::Sender<KeyProgress>, change: impl FnOnce(&mut KeyProgress)) {
    progress.send_if_modified(|current| {
        let before = current.clone();
        change(current);
        *current != before
    });
}

/// Finds the next step from the current state.
fn next_step(context: &Context) -> KeyStep {
    let keys = context.keyring.status();
    let records = context.consensus.log.records();
    let now_ms = context.clock.now_ms();
    context.replica.read(|state| decide(state, &keys, records, now_ms))
}

/// Waits until a leader is known and everything that is known to be committed is applied. While a starting manager
/// applies its log again, the state contains old settings that must not be followed.
async fn caught_up(context: &Context) {
    let mut leadership = context.leadership.clone();
    if leadership.wait_for(|known| known.leader.is_some()).await.is_err() {
        return std::future::pending().await; // the manager is stopping
    }
    let committed = context.consensus.view().pointers.committed;
    context.replica.wait_index(committed).await;
}

async fn wants_rewrap(context: &Context, applied: &mut Receiver<Arc<Applied>>) {
    loop {
        next_key_change(applied).await;
        if matches!(next_step(context), KeyStep::Rewrap(_)) {
            return;
        }
    }
}

/// Waits for a change that may concern keys. Never returns once the replica is gone.
async fn next_key_change(applied: &mut Receiver<Arc<Applied>>) {
    if !next_change(applied, |applied| applied.touches(|key| *key == ObjectKey::Cluster)).await {
        std::future::pending::<()>().await;
    }
}

/// Waits until `due_ms`, but at most [`LONGEST_WAIT`]. Never returns without a time.
async fn until(context: &Context, due_ms: Option<i64>) {
    let Some(due_ms) = due_ms else {
        return std::future::pending().await;
    };
    let left = u64::try_from(due_ms.saturating_sub(context.clock.now_ms())).unwrap_or(0);
    tokio::time::sleep(Duration::from_millis(left).min(LONGEST_WAIT)).await;
}

/// Pause after a record that was not accepted, for example because the leader is changing.
const RECORD_PAUSE: Duration = Duration::from_millis(500);

/// Runs while this manager leads.
pub(crate) async fn record(context: Context) {
    let mut table = context.managers.subscribe();
    let mut applied = context.replica.subscribe();
    loop {
        skip(&mut applied);
        let statuses = table.borrow_and_update().clone();
        let changed = context.replica.read(|state| unrecorded(state, &statuses));
        let mut is_done = true;
        for (node, keys) in changed {
            let command = Command::RecordKeys { node, keys };
            if let Err(reason) = context.proposer.propose_as_system(command).await {
                tracing::debug!(%reason, "could not record a manager's keys yet");
                is_done = false;
            }
        }
        if !wait(&mut table, &mut applied, is_done).await {
            return;
        }
    }
}

/// Waits for news. Returns `false` when the manager stops.
async fn wait(
    table: &mut watch::Receiver<StatusTable>,
    applied: &mut Receiver<std::sync::Arc<Applied>>,
    is_done: bool,
) -> bool {
    tokio::select! {
        biased;
        current = table.changed() => current.is_ok(),
        () = next_key_change(applied) => true,
        () = tokio::time::sleep(RECORD_PAUSE), if !is_done => true,
    }
}

/// The keys in the managers' statuses that differ from the state. Statuses of nodes that are not managers are ignored.
fn unrecorded(state: &State, table: &StatusTable) -> Vec<(NodeId, ManagerKeys)> {
    let reported = table.statuses();
    let reported = reported.filter_map(|(node, status)| Some((NodeId::new(node), keys_of(status.keys.as_ref()?)?)));
    reported
        .filter(|(node, keys)| {
            let is_manager = state.managers().any(|manager| manager.id == *node);
            let known = state.keys().managers.get(node);
            is_manager && known.is_none_or(|known| !has_same_keys(known, keys))
        })
        .collect()
}

fn has_same_keys(known: &ManagerKeys, reported: &ManagerKeys) -> bool {
    let timeless = |keys: &ManagerKeys| ManagerKeys { at_ms: 0, ..keys.clone() };
    timeless(known) == timeless(reported)
}

/// Converts the keys of a status. `None` if the manager runs an incompatible version.
fn keys_of(status: &v1::KeyStatus) -> Option<ManagerKeys> {
    let dek_check = u32::from_str_radix(&status.dek_check, 16).ok()?.to_be_bytes();
    Some(ManagerKeys {
        kek_epoch: status.kek_epoch,
        locks: status.autolock,
        dek_epoch: status.dek_epoch,
        dek_check,
        dek_created_at_ms: status.dek_created_at_ms,
        order: status.dek_order,
        at_ms: 0,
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
        let changed = unrecorded(&cluster.state, &table_with("m2", 1));
        assert_eq!(changed.len(), 1);
        assert_eq!((changed[0].1.kek_epoch, changed[0].1.dek_check), (1, [1, 2, 3, 4]));
        let (node, keys) = changed[0].clone();
        cluster.apply(Command::RecordKeys { node, keys });
        assert_eq!(unrecorded(&cluster.state, &table_with("m2", 1)), []);
        assert_eq!(unrecorded(&cluster.state, &table_with("m2", 2)).len(), 1);
    }

    #[test]
    fn only_managers_that_answer_have_keys_to_record() {
        let cluster = TestCluster::with_managers(2);
        for node in ["w1", "nobody"] {
            assert_eq!(unrecorded(&cluster.state, &table_with(node, 1)), [], "{node}");
        }
        let mut table = table_with("m2", 1);
        table.entries.insert("m2".to_owned(), (2, StatusEntry::Lost("gone".to_owned())));
        assert_eq!(unrecorded(&cluster.state, &table), []);
    }
}
