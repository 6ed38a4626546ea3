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
use crate::control::teams::hidden::for_caller;
use crate::replica::Replica;
use crate::status_table::{StatusEntry, StatusTable};
use crate::wire;

/// Number of audit records in a snapshot. Clients read older ones with `List`.
const AUDIT_IN_SNAPSHOT: u64 = 1_000;
/// From this number of secrets on, a summary comes noticeably sooner than the snapshot.
const MANY_SECRETS: usize = if cfg!(test) { 50 } else { 5_000 };
/// How long a client has the summary before the snapshot is made. A client that does not need it ends the watch by
/// then.
const SNAPSHOT_DELAY: Duration = Duration::from_millis(300);

pub(crate) struct Watcher {
    replica: Replica,
    caller: Caller,
    moving: watch::Receiver<Option<u64>>,
    kinds: Kinds,
    /// The last index that the client has received. `None` before its snapshot.
    cursor: Option<u64>,
    /// For a client that wants a summary first, until it has it.
    summary: Option<ClusterTime>,
    /// Whether the client has got only the summary so far.
    has_summary: bool,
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
        // An index in the future belongs to another cluster, or to a log that was lost.
        let resumable = request.resume_index != 0 && request.resume_index <= replica.index();
        Self {
            moving: replica.indices(),
            replica,
            caller,
            kinds: Kinds(request.kinds.iter().copied().collect()),
            cursor: resumable.then_some(request.resume_index),
            summary: (request.summary_first && !resumable).then_some(time),
            has_summary: false,
            managers,
            sent_revision: 0,
            pending: VecDeque::new(),
        }
    }

    pub(crate) async fn next(&mut self) -> Option<v1::WatchMessage> {
        loop {
            if let Some(message) = self.pending.pop_front() {
                return self.replica.read(|state| for_caller(state, &self.caller, message));
            }
            if std::mem::take(&mut self.has_summary) {
                tokio::time::sleep(SNAPSHOT_DELAY).await;
            }
            self.moving.mark_unchanged();
            self.queue_changes().await;
            self.hear();
            if !self.pending.is_empty() {
                continue;
            }
            tokio::select! {
                biased;
                moved = self.moving.changed() => if moved.is_err() { return None },
                heard = changed(self.managers.as_mut()) => if !heard { return None },
            }
        }
    }

    /// Queues the changes that were applied after the cursor. All objects in a message are from its index.
    async fn queue_changes(&mut self) {
        let kinds = &self.kinds;
        let is_large = |state: &State| kinds.has(v1::Kind::Secret.into()) && state.secrets().len() >= MANY_SECRETS;
        if let Some(time) = self.summary.take() {
            let summary = |state: &State| (state.index(), kinds.snapshot(state, Some(time.now_ms(state))));
            if let Some((index, summary)) = self.replica.read(|state| is_large(state).then(|| summary(state))) {
                // The cursor stays, so the whole snapshot comes next.
                self.has_summary = true;
                let body = Some(v1::watch_message::Body::Snapshot(summary));
                return self.pending.push_back(v1::WatchMessage { index, body });
            }
        }
        let changes = self.replica.read_since(self.cursor, |state, events| match events {
            Some(events) => Ok((state.index(), kinds.changes(state, &events).map(v1::watch_message::Body::Changes))),
            None if is_large(state) => Err(Box::new(state.clone())),
            None => Ok((state.index(), Some(v1::watch_message::Body::Snapshot(kinds.snapshot(state, None))))),
        });
        let (index, body) = match changes {
            Ok(message) => message,
            // Neither the next entries nor other clients wait while many objects are converted.
            Err(state) => {
                let kinds = kinds.clone();
                let make = move || (state.index(), kinds.snapshot(&state, None));
                let Ok((index, snapshot)) = tokio::task::spawn_blocking(make).await else { return };
                (index, Some(v1::watch_message::Body::Snapshot(snapshot)))
            }
        };
        self.cursor = Some(index);
        if body.is_some() {
            self.pending.push_back(v1::WatchMessage { index, body });
        }
    }

    fn hear(&mut self) {
        let Some(managers) = &mut self.managers else { return };
        let table = managers.borrow_and_update();
        let index = self.cursor.unwrap_or(0);
        for (node_id, entry) in table.since(self.sent_revision) {
            let body = match entry {
                StatusEntry::Status(status) => v1::watch_message::Body::Manager(v1::ManagerStatus::clone(status)),
                StatusEntry::Lost(reason) => v1::watch_message::Body::ManagerLost(v1::ManagerLost {
                    node_id: node_id.to_owned(),
                    reason: reason.clone(),
                }),
            };
            self.pending.push_back(v1::WatchMessage { index, body: Some(body) });
        }
        self.sent_revision = table.revision;
    }
}

/// The kinds of objects that a client wants. Empty means all.
#[derive(Clone)]
struct Kinds(BTreeSet<i32>);

impl Kinds {
    fn changes(&self, state: &State, events: &[Event]) -> Option<v1::Changes> {
        let mut changes = wire::changes(state, events);
        changes.retain(|change| self.wants(change));
        (!changes.is_empty()).then_some(v1::Changes { changes })
    }

    /// All objects of the wanted kinds. With the cluster's time, only a summary of the secrets.
    fn snapshot(&self, state: &State, summary_ms: Option<i64>) -> v1::Snapshot {
        let from_audit = state.audit_length().saturating_sub(AUDIT_IN_SNAPSHOT);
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
        let wanted = kinds.into_iter().filter(|kind| self.has(*kind as i32));
        let mut snapshot = v1::Snapshot::default();
        for kind in wanted {
            match summary_ms.filter(|_| kind == v1::Kind::Secret) {
                Some(now_ms) => {
                    let (secrets, left_out) = wire::secret_summary(state, now_ms);
                    snapshot.objects.extend(secrets);
                    snapshot.left_out = Some(left_out);
                }
                None => snapshot.objects.extend(wire::objects(state, kind, from_audit)),
            }
        }
        snapshot
    }

    fn wants(&self, change: &v1::Change) -> bool {
        let kind = match &change.action {
            Some(v1::change::Action::Put(object)) => object.key().map(|key| key.kind),
            Some(v1::change::Action::Removed(key)) => Some(key.kind),
            None => None,
        };
        kind.is_some_and(|kind| self.has(kind))
    }

    fn has(&self, kind: i32) -> bool {
        self.0.is_empty() || self.0.contains(&kind)
    }
}

/// Waits for a new status of any manager. Never returns if the client did not ask for statuses.
async fn changed(managers: Option<&mut watch::Receiver<StatusTable>>) -> bool {
    match managers {
        Some(managers) => managers.changed().await.is_ok(),
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use std::sync::Arc;

    use wardroom_ca::ManualClock;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;
    use crate::status_table::ManagerStatuses;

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
