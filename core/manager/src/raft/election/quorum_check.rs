//! Pauses the heartbeats and entries of a leader that cannot reach a quorum.
//!
//! A manager that hears its leader refuses every pre-vote. So a leader that reaches only a few managers could keep a
//! connected majority from electing another one. openraft cannot make a leader step down. Instead the leader sends
//! neither heartbeats nor entries until a quorum answers again. To find out when that is, it sends pre-votes, which
//! change nothing on the other managers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use wardroom_keys::failpoint::is_planted;

use crate::net::channel_pool::ChannelPool;
use crate::raft::Consensus;
use crate::raft::transport::wire;

/// A flag that stops the leader from sending heartbeats and log entries. It is set while the leader cannot reach a
/// quorum, so that the other managers can elect a new one. Cheap to clone; all clones share the flag.
#[derive(Clone, Default)]
pub(crate) struct ReplicationPause(Arc<AtomicBool>);

impl ReplicationPause {
    pub(crate) fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn turn_on(&self) {
        let was_on = self.0.swap(true, Ordering::Relaxed);
        if !was_on {
            tracing::warn!(
                "this leader cannot reach a quorum; it stops sending heartbeats so that the other managers can elect a \
                 new leader"
            );
        }
    }

    fn turn_off(&self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

/// Pauses this leader's replication whenever it cannot reach a quorum. The check starts over each time this manager's
/// role, vote or membership changes. Returns only if Raft has stopped.
pub(crate) async fn run(consensus: Consensus, channels: ChannelPool) {
    let mut server_metrics = consensus.raft.server_metrics();
    loop {
        server_metrics.mark_unchanged();
        tokio::select! {
            biased;
            changed = server_metrics.changed() => if changed.is_err() { return },
            () = pause_while_without_quorum(&consensus, &channels) => {}
        }
        consensus.replication_pause.turn_off();
    }
}

/// Keeps replication paused for as long as this leader cannot reach a quorum. Does nothing unless this manager leads
/// other voters. Never returns.
async fn pause_while_without_quorum(consensus: &Consensus, channels: &ChannelPool) {
    if !consensus.is_leader() || consensus.status().is_only_voter() || is_planted("raft.no-quorum-check") {
        return std::future::pending().await;
    }
    loop {
        // Sleep until the last acknowledgement from a quorum is too old to count. A new leader has no acknowledgement
        // yet, and gets one election timeout to obtain one.
        let election_timeout = Duration::from_millis(consensus.timing.current().election_min_ms);
        sleep(confirmation_time_left(consensus).unwrap_or(election_timeout)).await;

        if confirmation_time_left(consensus).is_some() || probe_finds_quorum_or_later_vote(consensus, channels).await {
            consensus.replication_pause.turn_off();
        } else {
            consensus.replication_pause.turn_on();
        }
    }
}

fn confirmation_time_left(consensus: &Consensus) -> Option<Duration> {
    consensus.status().confirmation_time_left(consensus.timing.current())
}

/// Decides whether a leader without a recent acknowledgement from a quorum should send heartbeats. It probes the other
/// voters with a pre-vote, which changes nothing on them.
///
/// Returns `true` if a quorum answers. Also returns `true` if any voter has moved on to a later leader or term. Raft
/// learns of that, and steps down, only through the answer to a heartbeat.
async fn probe_finds_quorum_or_later_vote(consensus: &Consensus, channels: &ChannelPool) -> bool {
    let own_vote = consensus.raft.server_metrics().borrow().vote;
    let time_limit = 2 * Duration::from_millis(consensus.timing.current().election_max_ms);
    let mut has_seen_later_vote = false;
    let has_quorum_answered = consensus
        .collect_pre_votes(channels, time_limit, |response, _request| {
            has_seen_later_vote |= wire::decode_vote(response.vote).is_ok_and(|vote| vote > own_vote);
            // The question is only who is reachable, so count every answer, even one that refuses the pre-vote.
            true
        })
        .await;
    has_quorum_answered || has_seen_later_vote
}
