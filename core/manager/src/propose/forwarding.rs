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
use wardroom_state::Feature;
use wardroom_state::command::{Actor, Command, Proposal};
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::Node;
use wardroom_state::{DecodeError, State, decode_proposal, encode_proposal};

use crate::auth::caller::{Caller, Identity};
use crate::cluster_time::TOLERANCE_MS;
use crate::net::Peer;
use crate::net::channel_pool::{ChannelPool, Lane};
use crate::propose::batches::ProposalBatches;
use crate::propose::local::{Committed, LeaderReply, LocalProposer, check_size, system_actor};
use crate::raft::{CommitResult, DEADLINE, Leadership, ProposeError};
use crate::single_flight::SingleFlight;
use crate::wire::error::Failure;

/// How long to wait before retrying a proposal or a forwarded call that the leader did not accept.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Before it proposes a change, a follower normally catches up with the leader's log. It may skip that when creating a
/// secret, if the last catch-up is at most this old.
const CATCH_UP_LIFETIME: Duration = Duration::from_secs(1);

/// Proposes changes to the cluster state, either directly on the leader or by forwarding them to it. Cheap to clone.
#[derive(Clone)]
pub struct Proposer {
    pub(crate) local: LocalProposer,
    pub(crate) channels: ChannelPool,
    leadership: watch::Receiver<Leadership>,
    /// Lets concurrent calls of `catch_up` share one request for the leader's read index, that is, the index of its
    /// last committed entry.
    read_index_requests: Arc<SingleFlight<Option<v1::ProposeResponse>>>,
    /// When this manager last caught up with the leader. It is `None` if this manager was the leader itself at the
    /// time, or if the leader runs an earlier release that accepts no batches.
    last_catch_up: Arc<Mutex<Option<CatchUp>>>,
    route: Route,
}

/// Records when this manager last caught up with the log of the leader of `term`, and holds the queue of proposals for
/// that leader.
struct CatchUp {
    term: u64,
    finished_at: Instant,
    batches: ProposalBatches,
}

/// Where a proposer sends its changes.
#[derive(Clone, PartialEq, Eq)]
enum Route {
    /// Only to this manager's own log, which requires that this manager leads.
    Local,
    /// Changes go to the current leader, and again to the next one if the first is replaced without committing them.
    AnyLeader,
    /// Only to the leader of `term`, from a manager that has not caught up with that leader's log.
    ///
    /// Such a manager may not know that the API caller has been removed from the cluster, so the leader checks
    /// `caller_id` instead. The id is empty for a caller that has none.
    WithoutCatchUp { term: u64, caller_id: String },
}

impl Proposer {
    pub(crate) fn new(local: LocalProposer, channels: ChannelPool, leadership: watch::Receiver<Leadership>) -> Self {
        Self {
            local,
            channels,
            leadership,
            read_index_requests: Arc::default(),
            last_catch_up: Arc::default(),
            route: Route::Local,
        }
    }

    /// Returns a proposer that sends its changes to whichever manager leads.
    pub(crate) fn with_forwarding(&self) -> Self {
        Self { route: Route::AnyLeader, ..self.clone() }
    }

    /// Returns a proposer for use without first catching up with the leader's log. It sends its changes only to the
    /// leader of `term`.
    ///
    /// This manager's state may be outdated, so the leader checks that `caller` has not been removed. If the leader
    /// does not accept a change, it fails with [`ProposeError::NotLeader`].
    pub(crate) fn without_catch_up(&self, term: u64, caller: &Caller) -> Self {
        let caller_id = caller.subject.as_deref().unwrap_or_default().to_owned();
        Self { route: Route::WithoutCatchUp { term, caller_id }, ..self.clone() }
    }

    /// Whether this manager has caught up with the log of the leader of `term` within the last `CATCH_UP_LIFETIME`. If
    /// so, it may propose without catching up again.
    pub(crate) fn has_recently_caught_up(&self, term: u64) -> bool {
        match &*self.last_catch_up.lock() {
            Some(catch_up) => catch_up.term == term && catch_up.finished_at.elapsed() < CATCH_UP_LIFETIME,
            None => false,
        }
    }

