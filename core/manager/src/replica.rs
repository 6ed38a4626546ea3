//! Holds this manager's copy of the state, and notifies subscribers of its changes.
//!
//! The state machine applies committed entries under one lock, and publishes the changes before it releases the lock.
//! So [`Replica::read_and_subscribe`] returns a state and then exactly the later changes, without a gap or a duplicate.
//! The lock is never held across an await.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;
use wardroom_state::command::Proposal;
use wardroom_state::event::{Event, ObjectKey};
use wardroom_state::refusal::Refusal;
use wardroom_state::{Feature, State};

use crate::opaque::Opaque;

/// How many applied entries a subscriber or a client may fall behind before it has to read the whole state again.
const BACKLOG: usize = 1024;

/// The notification that subscribers get when a log entry has been applied to the cluster state. It lists what changed.
#[derive(Debug)]
pub struct Applied {
    /// Raft index of the entry.
    pub index: u64,
    pub events: Vec<Event>,
    /// Whether the whole state was replaced by a snapshot. In that case there are no events, and subscribers must read
    /// the state again.
    pub replaced: bool,
}

impl Applied {
    /// Returns whether the entry may have changed an object for which `is_relevant` returns true.
    pub(crate) fn touches(&self, is_relevant: impl Fn(&ObjectKey) -> bool) -> bool {
        self.replaced || self.events.iter().map(Event::key).any(is_relevant)
    }
}

/// Waits until a log entry is applied for which `is_relevant` returns true. Returns `false` if the manager has stopped,
/// and `true` otherwise.
///
/// It also returns if such an entry may have been missed, or if a snapshot has replaced the state. All queued
/// notifications are then discarded, because the caller is expected to read the current state next.
pub(crate) async fn next_change(
    receiver: &mut broadcast::Receiver<Arc<Applied>>,
    is_relevant: impl Fn(&Applied) -> bool,
) -> bool {
    loop {
        match receiver.recv().await {
            Ok(applied) if !applied.replaced && !is_relevant(&applied) => {}
            Ok(_) | Err(RecvError::Lagged(_)) => break,
            Err(RecvError::Closed) => return false,
        }
    }
    discard_queued(receiver);
    true
}

/// Discards all queued notifications. Call this just before reading the whole state, which already includes those
/// changes.
pub(crate) fn discard_queued(receiver: &mut broadcast::Receiver<Arc<Applied>>) {
    while let Ok(_) | Err(TryRecvError::Lagged(_)) = receiver.try_recv() {}
}

/// Collects the objects that have changed since a loop last scanned the state. Audit records are left out.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// Whether any object may have changed, because the state was replaced or some notifications were missed.
    pub(crate) everything: bool,
    pub(crate) keys: BTreeSet<ObjectKey>,
}

impl Changes {
    /// Marks every object as changed. This is the initial value for a loop that has not scanned the state yet.
    pub(crate) fn everything() -> Self {
        Self { everything: true, keys: BTreeSet::new() }
    }

    /// Returns whether an object for which `is_relevant` returns true may have changed.
    pub(crate) fn touches(&self, is_relevant: impl Fn(&ObjectKey) -> bool) -> bool {
        self.everything || self.keys.iter().any(is_relevant)
    }

    /// Returns whether the changes may allow a waiting task to be placed, for example because a node has become
    /// available or another task has released a port.
    pub(crate) fn may_free_capacity(&self) -> bool {
        self.touches(|key| matches!(key, ObjectKey::Node(_) | ObjectKey::Task(_) | ObjectKey::Service(_)))
    }

    /// Waits until at least one object has changed, and adds all queued changes to `self`. Returns `false` if the
    /// manager has stopped.
    pub(crate) async fn wait_for_any(&mut self, receiver: &mut broadcast::Receiver<Arc<Applied>>) -> bool {
        while !self.everything && self.keys.is_empty() {
            match receiver.recv().await {
                Ok(applied) => self.add(&applied),
                Err(RecvError::Lagged(_)) => self.everything = true,
                Err(RecvError::Closed) => return false,
            }
        }
        self.take_queued(receiver);
        true
    }

