//! Starts an election when no leader is heard. This replaces openraft's own timer, whose timeouts are fixed at the
//! start.
//!
//! Also hands the leadership over, which openraft cannot do.
//!
//! Before an election, this manager asks the others whether they would vote for it (pre-vote). It raises the term only
//! if a quorum would. So a manager that misses heartbeats cannot unseat a leader that the others hear, and a manager
//! that is alone keeps its term.
//!
//! Managers of earlier versions do not know pre-votes and treat them as real ones. Therefore a pre-vote has term 0,
//! which they refuse without any effect. They count as willing, so during an upgrade a manager that misses heartbeats
//! can still cause an election, as before.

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
use crate::raft::types::{LogId, Vote};
use crate::status_table::ManagerStatuses;

/// Greatest factor by which the pause between two unsuccessful pre-votes grows.
const PAUSE_FACTOR_MAX: u32 = 4;

/// What the timer shares with the rest of this module. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Elections {
    /// Set while this manager hands the leadership over.
    held: Arc<watch::Sender<bool>>,
    /// The vote of a leader from which neither this manager nor any that answers has heard for too long.
    lost: Arc<watch::Sender<Option<Vote>>>,
    /// The term of the leader that this manager has tried to replace, and when it was last heard.
    last_heard: Arc<watch::Sender<Option<(u64, Instant)>>>,
}

impl Elections {
    pub(crate) fn new() -> Self {
        Self {
            held: Arc::new(watch::Sender::new(false)),
            lost: Arc::new(watch::Sender::new(None)),
            last_heard: Arc::new(watch::Sender::new(None)),
        }
    }

    /// Keeps this manager from starting elections.
    pub(crate) fn hold(&self, held: bool) {
        self.held.send_replace(held);
    }

    pub(crate) fn is_lost(&self, vote: &Vote) -> bool {
        self.lost.borrow().as_ref() == Some(vote)
    }

    pub(crate) fn changes(&self) -> watch::Receiver<Option<Vote>> {
        self.lost.subscribe()
    }

    /// Records when the leader was last heard. Call it before this manager starts an election.
    pub(crate) fn note_last_heard(&self, contact: &Contact) {
        let at = Instant::now().checked_sub(contact.heard_ago);
        if let Some(at) = at.filter(|_| contact.vote.committed) {
            self.last_heard.send_replace(Some((contact.vote.leader_id.term, at)));
        }
    }

    /// The term of the leader that this manager has tried to replace, and how long ago it was last heard.
    pub(crate) fn last_heard(&self) -> Option<(u64, Duration)> {
        self.last_heard.borrow().map(|(term, at)| (term, at.elapsed()))
    }

    /// Records the leader that is lost, or that there is a leader again.
    pub(crate) fn note_lost(&self, vote: Option<Vote>) {
        self.lost.send_if_modified(|lost| {
            let is_new = *lost != vote;
            *lost = vote;
            is_new
        });
    }
}

/// What a manager knows about the leader or candidate for which it voted last.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contact {
    pub(crate) vote: Vote,
    /// Time since it was heard, or since this manager's start.
    pub(crate) heard_ago: Duration,
    /// Whether this manager has started an election that is not decided yet.
    pub(crate) is_candidate: bool,
}

impl Contact {
    /// Whether anybody was heard, or got this manager's vote, since the earlier contact.
    fn is_newer_than(&self, earlier: &Self) -> bool {
        self.vote != earlier.vote || self.heard_ago < earlier.heard_ago
    }
}

/// The answer to a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PreVote {
    pub(crate) granted: bool,
    /// Whether the manager hears a leader.
    pub(crate) is_led: bool,
}

/// Decides whether this manager would vote for a candidate. `leads`: a quorum has confirmed recently that this manager
/// leads. `last`: the last entry of this manager.
pub(crate) fn pre_vote(
    contact: &Contact,
    leads: bool,
    last: Option<LogId>,
    ballot: &VoteRequest<u64>,
    timing: Timing,
) -> PreVote {
    // After its vote, a candidate needs some time to be heard as the leader.
    let time_limit = if contact.vote.committed { timing.election_max_ms } else { timing.election_min_ms };
    let is_recent = contact.heard_ago <= Duration::from_millis(time_limit);
    let is_other = contact.vote.leader_id.node_id != ballot.vote.leader_id.node_id;
    let hears = leads || (is_recent && is_other);
    PreVote { granted: !hears && ballot.last_log_id >= last, is_led: hears && contact.vote.committed }
}

