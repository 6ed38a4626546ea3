//! Holds this manager's copy of the state, and tells subscribers what changes.
//!
//! The state machine applies committed entries under one lock, and publishes the changes before it releases the lock.
//! So [`Replica::follow`] returns a state and then exactly the later changes, without a gap or a duplicate. The lock is
//! never held across an await.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;
use wardroom_state::State;
use wardroom_state::command::Proposal;
use wardroom_state::event::{Event, ObjectKey};
use wardroom_state::refusal::Refusal;

use crate::opaque::Opaque;

/// How many applied entries a subscriber or a client may fall behind before it has to read the whole state again.
const BACKLOG: usize = 1024;

/// The changes of one applied entry.
#[derive(Debug)]
pub struct Applied {
    /// Raft index of the entry.
    pub index: u64,
    pub events: Vec<Event>,
    /// The whole state was replaced by a snapshot. The events do not list the changes, so subscribers must read the
    /// state again.
    pub replaced: bool,
}

impl Applied {
    /// Whether objects that the caller wants have changed, or maybe all of them.
    pub(crate) fn touches(&self, wants: impl Fn(&ObjectKey) -> bool) -> bool {
        self.replaced || self.events.iter().map(Event::key).any(wants)
    }
}

/// Waits for a change that concerns the caller. Discards all others that are queued, because the caller's next scan of
/// the state covers them. Returns `false` if the replica is gone.
pub(crate) async fn next_change(
    applied: &mut broadcast::Receiver<Arc<Applied>>,
    concerns: impl Fn(&Applied) -> bool,
) -> bool {
    loop {
        match applied.recv().await {
            Ok(applied) if !applied.replaced && !concerns(&applied) => {}
            Ok(_) | Err(RecvError::Lagged(_)) => break,
            Err(RecvError::Closed) => return false,
        }
    }
    skip(applied);
    true
}

/// Discards queued notifications, because the next scan of the state covers all of them.
pub(crate) fn skip(applied: &mut broadcast::Receiver<Arc<Applied>>) {
    while !matches!(applied.try_recv(), Err(TryRecvError::Empty | TryRecvError::Closed)) {}
}

/// The objects that have changed since a loop last looked at the state, without audit records.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// Whether all objects may have changed, because the events do not tell.
    pub(crate) everything: bool,
    pub(crate) keys: BTreeSet<ObjectKey>,
}

impl Changes {
    /// For a loop that has not looked at the state yet.
    pub(crate) fn everything() -> Self {
        Self { everything: true, keys: BTreeSet::new() }
    }

    pub(crate) fn touches(&self, wants: impl Fn(&ObjectKey) -> bool) -> bool {
        self.everything || self.keys.iter().any(wants)
    }

    /// Whether a node may have room now, or a task may have given up a port or a place that another one waits for.
    pub(crate) fn may_make_room(&self) -> bool {
        self.touches(|key| matches!(key, ObjectKey::Node(_) | ObjectKey::Task(_) | ObjectKey::Service(_)))
    }

    /// Waits until something has changed. Returns `false` if the replica is gone.
    pub(crate) async fn next(&mut self, applied: &mut broadcast::Receiver<Arc<Applied>>) -> bool {
        while !self.everything && self.keys.is_empty() {
            match applied.recv().await {
                Ok(applied) => self.add(&applied),
                Err(RecvError::Lagged(_)) => self.everything = true,
                Err(RecvError::Closed) => return false,
            }
        }
        self.take_queued(applied);
        true
    }

