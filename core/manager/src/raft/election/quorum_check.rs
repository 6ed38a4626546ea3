//! Silences a leader that reaches no quorum.
//!
//! A manager that hears its leader refuses every pre-vote. So a leader that reaches only a few managers could keep a
//! connected majority from electing another one. openraft cannot make a leader step down. Instead the leader sends
//! neither heartbeats nor entries until a quorum answers again. It asks with pre-votes, which change nothing on the
//! others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use wardroom_api::v1;
use wardroom_keys::failpoint::is_planted;

use crate::net::channel_pool::ChannelPool;
use crate::raft::Consensus;
use crate::raft::transport::wire;

/// Whether this leader sends nothing. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Silence(Arc<AtomicBool>);

impl Silence {
    pub(crate) fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn set(&self, is_on: bool) {
        if !self.0.swap(is_on, Ordering::Relaxed) && is_on {
            tracing::warn!(
                "this leader cannot reach a quorum; it stops sending heartbeats so that the other managers can elect a \
                 new leader"
            );
        }
    }
}

/// Checks the quorum whenever this manager leads other voters. Returns only if Raft has stopped.
pub(crate) async fn run(consensus: Consensus, channels: ChannelPool) {
    let mut server = consensus.raft.server_metrics();
    loop {
        server.mark_unchanged();
        let checking = async {
            if !consensus.leads() || consensus.view().is_only_voter() || is_planted("raft.no-quorum-check") {
                return std::future::pending().await;
            }
            check(&consensus, &channels).await;
        };
        tokio::select! {
            biased;
            changed = server.changed() => if changed.is_err() { return },
            () = checking => {}
        }
        consensus.silence.set(false);
    }
}

/// Never returns.
async fn check(consensus: &Consensus, channels: &ChannelPool) {
    loop {
        // A new leader needs that long for its first answers.
        let shortest = Duration::from_millis(consensus.timing.now().election_min_ms);
        sleep(consensus.view().confirmation_left(consensus.timing.now()).unwrap_or(shortest)).await;
        let is_confirmed = consensus.view().confirmation_left(consensus.timing.now()).is_some();
        consensus.silence.set(!is_confirmed && !should_send(consensus, channels).await);
    }
}

/// Whether a quorum answers, or any manager has a later vote. Raft learns of that vote from the answer to a heartbeat,
/// and then steps down.
async fn should_send(consensus: &Consensus, channels: &ChannelPool) -> bool {
    let own = consensus.raft.server_metrics().borrow().vote;
    let time_limit = 2 * Duration::from_millis(consensus.timing.now().election_max_ms);
    let mut is_replaced = false;
    let counts = |answer: &v1::VoteResponse, _: &v1::VoteRequest| {
        is_replaced |= wire::vote_from(answer.vote).is_ok_and(|vote| vote > own);
        true
    };
    consensus.collect_pre_votes(channels, time_limit, counts).await || is_replaced
}