/// How long to wait for the leader or candidate. The others grant no pre-vote until the leader's lease has ended for
/// them, too; they may have heard it later by `difference`. `share`, from 0 to 1, keeps two managers from starting
/// elections at the same time. The only voter does not wait for a leader, because there is no other.
fn timeout_left(contact: &Contact, is_only_voter: bool, timing: Timing, difference: Duration, share: f64) -> Duration {
    let min = Duration::from_millis(timing.election_min_ms);
    let max = Duration::from_millis(timing.election_max_ms);
    if is_only_voter && !contact.is_candidate {
        return Duration::ZERO;
    }
    let shortest = if contact.vote.committed { max + difference } else { min };
    (shortest + max.saturating_sub(min).mul_f64(share)).saturating_sub(contact.heard_ago)
}

/// A random number from 0 to 1.
fn draw(random: &dyn Random) -> f64 {
    f64::from(u16::try_from(random.next_u64() >> 48).unwrap_or_default()) / f64::from(u16::MAX)
}

/// Keeps this manager from sending heartbeats and starting elections until it is dropped.
pub(crate) struct SilencedLeader(Consensus);

impl Drop for SilencedLeader {
    fn drop(&mut self) {
        self.0.raft.runtime_config().heartbeat(true);
        self.0.elections.hold(false);
    }
}

/// The result of asking all voters.
enum PreVoteResult {
    Quorum,
    /// Somebody still hears the leader.
    Led,
    NoQuorum,
}

/// Starts elections when they are needed. Returns only if Raft has stopped.
pub(crate) async fn run(
    consensus: Consensus,
    managers: ManagerStatuses,
    channels: ChannelPool,
    random: Arc<dyn Random>,
) {
    let mut server = consensus.raft.server_metrics();
    let mut held = consensus.elections.held.subscribe();
    let mut managers = managers.subscribe();
    let mut share = draw(&*random);
    let mut unsuccessful = 0_u32;
    loop {
        server.mark_unchanged();
        held.mark_unchanged();
        consensus.timing.follow(&managers.borrow_and_update(), &consensus.leader_node_id());
        if !consensus.may_elect() {
            unsuccessful = 0;
            tokio::select! {
                biased;
                changed = server.changed() => if changed.is_err() { return },
                _ = held.changed() => {}
                _ = managers.changed() => {}
            }
            continue;
        }
        // Raft answers this after the heartbeats that arrived before, so none is overlooked after a slow write.
        let Ok(contact) = consensus.contact().await else { return };
        let timing = consensus.timing.now();
        let shortest = Duration::from_millis(timing.election_min_ms);
        let difference = consensus.timing.contact_difference();
        if contact.vote.committed && contact.vote.leader_id.node_id == consensus.raft.server_metrics().borrow().id {
            // This manager has just been elected, and its metrics will tell soon.
            sleep(shortest).await;
            continue;
        }
        let left = timeout_left(&contact, consensus.view().is_only_voter(), timing, difference, share);
        if !left.is_zero() {
            consensus.elections.note_lost(None);
            unsuccessful = 0;
            sleep(left).await;
            continue;
        }
        share = draw(&*random);
        // Distant managers may need longer than the first patience before the round trip to them has been measured.
        let asked = consensus.ask_voters(&contact.vote, &channels, shortest * (1 + unsuccessful)).await;
        let Ok(latest) = consensus.contact().await else { return };
        if latest.is_newer_than(&contact) {
            continue;
        }
        match asked {
            PreVoteResult::Quorum => {
                tracing::info!(term = contact.vote.leader_id.term, "no heartbeat from a leader; starting an election");
                unsuccessful = 0;
                if !consensus.elect().await {
                    return;
                }
                continue;
            }
            PreVoteResult::Led => consensus.elections.note_lost(None),
            PreVoteResult::NoQuorum => consensus.elections.note_lost(Some(contact.vote)),
        }
        unsuccessful = PAUSE_FACTOR_MAX.min(unsuccessful + 1);
        sleep(difference.mul_f64(1.0 + share) * unsuccessful).await;
    }
}