    /// Adds the changes that are queued in the receiver, without waiting for more.
    pub(crate) fn take_queued(&mut self, receiver: &mut broadcast::Receiver<Arc<Applied>>) {
        loop {
            match receiver.try_recv() {
                Ok(applied) => self.add(&applied),
                Err(TryRecvError::Lagged(_)) => self.everything = true,
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }

    fn add(&mut self, applied: &Applied) {
        self.everything |= applied.replaced;
        let keys = applied.events.iter().map(Event::key).filter(|key| !matches!(key, ObjectKey::Audit(_)));
        self.keys.extend(keys.cloned());
    }
}

/// The most recent changes to the cluster state. A client that reconnects can catch up from these, instead of fetching
/// the whole state again.
#[derive(Default)]
struct RecentChanges {
    /// `entries` contains every change after this index.
    has_all_changes_after: u64,
    entries: VecDeque<Arc<Applied>>,
}

impl RecentChanges {
    fn push(&mut self, applied: Arc<Applied>) {
        self.entries.push_back(applied);
        if self.entries.len() > BACKLOG
            && let Some(dropped) = self.entries.pop_front()
        {
            self.has_all_changes_after = dropped.index;
        }
    }

    /// Returns the last event of each object that has changed after `index`, oldest first. Returns `None` if some of
    /// those changes are no longer stored.
    fn after(&self, index: u64) -> Option<Vec<Event>> {
        if index < self.has_all_changes_after {
            return None;
        }
        let first = self.entries.partition_point(|applied| applied.index <= index);
        let newest_first = self.entries.range(first..).rev().flat_map(|applied| applied.events.iter().rev());

        let mut seen_objects = BTreeSet::new();
        let mut events = Vec::new();
        for event in newest_first {
            if seen_objects.insert(event.key()) {
                events.push(event.clone());
            }
        }
        events.reverse();
        Some(events)
    }
}

/// This manager's copy of the replicated state. Cheap to clone. All clones share one state.
#[derive(Clone)]
pub struct Replica(Opaque<Inner>);

struct Inner {
    state: RwLock<State>,
    /// Index of the last applied entry, including Raft's internal entries. `None` before the first.
    index: watch::Sender<Option<u64>>,
    applied: broadcast::Sender<Arc<Applied>>,
    /// The latest changes, for clients that reconnect. This is modified only while `state` is locked for writing, so
    /// that a reader sees both at the same index.
    recent: Mutex<RecentChanges>,
    /// The last result of [`Replica::digest`].
    cached_digest: Mutex<Option<(u64, [u8; 32])>>,
}

impl Replica {
    pub(crate) fn new() -> Self {
        Self(Opaque::new(Inner {
            state: RwLock::new(State::default()),
            index: watch::Sender::new(None),
            applied: broadcast::Sender::new(BACKLOG),
            recent: Mutex::default(),
            cached_digest: Mutex::default(),
        }))
    }

    /// Reads the state. `read` must be quick, because no entries are applied meanwhile.
    pub fn read<R>(&self, read: impl FnOnce(&State) -> R) -> R {
        read(&self.0.state.read())
    }

    /// Index of the last applied entry; 0 before the first.
    pub fn index(&self) -> u64 {
        self.0.index.borrow().unwrap_or(0)
    }

    /// Returns the state's index and its digest.
    ///
    /// In older formats, the digest hashes the whole state, which is slow. It is therefore computed only once for each
    /// index, and from a copy of the state, so that entries can be applied meanwhile.
    pub(crate) fn digest(&self) -> (u64, [u8; 32]) {
        let mut cached = self.0.cached_digest.lock();
        let state = self.0.state.read();
        let index = state.index();
        let digest = if state.supports(Feature::INCREMENTAL_DIGEST) {
            state.digest()
        } else if let Some((cached_index, cached_digest)) = *cached
            && cached_index == index
        {
            cached_digest
        } else {
            let copy = State::clone(&state);
            drop(state);
            copy.digest()
        };
        *cached = Some((index, digest));
        (index, digest)
    }

    /// Subscribes to the index of the last applied entry, which is `None` before the first entry.
    pub fn subscribe_index(&self) -> watch::Receiver<Option<u64>> {
        self.0.index.subscribe()
    }

    /// Subscribes to all entries that are applied from now on.
    pub fn subscribe(&self) -> broadcast::Receiver<Arc<Applied>> {
        self.0.applied.subscribe()
    }

    /// Reads the state and subscribes in one step, so that the subscription has exactly the changes after that state.
    pub fn read_and_subscribe<R>(&self, read: impl FnOnce(&State) -> R) -> (R, broadcast::Receiver<Arc<Applied>>) {
        let state = self.0.state.read();
        let changes = self.0.applied.subscribe();
        (read(&state), changes)
    }

    /// Calls `read` with the state, and with the last event of each object that has changed after `index`, oldest
    /// first. If `index` is `None` or too old, the events are `None`, and the caller has to use the whole state.
    pub(crate) fn read_since<R>(&self, index: Option<u64>, read: impl FnOnce(&State, Option<Vec<Event>>) -> R) -> R {
        let state = self.0.state.read();
        let events = index.and_then(|index| self.0.recent.lock().after(index));
        read(&state, events)
    }

    /// Waits until this manager has applied the entry at `index`. That may never happen, so use a timeout.
    pub async fn wait_index(&self, index: u64) {
        let mut receiver = self.0.index.subscribe();
        receiver
            .wait_for(|last_applied| last_applied.is_some_and(|last_applied| last_applied >= index))
            .await
            .expect("the replica owns the sender and is borrowed here");
    }

    /// Applies one committed proposal, and notifies the subscribers. A refused proposal only advances the index.
    pub(crate) fn apply(&self, index: u64, proposal: &Proposal) -> Result<Arc<Applied>, Refusal> {
        let mut state = self.0.state.write();
        let outcome = state.apply(index, proposal).map(|events| {
            let applied = Arc::new(Applied { index, events, replaced: false });
            self.0.recent.lock().push(Arc::clone(&applied));
            // Ignore the error: it only means that there are no subscribers.
            let _ = self.0.applied.send(Arc::clone(&applied));
            applied
        });
        self.0.index.send_replace(Some(index));
        outcome
    }

    /// Advances the applied index past an entry that Raft wrote for itself, such as a membership change. Nothing else
    /// in the state changes.
    pub(crate) fn apply_internal_entry(&self, index: u64) {
        self.0.state.write().advance_index(index);
        self.0.index.send_replace(Some(index));
    }

    /// Replaces the state with that of a snapshot.
    pub(crate) fn replace(&self, index: u64, state: State) {
        let mut current = self.0.state.write();
        *current = state;
        *self.0.recent.lock() = RecentChanges { has_all_changes_after: index, entries: VecDeque::new() };
        let applied = Applied { index, events: Vec::new(), replaced: true };
        let _ = self.0.applied.send(Arc::new(applied));
        self.0.index.send_replace(Some(index));
    }
}

/// A loop that has examined at most this many objects may continue without a pause.
const OBJECTS_WITHOUT_PAUSE: usize = 100;
/// How long a loop pauses for each object that it has examined beyond `OBJECTS_WITHOUT_PAUSE`. This is several times as
/// long as examining the object takes.
const PAUSE_PER_OBJECT: Duration = Duration::from_micros(40);

/// Makes a loop pause after it has scanned many objects. The next scan covers all changes that arrived during the
/// pause, so many changes in quick succession cause only a few scans.
#[derive(Default)]
pub(crate) struct ScanThrottle {
    next_scan_at: Option<Instant>,
}

impl ScanThrottle {
    /// Waits until the next scan may begin.
    pub(crate) async fn wait(&self) {
        if let Some(next_scan_at) = self.next_scan_at
            && next_scan_at > Instant::now()
        {
            tokio::time::sleep_until(next_scan_at).await;
        }
    }

    /// Records that the loop has just examined `objects` objects. That determines how long the next call of `wait`
    /// pauses.
    pub(crate) fn record_scan(&mut self, objects: usize) {
        let further_objects = u32::try_from(objects.saturating_sub(OBJECTS_WITHOUT_PAUSE)).unwrap_or(u32::MAX);
        let pause = PAUSE_PER_OBJECT.saturating_mul(further_objects);
        self.next_scan_at = Some(Instant::now() + pause);
    }
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::{Actor, Command};
    use wardroom_state::model::ids::SecretId;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn remove_what_is_not_there() -> Proposal {
        Proposal {
            at_ms: 1,
            actor: Actor { name: "admin:test".into(), from: "local".into() },
            command: Command::RemoveSecret { secret: SecretId::new("none") },
        }
    }

    #[tokio::test]
    async fn a_refused_proposal_advances_the_index_and_publishes_nothing() {
        let replica = Replica::new();
        let mut changes = replica.subscribe();
        replica.apply(7, &remove_what_is_not_there()).unwrap_err();
        assert_eq!(replica.index(), 7);
        assert!(changes.try_recv().is_err());
    }

    #[tokio::test]
    async fn waiting_for_an_index_ends_when_it_is_reached() {
        let replica = Replica::new();
        let waiting = tokio::spawn({
            let replica = replica.clone();
            async move { replica.wait_index(2).await }
        });
        replica.apply_internal_entry(1);
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        replica.apply_internal_entry(2);
        waiting.await.unwrap();
        replica.wait_index(1).await;
    }

    #[tokio::test]
    async fn index_zero_is_reached_by_the_first_entry_and_not_before() {
        let replica = Replica::new();
        assert!(futures_util::FutureExt::now_or_never(replica.wait_index(0)).is_none());
        replica.apply_internal_entry(0);
        replica.wait_index(0).await;
    }

    #[tokio::test]
    async fn a_snapshot_is_published_as_a_replaced_state() {
        let replica = Replica::new();
        let mut other = State::default();
        other.advance_index(9);
        let (before, mut changes) = replica.read_and_subscribe(State::index);
        replica.replace(9, other);
        let applied = changes.try_recv().unwrap();
        assert_eq!((before, applied.index, applied.replaced), (0, 9, true));
        assert_eq!((replica.index(), replica.read(State::index)), (9, 9));
    }

    #[test]
    fn a_digest_of_an_earlier_format_is_computed_once_for_each_index() {
        let replica = Replica::new();
        replica.apply_internal_entry(7);
        let first = replica.digest();
        assert_eq!(first, replica.read(|state| (7, state.digest())));
        // No cluster has two states at one index, so only this test sees that the second one is not hashed.
        let cluster = TestCluster::with_workers(1);
        let nodes = cluster.state.nodes().values().cloned().collect();
        let command = Command::Bootstrap { cluster: cluster.state.cluster().unwrap().clone(), nodes };
        let mut other = State::default();
        other.apply(7, &Proposal { command, ..remove_what_is_not_there() }).unwrap();
        replica.replace(7, other);
        assert_eq!(replica.digest(), first);
        replica.apply_internal_entry(8);
        assert_eq!(replica.digest(), replica.read(|state| (8, state.digest())));
    }

    #[test]
    fn recent_changes_name_each_object_once_and_in_the_order_of_its_last_change() {
        let put = |name: &str| Event::Put(ObjectKey::Secret(SecretId::new(name)));
        let mut recent = RecentChanges::default();
        for (index, events) in [(1, vec![put("a"), put("b")]), (3, vec![put("a")]), (4, vec![put("c")])] {
            recent.push(Arc::new(Applied { index, events, replaced: false }));
        }
        assert_eq!(recent.after(0), Some(vec![put("b"), put("a"), put("c")]));
        assert_eq!((recent.after(3), recent.after(4)), (Some(vec![put("c")]), Some(Vec::new())));
        for index in 5..5 + BACKLOG as u64 {
            recent.push(Arc::new(Applied { index, events: Vec::new(), replaced: false }));
        }
        assert_eq!((recent.after(3), recent.after(4)), (None, Some(Vec::new())), "the earliest are forgotten");
    }
}
