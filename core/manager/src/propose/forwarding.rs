//! Proposes changes on any manager: sends them to the leader, and again to its successor if they were lost.
//!
//! ```text
//! call ─> control, on the manager that was asked ─> proposal ─> the leader's log ─> applied here: the answer
//! ```
//!
//! The manager that received a call builds its answer. If the leader fails, that manager sends the same proposal to the
//! next leader, unless the log already has it. See `raft/pending.rs`.

use std::iter;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{Request, Status};
use wardroom_api::v1;
use wardroom_state::command::{Actor, Command, Proposal};
use wardroom_state::model::ids::NodeId;
use wardroom_state::{DecodeError, State, decode_proposal, encode_proposal};

use crate::auth::caller::{Caller, Identity};
use crate::cluster_time::TOLERANCE_MS;
use crate::net::Peer;
use crate::net::channel_pool::{ChannelPool, Lane};
use crate::propose::batches::ProposalBatches;
use crate::propose::local::{Committed, LeaderReply, LocalProposer, check_size, system};
use crate::raft::{CommitResult, DEADLINE, Leadership, Outcome, ProposeError};
use crate::single_flight::SingleFlight;
use crate::wire::error::Failure;

/// Pause before a change or a call that a leader did not accept is sent again.
pub(crate) const PAUSE: Duration = Duration::from_millis(50);
/// How long after the leader has told its time this manager proposes without asking again.
const CONTACT_LIFETIME: Duration = Duration::from_secs(1);

/// Proposes changes, on this manager or through the leader. Cheap to clone.
#[derive(Clone)]
pub struct Proposer {
    pub(crate) local: LocalProposer,
    pub(crate) channels: ChannelPool,
    leadership: watch::Receiver<Leadership>,
    /// How far the leader is, for all calls that wait for it here.
    leader_index: Arc<SingleFlight<Option<v1::ProposeResponse>>>,
    contact: Arc<Mutex<Option<Contact>>>,
    route: Route,
}

/// When this manager has last caught up with another one that leads, unless that one runs an earlier release.
struct Contact {
    term: u64,
    at: Instant,
    batches: ProposalBatches,
}

/// Where changes are sent.
#[derive(Clone, PartialEq, Eq)]
enum Route {
    /// Only to this manager's own log. It has to lead.
    Here,
    /// To the leader, and again to its successor if they are lost.
    AnyLeader,
    /// Once to the leader of this term, without catching up first. `caller` is the operator's id, if there is one.
    Unread { term: u64, caller: String },
}

impl Proposer {
    pub(crate) fn new(local: LocalProposer, channels: ChannelPool, leadership: watch::Receiver<Leadership>) -> Self {
        Self { local, channels, leadership, leader_index: Arc::default(), contact: Arc::default(), route: Route::Here }
    }

    /// Returns a proposer that sends the changes of one call to the current leader.
    pub(crate) fn routed(&self) -> Self {
        Self { route: Route::AnyLeader, ..self.clone() }
    }

    /// Like [`Self::routed`], for a manager that has not caught up. A change fails with [`ProposeError::NotLeader`] if
    /// the leader of this term does not make it, for example because it knows that the caller was removed.
    pub(crate) fn unread(&self, term: u64, caller: &Caller) -> Self {
        let caller = caller.subject.as_deref().unwrap_or_default().to_owned();
        Self { route: Route::Unread { term, caller }, ..self.clone() }
    }

    /// Whether this manager has just caught up with a leader of this term that takes proposals of [`Self::unread`].
    pub(crate) fn is_in_contact(&self, term: u64) -> bool {
        self.contact.lock().as_ref().is_some_and(|known| known.term == term && known.at.elapsed() < CONTACT_LIFETIME)
    }

    /// Whether changes are forwarded. This manager need not be the leader then.
    pub(crate) fn is_routed(&self) -> bool {
        self.route != Route::Here
    }

    /// The leader, if it is another manager.
    pub(crate) fn other_leader(&self) -> Option<Peer> {
        let known = self.leadership.borrow();
        known.leader.clone().filter(|leader| !known.mine && leader.node_id != self.local.config.node_id)
    }

