//! Tracks the sessions of workers: one for each worker, and all end with the leader's term.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;

/// Maximum number of registrations of one node within [`RATE_WINDOW`].
const RATE: usize = 3;
const RATE_WINDOW: Duration = Duration::from_secs(8);
/// Heartbeat period if the cluster's settings have none.
const HEARTBEAT_MS: u64 = 5_000;

/// The workers' heartbeat period, from the cluster's settings.
pub(crate) fn heartbeat_ms(state: &State) -> u64 {
    state.cluster().map(|cluster| cluster.heartbeat_ms).filter(|ms| *ms > 0).unwrap_or(HEARTBEAT_MS)
}

/// When this leader last received a heartbeat from each worker.
#[derive(Clone, Debug)]
pub(crate) struct Liveness {
    pub(crate) leading_since: Instant,
    pub(crate) period: Duration,
    /// The period before, and until when workers may still use it.
    pub(crate) previous: Option<(Duration, Instant)>,
    pub(crate) heard: BTreeMap<NodeId, Instant>,
}

/// Why a worker's call is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionError {
    NotLeading,
    TooOften,
    Unknown,
}

/// The workers' sessions while this manager leads. Cheap to clone. All clones share one table.
#[derive(Clone, Default)]
pub(crate) struct Sessions(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    term: Option<Term>,
    /// Recent registrations of each node, kept across terms.
    registered: BTreeMap<NodeId, VecDeque<Instant>>,
    /// When the registrations of nodes that have not come back were last removed.
    swept: Option<Instant>,
}

struct Term {
    since: Instant,
    /// The heartbeat period when it was last asked for.
    period: Option<Duration>,
    /// The period before, and until when workers may still use it: they learn the next one with a heartbeat.
    previous: Option<(Duration, Instant)>,
    over: CancellationToken,
    sessions: BTreeMap<NodeId, Session>,
}

struct Session {
    id: String,
    heard: Instant,
    /// Whether the worker's inventory has been applied. Since then, the worker can have only what it was sent in
    /// addition.
    inventoried: watch::Sender<bool>,
    over: CancellationToken,
}

/// The time for which this manager accepts sessions. All sessions end when it is dropped.
pub(crate) struct SessionTerm(Sessions);

impl Drop for SessionTerm {
    fn drop(&mut self) {
        if let Some(term) = self.0.0.lock().term.take() {
            term.over.cancel();
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.over.cancel();
    }
}

impl Sessions {
    /// Accepts sessions while this manager leads.
    pub(crate) fn lead(&self, now: Instant) -> SessionTerm {
        let over = CancellationToken::new();
        let sessions = BTreeMap::new();
        self.0.lock().term = Some(Term { since: now, period: None, previous: None, over, sessions });
        SessionTerm(self.clone())
    }

    /// Whether a worker may register now. Each call counts as a registration, even if it fails later.
    pub(crate) fn admit(&self, node: &NodeId, now: Instant) -> Result<(), SessionError> {
        let mut table = self.0.lock();
        let Table { term, registered, swept } = &mut *table;
        if term.is_none() {
            return Err(SessionError::NotLeading);
        }
        let is_recent = |at: &Instant| now.duration_since(*at) < RATE_WINDOW;
        // Not at each registration, because thousands of workers may register at once.
        if !swept.as_ref().is_some_and(is_recent) {
            *swept = Some(now);
            registered.retain(|_, times| times.back().is_some_and(is_recent));
        }
        let times = registered.entry(node.clone()).or_default();
        times.retain(is_recent);
        if times.len() >= RATE {
            return Err(SessionError::TooOften);
        }
        times.push_back(now);
        Ok(())
    }

    /// Starts a session. The token is cancelled when the session ends.
    pub(crate) fn register(&self, node: &NodeId, id: &str, now: Instant) -> Result<CancellationToken, SessionError> {
        let mut table = self.0.lock();
        let term = table.term.as_mut().ok_or(SessionError::NotLeading)?;
        let over = term.over.child_token();
        let session =
            Session { id: id.to_owned(), heard: now, inventoried: watch::Sender::new(false), over: over.clone() };
        term.sessions.insert(node.clone(), session);
        Ok(over)
    }

    /// Records a call of the worker in its session, which counts as a heartbeat.
    pub(crate) fn hear(&self, node: &NodeId, id: &str, now: Instant) -> Result<CancellationToken, SessionError> {
        self.with_session(node, id, |session| {
            session.heard = now;
            session.over.clone()
        })
    }

    fn with_session<R>(
        &self,
        node: &NodeId,
        id: &str,
        work: impl FnOnce(&mut Session) -> R,
    ) -> Result<R, SessionError> {
        let mut table = self.0.lock();
        let term = table.term.as_mut().ok_or(SessionError::NotLeading)?;
        let session = term.sessions.get_mut(node).filter(|session| session.id == id);
        session.map(work).ok_or(SessionError::Unknown)
    }

