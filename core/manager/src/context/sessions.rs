//! Tracks the sessions of workers with the leader. Each worker has at most one, and all end with the leader's term.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;

/// The maximum number of sessions that one node may open within [`REGISTRATION_WINDOW`].
const REGISTRATIONS_MAX: usize = 3;
const REGISTRATION_WINDOW: Duration = Duration::from_secs(8);
/// The heartbeat period of a cluster whose settings specify none.
const DEFAULT_HEARTBEAT_MS: u64 = 5_000;

/// Returns the workers' heartbeat period from the cluster's settings.
pub(crate) fn heartbeat_ms(state: &State) -> u64 {
    match state.cluster() {
        Some(cluster) if cluster.heartbeat_ms > 0 => cluster.heartbeat_ms,
        _ => DEFAULT_HEARTBEAT_MS,
    }
}

/// What the leader needs to decide which workers have missed their heartbeats.
#[derive(Clone, Debug)]
pub(crate) struct Liveness {
    pub(crate) leading_since: Instant,
    /// The current heartbeat period.
    pub(crate) period: Duration,
    /// Set if the heartbeat period was changed in this term. Holds the previous period, and the time until which
    /// workers may still be using it.
    pub(crate) previous_period: Option<(Duration, Instant)>,
    /// When this leader last received a heartbeat from each worker that has a session.
    pub(crate) last_heartbeats: BTreeMap<NodeId, Instant>,
    /// When the connection was closed, for each of those workers that has not registered again.
    pub(crate) disconnections: BTreeMap<NodeId, Instant>,
}

/// Why a worker's call is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionError {
    NotLeading,
    /// The worker has opened too many sessions in a short time.
    RateLimited,
    /// The worker has no session with this id.
    UnknownSession,
}

/// The workers' sessions while this manager leads. Cheap to clone. All clones share one table.
#[derive(Clone, Default)]
pub(crate) struct Sessions(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    /// `None` while this manager does not lead.
    term: Option<Term>,
    /// When each node has recently opened a session, for rate limiting. These times survive a change of leader.
    registrations: BTreeMap<NodeId, VecDeque<Instant>>,
    /// When `registrations` was last cleared of the nodes that have not opened a session recently.
    last_cleanup: Option<Instant>,
    disconnections: watch::Sender<()>,
}

impl Table {
    /// Forgets the nodes that have not registered recently. This scans the table at most once per window, because
    /// thousands of workers may register at the same time.
    fn clean_up_registrations(&mut self, now: Instant) {
        if self.last_cleanup.is_some_and(|time| is_within_window(time, now)) {
            return;
        }
        self.last_cleanup = Some(now);
        self.registrations.retain(|_, times| times.back().is_some_and(|&time| is_within_window(time, now)));
    }
}

fn is_within_window(time: Instant, now: Instant) -> bool {
    now.duration_since(time) < REGISTRATION_WINDOW
}

/// The sessions of one term in which this manager leads.
struct Term {
    since: Instant,
    /// The heartbeat period at the last call of [`Sessions::liveness`].
    period: Option<Duration>,
    /// The previous heartbeat period, and until when workers may still use it. They learn of a new period only with
    /// their next heartbeat.
    previous_period: Option<(Duration, Instant)>,
    /// Cancelled when the term ends, which also cancels the tokens of all its sessions.
    ended: CancellationToken,
    sessions: BTreeMap<NodeId, Session>,
}

struct Session {
    id: String,
    last_heartbeat: Instant,
    disconnected_at: Option<Instant>,
    /// Whether the worker's inventory has been applied to the cluster state. The inventory is the first report of a
    /// session, and lists all secret files that the worker has. Any other file on the worker must have been sent in
    /// this session.
    is_inventory_applied: watch::Sender<bool>,
    ended: CancellationToken,
}

/// This manager accepts sessions as long as this guard exists. Dropping it ends all sessions.
pub(crate) struct LeaderTermGuard(Sessions);

impl Drop for LeaderTermGuard {
    fn drop(&mut self) {
        let Self(Sessions(table)) = self;
        if let Some(term) = table.lock().term.take() {
            term.ended.cancel();
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.ended.cancel();
    }
}

impl Sessions {
    /// Starts accepting sessions, until the returned guard is dropped. Call this when this manager becomes the leader.
    pub(crate) fn begin_term(&self, now: Instant) -> LeaderTermGuard {
        let ended = CancellationToken::new();
        let term = Term { since: now, period: None, previous_period: None, ended, sessions: BTreeMap::new() };
        self.0.lock().term = Some(term);
        LeaderTermGuard(self.clone())
    }

