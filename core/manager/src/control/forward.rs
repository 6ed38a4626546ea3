//! Handles a write on any manager, and sends its changes to the leader.
//!
//! The manager that was called catches up with the leader, prepares the change and sends only the change to the leader
//! ([`crate::propose::forwarding`]). If the leader fails, the next leader gets the change, and applies it once. New
//! secrets skip the catching up ([`write_without_catch_up`]).
//!
//! The whole call is forwarded instead, on behalf of the caller, if only the leader can handle it, if a manager does
//! not accept forwarded proposals, or if this manager cannot keep up with the leader.
//!
//! Either way, this manager applies the change before it answers, so that the caller's next read includes it.

use std::future::Future;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use wardroom_api::channel::{self, CALL_DEADLINE};
use wardroom_api::v1::control_client::ControlClient;
use wardroom_api::{ChangeAnswer, Method, Plaintext, is_not_leader};
use wardroom_keys::SecretBytes;
use wardroom_state::Feature;

use crate::auth::caller::Caller;
use crate::auth::team_rules;
use crate::context::Context;
use crate::control::call::Call;
use crate::net::Peer;
use crate::net::channel_pool::{Lane, is_timeout};
use crate::propose::forwarding::{RETRY_PAUSE, was_never_sent};
use crate::raft::{DiskSpace, Leadership, ProposeError};
use crate::wire::error::{Failure, LEADER};

/// How long a write waits for a leader before it fails.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a read waits for a leader before it fails. This is longer than an election takes, because a manager that
/// has just started or has just lost its leader has to wait for one.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// How long this manager tries to catch up with the leader's log before a write. If that takes longer, it forwards the
/// whole request to the leader instead of handling it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long we keep waiting for the answer to a forwarded request after the leader that received it has been replaced.
pub(super) const LATE_ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs the handler of a write on this manager if possible. Otherwise forwards the whole call to the leader.
pub(crate) async fn write<M, H>(
    context: &Context,
    request: Request<M>,
    handler: impl Fn(Call, M) -> H,
) -> Result<Response<M::Answer>, Status>
where
    M: Method<Answer: ChangeAnswer>,
    H: Future<Output = Result<M::Answer, Failure>>,
{
    let caller = Caller::from_request(&request);
    if caller.forwarded || !can_run_write_handler_here(context).await {
        return write_on_leader(context, request, LATE_ANSWER_TIMEOUT, handler).await;
    }
    // Only check that there is a leader. Without one, fail now with the error that `write_on_leader` would return.
    find_leader(context, caller.forwarded).await?;
    if context.proposer.catch_up(CATCH_UP_TIMEOUT).await.is_err() {
        return write_on_leader(context, request, LATE_ANSWER_TIMEOUT, handler).await;
    }

    let context = Context { proposer: context.proposer.with_forwarding(), ..context.clone() };
    let call = Call::new(context, caller, request.get_ref())?;
    match handler(call, request.into_inner()).await {
        Ok(answer) => Ok(Response::new(answer)),
        Err(Failure::NotLeader { .. }) => Err(Failure::NoLeader.into()),
        Err(failure) => Err(failure.into()),
    }
}