impl Consensus {
    pub(crate) fn silence_leader(&self) -> SilencedLeader {
        self.raft.runtime_config().heartbeat(false);
        self.elections.hold(true);
        SilencedLeader(self.clone())
    }

    /// How long this manager still refuses its vote to others, because it knows a leader (possibly itself).
    pub(crate) async fn lease_left(&self, lease: Duration) -> Duration {
        let modified = self.raft.with_raft_state(openraft::RaftState::vote_last_modified).await;
        let age = modified.ok().flatten().map(|at| at.elapsed());
        age.map_or(Duration::ZERO, |age| lease.saturating_sub(age))
    }

    /// Starts an election now. Returns `false` if Raft has stopped.
    pub(crate) async fn elect(&self) -> bool {
        let Ok(contact) = self.contact().await else { return false };
        self.elections.note_last_heard(&contact);
        self.raft.trigger().elect().await.is_ok()
    }

    /// The term of the leader that this manager has tried to replace, and how long ago it was last heard.
    pub(crate) fn last_heard(&self) -> Option<(u64, Duration)> {
        self.elections.last_heard()
    }

    /// Whether this manager has to start an election if it hears no leader: it is a voter, does not lead, and does not
    /// hand the leadership over.
    fn may_elect(&self) -> bool {
        let server = self.raft.server_metrics();
        let server = server.borrow();
        let is_voter = server.membership_config.membership().voter_ids().any(|id| id == server.id);
        is_voter && !server.state.is_leader() && !*self.elections.held.borrow()
    }

    /// Waits until Raft has handled everything that arrived before. The error means that Raft has stopped.
    pub(crate) async fn contact(&self) -> Result<Contact, StopReason> {
        let contact = self.raft.with_raft_state(|state| Contact {
            vote: *state.vote_ref(),
            heard_ago: state.vote_last_modified().map_or(Duration::MAX, |at| at.elapsed()),
            is_candidate: state.server_state.is_candidate(),
        });
        contact.await.map_err(StopReason::from)
    }

    /// Asks the other voters whether they would vote for this manager. `leader`: the vote of the leader that this
    /// manager no longer hears.
    async fn ask_voters(&self, leader: &Vote, channels: &ChannelPool, time_limit: Duration) -> PreVoteResult {
        let mut is_led = false;
        let counts = |answer: &v1::VoteResponse, ballot: &v1::VoteRequest| {
            // A voter that hears another leader may belong to a new cluster, which was forced after this one was lost.
            is_led |= answer.is_led && answer.vote == Some(wire::vote(leader));
            is_willing(answer, ballot)
        };
        if self.collect_pre_votes(channels, time_limit, counts).await {
            return PreVoteResult::Quorum;
        }
        if is_led { PreVoteResult::Led } else { PreVoteResult::NoQuorum }
    }

    /// Sends a pre-vote to the other voters. Returns whether this manager and those whose answer `counts` are a quorum.
    pub(crate) async fn collect_pre_votes(
        &self,
        channels: &ChannelPool,
        time_limit: Duration,
        mut counts: impl FnMut(&v1::VoteResponse, &v1::VoteRequest) -> bool,
    ) -> bool {
        let server = self.raft.server_metrics().borrow().clone();
        let membership = server.membership_config.membership();
        let mut granted = BTreeSet::from([server.id]);
        // While the voters change, both the old and the new ones have to agree.
        let is_quorum = |granted: &BTreeSet<u64>| {
            let mut configs = membership.get_joint_config().iter();
            configs.all(|voters| voters.intersection(granted).count() > voters.len() / 2)
        };
        if is_quorum(&granted) {
            return true;
        }
        let vote = VoteRequest::new(Vote::new(0, server.id), self.log.head().last);
        let ballot = v1::VoteRequest { pre_vote: true, ..wire::ballot(&vote) };
        let voters = membership.voter_ids().filter(|id| *id != server.id);
        let voters = voters.filter_map(|id| Some((id, membership.get_node(&id)?)));
        let mut answers: FuturesUnordered<_> = voters
            .map(|(id, peer)| async move { (id, channels.call(peer, Lane::Urgent, ballot, time_limit).await) })
            .collect();
        while let Some((id, answer)) = answers.next().await {
            if answer.is_ok_and(|answer| counts(&answer, &ballot)) {
                granted.insert(id);
            }
            if is_quorum(&granted) {
                return true;
            }
        }
        false
    }
}

