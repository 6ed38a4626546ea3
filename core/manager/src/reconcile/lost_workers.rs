//! Marks workers as down after missed heartbeats, and as ready when heartbeats arrive again.
//!
//! A worker is down after three missed heartbeats. The limit is six if this leader has not received any heartbeat from
//! the worker yet, which is the case after an election and for a node that has just joined. If such a worker does not
//! register within two seconds, it is marked as unknown in the meantime. So is a worker whose connection was closed, so
//! that a stopped worker is not shown as ready and gets no new tasks.
//!
//! A worker may register just while it is being marked. It then has a session and sends heartbeats, so a later round
//! marks it as ready again.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use wardroom_api::NodeMessage;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Node, NodeState};

use crate::context::sessions::Liveness;

/// A worker is down after it has missed this many heartbeats in a row.
const HEARTBEATS_MISSED_MAX: u32 = 3;
/// A worker that has not sent this leader any heartbeat yet is down after it has missed this many.
const FIRST_HEARTBEATS_MISSED_MAX: u32 = 6;

/// How long workers have to connect to a new leader before they are marked as unknown. It is short, because they start
/// looking for the new leader as soon as they lose the old one.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(2);

impl Liveness {
    /// When the worker counts as down, unless it sends a heartbeat before then.
    fn down_at(&self, node: &NodeId, first_seen: &WorkersFirstSeen) -> Instant {
        let Some(&last_heartbeat) = self.last_heartbeats.get(node) else {
            return self.waiting_since(node, first_seen) + self.period * FIRST_HEARTBEATS_MISSED_MAX;
        };
        // If the heartbeat period was just changed, the worker may not have learned the new one yet. Use the longer of
        // the two periods in that case.
        let period = match self.previous_period {
            Some((previous_period, used_until)) if last_heartbeat < used_until => self.period.max(previous_period),
            _ => self.period,
        };
        last_heartbeat + period * HEARTBEATS_MISSED_MAX
    }

    /// The time at which a worker is marked as unknown if it has still not connected to this leader.
    fn unknown_at(&self, node: &NodeId, first_seen: &WorkersFirstSeen) -> Instant {
        match self.disconnections.get(node) {
            Some(&disconnected_at) => disconnected_at + REGISTRATION_TIMEOUT,
            None => self.waiting_since(node, first_seen) + REGISTRATION_TIMEOUT,
        }
    }

    fn is_connected(&self, node: &NodeId) -> bool {
        self.last_heartbeats.contains_key(node) && !self.disconnections.contains_key(node)
    }

    /// When this leader began to wait for the worker's first heartbeat. That is when the leader was elected, or when
    /// the worker joined the cluster if that was later.
    fn waiting_since(&self, node: &NodeId, first_seen: &WorkersFirstSeen) -> Instant {
        match first_seen.by_node.get(node) {
            Some(&seen_at) => seen_at.max(self.leading_since),
            None => self.leading_since,
        }
    }

    /// The status message for a worker that is marked as down.
    fn down_message(&self, node: &NodeId, first_seen: &WorkersFirstSeen) -> String {
        if self.last_heartbeats.contains_key(node) {
            format!("heartbeat failure: {HEARTBEATS_MISSED_MAX} missed")
        } else if self.waiting_since(node, first_seen) > self.leading_since {
            "heartbeat failure: none received since the node joined".to_owned()
        } else {
            "heartbeat failure: none received since this leader was elected".to_owned()
        }
    }
}

/// When this leader first saw each worker in the state. A worker that joins late in a term gets as much time for its
/// first heartbeat as the others had at the start of the term.
#[derive(Debug, Default)]
pub(crate) struct WorkersFirstSeen {
    by_node: BTreeMap<NodeId, Instant>,
}

impl WorkersFirstSeen {
    /// Records all current workers as first seen at `leading_since`.
    pub(crate) fn new(state: &State, leading_since: Instant) -> Self {
        let mut first_seen = Self::default();
        first_seen.update(state, leading_since);
        first_seen
    }