    /// Adds the changes that were applied already.
    pub(crate) fn take_queued(&mut self, applied: &mut broadcast::Receiver<Arc<Applied>>) {
        loop {
            match applied.try_recv() {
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

/// The newest changes, for clients that reconnect.
#[derive(Default)]
struct RecentChanges {
    /// All changes after this index are known.
    floor: u64,
    entries: VecDeque<Arc<Applied>>,
}

impl RecentChanges {
    fn push(&mut self, applied: Arc<Applied>) {
        self.entries.push_back(applied);
        if self.entries.len() > BACKLOG
            && let Some(dropped) = self.entries.pop_front()
        {
            self.floor = dropped.index;
        }
    }

    /// The last event of each object after `index`, in their order. `None` if not all are known any more.
    fn after(&self, index: u64) -> Option<Vec<Event>> {
        if index < self.floor {
            return None;
        }
        let first = self.entries.partition_point(|applied| applied.index <= index);
        let newest_first = self.entries.range(first..).rev().flat_map(|applied| applied.events.iter().rev());
        let mut seen = BTreeSet::new();
        let mut events: Vec<Event> = newest_first.filter(|event| seen.insert(event.key())).cloned().collect();
        events.reverse();
        Some(events)
    }
}

/// Cheap to clone. All clones share one state.
#[derive(Clone)]
pub struct Replica(Opaque<Inner>);

struct Inner {
    state: RwLock<State>,
    /// Index of the last applied entry, including Raft's internal entries. `None` before the first.
    index: watch::Sender<Option<u64>>,
    applied: broadcast::Sender<Arc<Applied>>,
    /// Changed only while `state` is locked for writing.
    recent: Mutex<RecentChanges>,
    /// The last result of [`Replica::digest`].
    digest: Mutex<Option<(u64, [u8; 32])>>,
}

impl Replica {
    pub(crate) fn new() -> Self {
        Self(Opaque::new(Inner {
            state: RwLock::new(State::default()),
            index: watch::Sender::new(None),
            applied: broadcast::Sender::new(BACKLOG),
            recent: Mutex::default(),
            digest: Mutex::default(),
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

    /// The state's index and digest. Before format 5 a digest takes as long as the state is large. It is computed once
    /// for each index then, and from a copy, so that entries are applied meanwhile.
    pub(crate) fn digest(&self) -> (u64, [u8; 32]) {
        let of = |state: &State| (state.index(), state.digest());
        let mut last = self.0.digest.lock();
        let copy = self.read(|state| match *last {
            _ if state.format() >= 5 => Err(of(state)),
            Some(known) if known.0 == state.index() => Err(known),
            _ => Ok(state.clone()),
        });
        *last.insert(copy.map_or_else(|known| known, |state| of(&state)))
    }

    /// Follows the index of the last applied entry, which is `None` before the first.
    pub fn indices(&self) -> watch::Receiver<Option<u64>> {
        self.0.index.subscribe()
    }

    /// Subscribes to all entries that are applied from now on.
    pub fn subscribe(&self) -> broadcast::Receiver<Arc<Applied>> {
        self.0.applied.subscribe()
    }

    /// Reads the state and subscribes to exactly the later changes.
    pub fn follow<R>(&self, read: impl FnOnce(&State) -> R) -> (R, broadcast::Receiver<Arc<Applied>>) {
        let state = self.0.state.read();
        let changes = self.0.applied.subscribe();
        (read(&state), changes)
    }

    /// Reads the state with the last event of each object that has changed after `index`, in the order of these events.
    /// Without an index, or if it is too old, there are no events, and the caller has to read the whole state.
    pub(crate) fn read_since<R>(&self, index: Option<u64>, read: impl FnOnce(&State, Option<Vec<Event>>) -> R) -> R {
        let state = self.0.state.read();
        let events = index.and_then(|index| self.0.recent.lock().after(index));
        read(&state, events)
    }

    /// Returns once the entry at `index` is applied here. Call this with a deadline, because that may never happen.
    pub async fn wait_index(&self, index: u64) {
        let mut moving = self.0.index.subscribe();
        let reached = moving.wait_for(|at| at.is_some_and(|at| at >= index)).await;
        reached.map(|_| ()).expect("the replica owns the sender and is borrowed here");
    }

    /// Applies one committed proposal. A refused proposal advances the index too.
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

    /// Records one of Raft's internal entries, which does not change the state.
    pub(crate) fn pass(&self, index: u64) {
        self.0.state.write().pass_over(index);
        self.0.index.send_replace(Some(index));
    }

    /// Replaces the state with that of a snapshot.
    pub(crate) fn replace(&self, index: u64, state: State) {
        let mut current = self.0.state.write();
        *current = state;
        *self.0.recent.lock() = RecentChanges { floor: index, entries: VecDeque::new() };
        let applied = Applied { index, events: Vec::new(), replaced: true };
        let _ = self.0.applied.send(Arc::new(applied));
        self.0.index.send_replace(Some(index));
    }
}

/// Number of objects that need no pause.
const FREE: usize = 100;
/// Pause after a round for each further object: several times the cost of looking at it.
const PAUSE_PER_OBJECT: Duration = Duration::from_micros(40);

/// Limits how often a loop looks at many objects. One round handles all changes since the last one, so a burst of
/// changes that concern the same objects costs few rounds.
#[derive(Default)]
pub(crate) struct ScanThrottle(Option<Instant>);

impl ScanThrottle {
    /// Waits until the next round may begin.
    pub(crate) async fn wait(&self) {
        if let Some(next) = self.0.filter(|next| *next > Instant::now()) {
            tokio::time::sleep_until(next).await;
        }
    }

    /// Records that so many objects were just looked at.
    pub(crate) fn record_scan(&mut self, objects: usize) {
        let pause = PAUSE_PER_OBJECT.saturating_mul(u32::try_from(objects.saturating_sub(FREE)).unwrap_or(u32::MAX));
        self.0 = Some(Instant::now() + pause);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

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
        replica.pass(1);
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        replica.pass(2);
        waiting.await.unwrap();
        replica.wait_index(1).await;
    }

    #[tokio::test]
    async fn index_zero_is_reached_by_the_first_entry_and_not_before() {
        let replica = Replica::new();
        assert!(futures_util::FutureExt::now_or_never(replica.wait_index(0)).is_none());
        replica.pass(0);
        replica.wait_index(0).await;
    }

    #[tokio::test]
    async fn a_snapshot_is_published_as_a_replaced_state() {
        let replica = Replica::new();
        let mut other = State::default();
        other.pass_over(9);
        let (before, mut changes) = replica.follow(State::index);
        replica.replace(9, other);
        let applied = changes.try_recv().unwrap();
        assert_eq!((before, applied.index, applied.replaced), (0, 9, true));
        assert_eq!((replica.index(), replica.read(State::index)), (9, 9));
    }

    #[test]
    fn a_digest_of_an_earlier_format_is_computed_once_for_each_index() {
        let replica = Replica::new();
        replica.pass(7);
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
        replica.pass(8);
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