    /// Proposes `command` in the name of `actor` and returns once it is applied here.
    pub fn propose(&self, actor: Actor, command: Command) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(async move {
            let is_new = command.format() > self.local.replica.read(State::format);
            if is_new && !matches!(command, Command::RaiseFormat { .. }) {
                return Err(ProposeError::NotUnderstood);
            }
            // After all managers were down, the first changes would get the time at which they went down.
            if self.local.replica.read(|state| self.local.time.is_provisional(state)) {
                self.local.time.wait_for_clocks().await;
            }
            let proposal = Proposal { at_ms: self.local.now_ms(), actor, command };
            if self.is_routed() { self.deliver(proposal).await } else { self.local.propose(proposal).await }
        })
    }

    /// Proposes a change that the managers make by themselves.
    pub(crate) async fn propose_as_system(&self, command: Command) -> Result<Committed, ProposeError> {
        self.propose(system(), command).await
    }

    /// Returns once a quorum has confirmed that this manager leads, and everything committed before is applied here.
    /// The replica is then at least as new as this call.
    pub fn confirm(&self) -> BoxFuture<'_, Result<u64, ProposeError>> {
        Box::pin(self.local.confirm())
    }

    /// Has a proposal applied exactly once, by the current leader or a later one within the deadline.
    async fn deliver(&self, mut proposal: Proposal) -> Result<Committed, ProposeError> {
        let deadline = Instant::now() + DEADLINE;
        let mut leadership = self.leadership.clone();
        let mut leader_ms = None;
        loop {
            proposal.at_ms = leader_ms.take().unwrap_or(proposal.at_ms);
            let bytes: Arc<[u8]> = check_size(encode_proposal(&proposal))?.into();
            let led = leadership.wait_for(|known| known.leader.is_some());
            let (leader_id, leader) = match timeout_at(deadline, led).await {
                Ok(Ok(known)) => (known.leader_id, known.leader.clone().expect("`wait_for` returned a known leader")),
                Ok(Err(_)) | Err(_) => return Err(ProposeError::NotLeader { leader: None }),
            };
            let term = leader_id.term;
            if matches!(self.route, Route::Unread { term: only, .. } if only != term) {
                return Err(ProposeError::NotLeader { leader: None });
            }
            let mut result = self.local.consensus.pending.follow(&bytes, leader_id);
            // Boxed, because this future would otherwise make the future of every call larger.
            let mut reply = Box::pin(async {
                if leader.node_id == self.local.config.node_id {
                    return self.local.take(term, &proposal, bytes.to_vec()).await;
                }
                self.send(leader, term, bytes.to_vec(), deadline).await
            });
            let (result, reply) = tokio::select! {
                biased;
                result = &mut result => match result.ok() {
                    unknown @ Some(CommitResult::Unknown) => (unknown, timeout_at(deadline, reply).await.ok()),
                    result => (result, None),
                },
                reply = &mut reply => match reply {
                    LeaderReply::No if self.route == Route::AnyLeader && Instant::now() + PAUSE < deadline => {
                        drop(result); // the next entry with these bytes belongs to another call
                        sleep(PAUSE).await;
                        continue;
                    }
                    LeaderReply::TooFarAhead(now_ms) if Instant::now() < deadline => {
                        leader_ms = Some(now_ms);
                        continue;
                    }
                    LeaderReply::No | LeaderReply::TooFarAhead(_) => {
                        return Err(ProposeError::NotLeader { leader: None });
                    }
                    LeaderReply::DiskFull { manager } => return Err(ProposeError::DiskFull { manager }),
                    taken => (timeout_at(deadline, result).await.ok().and_then(Result::ok), Some(taken)),
                },
            };
            match (result, reply) {
                (Some(CommitResult::Applied(index, outcome)), _) => return Committed::of(index, outcome),
                (Some(CommitResult::Lost), _) => {
                    tracing::info!(term, "a change was lost with its leader; sending it to the next leader");
                    let _ = timeout(PAUSE, leadership.changed()).await;
                }
                (Some(CommitResult::Unknown), Some(LeaderReply::Applied(index))) => {
                    let seen = timeout_at(deadline, self.local.replica.wait_index(index)).await;
                    seen.map_err(|_elapsed| ProposeError::Unseen)?;
                    return Committed::of(index, Outcome::default());
                }
                // The proposal changed nothing. Propose it again to learn the reason, but catch up first: the refused
                // entry may follow the snapshot, and would be mistaken for the new one, which has the same bytes.
                (Some(CommitResult::Unknown), Some(LeaderReply::Refused)) => {
                    Box::pin(self.catch_up(deadline.saturating_duration_since(Instant::now()))).await?;
                }
                (Some(CommitResult::Unknown), Some(LeaderReply::No | LeaderReply::TooFarAhead(_))) => {}
                (Some(CommitResult::Unknown), Some(LeaderReply::DiskFull { manager })) => {
                    return Err(ProposeError::DiskFull { manager });
                }
                (Some(CommitResult::Unknown), Some(LeaderReply::Unknown) | None) => {
                    return Err(ProposeError::Unseen);
                }
                // This manager has fallen behind. The change is made, and the caller needs nothing from the state.
                (None, Some(LeaderReply::Applied(index))) if self.route != Route::AnyLeader => {
                    return Committed::of(index, Outcome::default());
                }
                (None, _) => return Err(ProposeError::NoQuorum),
            }
        }
    }

    /// Sends a proposal to the leader and returns its reply.
    async fn send(&self, leader: Peer, term: u64, proposal: Vec<u8>, deadline: Instant) -> LeaderReply {
        let unchecked_caller = match &self.route {
            Route::Unread { caller, .. } => Some(caller.clone()),
            Route::Here | Route::AnyLeader => None,
        };
        // Other changes get a call of their own, so that a revoke never waits behind many new secrets.
        let may_share = |known: &&Contact| known.term == term && unchecked_caller.is_some();
        let shared = self.contact.lock().as_ref().filter(may_share).map(|known| known.batches.clone());
        let batches = shared.unwrap_or_else(|| ProposalBatches::new(self.channels.clone(), leader));
        let request = v1::ProposeRequest { term, proposal, unchecked_caller, more: Vec::new() };
        match batches.send(request, deadline).await {
            Ok(answer) if !answer.full_disk.is_empty() => LeaderReply::DiskFull { manager: answer.full_disk },
            Ok(answer) if answer.refused => LeaderReply::Refused,
            Ok(answer) if answer.index > 0 => LeaderReply::Applied(answer.index),
            // Earlier releases report only that the proposal was accepted.
            Ok(answer) if answer.taken => LeaderReply::Unknown,
            Ok(answer) if answer.at_ms > 0 => LeaderReply::TooFarAhead(answer.at_ms),
            Ok(_) => LeaderReply::No,
            Err(status) if was_never_sent(&status) || was_refused(&status) => LeaderReply::No,
            Err(_) => LeaderReply::Unknown,
        }
    }

    /// Waits until this manager has applied everything that was committed before the call, so that callers here see
    /// changes made through other managers. A quorum confirms the leader, which could have been replaced otherwise.
    /// Also takes over the leader's time.
    pub(crate) async fn catch_up(&self, time_limit: Duration) -> Result<(), ProposeError> {
        let deadline = Instant::now() + time_limit;
        let mut leadership = self.leadership.clone();
        loop {
            let known = leadership.borrow_and_update().clone();
            let Some(leader) = known.leader else {
                match timeout_at(deadline, leadership.changed()).await {
                    Ok(Ok(())) => continue,
                    Ok(Err(_)) | Err(_) => return Err(ProposeError::NotLeader { leader: None }),
                }
            };
            let leads_here = leader.node_id == self.local.config.node_id;
            let how_far = async {
                if leads_here {
                    return timeout_at(deadline, self.read_index()).await.ok();
                }
                timeout_at(deadline, self.leader_index.get(self.ask_leader(&leader, deadline))).await.ok().flatten()
            };
            let answer = tokio::select! {
                biased;
                answer = how_far => answer,
                Ok(()) = leadership.changed() => continue,
            };
            if let Some(answer) = answer.filter(|answer| answer.taken) {
                if !leads_here && answer.at_ms > 0 {
                    self.local.time.follow(answer.at_ms);
                }
                let seen = timeout_at(deadline, self.local.replica.wait_index(answer.index)).await;
                self.note_contact(known.term, (seen.is_ok() && answer.takes_more && !leads_here).then_some(leader));
                return seen.map_err(|_elapsed| ProposeError::NoQuorum);
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(ProposeError::NotLeader { leader: None });
            }
            sleep(PAUSE).await;
        }
    }

    fn note_contact(&self, term: u64, leader: Option<Peer>) {
        let mut contact = self.contact.lock();
        let same = contact.take().filter(|known| known.term == term && leader.as_ref() == Some(&known.batches.leader));
        *contact = leader.map(|leader| {
            let batches =
                same.map_or_else(|| ProposalBatches::new(self.channels.clone(), leader), |known| known.batches);
            Contact { term, at: Instant::now(), batches }
        });
    }

    /// Asks another manager that leads how far it is.
    async fn ask_leader(&self, leader: &Peer, deadline: Instant) -> Option<v1::ProposeResponse> {
        let left = deadline.saturating_duration_since(Instant::now());
        match self.channels.call(leader, Lane::Urgent, v1::ProposeRequest::default(), left).await {
            // Leaders of the first release do not tell how far they are. Since format 4 there are none.
            Err(status) if was_refused(&status) && !self.local.replica.read(State::has_format_4) => {
                Some(v1::ProposeResponse { taken: true, ..v1::ProposeResponse::default() })
            }
            answer => answer.ok(),
        }
    }

    /// On the leader: how far the entries were committed when a quorum confirmed it.
    async fn read_index(&self) -> v1::ProposeResponse {
        let confirmed = self.confirm().await;
        let at_ms = self.local.now_ms();
        let index = confirmed.as_ref().copied().unwrap_or_default();
        v1::ProposeResponse {
            taken: confirmed.is_ok(),
            index,
            at_ms,
            takes_more: true,
            ..v1::ProposeResponse::default()
        }
    }

    /// On the leader: accepts the proposals of another manager. Without a proposal, returns [`Self::read_index`].
    pub(crate) async fn answer(&self, request: Request<v1::ProposeRequest>) -> Result<v1::ProposeResponse, Status> {
        self.check_manager(&request)?;
        let mut first = request.into_inner();
        if first.proposal.is_empty() {
            return Ok(self.read_index().await);
        }
        let more = std::mem::take(&mut first.more);
        // All are decoded first, because the sender takes this error to mean that none was accepted.
        let decoded = iter::once(first).chain(more).map(|request| Ok((decode_proposal(&request.proposal)?, request)));
        let decoded: Result<Vec<_>, DecodeError> = decoded.collect();
        let decoded = decoded.map_err(|error| Status::invalid_argument(error.to_string()))?;
        if decoded.iter().any(|(_, request)| request.unchecked_caller.is_some())
            && !matches!(timeout(DEADLINE, self.local.consensus.apply_committed()).await, Ok(Ok(())))
        {
            return Ok(v1::ProposeResponse::default());
        }
        let mut more = join_all(decoded.into_iter().map(|(proposal, request)| self.accept(proposal, request))).await;
        let first = more.remove(0);
        Ok(v1::ProposeResponse { more, ..first })
    }

    async fn accept(&self, proposal: Proposal, request: v1::ProposeRequest) -> v1::ProposeResponse {
        let is_outdated = |caller: &String| {
            self.local.replica.read(|state| state.subject_removed(caller))
                || proposal.at_ms < self.local.now_ms().saturating_sub(TOLERANCE_MS)
        };
        if request.unchecked_caller.as_ref().is_some_and(is_outdated) {
            return v1::ProposeResponse::default();
        }
        let not_taken = v1::ProposeResponse::default();
        match self.local.take(request.term, &proposal, request.proposal).await {
            LeaderReply::No => not_taken,
            LeaderReply::DiskFull { manager } => v1::ProposeResponse { full_disk: manager, ..not_taken },
            LeaderReply::TooFarAhead(now_ms) => {
                tracing::warn!(
                    at_ms = proposal.at_ms,
                    "a manager with a wrong clock proposed a change; its clock must be corrected"
                );
                v1::ProposeResponse { at_ms: now_ms, ..not_taken }
            }
            LeaderReply::Unknown => v1::ProposeResponse { taken: true, ..not_taken },
            LeaderReply::Refused => v1::ProposeResponse { taken: true, refused: true, ..not_taken },
            LeaderReply::Applied(index) => v1::ProposeResponse { taken: true, index, ..not_taken },
        }
    }

    /// Accepts proposals only from current managers, because a proposal names its own actor.
    fn check_manager(&self, request: &Request<v1::ProposeRequest>) -> Result<(), Failure> {
        let caller = request.extensions().get::<Caller>().filter(|caller| !caller.forwarded);
        let is_manager = caller.is_some_and(|caller| match &caller.identity {
            Identity::Manager(id) => self.local.replica.read(|state| {
                let node = state.nodes().get(&NodeId::new(id.as_str()));
                node.is_some_and(wardroom_state::model::node::Node::is_in_raft)
            }),
            _ => false,
        });
        if is_manager { Ok(()) } else { Err(Failure::Denied("only a manager of this cluster may propose".to_owned())) }
    }
}

fn was_refused(status: &Status) -> bool {
    use tonic::Code::{InvalidArgument, PermissionDenied, Unimplemented};
    matches!(status.code(), InvalidArgument | PermissionDenied | Unimplemented)
}

/// Whether the request was never sent because there was no connection.
pub(crate) fn was_never_sent(status: &Status) -> bool {
    std::iter::successors(std::error::Error::source(status), |cause| cause.source())
        .any(<dyn std::error::Error>::is::<tonic::ConnectError>)
}
