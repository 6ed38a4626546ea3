//! Handles a write on any manager, and sends its changes to the leader.
//!
//! The manager that was called catches up with the leader, prepares the change and sends only the change to the leader
//! ([`crate::propose::forwarding`]). If the leader fails, the next leader gets the change, and applies it once. Some
//! calls are forwarded whole, on behalf of the caller: those that only the leader can handle, and all calls while a
//! manager does not support format 4 or this one cannot follow the leader. In both cases this manager has applied the
//! change before it answers, so that the caller can read it here. New secrets need no catching up ([`write_unread`]).

use std::future::Future;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use wardroom_api::channel::{self, CALL_DEADLINE};
use wardroom_api::v1::control_client::ControlClient;
use wardroom_api::{Method, Plaintext, Written, is_not_leader};
use wardroom_keys::SecretBytes;
use wardroom_state::State;

use crate::auth::caller::Caller;
use crate::auth::team_rules;
use crate::context::Context;
use crate::control::call::Call;
use crate::net::Peer;
use crate::net::channel_pool::{Lane, is_late};
use crate::propose::forwarding::{PAUSE, was_never_sent};
use crate::raft::{Leadership, ProposeError, Room};
use crate::wire::error::{Failure, LEADER};

/// How long a write waits for a leader before it fails.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a read waits for a leader before it fails. This is longer than an election, because a manager that has just
/// started or has just lost its leader does not know the next leader earlier.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// How long this manager may take to catch up with the leader, before the whole call is forwarded.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a leader's answer after another manager has taken over.
pub(super) const LATE_ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs a write with `here` on this manager, or lets the leader run it.
pub(crate) async fn write<M, H>(
    context: &Context,
    request: Request<M>,
    here: impl Fn(Call, M) -> H,
) -> Result<Response<M::Answer>, Status>
where
    M: Method<Answer: Written>,
    H: Future<Output = Result<M::Answer, Failure>>,
{
    let caller = Caller::of(&request);
    if caller.forwarded || !can_work_here(context).await {
        return write_on_leader(context, request, LATE_ANSWER_TIMEOUT, here).await;
    }
    // Fail early without a leader, so that the error is the same on every path.
    leader(context, caller.forwarded).await?;
    if context.proposer.catch_up(CATCH_UP_TIMEOUT).await.is_err() {
        return write_on_leader(context, request, LATE_ANSWER_TIMEOUT, here).await;
    }
    let context = Context { proposer: context.proposer.routed(), ..context.clone() };
    let written = here(Call::new(context, caller, request.get_ref())?, request.into_inner()).await;
    let written = written.map_err(|failure| match failure {
        Failure::NotLeader { .. } => Failure::NoLeader,
        failure => failure,
    })?;
    Ok(Response::new(written))
}

/// Like [`write()`], for a change that needs nothing from the state but the checks that the state machine repeats. The
/// leader need not ask the others first whether it still leads, because only the current leader can commit the change.
/// Another manager need not catch up, because the leader checks whether the caller was removed.
pub(crate) async fn write_unread<M, H>(
    context: &Context,
    mut request: Request<M>,
    here: impl Fn(Call, M) -> H,
) -> Result<Response<M::Answer>, Status>
where
    M: Method<Answer: Written>,
    H: Future<Output = Result<M::Answer, Failure>>,
{
    let caller = Caller::of(&request);
    let known = context.leadership.borrow().clone();
    // Only a current state may refuse a member.
    let is_allowed = context.replica.read(|state| team_rules::check(state, &caller, request.get_ref()).is_ok());
    if is_allowed && !caller.forwarded && can_work_here(context).await && may_propose_unread(context, &known).await {
        let unread = Context { proposer: context.proposer.unread(known.term, &caller), ..context.clone() };
        let message = request.get_ref().clone();
        // This copy may wait for a quorum, and plain values must not.
        encrypt_plaintext(context, request.get_mut());
        match here(Call::new(unread, caller, &message)?, message).await {
            // The state of this manager may be outdated.
            Err(Failure::NotLeader { .. } | Failure::Refused { .. }) => decrypt_plaintext(context, request.get_mut())?,
            written => return Ok(Response::new(written?)),
        }
    }
    write(context, request, here).await
}

