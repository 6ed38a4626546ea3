//! Starts an election when no heartbeats arrive from a leader. This replaces openraft's own timer, whose timeouts
//! cannot be changed after startup.
//!
//! This module also has the steps with which a leader hands over to another manager, which openraft does not support.
//!
//! Before an election, this manager asks the others whether they would vote for it (pre-vote). It raises the term only
//! if a quorum would. So a manager that misses heartbeats cannot unseat a leader that the others hear, and a manager
//! that is alone keeps its term.
//!
//! Managers of earlier versions do not know pre-votes and treat them as real ones. Therefore a pre-vote has term 0,
//! which they refuse without any effect. Such a refusal counts as a granted pre-vote, so during an upgrade a manager
//! that misses heartbeats can still cause an election.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::raft::VoteRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use wardroom_api::v1;
use wardroom_keys::Random;

use crate::config::Timing;
use crate::net::channel_pool::{ChannelPool, Lane};
use crate::raft::Consensus;
use crate::raft::stop_reason::StopReason;
use crate::raft::transport::wire;
use crate::raft::types::{LogId, Membership, Vote};
use crate::status_table::ManagerStatuses;
use crate::wire::legacy::would_grant_vote;

/// The pause between two pre-votes grows with each failure, up to this multiple of its initial length.
const PAUSE_FACTOR_MAX: u32 = 4;

/// The state that the election timer shares with the rest of the Raft module. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Elections {
    /// While this is set, this manager starts no election. It is set while the manager hands over its leadership, and
    /// after it has found that its log has lost entries.
    is_suspended: Arc<watch::Sender<bool>>,
    /// Identifies the leader, by its Raft vote, if that leader seems to be gone. That is the case when neither this
    /// manager nor any voter that answered has had a recent heartbeat from it.
    lost_leader: Arc<watch::Sender<Option<Vote>>>,
    /// The term of the last leader that this manager tried to replace, and when this manager last heard from that
    /// leader.
    last_heard: Arc<watch::Sender<Option<(u64, Instant)>>>,
}

impl Elections {
    pub(crate) fn new() -> Self {
        Self {
            is_suspended: Arc::new(watch::Sender::new(false)),
            lost_leader: Arc::new(watch::Sender::new(None)),
            last_heard: Arc::new(watch::Sender::new(None)),
        }
    }

    /// Keeps this manager from starting elections until [`Self::resume`] is called.
    pub(crate) fn suspend(&self) {
        self.is_suspended.send_replace(true);
    }

    fn resume(&self) {
        self.is_suspended.send_replace(false);
    }

    /// Whether the leader that `vote` identifies seems to be gone, because its heartbeats have stopped.
    pub(crate) fn is_leader_lost(&self, vote: &Vote) -> bool {
        self.lost_leader.borrow().as_ref() == Some(vote)
    }

    pub(crate) fn watch_lost_leader(&self) -> watch::Receiver<Option<Vote>> {
        self.lost_leader.subscribe()
    }

    /// Remembers when this manager last heard from the old leader, so that its status can later report how long the
    /// cluster had no leader. Call it before starting an election.
    fn note_last_heard(&self, contact: &Contact) {
        if let Some(heard_at) = Instant::now().checked_sub(contact.heard_ago)
            && contact.is_with_leader()
        {
            self.last_heard.send_replace(Some((contact.vote.leader_id.term, heard_at)));
        }
    }

    /// Records that a leader is being heard again, by this manager or by another voter.
    pub(crate) fn clear_lost_leader(&self) {
        self.set_lost_leader(None);
    }

    /// Marks the leader that `vote` identifies as gone, or removes that mark.
    fn set_lost_leader(&self, vote: Option<Vote>) {
        self.lost_leader.send_if_modified(|lost_leader| {
            let has_changed = *lost_leader != vote;
            *lost_leader = vote;
            has_changed
        });
    }
}

/// When this manager last heard from the manager that it currently supports. That is the leader or, during an election,
/// the candidate that got this manager's vote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contact {
    pub(crate) vote: Vote,
    /// Time since this manager last heard from the leader or candidate that it supports, or since it started.
    pub(crate) heard_ago: Duration,
    /// Whether this manager has started an election that is not decided yet.
    pub(crate) is_candidate: bool,
}