    /// Checks that a worker may open a session now. If it may, the attempt counts towards its rate limit, even if the
    /// registration fails later.
    pub(crate) fn admit_registration(&self, node: &NodeId, now: Instant) -> Result<(), SessionError> {
        let mut table = self.0.lock();
        if table.term.is_none() {
            return Err(SessionError::NotLeading);
        }
        table.clean_up_registrations(now);

        let times = table.registrations.entry(node.clone()).or_default();
        times.retain(|&time| is_within_window(time, now));
        if times.len() >= REGISTRATIONS_MAX {
            return Err(SessionError::RateLimited);
        }
        times.push_back(now);
        Ok(())
    }

    /// Starts a session, which replaces the node's previous one. The returned token is cancelled when the session ends.
    pub(crate) fn register(&self, node: &NodeId, id: &str, now: Instant) -> Result<CancellationToken, SessionError> {
        let mut table = self.0.lock();
        let term = table.term.as_mut().ok_or(SessionError::NotLeading)?;
        let ended = term.ended.child_token();
        let session = Session {
            id: id.to_owned(),
            last_heartbeat: now,
            disconnected_at: None,
            is_inventory_applied: watch::Sender::new(false),
            ended: ended.clone(),
        };
        term.sessions.insert(node.clone(), session);
        Ok(ended)
    }

    /// Records a heartbeat; every call of a worker in its session counts as one. The returned token is cancelled when
    /// the session ends.
    pub(crate) fn record_heartbeat(
        &self,
        node: &NodeId,
        id: &str,
        now: Instant,
    ) -> Result<CancellationToken, SessionError> {
        self.with_session(node, id, |session| {
            session.last_heartbeat = now;
            session.ended.clone()
        })
    }

    /// Runs `action` on the node's session, provided that this manager leads and the session has this id.
    fn with_session<R>(
        &self,
        node: &NodeId,
        id: &str,
        action: impl FnOnce(&mut Session) -> R,
    ) -> Result<R, SessionError> {
        let mut table = self.0.lock();
        let term = table.term.as_mut().ok_or(SessionError::NotLeading)?;
        match term.sessions.get_mut(node) {
            Some(session) if session.id == id && !session.ended.is_cancelled() => Ok(action(session)),
            _ => Err(SessionError::UnknownSession),
        }
    }

    /// Records that the worker's inventory, its report of all the files it has, has been applied to the cluster state.
    /// `id` is the session in which the worker sent it.
    pub(crate) fn mark_inventory_applied(&self, node: &NodeId, id: &str) {
        // Ignore the error: the session may have ended.
        let _ = self.with_session(node, id, |session| session.is_inventory_applied.send_replace(true));
    }

    /// Returns a receiver whose value becomes true once the worker's inventory (its report of all the files it has) has
    /// been applied in the session `id`.
    pub(crate) fn watch_inventory_applied(
        &self,
        node: &NodeId,
        id: &str,
    ) -> Result<watch::Receiver<bool>, SessionError> {
        self.with_session(node, id, |session| session.is_inventory_applied.subscribe())
    }

    /// Records that the worker's side of the session `id` was closed. Does nothing if the leader has ended the session.
    pub(crate) fn record_disconnection(&self, node: &NodeId, id: &str, now: Instant) {
        if self.with_session(node, id, |session| session.disconnected_at = Some(now)).is_ok() {
            self.0.lock().disconnections.send_replace(());
        }
    }

    /// Returns a receiver that is notified whenever a worker disconnects.
    pub(crate) fn watch_disconnections(&self) -> watch::Receiver<()> {
        self.0.lock().disconnections.subscribe()
    }

    /// Makes a healthy node register again. Its last heartbeat still counts, so it has the usual time to come back
    /// before it is marked as down.
    pub(crate) fn interrupt_session(&self, node: &NodeId) {
        if let Some(term) = &self.0.lock().term
            && let Some(session) = term.sessions.get(node)
        {
            session.ended.cancel();
        }
    }

    /// Ends a node's session and forgets its heartbeats, so that it may be marked as down at once.
    pub(crate) fn end_session(&self, node: &NodeId) {
        if let Some(term) = &mut self.0.lock().term {
            term.sessions.remove(node);
        }
    }

