//! Holds the data that the hosts of a run share with the checks: the cluster, the recorded calls, and access to every
//! running manager. All of it is used by one thread.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures_util::future::select_all;
use tokio::runtime::Handle;
use tokio::sync::{Notify, broadcast, watch};
use wardroom_agent::Instructions;
use wardroom_api::v1::ManagerStatus;
use wardroom_manager::{Applied, Leadership, Manager};

use crate::history::History;
use crate::node_setup::SimulatedCluster;
use crate::ordered_calls::OrderedCall;
use crate::programs::Overlaps;

pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) cluster: SimulatedCluster,
    pub(crate) history: RefCell<History>,
    /// The running managers, by number. Changed by [`World::add_manager`], [`World::remove_manager`] and
    /// [`World::remove_all_managers`].
    pub(crate) running_managers: RefCell<BTreeMap<usize, RunningManager>>,
    /// Why managers have refused to start, by number, until [`crate::faults`] has judged that.
    pub(crate) refused_starts: RefCell<BTreeMap<usize, String>>,
    /// The latest process of each worker, by number.
    pub(crate) workers: RefCell<BTreeMap<usize, RunningWorker>>,
    /// The versions that a manager's answers have shown as erased since the last step: their ids and names.
    pub(crate) reported_erased: RefCell<Vec<(String, String)>>,
    /// Counts the starts and ends of managers.
    changes: watch::Sender<u64>,
    /// For each manager, the signal that its client may send the next call.
    turns: Vec<Notify>,
    /// The number of starts of each host. Each process draws from its own random stream.
    starts: RefCell<BTreeMap<String, u64>>,
    /// Whether the cluster's first change was confirmed.
    pub(crate) is_created: Cell<bool>,
    /// The time at which clients stop sending new calls, in simulated milliseconds.
    pub(crate) work_until_ms: Cell<u64>,
    /// Whether clients leave the managers and the leader as they are.
    pub(crate) managers_stay: Cell<bool>,
    /// The calls that the next clients make in place of random ones.
    pub(crate) ordered_calls: RefCell<VecDeque<OrderedCall>>,
    /// The ordered calls that were confirmed.
    pub(crate) confirmed_calls: RefCell<Vec<OrderedCall>>,
    /// The numbers of the managers that have shut down cleanly since the last step.
    pub(crate) shut_down: RefCell<Vec<usize>>,
    /// The numbers of confirmed changes to members, keys and services, by kind.
    pub(crate) confirmed_changes: RefCell<BTreeMap<&'static str, u32>>,
    /// Errors that the hosts have reported.
    pub(crate) host_findings: RefCell<Vec<String>>,
    pub(crate) overlaps: Overlaps,
}

/// A worker's process, as the checks see it between two steps.
pub(crate) struct RunningWorker {
    /// The manager that it has a session with.
    pub(crate) served_by: watch::Receiver<Option<String>>,
    pub(crate) instructions: watch::Receiver<Instructions>,
    /// Whether the managers have stored the first inventory of this process.
    pub(crate) has_reported: bool,
}

/// A running manager process, as the checks see it between two steps.
pub(crate) struct RunningManager {
    pub(crate) manager: Manager,
    /// Runs tasks on the manager's host.
    pub(crate) host: Handle,
    pub(crate) applied: broadcast::Receiver<Arc<Applied>>,
    leadership: watch::Receiver<Leadership>,
    status: watch::Receiver<ManagerStatus>,
}

impl RunningManager {
    /// Call this on the manager's host.
    pub(crate) fn new(manager: Manager) -> Self {
        let applied = manager.replica().subscribe();
        let leadership = manager.leadership();
        let mut status = manager.status();
        status.mark_changed(); // `changes` begins with the first status
        Self { manager, host: Handle::current(), applied, leadership, status }
    }

    /// The leadership and the status, if one of them has changed since the last call.
    pub(crate) fn changes(&mut self) -> Option<(Leadership, ManagerStatus)> {
        let is_new = self.leadership.has_changed().unwrap_or(false) || self.status.has_changed().unwrap_or(false);
        is_new.then(|| (self.leadership.borrow_and_update().clone(), self.status.borrow_and_update().clone()))
    }

    /// The reason why the manager has stopped, if it has failed.
    pub(crate) fn failure(&self) -> Option<String> {
        self.manager.failure().borrow().clone()
    }

    pub(crate) fn leadership(&self) -> Leadership {
        self.leadership.borrow().clone()
    }

    pub(crate) fn status(&self) -> ManagerStatus {
        self.status.borrow().clone()
    }
}