impl Contact {
    /// Whether the contact was with an elected leader, and not with a candidate.
    fn is_with_leader(&self) -> bool {
        self.vote.committed
    }

    /// Whether anything has happened since the `earlier` reading: either a message from the leader or candidate has
    /// arrived, or this manager has changed its vote.
    fn is_newer_than(&self, earlier: &Self) -> bool {
        self.vote != earlier.vote || self.heard_ago < earlier.heard_ago
    }
}

/// The answer to a pre-vote, in which another manager asks "would you vote for me?" before it starts a real election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PreVoteAnswer {
    pub(crate) granted: bool,
    /// Whether the answering manager is the leader, or has heard it recently.
    pub(crate) hears_leader: bool,
}

/// Decides whether this manager would vote for the candidate that sent `request`. It refuses if it leads, if it has
/// recently heard another leader or candidate, or if its own log is ahead of the candidate's.
pub(crate) fn decide_pre_vote(
    contact: &Contact,
    is_confirmed_leader: bool,
    own_last_entry: Option<LogId>,
    request: &VoteRequest<u64>,
    timing: Timing,
) -> PreVoteAnswer {
    // After voting for a candidate, keep refusing others for a while too, so that the candidate has time to become the
    // leader.
    let support_ms = if contact.is_with_leader() { timing.election_max_ms } else { timing.election_min_ms };
    let is_contact_recent = contact.heard_ago <= Duration::from_millis(support_ms);
    let voted_for_other = contact.vote.leader_id.node_id != request.vote.leader_id.node_id;
    let supports_other = is_confirmed_leader || (is_contact_recent && voted_for_other);

    let is_candidate_up_to_date = request.last_log_id >= own_last_entry;
    PreVoteAnswer {
        granted: !supports_other && is_candidate_up_to_date,
        hears_leader: supports_other && contact.is_with_leader(),
    }
}

/// Returns how much longer this manager waits for its leader or candidate before it tries to start an election.
///
/// The other voters refuse pre-votes for the longest election timeout after their last heartbeat. They may have
/// received that heartbeat up to `heartbeat_arrival_skew` later than this manager, so that is added to the wait.
/// `jitter` is a random number from 0 to 1, which keeps two managers from starting elections at the same time.
fn time_until_election(
    contact: &Contact,
    is_only_voter: bool,
    timing: Timing,
    heartbeat_arrival_skew: Duration,
    jitter: f64,
) -> Duration {
    if is_only_voter && !contact.is_candidate {
        // No other manager could be the leader.
        return Duration::ZERO;
    }
    let min_timeout = Duration::from_millis(timing.election_min_ms);
    let max_timeout = Duration::from_millis(timing.election_max_ms);
    let fixed_wait = if contact.is_with_leader() { max_timeout + heartbeat_arrival_skew } else { min_timeout };
    let random_wait = max_timeout.saturating_sub(min_timeout).mul_f64(jitter);
    (fixed_wait + random_wait).saturating_sub(contact.heard_ago)
}

/// Returns a random number from 0 to 1.
fn random_fraction(random: &dyn Random) -> f64 {
    let top_bits = u16::try_from(random.next_u64() >> 48).unwrap_or_default();
    f64::from(top_bits) / f64::from(u16::MAX)
}

/// While this guard exists, this manager sends no heartbeats and starts no elections, so that another manager can take
/// over as leader.
pub(crate) struct HandoverGuard {
    consensus: Consensus,
}

impl Drop for HandoverGuard {
    fn drop(&mut self) {
        self.consensus.raft.runtime_config().heartbeat(true);
        self.consensus.elections.resume();
    }
}

/// The result of a pre-vote, in which this manager asks the other voters whether they would elect it.
enum PreVoteResult {
    /// A quorum would vote for this manager.
    Granted,
    /// No quorum would vote for this manager, and at least one voter still gets heartbeats from the leader.
    LeaderStillHeard,
    /// No quorum would vote for this manager, and none of the voters that answered gets heartbeats from the leader.
    NoQuorum,
}