    /// Returns the time of each worker's last heartbeat, or `None` if this manager does not lead.
    ///
    /// `period` is the current heartbeat period, and is remembered. If it differs from that of the previous call, the
    /// result also has the old period, because workers learn the new one only with their next heartbeat.
    pub(crate) fn liveness(&self, period: Duration) -> Option<Liveness> {
        let mut table = self.0.lock();
        let term = table.term.as_mut()?;
        if let Some(old_period) = term.period
            && old_period != period
        {
            let used_until = Instant::now() + old_period;
            term.previous_period = Some((old_period, used_until));
        }
        term.period = Some(period);

        let last_heartbeats =
            term.sessions.iter().map(|(node, session)| (node.clone(), session.last_heartbeat)).collect();
        let disconnections =
            term.sessions.iter().filter_map(|(node, session)| Some((node.clone(), session.disconnected_at?))).collect();
        Some(Liveness {
            leading_since: term.since,
            period,
            previous_period: term.previous_period,
            last_heartbeats,
            disconnections,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node() -> NodeId {
        NodeId::new("w1")
    }

    #[tokio::test(start_paused = true)]
    async fn workers_are_refused_before_and_after_a_term() {
        let sessions = Sessions::default();
        assert_eq!(sessions.register(&node(), "a", Instant::now()).unwrap_err(), SessionError::NotLeading);
        let term = sessions.begin_term(Instant::now());
        let over = sessions.register(&node(), "a", Instant::now()).unwrap();
        assert!(!over.is_cancelled());
        drop(term);
        assert!(over.is_cancelled());
        assert_eq!(sessions.record_heartbeat(&node(), "a", Instant::now()).unwrap_err(), SessionError::NotLeading);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_session_ends_the_previous_one() {
        let sessions = Sessions::default();
        let _term = sessions.begin_term(Instant::now());
        let first = sessions.register(&node(), "a", Instant::now()).unwrap();
        let second = sessions.register(&node(), "b", Instant::now()).unwrap();
        assert!(first.is_cancelled() && !second.is_cancelled());
        assert_eq!(sessions.record_heartbeat(&node(), "a", Instant::now()).unwrap_err(), SessionError::UnknownSession);
        assert!(sessions.record_heartbeat(&node(), "b", Instant::now()).is_ok());
        assert_eq!(
            sessions.record_heartbeat(&NodeId::new("w2"), "b", Instant::now()).unwrap_err(),
            SessionError::UnknownSession
        );
    }

    #[tokio::test(start_paused = true)]
    async fn an_interrupted_session_is_over_but_its_last_heartbeat_counts() {
        let sessions = Sessions::default();
        let _term = sessions.begin_term(Instant::now());
        let ended = sessions.register(&node(), "a", Instant::now()).unwrap();
        sessions.interrupt_session(&node());
        assert!(ended.is_cancelled());
        assert_eq!(sessions.record_heartbeat(&node(), "a", Instant::now()).unwrap_err(), SessionError::UnknownSession);
        let liveness = sessions.liveness(Duration::from_secs(5)).unwrap();
        assert_eq!(liveness.last_heartbeats[&node()], Instant::now());
    }

    #[tokio::test(start_paused = true)]
    async fn registrations_are_limited_per_node() {
        let sessions = Sessions::default();
        let _term = sessions.begin_term(Instant::now());
        for _ in 0..3 {
            assert!(sessions.admit_registration(&node(), Instant::now()).is_ok());
        }
        assert_eq!(sessions.admit_registration(&node(), Instant::now()).unwrap_err(), SessionError::RateLimited);
        assert!(sessions.admit_registration(&NodeId::new("w2"), Instant::now()).is_ok());
        tokio::time::advance(REGISTRATION_WINDOW).await;
        assert!(sessions.admit_registration(&node(), Instant::now()).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn an_inventory_belongs_to_its_session() {
        let sessions = Sessions::default();
        let _term = sessions.begin_term(Instant::now());
        sessions.register(&node(), "a", Instant::now()).unwrap();
        let first = sessions.watch_inventory_applied(&node(), "a").unwrap();
        assert!(!*first.borrow());
        sessions.mark_inventory_applied(&node(), "a");
        assert!(*first.borrow());
        sessions.register(&node(), "b", Instant::now()).unwrap();
        sessions.mark_inventory_applied(&node(), "a");
        assert!(!*sessions.watch_inventory_applied(&node(), "b").unwrap().borrow());
        assert_eq!(sessions.watch_inventory_applied(&node(), "a").unwrap_err(), SessionError::UnknownSession);
    }

    #[tokio::test(start_paused = true)]
    async fn every_call_counts_as_a_heartbeat() {
        let sessions = Sessions::default();
        let _term = sessions.begin_term(Instant::now());
        sessions.register(&node(), "a", Instant::now()).unwrap();
        tokio::time::advance(Duration::from_secs(4)).await;
        sessions.record_heartbeat(&node(), "a", Instant::now()).unwrap();
        let liveness = sessions.liveness(Duration::from_secs(5)).unwrap();
        assert_eq!(liveness.last_heartbeats[&node()], Instant::now());
    }
}
