//! Streams the state to clients: a snapshot first, then only what changed.
//!
//! A client that reconnects gets only the changes after its last index. Each client has its own cursor. A client that
//! falls far behind gets a new snapshot, so that slow clients use no memory.
//!
//! With many secrets, a client can ask for a summary first. It then either waits for the snapshot, or watches again
//! from the summary's index, and reads the other secrets with `List`.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use tokio::sync::watch;
use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::event::Event;

use crate::auth::caller::Caller;
use crate::cluster_time::ClusterTime;
use crate::control::teams::hidden::adapt_for_caller;
use crate::replica::Replica;
use crate::status_table::{StatusEntry, StatusTable};
use crate::wire;

/// Number of audit records in a snapshot. Clients read older ones with `List`.
const AUDIT_IN_SNAPSHOT: u64 = 1_000;
/// With at least this many secrets, a watching client can get those that need attention first, and the message with the
/// full state is built on a blocking thread.
const MANY_SECRETS: usize = if cfg!(test) { 50 } else { 5_000 };
/// How long after sending a watching client the short summary of the secrets we wait before sending the full state. A
/// client that needs only the summary can disconnect meanwhile.
const SNAPSHOT_DELAY: Duration = Duration::from_millis(300);

/// Produces the messages of one client's `Watch` stream.
pub(crate) struct Watcher {
    replica: Replica,
    caller: Caller,
    applied_index: watch::Receiver<Option<u64>>,
    kinds: WatchedKinds,
    /// The Raft index up to which the client has received changes, or `None` if it has not received its first snapshot
    /// yet.
    cursor: Option<u64>,
    /// Set if the client has asked for a summary of the secrets and has not received it yet. Building the summary needs
    /// this clock.
    clock_for_pending_summary: Option<ClusterTime>,
    /// Whether the client has received the short summary of the secrets, but not yet the full state.
    has_only_summary: bool,
    managers: Option<watch::Receiver<StatusTable>>,
    /// The last revision of the managers' status table that the client has received.
    sent_revision: u64,
    pending: VecDeque<v1::WatchMessage>,
}

impl Watcher {
    pub(crate) fn new(
        replica: Replica,
        time: ClusterTime,
        caller: Caller,
        request: &v1::WatchRequest,
        managers: Option<watch::Receiver<StatusTable>>,
    ) -> Self {
        // If the client wants to resume from an index that this manager has not reached, send it a new snapshot
        // instead. That index may come from another cluster, or from a log that was lost.
        let wants_to_resume = request.resume_index != 0;
        let can_resume = wants_to_resume && request.resume_index <= replica.index();
        Self {
            applied_index: replica.subscribe_index(),
            replica,
            caller,
            kinds: WatchedKinds { requested: request.kinds.iter().copied().collect() },
            cursor: can_resume.then_some(request.resume_index),
            clock_for_pending_summary: (request.summary_first && !can_resume).then_some(time),
            has_only_summary: false,
            managers,
            sent_revision: 0,
            pending: VecDeque::new(),
        }
    }

    /// Waits for the next message. Returns `None` if the caller has been removed or this manager has stopped.
    pub(crate) async fn next(&mut self) -> Option<v1::WatchMessage> {
        loop {
            if let Some(message) = self.pending.pop_front() {
                return self.replica.read(|state| adapt_for_caller(state, &self.caller, message));
            }
            if self.has_only_summary {
                self.has_only_summary = false;
                // Give a client that needs only the summary time to disconnect, before we build the full snapshot.
                tokio::time::sleep(SNAPSHOT_DELAY).await;
            }
            // Mark the index as seen before reading the state, so that any later change ends the wait below.
            self.applied_index.mark_unchanged();
            self.queue_changes().await;
            self.queue_manager_statuses();
            if !self.pending.is_empty() {
                continue;
            }
            tokio::select! {
                biased;
                result = self.applied_index.changed() => if result.is_err() { return None },
                is_running = wait_for_manager_status(self.managers.as_mut()) => if !is_running { return None },
            }
        }
    }