    /// Records new workers as first seen at `now`, and forgets workers that were removed.
    pub(crate) fn update(&mut self, state: &State, now: Instant) {
        let times = workers(state).map(|node| (node.id.clone(), self.by_node.get(&node.id).copied().unwrap_or(now)));
        self.by_node = times.collect();
    }
}

/// The nodes that run tasks, which can include managers. Other nodes send no heartbeats.
fn workers(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes().values().filter(|node| node.runs_tasks)
}

fn workers_not_down(state: &State) -> impl Iterator<Item = &Node> {
    workers(state).filter(|node| node.state != NodeState::Down)
}

/// The workers that the cluster state lists as ready, although they have no session with this leader.
fn ready_workers_without_session<'a>(state: &'a State, liveness: &Liveness) -> impl Iterator<Item = &'a Node> {
    workers(state).filter(|node| node.state == NodeState::Ready && !liveness.is_connected(&node.id))
}

/// Returns the commands that change the states of workers. A worker is marked as down once its heartbeats are overdue,
/// and before that as unknown if it is slow to connect to this leader. It is ready again once its heartbeats arrive.
pub(crate) fn decide(state: &State, liveness: &Liveness, first_seen: &WorkersFirstSeen, now: Instant) -> Vec<Command> {
    let mut commands = Vec::new();
    for node in workers_not_down(state) {
        if liveness.down_at(&node.id, first_seen) <= now {
            commands.push(set_node_state(node, NodeState::Down, liveness.down_message(&node.id, first_seen)));
        }
    }

    for node in ready_workers_without_session(state, liveness) {
        if liveness.unknown_at(&node.id, first_seen) <= now && now < liveness.down_at(&node.id, first_seen) {
            let has_disconnected = liveness.disconnections.contains_key(&node.id);
            let message = if has_disconnected { NodeMessage::Disconnected } else { NodeMessage::NotReported };
            commands.push(set_node_state(node, NodeState::Unknown, message.to_string()));
        }
    }

    for node in workers(state).filter(|node| node.state == NodeState::Down || is_marked_as_not_reporting(node)) {
        if liveness.is_connected(&node.id) && now < liveness.down_at(&node.id, first_seen) {
            commands.push(set_node_state(node, NodeState::Ready, String::new()));
        }
    }
    commands
}

fn set_node_state(node: &Node, state: NodeState, message: String) -> Command {
    Command::SetNodeState { node: node.id.clone(), state, message }
}

/// Whether a leader has marked the node as unknown because the node did not connect to it in time.
fn is_marked_as_not_reporting(node: &Node) -> bool {
    node.state == NodeState::Unknown
        && matches!(NodeMessage::parse(&node.message), Some(NodeMessage::NotReported | NodeMessage::Disconnected))
}