async fn may_propose_unread(context: &Context, known: &Leadership) -> bool {
    if !known.mine {
        return context.proposer.other_leader().is_some() && context.proposer.is_in_contact(known.term);
    }
    // A leader whose disk hangs applies nothing, and another manager takes over.
    matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, context.consensus.apply_committed()).await, Ok(Ok(())))
}

/// Whether this manager can handle a write: every manager must accept forwarded proposals, and this one must have disk
/// space to follow the log.
async fn can_work_here(context: &Context) -> bool {
    context.replica.read(State::has_format_4) && context.consensus.log.room(0).await == Room::Enough
}

/// Runs a write on the leader. Retries within the deadline if the manager that was called is not the leader. Any other
/// error is final. `late` is the time to wait for the answer after another manager has taken over.
pub(crate) async fn write_on_leader<M, H>(
    context: &Context,
    request: Request<M>,
    late: Duration,
    here: impl Fn(Call, M) -> H,
) -> Result<Response<M::Answer>, Status>
where
    M: Method<Answer: Written>,
    H: Future<Output = Result<M::Answer, Failure>>,
{
    let caller = Caller::of(&request);
    let message = request.into_inner();
    let deadline = Instant::now() + CALL_DEADLINE;
    loop {
        let answer = match leader(context, caller.forwarded).await? {
            None => run_here(context, &caller, message.clone(), &here).await.map_err(Status::from),
            Some(leader) => {
                let remaining = deadline.saturating_duration_since(Instant::now());
                let mut request = caller.vouch(channel::request(message.clone(), remaining));
                encrypt_plaintext(context, request.get_mut());
                let answer = tokio::select! {
                    biased;
                    answer = context.channels.send(&leader, Lane::Urgent, request, remaining) => answer,
                    () = replaced(context, &leader, late) => return Err(Failure::Unconfirmed.into()),
                };
                if answer.as_ref().is_err_and(is_late) {
                    return Err(Failure::Unconfirmed.into());
                }
                answer.and_then(|mut answer| {
                    decrypt_plaintext(context, &mut answer)?;
                    Ok(answer)
                })
            }
        };
        match answer {
            Ok(written) => return Ok(seen_here(context, written, deadline).await),
            Err(status) if !caller.forwarded && was_not_done(&status) && Instant::now() + PAUSE < deadline => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(status) if !caller.forwarded && was_not_done(&status) => return Err(Failure::NoLeader.into()),
            // The connection broke during the call, so the leader may have made the change.
            Err(status) if std::error::Error::source(&status).is_some() => return Err(Failure::Unconfirmed.into()),
            Err(status) => return Err(status),
        }
    }
}

/// Opens a stream of the leader for the caller, or returns `None` if this manager leads.
pub(super) async fn stream_of_leader<M, T, F>(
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
        let Some(leader) = leader(context, caller.forwarded).await? else { return Ok(None) };
        let (connection, attempt) = context.channels.attempt(&leader, Lane::Bulk);
        // The deadline applies only until the stream opens. As metadata of the call, it would end the stream.
        let mut request = caller.vouch(Request::new(message.clone()));
        encrypt_plaintext(context, request.get_mut());
        let opening = tokio::time::timeout_at(deadline, open(channel::control(connection), request)).await;
        let late = || Failure::Unavailable("the leader did not respond in time; try again".into());
        let opened = opening.map_err(|_elapsed| late())?;
        attempt.answered();
        match opened {
            Ok(stream) => return Ok(Some(stream.into_inner().boxed())),
            // That manager no longer leads. Find the new leader and ask again.
            Err(status) if was_not_done(&status) && Instant::now() + PAUSE < deadline => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(status) => return Err(status),
        }
    }
}

/// Runs a write on this manager. Plaintext in a forwarded call is encrypted.
async fn run_here<M, H>(
    context: &Context,
    caller: &Caller,
    mut message: M,
    here: &impl Fn(Call, M) -> H,
) -> Result<M::Answer, Failure>
where
    M: Method,
    H: Future<Output = Result<M::Answer, Failure>>,
{
    if !caller.forwarded {
        return here(Call::new(context.clone(), caller.clone(), &message)?, message).await;
    }
    decrypt_plaintext(context, &mut message)?;
    let mut answer = here(Call::new(context.clone(), caller.clone(), &message)?, message).await?;
    encrypt_plaintext(context, &mut answer);
    Ok(answer)
}