    /// Queues what the watching client needs next: a short summary of the secrets, the full state, or the changes that
    /// it has not received yet. All objects in one message are from the same Raft index.
    async fn queue_changes(&mut self) {
        if let Some(summary) = self.take_summary() {
            // The cursor stays unset, so that the full snapshot comes next.
            self.has_only_summary = true;
            self.pending.push_back(summary);
            return;
        }

        let kinds = &self.kinds;
        // `events` is `None` if the client has no cursor or is too far behind, and so needs a snapshot.
        let converted = self.replica.read_since(self.cursor, |state, events| match events {
            Some(events) => Ok(kinds.changes_message(state, &events)),
            None if kinds.includes_many_secrets(state) => Err(TooLargeToConvert(Box::new(state.clone()))),
            None => Ok(kinds.snapshot_message(state, None)),
        });
        let mut message = match converted {
            Ok(message) => message,
            Err(TooLargeToConvert(state)) => {
                let kinds = kinds.clone();
                let conversion = tokio::task::spawn_blocking(move || kinds.snapshot_message(&state, None));
                let Ok(message) = conversion.await else { return };
                message
            }
        };
        // A client that watches everything may be waiting for the index that `Status` has reported. That can be the
        // index of an entry that changed nothing, such as a refused command, so send such an index too.
        let has_advanced = self.cursor.is_some_and(|cursor| message.index > cursor);
        if message.body.is_none() && has_advanced && self.kinds.requested.is_empty() {
            message.body = Some(v1::watch_message::Body::Changes(v1::Changes::default()));
        }
        self.cursor = Some(message.index);
        // The message has no body if none of the changes concerns the kinds that the client wants.
        if message.body.is_some() {
            self.pending.push_back(message);
        }
    }

    /// Builds the message that lists only the secrets which may need attention, if the client has asked for one and the
    /// cluster has many secrets. Only the first call can return a message.
    fn take_summary(&mut self) -> Option<v1::WatchMessage> {
        let clock = self.clock_for_pending_summary.take()?;
        self.replica.read(|state| {
            self.kinds
                .includes_many_secrets(state)
                .then(|| self.kinds.snapshot_message(state, Some(clock.now_ms(state))))
        })
    }

    /// Queues the managers' statuses that the client has not received yet, if it has asked for them.
    fn queue_manager_statuses(&mut self) {
        let Some(managers) = &mut self.managers else { return };
        let table = managers.borrow_and_update();
        let index = self.cursor.unwrap_or(0);
        for (node_id, entry) in table.since(self.sent_revision) {
            let body = match entry {
                StatusEntry::Status(status) => v1::watch_message::Body::Manager(v1::ManagerStatus::clone(status)),
                StatusEntry::Unreachable(reason) => v1::watch_message::Body::ManagerLost(v1::ManagerLost {
                    node_id: node_id.to_owned(),
                    reason: reason.clone(),
                }),
            };
            self.pending.push_back(v1::WatchMessage { index, body: Some(body) });
        }
        self.sent_revision = table.revision;
    }
}

/// A copy of the cluster state that is too large to turn into a snapshot message while we hold the state's lock. We
/// convert the copy on a blocking thread instead, so that neither Raft nor other clients have to wait.
struct TooLargeToConvert(Box<State>);

/// The kinds of objects that a client wants.
#[derive(Clone)]
struct WatchedKinds {
    /// Values of [`v1::Kind`]. An empty set stands for all kinds.
    requested: BTreeSet<i32>,
}

impl WatchedKinds {
    /// Builds a watch message from those state `events` that concern the kinds of objects that the client wants. If
    /// there are none, the message has no body.
    fn changes_message(&self, state: &State, events: &[Event]) -> v1::WatchMessage {
        let mut changes = wire::changes_to_proto(state, events);
        changes.retain(|change| self.includes_change(change));
        let body = (!changes.is_empty()).then_some(v1::watch_message::Body::Changes(v1::Changes { changes }));
        v1::WatchMessage { index: state.index(), body }
    }