/// Whether a voter would vote for this manager. Only managers of earlier versions answer with their last entry. They
/// may vote for a manager that lacks none.
fn is_willing(answer: &v1::VoteResponse, ballot: &v1::VoteRequest) -> bool {
    let order = |last: Option<v1::LogPosition>| last.map(|last| (last.term, last.node, last.index));
    answer.granted || (answer.last.is_some() && order(answer.last) <= order(ballot.last))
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
        let asked = |contact, leads, behind| {
            let last_of_candidate = Some(encode::position(3, 1, if behind { 7 } else { 8 }));
            let ballot = VoteRequest::new(Vote::new(4, 2), last_of_candidate);
            let answer = pre_vote(&contact, leads, last, &ballot, TIMING);
            (answer.granted, answer.is_led)
        };
        let follower = |ago| contact(Vote::new_committed(3, 1), ago);
        assert_eq!(asked(follower(160), false, false), (false, true));
        assert_eq!(asked(follower(161), false, false), (true, false));
        assert_eq!(asked(follower(900), false, true), (false, false), "the candidate lacks an entry");
        let leader = contact(Vote::new_committed(3, 9), 60_000);
        assert_eq!(asked(leader, true, false), (false, true));
        assert_eq!(asked(leader, false, false), (true, false), "no quorum confirms the leader");
    }

    #[test]
    fn a_candidate_gets_time_to_win_before_another_one_begins() {
        let ballot = VoteRequest::new(Vote::new(5, 2), None);
        let voted = |node, ago| contact(Vote::new(4, node), ago);
        let grants = |contact: Contact| pre_vote(&contact, false, None, &ballot, TIMING).granted;
        assert!(!grants(voted(3, 100)));
        assert!(grants(voted(3, 101)));
        assert!(grants(voted(2, 50)), "it was the same candidate");
    }

    #[test]
    fn a_manager_of_an_earlier_version_counts_as_willing_unless_it_has_more_entries() {
        let last = |index| Some(encode::position(3, 1, index));
        let ballot = wire::ballot(&VoteRequest::new(Vote::new(0, 2), last(8)));
        let old = |index| wire::ballot_answer(&VoteResponse::new(Vote::new(9, 1), last(index), false));
        assert!(is_willing(&old(8), &ballot));
        assert!(!is_willing(&old(9), &ballot));
        let new = |granted| v1::VoteResponse { granted, last: None, ..old(8) };
        assert!(is_willing(&new(true), &ballot));
        assert!(!is_willing(&new(false), &ballot));
    }

    #[test]
    fn an_election_begins_after_the_lease_and_a_random_pause() {
        let difference = Duration::from_millis(TIMING.election_min_ms);
        let left = |contact: Contact, share| timeout_left(&contact, false, TIMING, difference, share).as_millis();
        let led = |ago| contact(Vote::new_committed(3, 1), ago);
        assert_eq!((left(led(0), 0.0), left(led(0), 1.0)), (260, 320));
        assert_eq!(left(led(259), 0.0), 1);
        assert_eq!(left(led(260), 0.0), 0);
        assert_eq!(left(contact(Vote::new(3, 1), 0), 0.0), 100);
        assert!(timeout_left(&led(0), true, TIMING, difference, 1.0).is_zero(), "there is no other voter");
    }

    #[test]
    fn on_slow_disks_an_election_begins_after_at_most_nine_writes() {
        let write = Duration::from_millis(300);
        let timing = AdaptiveTiming::new(TIMING);
        (0..9).for_each(|_| timing.note_write(write));
        let led = contact(Vote::new_committed(3, 1), 0);
        let left = |share| timeout_left(&led, false, timing.now(), timing.contact_difference(), share);
        assert_eq!((left(0.0), left(1.0)), (write * 7, write * 9));
    }
}