impl World {
    pub(crate) fn new(seed: u64, cluster: SimulatedCluster) -> Self {
        Self {
            turns: cluster.managers.iter().map(|_| Notify::new()).collect(),
            changes: watch::Sender::new(0),
            seed,
            cluster,
            history: RefCell::default(),
            running_managers: RefCell::default(),
            refused_starts: RefCell::default(),
            workers: RefCell::default(),
            reported_erased: RefCell::default(),
            starts: RefCell::default(),
            is_created: Cell::new(false),
            work_until_ms: Cell::new(u64::MAX),
            managers_stay: Cell::new(false),
            ordered_calls: RefCell::default(),
            confirmed_calls: RefCell::default(),
            shut_down: RefCell::default(),
            confirmed_changes: RefCell::default(),
            overlaps: Overlaps::default(),
            host_findings: RefCell::default(),
        }
    }

    /// Returns the name of a host's next process, such as `m1/3`.
    pub(crate) fn next_process_name(&self, host: &str) -> String {
        let mut starts = self.starts.borrow_mut();
        let start = starts.entry(host.to_owned()).or_default();
        *start += 1;
        format!("{host}/{start}")
    }

    pub(crate) fn add_manager(&self, number: usize, process: RunningManager) {
        self.running_managers.borrow_mut().insert(number, process);
        self.changes.send_modify(|count| *count += 1);
    }

    pub(crate) fn remove_manager(&self, number: usize) {
        self.running_managers.borrow_mut().remove(&number);
        self.changes.send_modify(|count| *count += 1);
    }

    pub(crate) fn remove_all_managers(&self) {
        self.running_managers.borrow_mut().clear();
        self.changes.send_modify(|count| *count += 1);
    }

    /// Lets the client on that manager send its next call.
    pub(crate) fn give_turn(&self, number: usize) {
        self.turns[number].notify_one();
    }

    /// Waits for the next turn of the client on that manager.
    pub(crate) async fn wait_for_turn(&self, number: usize) {
        self.turns[number].notified().await;
    }

    /// Watches for changes from now on. Call this before you read the state, and wait afterwards, so that no change is
    /// missed.
    pub(crate) fn changes(&self) -> ChangeWatch {
        let running_managers = self.running_managers.borrow();
        ChangeWatch {
            changes: self.changes.subscribe(),
            indices: running_managers.values().map(|process| process.manager.replica().subscribe_index()).collect(),
        }
    }

    /// Records that a manager has shut down cleanly.
    pub(crate) fn leave(&self, number: usize) {
        self.remove_manager(number);
        self.shut_down.borrow_mut().push(number);
    }

    /// The current Raft id of a node, or 0 if it is not a manager.
    pub(crate) fn raft_id(&self, node_id: &str) -> u64 {
        let mut machines = self.cluster.managers.iter();
        machines.find(|machine| machine.node_id == node_id).map_or(0, |machine| machine.raft_id.get())
    }

    /// Has the next client make this call, and others after it until one succeeds.
    pub(crate) fn order(&self, call: OrderedCall) {
        self.ordered_calls.borrow_mut().push_back(call);
    }

    pub(crate) fn is_confirmed(&self, call: OrderedCall) -> bool {
        self.confirmed_calls.borrow().contains(&call)
    }

    /// Counts a confirmed change.
    pub(crate) fn count(&self, kind: &'static str) {
        *self.confirmed_changes.borrow_mut().entry(kind).or_default() += 1;
    }

    pub(crate) fn add_finding(&self, text: String) {
        self.host_findings.borrow_mut().push(text);
    }
}

/// Waits until a manager applies another entry, starts or ends.
pub(crate) struct ChangeWatch {
    changes: watch::Receiver<u64>,
    indices: Vec<watch::Receiver<Option<u64>>>,
}

impl ChangeWatch {
    pub(crate) async fn wait(mut self) {
        let index_changes = self.indices.iter_mut().map(|index| Box::pin(index.changed()));
        let some_index = async {
            if index_changes.len() == 0 {
                return std::future::pending().await;
            }
            // The end of a manager counts as a change, too.
            drop(select_all(index_changes).await);
        };
        tokio::select! {
            biased;
            // The sender exists as long as any task waits here.
            _ = self.changes.changed() => {}
            () = some_index => {}
        }
    }
}

/// The time since the start of the run, in simulated milliseconds. Call this only on a simulated host.
pub(crate) fn now_ms() -> u64 {
    let elapsed = turmoil::sim_elapsed().expect("called on a simulated host");
    u64::try_from(elapsed.as_millis()).expect("a simulation lasts seconds")
}