/// Runs the handler of a write on this manager's state as it is, without catching up with the leader. If that is not
/// possible, or if the change is refused, falls back to [`write()`].
///
/// The state may be outdated, so use this only if the state machine repeats every check that the handler makes on it.
/// The leader checks whether the caller was removed, and a deposed leader cannot commit the change.
pub(crate) async fn write_without_catch_up<M, H>(
    context: &Context,
    mut request: Request<M>,
    handler: impl Fn(Call, M) -> H,
) -> Result<Response<M::Answer>, Status>
where
    M: Method<Answer: ChangeAnswer>,
    H: Future<Output = Result<M::Answer, Failure>>,
{
    let caller = Caller::from_request(&request);
    let leadership = context.leadership.borrow().clone();
    // Our state may be outdated here, so a denial by the team rules is not final. We fall back to `write`, which
    // catches up and checks again.
    let is_allowed = context.replica.read(|state| team_rules::check(state, &caller, request.get_ref()).is_ok());
    let skips_catch_up = is_allowed
        && !caller.forwarded
        && can_run_write_handler_here(context).await
        && may_skip_catch_up(context, &leadership).await;
    if skips_catch_up {
        let fast_context =
            Context { proposer: context.proposer.without_catch_up(leadership.term, &caller), ..context.clone() };
        let message = request.get_ref().clone();
        // We keep the original request in case we need a second attempt. Encrypt the secret values in it, so that no
        // plaintext stays in memory while the first attempt waits for a quorum.
        encrypt_plaintext(context, request.get_mut());
        match handler(Call::new(fast_context, caller, &message)?, message).await {
            // An outdated state may have caused this error, so restore the request for the call of `write` below.
            Err(Failure::NotLeader { .. } | Failure::Refused { .. }) => decrypt_plaintext(context, request.get_mut())?,
            result => return Ok(Response::new(result?)),
        }
    }
    write(context, request, handler).await
}

/// Whether this manager's state is fresh enough to try a write without catching up first. A follower must have been in
/// recent contact with the leader. A leader must have applied all committed entries, and waits briefly for that.
async fn may_skip_catch_up(context: &Context, leadership: &Leadership) -> bool {
    if !leadership.leads_here {
        return context.proposer.other_leader().is_some() && context.proposer.has_recently_caught_up(leadership.term);
    }
    // Limit the wait. If this leader's disk hangs, it will never apply the entries, and another manager will take over.
    matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, context.consensus.wait_for_committed_entries()).await, Ok(Ok(())))
}

/// Whether this manager can run a write's handler itself, instead of forwarding the whole request to the leader.
///
/// All managers must be new enough to accept forwarded proposals, and this manager needs enough disk space to keep up
/// with the log.
async fn can_run_write_handler_here(context: &Context) -> bool {
    context.replica.read(|state| state.supports(Feature::FORWARDED_PROPOSALS))
        && context.consensus.log.check_space(0).await == DiskSpace::Enough
}