/// Runs the election timer. It starts an election whenever this manager has not heard from a leader for too long, and a
/// quorum would vote for it. Returns only if Raft has stopped.
pub(crate) async fn run(
    consensus: Consensus,
    managers: ManagerStatuses,
    channels: ChannelPool,
    random: Arc<dyn Random>,
) {
    let mut server_metrics = consensus.raft.server_metrics();
    let mut is_suspended = consensus.elections.is_suspended.subscribe();
    let mut statuses = managers.subscribe();
    let mut jitter = random_fraction(&*random);
    let mut failed_pre_votes = 0_u32;
    loop {
        server_metrics.mark_unchanged();
        is_suspended.mark_unchanged();
        consensus.timing.adopt_measurements(&statuses.borrow_and_update(), &consensus.leader_node_id());
        if !consensus.may_start_election() {
            failed_pre_votes = 0;
            tokio::select! {
                biased;
                changed = server_metrics.changed() => if changed.is_err() { return },
                _ = is_suspended.changed() => {}
                _ = statuses.changed() => {}
            }
            continue;
        }

        // `last_contact` lets Raft handle the queued heartbeats first. Otherwise a slow disk write on this manager
        // could make a healthy leader look silent.
        let Ok(contact) = consensus.last_contact().await else { return };
        let timing = consensus.timing.current();
        let min_timeout = Duration::from_millis(timing.election_min_ms);
        let heartbeat_arrival_skew = consensus.timing.heartbeat_arrival_skew();
        if contact.is_with_leader() && contact.vote.leader_id.node_id == consensus.own_raft_id() {
            // This manager has just been elected, but Raft's metrics do not show that yet.
            sleep(min_timeout).await;
            continue;
        }
        let wait =
            time_until_election(&contact, consensus.status().is_only_voter(), timing, heartbeat_arrival_skew, jitter);
        if !wait.is_zero() {
            consensus.elections.clear_lost_leader();
            failed_pre_votes = 0;
            sleep(wait).await;
            continue;
        }

        jitter = random_fraction(&*random);
        // Give the pre-vote more time after each failure. The other managers may be far away, and the timeouts may not
        // have adapted to that yet.
        let time_limit = min_timeout * (1 + failed_pre_votes);
        let result = consensus.hold_pre_vote(&contact.vote, &channels, time_limit).await;
        let Ok(latest_contact) = consensus.last_contact().await else { return };
        if latest_contact.is_newer_than(&contact) {
            // A leader or candidate was heard during the pre-vote, so the result is out of date.
            continue;
        }

        match result {
            PreVoteResult::Granted => {
                tracing::info!(term = contact.vote.leader_id.term, "no heartbeat from a leader; starting an election");
                failed_pre_votes = 0;
                if consensus.start_election().await.is_err() {
                    return;
                }
                continue;
            }
            PreVoteResult::LeaderStillHeard => consensus.elections.clear_lost_leader(),
            PreVoteResult::NoQuorum => consensus.elections.set_lost_leader(Some(contact.vote)),
        }
        failed_pre_votes = PAUSE_FACTOR_MAX.min(failed_pre_votes + 1);
        let initial_pause = heartbeat_arrival_skew.mul_f64(1.0 + jitter);
        sleep(initial_pause * failed_pre_votes).await;
    }
}

impl Consensus {
    /// Stops this leader's heartbeats, and keeps it from starting elections, until the guard is dropped.
    pub(crate) fn suspend_for_handover(&self) -> HandoverGuard {
        self.raft.runtime_config().heartbeat(false);
        self.elections.suspend();
        HandoverGuard { consensus: self.clone() }
    }

    /// Returns how much longer this manager will refuse to vote for another one. Raft refuses for the duration `lease`
    /// after the last heartbeat from a leader or, on the leader itself, after its election.
    pub(crate) async fn remaining_lease(&self, lease: Duration) -> Duration {
        match self.raft.with_raft_state(openraft::RaftState::vote_last_modified).await {
            Ok(Some(modified_at)) => lease.saturating_sub(modified_at.elapsed()),
            Ok(None) | Err(_) => Duration::ZERO,
        }
    }

    /// Starts an election now, without a pre-vote. The error means that Raft has stopped.
    pub(crate) async fn start_election(&self) -> Result<(), StopReason> {
        let contact = self.last_contact().await?;
        self.elections.note_last_heard(&contact);
        self.raft.trigger().elect().await.map_err(StopReason::from)
    }