    /// Converts all objects of the requested kinds. If `summary_at_ms` is set, the secrets are replaced by their
    /// summary at that cluster time.
    fn snapshot_message(&self, state: &State, summary_at_ms: Option<i64>) -> v1::WatchMessage {
        let last_omitted_audit_sequence = state.audit_length().saturating_sub(AUDIT_IN_SNAPSHOT);
        let kinds = [
            v1::Kind::Cluster,
            v1::Kind::Node,
            v1::Kind::Operator,
            v1::Kind::Secret,
            v1::Kind::Service,
            v1::Kind::Task,
            v1::Kind::Rotation,
            v1::Kind::FileRecord,
            v1::Kind::Monitoring,
            v1::Kind::Teams,
            v1::Kind::Audit,
        ];
        let mut snapshot = v1::Snapshot::default();
        for kind in kinds.into_iter().filter(|kind| self.includes(*kind as i32)) {
            match summary_at_ms {
                Some(now_ms) if kind == v1::Kind::Secret => {
                    let (secrets, left_out) = wire::secret_summary(state, now_ms);
                    snapshot.objects.extend(secrets);
                    snapshot.left_out = Some(left_out);
                }
                _ => snapshot.objects.extend(wire::objects_of_kind(state, kind, last_omitted_audit_sequence)),
            }
        }
        v1::WatchMessage { index: state.index(), body: Some(v1::watch_message::Body::Snapshot(snapshot)) }
    }

    fn includes_many_secrets(&self, state: &State) -> bool {
        self.includes(v1::Kind::Secret.into()) && state.secrets().len() >= MANY_SECRETS
    }

    fn includes_change(&self, change: &v1::Change) -> bool {
        match &change.action {
            Some(v1::change::Action::Put(object)) => object.key().is_some_and(|key| self.includes(key.kind)),
            Some(v1::change::Action::Removed(key)) => self.includes(key.kind),
            None => false,
        }
    }

    fn includes(&self, kind: i32) -> bool {
        self.requested.is_empty() || self.requested.contains(&kind)
    }
}

/// Waits for a new status of any manager. Returns `false` if this manager has stopped. Never returns if the client did
/// not ask for statuses.
async fn wait_for_manager_status(managers: Option<&mut watch::Receiver<StatusTable>>) -> bool {
    match managers {
        Some(managers) => managers.changed().await.is_ok(),
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use wardroom_ca::ManualClock;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;
    use crate::status_table::ManagerStatuses;

    #[tokio::test(start_paused = true)]
    async fn a_watch_of_everything_gets_the_index_of_an_entry_that_changes_nothing() {
        let state = TestCluster::with_workers(1).state;
        let index = state.index();
        let replica = Replica::new();
        replica.replace(index, state);
        let time = ClusterTime::new(Arc::new(ManualClock::new(0)), ManagerStatuses::new());
        let caller = Caller::new(crate::auth::caller::Identity::Local("root".into()), "local");
        let mut watcher = Watcher::new(replica.clone(), time, caller, &v1::WatchRequest::default(), None);
        assert_eq!(watcher.next().await.unwrap().index, index);

        replica.apply_internal_entry(index + 1);
        let limit = Duration::from_secs(1);
        let message = tokio::time::timeout(limit, watcher.next()).await.unwrap().unwrap();
        let no_changes = v1::watch_message::Body::Changes(v1::Changes::default());
        assert_eq!(message, v1::WatchMessage { index: index + 1, body: Some(no_changes) });
        assert!(tokio::time::timeout(limit, watcher.next()).await.is_err(), "the index is sent only once");
    }

    #[tokio::test(start_paused = true)]
    async fn a_summary_comes_before_many_secrets() {
        let mut cluster = TestCluster::with_workers(1);
        for number in 0..MANY_SECRETS {
            cluster.apply_unchecked(TestCluster::creation(&format!("s{number}")));
        }
        let replica = Replica::new();
        let clock = Arc::new(ManualClock::new(0));
        replica.replace(cluster.state.index(), cluster.state.clone());
        let time = ClusterTime::new(clock, ManagerStatuses::new());
        let request =
            v1::WatchRequest { summary_first: true, kinds: vec![v1::Kind::Secret.into()], ..Default::default() };
        let mut watcher = Watcher::new(
            replica,
            time,
            Caller::new(crate::auth::caller::Identity::Local("root".into()), "local"),
            &request,
            None,
        );
        for is_summary in [true, false] {
            let Some(v1::watch_message::Body::Snapshot(snapshot)) = watcher.next().await.unwrap().body else {
                panic!("a new client gets no changes");
            };
            assert_eq!(snapshot.left_out.is_some(), is_summary);
            assert_eq!(snapshot.objects.len() < MANY_SECRETS, is_summary);
        }
    }
}