/// Encrypts the values, tokens, keys and passphrases in a message for another manager. They are encrypted with the
/// cluster's sealing root in addition to TLS, because TLS and gRPC buffers on both ends may keep plain text for a long
/// time.
fn encrypt_plaintext(context: &Context, message: &mut impl Plaintext) {
    let root = context.keyring.master_key();
    for secret in message.plaintext() {
        let plain = SecretBytes::new(std::mem::take(secret));
        *secret = root.encrypt_forwarded(&*context.random, &context.config.cluster_id, &plain);
    }
}

/// Decrypts what another manager has encrypted with [`encrypt_plaintext`].
pub(super) fn decrypt_plaintext(context: &Context, message: &mut impl Plaintext) -> Result<(), Failure> {
    let root = context.keyring.master_key();
    for secret in message.plaintext() {
        let opened = root.decrypt_forwarded(&context.config.cluster_id, secret);
        let opened = opened.map_err(|error| Failure::invalid(error.to_string()))?;
        *secret = opened.expose().to_vec();
    }
    Ok(())
}

/// Waits until a read here includes every change that was confirmed before. Fails after a short wait if there is no
/// leader, or only one without a quorum. Also fails if this manager cannot catch up, for example because its disk is
/// full; the error names this manager.
pub(crate) async fn check_current(context: &Context) -> Result<(), Failure> {
    let caught_up = context.proposer.catch_up(READ_TIMEOUT).await;
    let Err(error) = caught_up else { return Ok(()) };
    let hostname = &context.config.hostname;
    let seen = context.replica.index();
    // A manager that was away for long needs space for the leader's snapshot.
    let has_no_room = || context.consensus.log_status().unsaved_snapshot_bytes > 0;
    Err(match error {
        ProposeError::NotLeader { .. } => Failure::NoLeader,
        _ if context.consensus.log.is_full() || has_no_room() => Failure::precondition(format!(
            "the disk of manager {hostname} is almost full, and it has applied no change since index {seen}; free up \
             space on that disk, or use another manager"
        )),
        _ => Failure::Unavailable(format!(
            "manager {hostname} has applied changes only up to index {seen} so far; try again, or use another manager"
        )),
    })
}

/// The manager that leads, or `None` if this one does. A forwarded call is not forwarded again, so it fails on other
/// managers.
async fn leader(context: &Context, forwarded: bool) -> Result<Option<Peer>, Failure> {
    let mut leadership = context.leadership.clone();
    let known = leadership.wait_for(|known| forwarded || known.is_decided(&context.config.node_id));
    let known = match tokio::time::timeout(ELECTION_TIMEOUT, known).await {
        Ok(Ok(known)) => known.clone(),
        Ok(Err(_)) | Err(_) => return Err(Failure::NoLeader),
    };
    match known.leader {
        _ if known.mine => Ok(None),
        leader if forwarded => Err(Failure::NotLeader { leader: leader.map(|peer| peer.address) }),
        Some(leader) => Ok(Some(leader)),
        None => Err(Failure::NoLeader),
    }
}

/// Returns when another manager has led for this time, so that no answer from `asked` is expected any more.
async fn replaced(context: &Context, asked: &Peer, time: Duration) {
    let mut leadership = context.leadership.clone();
    let other = |known: &Leadership| known.leader.as_ref().is_some_and(|leader| leader != asked);
    if leadership.wait_for(other).await.is_err() {
        return std::future::pending().await;
    }
    tokio::time::sleep(time).await;
}

/// Whether the change was certainly not made, because the manager is not the leader or could not be reached.
fn was_not_done(status: &Status) -> bool {
    status.metadata().contains_key(LEADER) || is_not_leader(status) || was_never_sent(status)
}

async fn seen_here<R: Written>(context: &Context, written: R, deadline: Instant) -> Response<R> {
    if context.consensus.log.room(0).await != Room::Enough {
        // With a full disk this manager applies nothing new, so do not wait.
        return Response::new(written);
    }
    let seeing = context.replica.wait_index(written.index());
    // The change is made in any case. A manager that lags this far behind shows it later.
    let _ = tokio::time::timeout_at(deadline, seeing).await;
    Response::new(written)
}