    /// Returns the term of the last leader that this manager tried to replace, and how long ago this manager last heard
    /// from that leader.
    pub(crate) fn previous_leader_last_heard(&self) -> Option<(u64, Duration)> {
        self.elections.last_heard.borrow().map(|(term, heard_at)| (term, heard_at.elapsed()))
    }

    fn own_raft_id(&self) -> u64 {
        self.raft.server_metrics().borrow().id
    }

    /// Whether this manager is allowed to start elections. It must be a voter, must not be the leader already, and must
    /// not have its elections suspended.
    fn may_start_election(&self) -> bool {
        let server_metrics = self.raft.server_metrics();
        let server = server_metrics.borrow();
        let is_voter = server.membership_config.membership().voter_ids().any(|id| id == server.id);
        is_voter && !server.state.is_leader() && !*self.elections.is_suspended.borrow()
    }

    /// Returns this manager's last contact with a leader or candidate, once Raft has handled all messages that have
    /// already arrived. The error means that Raft has stopped.
    pub(crate) async fn last_contact(&self) -> Result<Contact, StopReason> {
        let contact = self.raft.with_raft_state(|state| {
            let heard_ago = match state.vote_last_modified() {
                Some(modified_at) => modified_at.elapsed(),
                None => Duration::MAX,
            };
            Contact { vote: *state.vote_ref(), heard_ago, is_candidate: state.server_state.is_candidate() }
        });
        contact.await.map_err(StopReason::from)
    }

    /// Asks the other voters whether they would vote for this manager. `leader_vote` identifies the leader whose
    /// heartbeats have stopped arriving here.
    async fn hold_pre_vote(&self, leader_vote: &Vote, channels: &ChannelPool, time_limit: Duration) -> PreVoteResult {
        let mut is_leader_heard = false;
        let is_granted = self
            .collect_pre_votes(channels, time_limit, |response, request| {
                // Count the voter only if it hears from the same leader that this manager has lost. A voter with
                // another leader may belong to a cluster that was split off by force.
                is_leader_heard |= response.is_led && response.vote == Some(wire::encode_vote(leader_vote));
                would_grant_vote(response, request)
            })
            .await;

        if is_granted {
            PreVoteResult::Granted
        } else if is_leader_heard {
            PreVoteResult::LeaderStillHeard
        } else {
            PreVoteResult::NoQuorum
        }
    }

    /// Sends a pre-vote to the other voters, and returns whether this manager and its supporters form a quorum.
    /// `is_supporter` decides which responses count as support.
    pub(crate) async fn collect_pre_votes(
        &self,
        channels: &ChannelPool,
        time_limit: Duration,
        mut is_supporter: impl FnMut(&v1::VoteResponse, &v1::VoteRequest) -> bool,
    ) -> bool {
        let server = self.raft.server_metrics().borrow().clone();
        let membership = server.membership_config.membership();
        let mut supporters = BTreeSet::from([server.id]);
        if is_quorum(membership, &supporters) {
            return true;
        }

        // Managers of earlier versions take a pre-vote for a real vote. Term 0 makes them refuse it without any effect.
        let vote_request = VoteRequest::new(Vote::new(0, server.id), self.log.head().last);
        let request = v1::VoteRequest { pre_vote: true, ..wire::encode_vote_request(&vote_request) };
        let mut calls = FuturesUnordered::new();
        for raft_id in membership.voter_ids() {
            if raft_id != server.id
                && let Some(peer) = membership.get_node(&raft_id)
            {
                calls.push(async move { (raft_id, channels.call(peer, Lane::Urgent, request, time_limit).await) });
            }
        }

        while let Some((raft_id, response)) = calls.next().await {
            if response.is_ok_and(|response| is_supporter(&response, &request)) {
                supporters.insert(raft_id);
            }
            if is_quorum(membership, &supporters) {
                return true;
            }
        }
        false
    }
}

/// Whether these members are a majority of the voters. While the voters change, they must be a majority of both the old
/// and the new voters.
fn is_quorum(membership: &Membership, raft_ids: &BTreeSet<u64>) -> bool {
    membership.get_joint_config().iter().all(|voters| voters.intersection(raft_ids).count() > voters.len() / 2)
}