/// Runs the handler of a write on the leader, which may be this manager. Retries until the call's deadline if the
/// presumed leader is unreachable or no longer leads. Any other error is final.
///
/// `grace_period` is how long to wait for the leader's answer after another manager has taken over.
pub(crate) async fn write_on_leader<M, H>(
    context: &Context,
    request: Request<M>,
    grace_period: Duration,
    handler: impl Fn(Call, M) -> H,
) -> Result<Response<M::Answer>, Status>
where
    M: Method<Answer: ChangeAnswer>,
    H: Future<Output = Result<M::Answer, Failure>>,
{
    let caller = Caller::from_request(&request);
    let message = request.into_inner();
    let deadline = Instant::now() + CALL_DEADLINE;
    loop {
        let other_leader = find_leader(context, caller.forwarded).await?;
        let answer = match other_leader {
            None => run_locally(context, &caller, message.clone(), &handler).await.map_err(Status::from),
            Some(leader) => {
                let remaining = deadline.saturating_duration_since(Instant::now());
                let mut request = caller.add_forwarding_headers(channel::request(message.clone(), remaining));
                // Secret values in the request and in the answer travel encrypted with the master key.
                encrypt_plaintext(context, request.get_mut());
                let answer = tokio::select! {
                    biased;
                    answer = context.channels.send(&leader, Lane::Urgent, request, remaining) => answer,
                    () = wait_until_replaced(context, &leader, grace_period) => return Err(Failure::Unconfirmed.into()),
                };
                if answer.as_ref().is_err_and(is_timeout) {
                    return Err(Failure::Unconfirmed.into());
                }
                answer.and_then(|answer| decrypt_answer(context, answer))
            }
        };
        let status = match answer {
            Ok(answer) => return Ok(respond_once_applied(context, answer, deadline).await),
            Err(status) => status,
        };

        // Retrying a forwarded call is left to the manager that forwarded it.
        if caller.forwarded || !is_safe_to_retry(&status) {
            // If the connection broke during the call, the leader may have made the change.
            let is_transport_error = std::error::Error::source(&status).is_some();
            return Err(if is_transport_error { Failure::Unconfirmed.into() } else { status });
        }
        if Instant::now() + RETRY_PAUSE >= deadline {
            return Err(Failure::NoLeader.into());
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn decrypt_answer<A: Plaintext>(context: &Context, mut answer: A) -> Result<A, Status> {
    decrypt_plaintext(context, &mut answer)?;
    Ok(answer)
}

/// Forwards a streaming call to the leader, and returns the leader's stream. Returns `None` if this manager leads.
///
/// `open` calls the gRPC method on a client that is connected to the leader. It runs again for each retry.
pub(super) async fn open_leader_stream<M, T, F>(
    context: &Context,
    caller: &Caller,
    message: &M,
    time_limit: Duration,
    open: impl Fn(ControlClient<Channel>, Request<M>) -> F,
) -> Result<Option<BoxStream<'static, Result<T, Status>>>, Status>
where
    M: Plaintext + Clone,
    T: Send + 'static,
    F: Future<Output = Result<Response<Streaming<T>>, Status>>,
{
    let deadline = Instant::now() + time_limit;
    loop {
        let Some(leader) = find_leader(context, caller.forwarded).await? else { return Ok(None) };
        let (connection, attempt) = context.channels.start_attempt(&leader, Lane::Bulk);
        // We enforce the deadline ourselves, and only until the stream opens. If we set it on the gRPC request, it
        // would also cut off the stream later.
        let mut request = caller.add_forwarding_headers(Request::new(message.clone()));
        encrypt_plaintext(context, request.get_mut());
        let result = tokio::time::timeout_at(deadline, open(channel::control(connection), request)).await;
        let Ok(response) = result else {
            return Err(Failure::Unavailable("the leader did not respond in time; try again".into()).into());
        };
        attempt.mark_answered();
        match response {
            Ok(stream) => return Ok(Some(stream.into_inner().boxed())),
            // The manager that we asked is unreachable or no longer the leader. Look up the leader again and retry.
            Err(status) if is_safe_to_retry(&status) && Instant::now() + RETRY_PAUSE < deadline => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Err(status) => return Err(status),
        }
    }
}

/// Runs the handler on this manager. If another manager has forwarded the call, decrypts the secrets in the request and
/// encrypts those in the answer.
async fn run_locally<M, H>(
    context: &Context,
    caller: &Caller,
    mut message: M,
    handler: &impl Fn(Call, M) -> H,
) -> Result<M::Answer, Failure>
where
    M: Method,
    H: Future<Output = Result<M::Answer, Failure>>,
{
    if !caller.forwarded {
        return handler(Call::new(context.clone(), caller.clone(), &message)?, message).await;
    }
    decrypt_plaintext(context, &mut message)?;
    let mut answer = handler(Call::new(context.clone(), caller.clone(), &message)?, message).await?;
    encrypt_plaintext(context, &mut answer);
    Ok(answer)
}

/// Encrypts the values, tokens, keys and passphrases in a message for another manager. They are encrypted with the
/// master key in addition to TLS, because TLS and gRPC buffers on both ends may keep plaintext for a long time.
fn encrypt_plaintext(context: &Context, message: &mut impl Plaintext) {
    let master_key = context.keyring.master_key();
    for secret in message.plaintext() {
        let plain = SecretBytes::new(std::mem::take(secret));
        *secret = master_key.encrypt_forwarded(&*context.random, &context.config.cluster_id, &plain);
    }
}

/// Decrypts what another manager has encrypted with [`encrypt_plaintext`].
pub(super) fn decrypt_plaintext(context: &Context, message: &mut impl Plaintext) -> Result<(), Failure> {
    let master_key = context.keyring.master_key();
    for secret in message.plaintext() {
        let plaintext = master_key
            .decrypt_forwarded(&context.config.cluster_id, secret)
            .map_err(|error| Failure::invalid(error.to_string()))?;
        *secret = plaintext.expose().to_vec();
    }
    Ok(())
}

/// Waits until this manager has applied every change that was acknowledged before the call. Fails after a short wait if
/// there is no leader with a quorum, or if this manager cannot catch up, for example because its disk is full.
pub(crate) async fn catch_up_for_read(context: &Context) -> Result<(), Failure> {
    let Err(error) = context.proposer.catch_up(READ_TIMEOUT).await else { return Ok(()) };
    if matches!(error, ProposeError::NotLeader { .. }) {
        return Err(Failure::NoLeader);
    }

    let hostname = &context.config.hostname;
    let applied_index = context.replica.index();
    // A manager that was offline for a long time also needs space for the leader's snapshot.
    let lacks_space = context.consensus.log.is_full() || context.consensus.log_status().unsaved_snapshot_bytes > 0;
    if lacks_space {
        return Err(Failure::precondition(format!(
            "the disk of manager {hostname} is almost full, and it has applied no change since index {applied_index}; \
             free up space on that disk, or use another manager"
        )));
    }
    Err(Failure::Unavailable(format!(
        "manager {hostname} has applied changes only up to index {applied_index} so far; try again, or use another \
         manager"
    )))
}

/// Returns the leader, or `None` if this manager leads. Waits briefly for an election to finish. A call that was
/// already forwarded is never forwarded again, so it fails at once unless this manager leads.
async fn find_leader(context: &Context, is_forwarded: bool) -> Result<Option<Peer>, Failure> {
    let mut updates = context.leadership.clone();
    let election = updates.wait_for(|leadership| is_forwarded || leadership.has_usable_leader(&context.config.node_id));
    let leadership = match tokio::time::timeout(ELECTION_TIMEOUT, election).await {
        Ok(Ok(leadership)) => leadership.clone(),
        Ok(Err(_)) | Err(_) => return Err(Failure::NoLeader),
    };

    if leadership.leads_here {
        return Ok(None);
    }
    if is_forwarded {
        return Err(Failure::NotLeader { leader: leadership.leader.map(|peer| peer.address) });
    }
    match leadership.leader {
        Some(leader) => Ok(Some(leader)),
        None => Err(Failure::NoLeader),
    }
}

/// Completes `grace_period` after another manager has replaced `old_leader`. Callers use this to stop waiting for an
/// answer from the old leader.
async fn wait_until_replaced(context: &Context, old_leader: &Peer, grace_period: Duration) {
    let mut updates = context.leadership.clone();
    let new_leader = updates.wait_for(|leadership| leadership.leader.as_ref().is_some_and(|peer| peer != old_leader));
    let has_this_manager_stopped = new_leader.await.is_err();
    if has_this_manager_stopped {
        return std::future::pending().await;
    }
    tokio::time::sleep(grace_period).await;
}

/// Whether a request that failed with `status` certainly changed nothing, so that we can send it again. That is the
/// case if the receiver was not the leader, or if the request was never sent.
fn is_safe_to_retry(status: &Status) -> bool {
    status.metadata().contains_key(LEADER) || is_not_leader(status) || was_never_sent(status)
}

/// Waits until this manager has applied the change that the leader has made, so that the caller's next read includes
/// it.
async fn respond_once_applied<R: ChangeAnswer>(context: &Context, answer: R, deadline: Instant) -> Response<R> {
    if context.consensus.log.check_space(0).await != DiskSpace::Enough {
        // With a full disk this manager applies nothing new, so do not wait.
        return Response::new(answer);
    }
    let applied = context.replica.wait_index(answer.index());
    // A timeout is no error: the change is committed, and this manager will apply it later.
    let _ = tokio::time::timeout_at(deadline, applied).await;
    Response::new(answer)
}