    /// Whether this proposer forwards its changes to the leader, so that this manager does not have to lead.
    pub(crate) fn is_forwarding(&self) -> bool {
        self.route != Route::Local
    }

    /// Returns the leader, if it is another manager.
    pub(crate) fn other_leader(&self) -> Option<Peer> {
        let leadership = self.leadership.borrow();
        let leader = leadership.leader.as_ref()?;
        // This manager can be the leader without `leads_here`, which also requires a recent confirmation by a quorum.
        if leadership.leads_here || self.is_this_manager(leader) {
            return None;
        }
        Some(leader.clone())
    }

    fn is_this_manager(&self, peer: &Peer) -> bool {
        peer.node_id == self.local.config.node_id
    }

    /// Proposes `command` in the name of `actor` and returns once it is applied here.
    pub fn propose(&self, actor: Actor, command: Command) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(async move {
            // Some manager may not understand a command of a newer format. The exception is the command that raises the
            // format, because it is how the state gets there.
            let needs_newer_format = command.format() > self.local.replica.read(State::format);
            if needs_newer_format && !matches!(command, Command::RaiseFormat { .. }) {
                return Err(ProposeError::NotUnderstood);
            }
            // After all managers were down, the cluster's time restarts from the timestamp of the last change, which
            // may be long ago. Wait until the managers have exchanged their clocks, so that this change does not get
            // that old timestamp.
            if self.local.replica.read(|state| self.local.time.is_provisional(state)) {
                self.local.time.wait_for_clocks().await;
            }

            let proposal = Proposal { at_ms: self.local.now_ms(), actor, command };
            if self.is_forwarding() {
                self.propose_to_leader(proposal).await
            } else {
                self.local.propose(proposal).await
            }
        })
    }

    /// Proposes a change that no operator has asked for, such as a step of a background loop. Its actor is `system`.
    pub(crate) async fn propose_as_system(&self, command: Command) -> Result<Committed, ProposeError> {
        self.propose(system_actor(), command).await
    }

    /// Confirms with a quorum that this manager still leads, and waits until it has applied everything committed so
    /// far. Returns the index of the last such entry.
    ///
    /// Afterwards, a read of this manager's state sees every change that was committed before this call.
    pub fn confirm_leadership(&self) -> BoxFuture<'_, Result<u64, ProposeError>> {
        Box::pin(self.local.confirm_leadership())
    }

    /// Sends a proposal to the leader, and waits until it is applied. The proposal is sent again only if it is known to
    /// have changed nothing, so it takes effect at most once.
    ///
    /// The result is usually read from this manager's own log. The leader's reply matters only if the leader did not
    /// accept the proposal, or if the log cannot tell the result.
    async fn propose_to_leader(&self, mut proposal: Proposal) -> Result<Committed, ProposeError> {
        let deadline = Instant::now() + DEADLINE;
        let mut leadership = self.leadership.clone();
        let mut corrected_time_ms = None;
        loop {
            if let Some(at_ms) = corrected_time_ms.take() {
                proposal.at_ms = at_ms;
            }
            let bytes: Arc<[u8]> = check_size(encode_proposal(&proposal))?.into();

            let wait_for_leader = leadership.wait_for(|current| current.leader.is_some());
            let (leader_id, leader) = match timeout_at(deadline, wait_for_leader).await {
                Ok(Ok(current)) => {
                    (current.leader_id, current.leader.clone().expect("`wait_for` returned a known leader"))
                }
                Ok(Err(_)) | Err(_) => return Err(ProposeError::NotLeader { leader: None }),
            };
            let term = leader_id.term;
            if let Route::WithoutCatchUp { term: required_term, .. } = self.route
                && required_term != term
            {
                return Err(ProposeError::NotLeader { leader: None });
            }

            let mut result_from_log = self.local.consensus.pending.register(&bytes, leader_id);
            // This future is large. Boxing it keeps it from enlarging the future of every API handler that proposes
            // something.
            let mut reply_from_leader = Box::pin(async {
                if self.is_this_manager(&leader) {
                    return self.local.propose_in_term(term, &proposal, bytes.to_vec()).await;
                }
                self.forward(leader, term, bytes.to_vec(), deadline).await
            });
            // Take whichever comes first, and wait for the other only if it is needed. `None` means it did not arrive.
            let (log_result, reply) = tokio::select! {
                biased;
                result = &mut result_from_log => match result {
                    Ok(CommitResult::Unknown) => {
                        (Some(CommitResult::Unknown), timeout_at(deadline, reply_from_leader).await.ok())
                    }
                    result => (result.ok(), None),
                },
                reply = &mut reply_from_leader => match reply {
                    LeaderReply::NotAccepted
                        if self.route == Route::AnyLeader && Instant::now() + RETRY_PAUSE < deadline =>
                    {
                        // Stop watching the log for this proposal before sleeping. It was not accepted, so an entry
                        // with the same bytes would belong to another request.
                        drop(result_from_log);
                        sleep(RETRY_PAUSE).await;
                        continue;
                    }
                    LeaderReply::TooFarAhead { leader_time_ms } if Instant::now() < deadline => {
                        corrected_time_ms = Some(leader_time_ms);
                        continue;
                    }
                    LeaderReply::NotAccepted | LeaderReply::TooFarAhead { .. } => {
                        return Err(ProposeError::NotLeader { leader: None });
                    }
                    LeaderReply::DiskFull { manager } => return Err(ProposeError::DiskFull { manager }),
                    LeaderReply::Unknown | LeaderReply::Refused | LeaderReply::Applied(_) => {
                        (timeout_at(deadline, result_from_log).await.ok().and_then(Result::ok), Some(reply))
                    }
                },
            };

            match (log_result, reply) {
                (Some(CommitResult::Applied(index, outcome)), _) => return Committed::from_outcome(index, outcome),
                (Some(CommitResult::Lost), _) => {
                    tracing::info!(term, "a change was lost with its leader; sending it to the next leader");
                    let _ = timeout(RETRY_PAUSE, leadership.changed()).await;
                }
                (Some(CommitResult::Unknown), reply) => {
                    if let Some(committed) = self.result_after_snapshot(reply, deadline).await? {
                        return Ok(committed);
                    }
                }
                // The leader has applied the change, but this manager did not catch up in time to see it. A handler
                // that uses `Route::WithoutCatchUp` does not read the state afterwards, so it can succeed anyway.
                (None, Some(LeaderReply::Applied(index))) if self.route != Route::AnyLeader => {
                    return Ok(Committed::without_events(index));
                }
                (None, _) => return Err(ProposeError::NoQuorum),
            }
        }
    }

    /// Works out the result of a proposal from the leader's `reply` alone.
    ///
    /// This is needed if this manager has received a snapshot instead of the log entries, and so could not see whether
    /// the proposal was among them. Returns `None` if the proposal has changed nothing, and should be sent again.
    async fn result_after_snapshot(
        &self,
        reply: Option<LeaderReply>,
        deadline: Instant,
    ) -> Result<Option<Committed>, ProposeError> {
        match reply {
            Some(LeaderReply::Applied(index)) => {
                let wait_until_applied = timeout_at(deadline, self.local.replica.wait_index(index));
                wait_until_applied.await.map_err(|_elapsed| ProposeError::Unseen)?;
                Ok(Some(Committed::without_events(index)))
            }
            // The leader's reply does not say why the proposal was refused, so it is sent again to get the reason.
            // Catch up first. Otherwise the refused entry might still arrive here, and be mistaken for the new attempt,
            // which has the same bytes.
            Some(LeaderReply::Refused) => {
                Box::pin(self.catch_up(deadline.saturating_duration_since(Instant::now()))).await?;
                Ok(None)
            }
            Some(LeaderReply::NotAccepted | LeaderReply::TooFarAhead { .. }) => Ok(None),
            Some(LeaderReply::DiskFull { manager }) => Err(ProposeError::DiskFull { manager }),
            Some(LeaderReply::Unknown) | None => Err(ProposeError::Unseen),
        }
    }

    /// Sends an encoded proposal to another manager that leads in `term`, and returns its reply.
    async fn forward(&self, leader: Peer, term: u64, proposal: Vec<u8>, deadline: Instant) -> LeaderReply {
        // If we have not caught up, we cannot know whether the API caller has been removed. So the leader checks that.
        let unchecked_caller = match &self.route {
            Route::WithoutCatchUp { caller_id, .. } => Some(caller_id.clone()),
            Route::Local | Route::AnyLeader => None,
        };
        // Only new secrets use `Route::WithoutCatchUp`, and only they go through the shared queue. Every other change
        // gets a queue and a gRPC call of its own, so that a revocation never waits behind many new secrets.
        let may_share_queue = unchecked_caller.is_some();
        let batches = match &*self.last_catch_up.lock() {
            Some(catch_up) if catch_up.term == term && may_share_queue => catch_up.batches.clone(),
            _ => ProposalBatches::new(self.channels.clone(), leader),
        };

        let request = v1::ProposeRequest { term, proposal, unchecked_caller, more: Vec::new() };
        match batches.send(request, deadline).await {
            Ok(response) => decode_reply(response),
            Err(status) if was_never_sent(&status) || was_refused(&status) => LeaderReply::NotAccepted,
            Err(_) => LeaderReply::Unknown,
        }
    }

    /// Catches up with the leader: waits until this manager has applied everything that the cluster had committed when
    /// this function was called. It also adopts the leader's time.
    ///
    /// Afterwards, reads on this manager see the changes that were made through other managers. The leader confirms
    /// with a quorum that it still leads, because a deposed leader could report an outdated index.
    pub(crate) async fn catch_up(&self, time_limit: Duration) -> Result<(), ProposeError> {
        let deadline = Instant::now() + time_limit;
        let mut leadership = self.leadership.clone();
        loop {
            let Leadership { term, leader, .. } = leadership.borrow_and_update().clone();
            let Some(leader) = leader else {
                match timeout_at(deadline, leadership.changed()).await {
                    Ok(Ok(())) => continue,
                    Ok(Err(_)) | Err(_) => return Err(ProposeError::NotLeader { leader: None }),
                }
            };

            let response = tokio::select! {
                biased;
                response = self.read_index_of(&leader, deadline) => response,
                Ok(()) = leadership.changed() => continue,
            };
            // `taken` says that a quorum has confirmed the leader.
            if let Some(response) = response
                && response.taken
            {
                return self.catch_up_to(&response, term, leader, deadline).await;
            }

            if Instant::now() + RETRY_PAUSE >= deadline {
                return Err(ProposeError::NotLeader { leader: None });
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Adopts the time in the leader's `response`, and waits until this manager has applied the index in it. Also
    /// updates `last_catch_up`, which decides whether later proposals may skip catching up.
    async fn catch_up_to(
        &self,
        response: &v1::ProposeResponse,
        term: u64,
        leader: Peer,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        let is_follower = !self.is_this_manager(&leader);
        let has_leader_time = response.at_ms > 0;
        if is_follower && has_leader_time {
            self.local.time.adopt_leader_time(response.at_ms);
        }

        let has_caught_up = timeout_at(deadline, self.local.replica.wait_index(response.index)).await.is_ok();
        let leader_accepts_batches = response.takes_more;
        if has_caught_up && is_follower && leader_accepts_batches {
            self.note_catch_up(term, leader);
        } else {
            *self.last_catch_up.lock() = None;
        }
        if has_caught_up { Ok(()) } else { Err(ProposeError::NoQuorum) }
    }

    /// Records that this manager has just caught up with `leader`. If that is the same leader and term as last time,
    /// the existing queue of proposals stays in use.
    fn note_catch_up(&self, term: u64, leader: Peer) {
        let mut last_catch_up = self.last_catch_up.lock();
        let batches = match last_catch_up.take() {
            Some(previous) if previous.term == term && previous.batches.leader == leader => previous.batches,
            _ => ProposalBatches::new(self.channels.clone(), leader),
        };
        *last_catch_up = Some(CatchUp { term, finished_at: Instant::now(), batches });
    }

    /// Asks `leader`, which may be this manager, for the cluster's time and for its read index (the index of its last
    /// committed entry). Returns `None` if the leader does not answer before the deadline.
    async fn read_index_of(&self, leader: &Peer, deadline: Instant) -> Option<v1::ProposeResponse> {
        if self.is_this_manager(leader) {
            return timeout_at(deadline, self.own_read_index()).await.ok();
        }
        let shared_request = self.read_index_requests.get(self.request_read_index(leader, deadline));
        timeout_at(deadline, shared_request).await.ok()?
    }

    /// Asks the leader, which is another manager, for the index of its last committed entry. A `ProposeRequest` without
    /// a proposal is the way to ask for that.
    async fn request_read_index(&self, leader: &Peer, deadline: Instant) -> Option<v1::ProposeResponse> {
        let time_limit = deadline.saturating_duration_since(Instant::now());
        match self.channels.call(leader, Lane::Urgent, v1::ProposeRequest::default(), time_limit).await {
            Ok(response) => Some(response),
            // A leader that runs wardroom's first release does not know this request and refuses it. Pretend that there
            // is nothing to catch up on.
            Err(status)
                if was_refused(&status)
                    && !self.local.replica.read(|state| state.supports(Feature::FORWARDED_PROPOSALS)) =>
            {
                Some(v1::ProposeResponse { taken: true, ..v1::ProposeResponse::default() })
            }
            Err(_) => None,
        }
    }

    /// On the leader: confirms the leadership with a quorum, and returns the cluster's time and the *read index*, which
    /// is the index of the last committed entry. `taken` is `false` if no quorum confirmed the leadership.
    async fn own_read_index(&self) -> v1::ProposeResponse {
        let read_index = self.confirm_leadership().await.ok();
        v1::ProposeResponse {
            taken: read_index.is_some(),
            index: read_index.unwrap_or(0),
            at_ms: self.local.now_ms(),
            // Tells the follower that it may send proposals in batches, and without catching up.
            takes_more: true,
            ..v1::ProposeResponse::default()
        }
    }

    /// On the leader: writes the proposals that another manager has forwarded, and returns a response for each. A
    /// request without a proposal asks for the read index.
    pub(crate) async fn answer_forwarded(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<v1::ProposeResponse, Status> {
        // A proposal names its own actor, so whoever may forward one can act as anybody. Allow that only to current
        // managers.
        if !self.is_from_manager(&request) {
            return Err(Failure::Denied("only a manager of this cluster may propose".to_owned()).into());
        }
        let batch = request.into_inner();
        if batch.proposal.is_empty() {
            return Ok(self.own_read_index().await);
        }

        // Decode all proposals before writing any. The forwarding manager takes an error to mean that none of them was
        // accepted.
        let proposals = decode_batch(batch).map_err(|error| Status::invalid_argument(error.to_string()))?;

        // A forwarding manager that has not caught up cannot tell whether its API callers were removed, so this leader
        // checks that. First apply everything committed so far, so that the check sees the latest removals.
        let has_unchecked_caller = proposals.iter().any(|(_, request)| request.unchecked_caller.is_some());
        if has_unchecked_caller {
            let wait_result = timeout(DEADLINE, self.local.consensus.wait_for_committed_entries()).await;
            if !matches!(wait_result, Ok(Ok(()))) {
                return Ok(encode_reply(LeaderReply::NotAccepted));
            }
        }

        let writes = proposals.into_iter().map(|(proposal, request)| self.write_forwarded(proposal, request));
        let mut responses = join_all(writes).await;
        let first_response = responses.remove(0);
        Ok(v1::ProposeResponse { more: responses, ..first_response })
    }

    /// On the leader: writes a proposal that another manager has forwarded, and returns the response. If that manager
    /// has not caught up with the log, it sets `unchecked_caller`. The proposal is then rejected if that API caller has
    /// been removed, or if its timestamp is too old.
    async fn write_forwarded(&self, proposal: Proposal, request: v1::ProposeRequest) -> v1::ProposeResponse {
        if let Some(caller_id) = &request.unchecked_caller
            && self.is_based_on_outdated_state(&proposal, caller_id)
        {
            return encode_reply(LeaderReply::NotAccepted);
        }

        let reply = self.local.propose_in_term(request.term, &proposal, request.proposal).await;
        if matches!(reply, LeaderReply::TooFarAhead { .. }) {
            tracing::warn!(
                at_ms = proposal.at_ms,
                "a manager with a wrong clock proposed a change; its clock must be corrected"
            );
        }
        encode_reply(reply)
    }

    /// Whether a forwarded proposal must be rejected because the manager that sent it was out of date. That is the case
    /// if the API caller has been removed from the cluster, or if the proposal's timestamp is too far in the past.
    fn is_based_on_outdated_state(&self, proposal: &Proposal, caller_id: &str) -> bool {
        self.local.replica.read(|state| state.is_subject_removed(caller_id))
            || proposal.at_ms < self.local.now_ms().saturating_sub(TOLERANCE_MS)
    }

    /// Whether a request comes directly from a node that the state lists as a manager.
    fn is_from_manager(&self, request: &Request<v1::ProposeRequest>) -> bool {
        let Some(Caller { identity: Identity::Manager(id), forwarded: false, .. }) = request.extensions().get() else {
            return false;
        };
        self.local.replica.read(|state| state.nodes().get(&NodeId::new(id.as_str())).is_some_and(Node::is_in_raft))
    }
}

/// Splits a batch into its requests, and returns each with its decoded proposal.
fn decode_batch(mut batch: v1::ProposeRequest) -> Result<Vec<(Proposal, v1::ProposeRequest)>, DecodeError> {
    let other_requests = std::mem::take(&mut batch.more);
    let mut proposals = Vec::new();
    for request in iter::once(batch).chain(other_requests) {
        proposals.push((decode_proposal(&request.proposal)?, request));
    }
    Ok(proposals)
}

fn encode_reply(reply: LeaderReply) -> v1::ProposeResponse {
    let empty = v1::ProposeResponse::default();
    match reply {
        LeaderReply::NotAccepted => empty,
        LeaderReply::DiskFull { manager } => v1::ProposeResponse { full_disk: manager, ..empty },
        LeaderReply::TooFarAhead { leader_time_ms } => v1::ProposeResponse { at_ms: leader_time_ms, ..empty },
        LeaderReply::Unknown => v1::ProposeResponse { taken: true, ..empty },
        LeaderReply::Refused => v1::ProposeResponse { taken: true, refused: true, ..empty },
        LeaderReply::Applied(index) => v1::ProposeResponse { taken: true, index, ..empty },
    }
}

/// Converts the leader's response to a `LeaderReply`. The response has no field for the kind of reply, so the kind
/// follows from which fields are set.
fn decode_reply(response: v1::ProposeResponse) -> LeaderReply {
    if !response.full_disk.is_empty() {
        LeaderReply::DiskFull { manager: response.full_disk }
    } else if response.refused {
        LeaderReply::Refused
    } else if response.index > 0 {
        LeaderReply::Applied(response.index)
    } else if response.taken {
        // The leader does not know the result, or runs an earlier release that does not report it.
        LeaderReply::Unknown
    } else if response.at_ms > 0 {
        LeaderReply::TooFarAhead { leader_time_ms: response.at_ms }
    } else {
        LeaderReply::NotAccepted
    }
}

/// Whether the other manager refused a request as a whole, before it acted on it.
fn was_refused(status: &Status) -> bool {
    use tonic::Code::{InvalidArgument, PermissionDenied, Unimplemented};
    matches!(status.code(), InvalidArgument | PermissionDenied | Unimplemented)
}

/// Whether the request was never sent because there was no connection.
pub(crate) fn was_never_sent(status: &Status) -> bool {
    let mut causes = iter::successors(std::error::Error::source(status), |cause| cause.source());
    causes.any(<dyn std::error::Error>::is::<tonic::ConnectError>)
}