#[cfg(test)]
mod tests {
    use openraft::raft::VoteResponse;

    use super::*;
    use crate::raft::election::timing::AdaptiveTiming;
    use crate::raft::storage::encode;

    const TIMING: Timing = Timing::fast();

    fn contact(vote: Vote, heard_ago_ms: u64) -> Contact {
        Contact { vote, heard_ago: Duration::from_millis(heard_ago_ms), is_candidate: false }
    }

    #[test]
    fn a_manager_that_hears_its_leader_grants_no_pre_vote() {
        let last = Some(encode::position(3, 1, 8));
        let answer_of = |contact, leads, behind| {
            let last_of_candidate = Some(encode::position(3, 1, if behind { 7 } else { 8 }));
            let request = VoteRequest::new(Vote::new(4, 2), last_of_candidate);
            let answer = decide_pre_vote(&contact, leads, last, &request, TIMING);
            (answer.granted, answer.hears_leader)
        };
        let follower = |ago| contact(Vote::new_committed(3, 1), ago);
        assert_eq!(answer_of(follower(160), false, false), (false, true));
        assert_eq!(answer_of(follower(161), false, false), (true, false));
        assert_eq!(answer_of(follower(900), false, true), (false, false), "the candidate lacks an entry");
        let leader = contact(Vote::new_committed(3, 9), 60_000);
        assert_eq!(answer_of(leader, true, false), (false, true));
        assert_eq!(answer_of(leader, false, false), (true, false), "no quorum confirms the leader");
    }

    #[test]
    fn a_candidate_gets_time_to_win_before_another_one_begins() {
        let request = VoteRequest::new(Vote::new(5, 2), None);
        let voted = |node, ago| contact(Vote::new(4, node), ago);
        let grants = |contact: Contact| decide_pre_vote(&contact, false, None, &request, TIMING).granted;
        assert!(!grants(voted(3, 100)));
        assert!(grants(voted(3, 101)));
        assert!(grants(voted(2, 50)), "it was the same candidate");
    }

    #[test]
    fn a_manager_of_an_earlier_version_counts_as_willing_unless_it_has_more_entries() {
        let last = |index| Some(encode::position(3, 1, index));
        let request = wire::encode_vote_request(&VoteRequest::new(Vote::new(0, 2), last(8)));
        let old = |index| wire::encode_vote_response(&VoteResponse::new(Vote::new(9, 1), last(index), false));
        assert!(would_grant_vote(&old(8), &request));
        assert!(!would_grant_vote(&old(9), &request));
        let new = |granted| v1::VoteResponse { granted, last: None, ..old(8) };
        assert!(would_grant_vote(&new(true), &request));
        assert!(!would_grant_vote(&new(false), &request));
    }

    #[test]
    fn an_election_begins_after_the_lease_and_a_random_pause() {
        let heartbeat_arrival_skew = Duration::from_millis(TIMING.election_min_ms);
        let left = |contact: Contact, jitter| {
            time_until_election(&contact, false, TIMING, heartbeat_arrival_skew, jitter).as_millis()
        };
        let led = |ago| contact(Vote::new_committed(3, 1), ago);
        assert_eq!((left(led(0), 0.0), left(led(0), 1.0)), (260, 320));
        assert_eq!(left(led(259), 0.0), 1);
        assert_eq!(left(led(260), 0.0), 0);
        assert_eq!(left(contact(Vote::new(3, 1), 0), 0.0), 100);
        assert!(
            time_until_election(&led(0), true, TIMING, heartbeat_arrival_skew, 1.0).is_zero(),
            "there is no other voter"
        );
    }

    #[test]
    fn on_slow_disks_an_election_begins_after_at_most_nine_writes() {
        let write = Duration::from_millis(300);
        let timing = AdaptiveTiming::new(TIMING);
        (0..9).for_each(|_| timing.note_write(write));
        let led = contact(Vote::new_committed(3, 1), 0);
        let left = |jitter| time_until_election(&led, false, timing.current(), timing.heartbeat_arrival_skew(), jitter);
        assert_eq!((left(0.0), left(1.0)), (write * 7, write * 9));
    }
}