    /// Records that the session's inventory has been applied.
    pub(crate) fn note_inventory(&self, node: &NodeId, id: &str) {
        // Ignore the error: the session may be over.
        let _ = self.with_session(node, id, |session| session.inventoried.send_replace(true));
    }

    /// Follows whether the session's inventory has been applied.
    pub(crate) fn inventoried(&self, node: &NodeId, id: &str) -> Result<watch::Receiver<bool>, SessionError> {
        self.with_session(node, id, |session| session.inventoried.subscribe())
    }

    /// Ends a node's session, so that the node has to register again.
    pub(crate) fn drop_node(&self, node: &NodeId) {
        if let Some(term) = &mut self.0.lock().term {
            term.sessions.remove(node);
        }
    }

    /// When each worker was last heard in this term. `None` while this manager does not lead.
    pub(crate) fn liveness(&self, period: Duration) -> Option<Liveness> {
        let mut table = self.0.lock();
        let term = table.term.as_mut()?;
        if let Some(previous) = term.period.replace(period).filter(|previous| *previous != period) {
            term.previous = Some((previous, Instant::now() + previous));
        }
        let heard = term.sessions.iter().map(|(node, session)| (node.clone(), session.heard)).collect();
        Some(Liveness { leading_since: term.since, period, previous: term.previous, heard })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use super::*;

    fn node() -> NodeId {
        NodeId::new("w1")
    }

    #[tokio::test(start_paused = true)]
    async fn workers_are_refused_before_and_after_a_term() {
        let sessions = Sessions::default();
        assert_eq!(sessions.register(&node(), "a", Instant::now()).unwrap_err(), SessionError::NotLeading);
        let term = sessions.lead(Instant::now());
        let over = sessions.register(&node(), "a", Instant::now()).unwrap();
        assert!(!over.is_cancelled());
        drop(term);
        assert!(over.is_cancelled());
        assert_eq!(sessions.hear(&node(), "a", Instant::now()).unwrap_err(), SessionError::NotLeading);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_session_ends_the_previous_one() {
        let sessions = Sessions::default();
        let _term = sessions.lead(Instant::now());
        let first = sessions.register(&node(), "a", Instant::now()).unwrap();
        let second = sessions.register(&node(), "b", Instant::now()).unwrap();
        assert!(first.is_cancelled() && !second.is_cancelled());
        assert_eq!(sessions.hear(&node(), "a", Instant::now()).unwrap_err(), SessionError::Unknown);
        assert!(sessions.hear(&node(), "b", Instant::now()).is_ok());
        assert_eq!(sessions.hear(&NodeId::new("w2"), "b", Instant::now()).unwrap_err(), SessionError::Unknown);
    }

    #[tokio::test(start_paused = true)]
    async fn registrations_are_limited_per_node() {
        let sessions = Sessions::default();
        let _term = sessions.lead(Instant::now());
        for _ in 0..3 {
            assert!(sessions.admit(&node(), Instant::now()).is_ok());
        }
        assert_eq!(sessions.admit(&node(), Instant::now()).unwrap_err(), SessionError::TooOften);
        assert!(sessions.admit(&NodeId::new("w2"), Instant::now()).is_ok());
        tokio::time::advance(RATE_WINDOW).await;
        assert!(sessions.admit(&node(), Instant::now()).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn an_inventory_belongs_to_its_session() {
        let sessions = Sessions::default();
        let _term = sessions.lead(Instant::now());
        sessions.register(&node(), "a", Instant::now()).unwrap();
        let first = sessions.inventoried(&node(), "a").unwrap();
        assert!(!*first.borrow());
        sessions.note_inventory(&node(), "a");
        assert!(*first.borrow());
        sessions.register(&node(), "b", Instant::now()).unwrap();
        sessions.note_inventory(&node(), "a");
        assert!(!*sessions.inventoried(&node(), "b").unwrap().borrow());
        assert_eq!(sessions.inventoried(&node(), "a").unwrap_err(), SessionError::Unknown);
    }

    #[tokio::test(start_paused = true)]
    async fn every_call_counts_as_a_heartbeat() {
        let sessions = Sessions::default();
        let _term = sessions.lead(Instant::now());
        sessions.register(&node(), "a", Instant::now()).unwrap();
        tokio::time::advance(Duration::from_secs(4)).await;
        sessions.hear(&node(), "a", Instant::now()).unwrap();
        let liveness = sessions.liveness(Duration::from_secs(5)).unwrap();
        assert_eq!(liveness.heard[&node()], Instant::now());
    }
}