/// The earliest time at which a worker counts as down or unknown, if no more heartbeats arrive.
pub(crate) fn next_deadline(state: &State, liveness: &Liveness, first_seen: &WorkersFirstSeen) -> Option<Instant> {
    let down_times = workers_not_down(state).map(|node| liveness.down_at(&node.id, first_seen));
    let unknown_times =
        ready_workers_without_session(state, liveness).map(|node| liveness.unknown_at(&node.id, first_seen));
    down_times.chain(unknown_times).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::sessions::Sessions;
    use crate::reconcile::cluster_fixture::{TestCluster, node_id};

    fn decide(state: &State, liveness: &Liveness, now: Instant) -> Vec<Command> {
        let seen = WorkersFirstSeen::new(state, liveness.leading_since);
        super::decide(state, liveness, &seen, now)
    }

    fn next(state: &State, liveness: &Liveness) -> Option<Instant> {
        let seen = WorkersFirstSeen::new(state, liveness.leading_since);
        super::next_deadline(state, liveness, &seen)
    }

    const PERIOD: Duration = Duration::from_secs(5);

    fn liveness(since: Instant, heard: &[(&str, Instant)]) -> Liveness {
        let heard = heard.iter().map(|(name, at)| (node_id(name), *at)).collect();
        Liveness {
            leading_since: since,
            period: PERIOD,
            previous_period: None,
            last_heartbeats: heard,
            disconnections: BTreeMap::new(),
        }
    }

    /// The nodes that the commands mark with `as_state`.
    fn marked(commands: &[Command], as_state: NodeState) -> Vec<String> {
        let mut nodes = Vec::new();
        for command in commands {
            let Command::SetNodeState { node, state, .. } = command else { panic!("{command:?}") };
            if *state == as_state {
                nodes.push(node.to_string());
            }
        }
        nodes
    }

    fn down(commands: &[Command]) -> Vec<String> {
        marked(commands, NodeState::Down)
    }

    #[tokio::test(start_paused = true)]
    async fn a_shorter_heartbeat_period_makes_no_worker_late_that_does_not_know_it() {
        let sessions = Sessions::default();
        let node = node_id("w1");
        let _term = sessions.begin_term(Instant::now());
        sessions.register(&node, "a", Instant::now()).expect("this manager leads");
        let long = Duration::from_secs(5);
        let short = Duration::from_secs(1);
        let late_after = |period| {
            let liveness = sessions.liveness(period).expect("this manager leads");
            liveness.down_at(&node, &WorkersFirstSeen::default()) - Instant::now()
        };
        assert_eq!(late_after(long), long * 3);
        tokio::time::advance(Duration::from_secs(4)).await;
        assert_eq!(late_after(short), Duration::from_secs(11));
        for (waited, period) in [(Duration::ZERO, long), (long, short)] {
            tokio::time::advance(waited).await;
            sessions.record_heartbeat(&node, "a", Instant::now()).expect("the session exists");
            assert_eq!(late_after(short), period * 3);
        }
    }

    #[test]
    fn three_missed_heartbeats_make_a_worker_down() {
        let cluster = TestCluster::with_workers(2);
        let start = Instant::now();
        let liveness = liveness(start, &[("w1", start), ("w2", start + PERIOD)]);
        assert!(decide(&cluster.state, &liveness, start + PERIOD * 3 - Duration::from_millis(1)).is_empty());
        assert_eq!(down(&decide(&cluster.state, &liveness, start + PERIOD * 3)), ["w1"]);
        assert_eq!(next(&cluster.state, &liveness), Some(start + PERIOD * 3));
    }

    #[test]
    fn a_worker_that_has_disconnected_is_unknown_until_it_registers_again() {
        let mut cluster = TestCluster::with_workers(1);
        let (sessions, node, start) = (Sessions::default(), node_id("w1"), Instant::now());
        let _term = sessions.begin_term(start);
        let soon = start + REGISTRATION_TIMEOUT;
        let decide_at = |state: &State, now| decide(state, &sessions.liveness(PERIOD).unwrap(), now);
        sessions.register(&node, "a", start).unwrap();
        sessions.record_disconnection(&node, "a", start);
        assert!(decide_at(&cluster.state, start).is_empty());
        let mut commands = decide_at(&cluster.state, soon);
        assert_eq!(marked(&commands, NodeState::Unknown), ["w1"]);
        cluster.apply(commands.remove(0));
        assert!(decide_at(&cluster.state, soon).is_empty());

        sessions.register(&node, "b", soon).unwrap();
        sessions.record_disconnection(&node, "a", soon);
        assert_eq!(marked(&decide_at(&cluster.state, soon), NodeState::Ready), ["w1"]);
    }

    #[test]
    fn a_new_leader_waits_twice_as_long() {
        let cluster = TestCluster::with_workers(1);
        let start = Instant::now();
        let liveness = liveness(start, &[]);
        assert!(down(&decide(&cluster.state, &liveness, start + PERIOD * 5)).is_empty());
        assert_eq!(down(&decide(&cluster.state, &liveness, start + PERIOD * 6)), ["w1"]);
    }

    #[test]
    fn a_worker_that_was_lost_with_the_leader_is_unknown_soon_and_then_down() {
        let mut cluster = TestCluster::with_workers(2);
        let start = Instant::now();
        let silent = liveness(start, &[("w2", start)]);
        let soon = start + REGISTRATION_TIMEOUT;
        assert_eq!(next(&cluster.state, &silent), Some(soon));
        assert!(decide(&cluster.state, &silent, start + REGISTRATION_TIMEOUT / 2).is_empty());
        let commands = decide(&cluster.state, &silent, soon);
        assert_eq!(marked(&commands, NodeState::Unknown), ["w1"]);
        for command in commands {
            cluster.apply(command);
        }
        assert!(decide(&cluster.state, &silent, soon).is_empty(), "it is marked once");
        // It registers after all, while it is being marked.
        let back = decide(&cluster.state, &liveness(start, &[("w1", soon), ("w2", soon)]), soon);
        assert_eq!(marked(&back, NodeState::Ready), ["w1"]);
        let at_last = liveness(start, &[("w2", start + PERIOD * 6)]);
        assert_eq!(down(&decide(&cluster.state, &at_last, start + PERIOD * 6)), ["w1"]);
    }

    #[test]
    fn a_worker_that_joins_late_in_a_term_gets_as_long_for_its_first_heartbeat() {
        let start = Instant::now();
        let liveness = liveness(start, &[("w1", start + PERIOD * 100)]);
        let mut seen = WorkersFirstSeen::new(&TestCluster::with_workers(1).state, start);
        let mut cluster = TestCluster::with_workers(2);
        cluster.node_state("w2", NodeState::Unknown);
        let joined = start + PERIOD * 99;
        seen.update(&cluster.state, joined);
        let late = joined + PERIOD * 6;
        let at = |now: Instant| super::decide(&cluster.state, &liveness, &seen, now);
        assert!(at(joined + PERIOD).is_empty());
        assert_eq!(super::next_deadline(&cluster.state, &liveness, &seen), Some(start + PERIOD * 103));
        let lost = at(late);
        assert_eq!(down(&lost), ["w1", "w2"]);
        let Some(Command::SetNodeState { message, .. }) = lost.last() else { panic!("{lost:?}") };
        assert_eq!(message, "heartbeat failure: none received since the node joined");
        // Another call does not restart the time of known workers. A worker that was removed counts as new when it
        // joins again.
        seen.update(&cluster.state, late);
        assert_eq!(down(&super::decide(&cluster.state, &liveness, &seen, late)), ["w1", "w2"]);
        seen.update(&TestCluster::with_workers(1).state, late);
        seen.update(&cluster.state, late);
        assert_eq!(down(&super::decide(&cluster.state, &liveness, &seen, late)), ["w1"]);
    }

    #[test]
    fn only_managers_with_an_agent_must_send_heartbeats() {
        let cluster = TestCluster::with_workers_that(1, |node| node.runs_tasks = node.id == node_id("m1"));
        let start = Instant::now();
        let lost = decide(&cluster.state, &liveness(start, &[]), start + PERIOD * 6);
        assert_eq!(down(&lost), ["m1"]);
    }

    #[test]
    fn a_worker_that_is_down_is_ready_again_after_a_heartbeat() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.node_state("w1", NodeState::Down);
        let start = Instant::now();
        let heard = liveness(start, &[("w1", start)]);
        let ready = Command::SetNodeState { node: node_id("w1"), state: NodeState::Ready, message: String::new() };
        assert_eq!(decide(&cluster.state, &heard, start + PERIOD), [ready]);
        assert_eq!(decide(&cluster.state, &heard, start + PERIOD * 3), []);
    }

    #[test]
    fn a_worker_that_is_down_is_not_marked_again() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.node_state("w1", NodeState::Down);
        let start = Instant::now();
        assert!(decide(&cluster.state, &liveness(start, &[]), start + PERIOD * 60).is_empty());
        assert_eq!(next(&cluster.state, &liveness(start, &[])), None);
    }
}
