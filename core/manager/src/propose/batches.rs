//! Sends several waiting proposals to the leader in one call, because a call costs both managers more than a small
//! proposal does.

use std::collections::VecDeque;
use std::iter;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use wardroom_api::v1;

use crate::entry_limits::is_small;
use crate::net::Peer;
use crate::net::channel_pool::{ChannelPool, Lane};

/// The maximum number of concurrent gRPC calls that carry proposals to the leader. With only one, each proposal would
/// have to wait until the earlier ones are committed.
const CALLS_MAX: usize = 2;
/// Maximum number of proposals in one call. Only small proposals are added to a call, so that it stays far below the
/// size limit of a message.
const PROPOSALS_PER_CALL: usize = 128;

type ProposeResult = Result<v1::ProposeResponse, Status>;

/// Queues the proposals for the leader of one term, and sends them in batches. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ProposalBatches {
    channels: ChannelPool,
    pub(crate) leader: Peer,
    queue: Arc<Mutex<Queue>>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(v1::ProposeRequest, Caller)>,
    /// Number of tasks that are sending batches. Each makes one call at a time.
    running_senders: usize,
}

/// A caller that waits for the leader's response to its proposal.
struct Caller {
    deadline: Instant,
    result_sender: oneshot::Sender<ProposeResult>,
}

impl ProposalBatches {
    pub(crate) fn new(channels: ChannelPool, leader: Peer) -> Self {
        Self { channels, leader, queue: Arc::default() }
    }

    /// Sends a proposal and returns the leader's response. If too many calls are running, the proposal waits and is
    /// sent together with others.
    pub(crate) async fn send(&self, request: v1::ProposeRequest, deadline: Instant) -> ProposeResult {
        let (result_sender, result_receiver) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            queue.waiting.push_back((request, Caller { deadline, result_sender }));
            if queue.running_senders < CALLS_MAX {
                queue.running_senders += 1;
                // Make the gRPC call in a separate task. Our caller drops this future as soon as it sees its change in
                // the log. If that also dropped the gRPC call, the channel pool would count it as a timeout of the
                // connection.
                tokio::spawn(self.clone().send_batches());
            }
        }
        match timeout_at(deadline, result_receiver).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(Status::deadline_exceeded("the leader did not respond in time")),
        }
    }

    /// Sends one batch after the other until the queue is empty, and passes each result to its caller.
    async fn send_batches(self) {
        while let Some((request, callers)) = self.next_batch() {
            let deadline = callers.iter().map(|caller| caller.deadline).max().expect("a batch has a proposal");
            let time_limit = deadline.saturating_duration_since(Instant::now());
            let batch_result = self.channels.call(&self.leader, Lane::Urgent, request, time_limit).await;

            let results = split_result(batch_result, callers.len());
            for (caller, result) in callers.into_iter().zip(results) {
                // Sending fails if the proposer has stopped waiting, for example because it has already seen its change
                // in the log. That is fine.
                let _ = caller.result_sender.send(result);
            }
        }
    }

    /// Takes the next batch from the queue. If the queue is empty, this decrements `running_senders` and returns
    /// `None`, and the sending task must then end.
    fn next_batch(&self) -> Option<(v1::ProposeRequest, Vec<Caller>)> {
        let mut queue = self.queue.lock();
        let batch = queue.take_batch();
        if batch.is_none() {
            queue.running_senders -= 1;
        }
        batch
    }
}

impl Queue {
    /// Takes the oldest proposal and the small proposals directly behind it out of the queue, and combines them into
    /// one request. Also returns who waits for each of them, in the same order.
    fn take_batch(&mut self) -> Option<(v1::ProposeRequest, Vec<Caller>)> {
        // Drop the proposals whose callers have given up, or have moved on to the next leader.
        self.waiting.retain(|(_, caller)| !caller.result_sender.is_closed());

        let (mut batch, first_caller) = self.waiting.pop_front()?;
        let candidates = self.waiting.iter().take(PROPOSALS_PER_CALL - 1);
        let small_count = candidates.take_while(|(request, _)| is_small(request.proposal.len())).count();
        let mut callers = vec![first_caller];
        for (request, caller) in self.waiting.drain(..small_count) {
            batch.more.push(request);
            callers.push(caller);
        }
        Some((batch, callers))
    }
}

/// Splits the result of a gRPC call that carried several proposals to the leader into one result for each proposal.
fn split_result(batch_result: ProposeResult, proposal_count: usize) -> Vec<ProposeResult> {
    let mut first_response = match batch_result {
        Ok(response) => response,
        Err(status) => return vec![Err(status); proposal_count],
    };
    let other_responses = std::mem::take(&mut first_response.more);
    let mut results: Vec<ProposeResult> = iter::once(first_response).chain(other_responses).map(Ok).collect();
    // A leader that was downgraded to an earlier release handles only the first proposal of a batch. Fill in the
    // default response for the others, which means "not accepted".
    results.resize_with(proposal_count, || Ok(v1::ProposeResponse::default()));
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_has_small_proposals_whose_callers_still_wait() {
        let mut queue = Queue::default();
        let mut add = |bytes: usize| {
            let (result_sender, result_receiver) = oneshot::channel();
            let request = v1::ProposeRequest { proposal: vec![0; bytes], ..Default::default() };
            queue.waiting.push_back((request, Caller { deadline: Instant::now(), result_sender }));
            result_receiver
        };
        drop(add(1));
        let _callers: Vec<_> = [2, 3, 900_000].into_iter().chain([4; PROPOSALS_PER_CALL]).map(add).collect();
        let batches = iter::from_fn(|| queue.take_batch());
        let batches = batches.map(|(request, callers)| (request.proposal.len(), request.more.len(), callers.len()));
        assert_eq!(
            batches.collect::<Vec<_>>(),
            [(2, 1, 2), (900_000, PROPOSALS_PER_CALL - 1, PROPOSALS_PER_CALL), (4, 0, 1)]
        );
    }

    #[test]
    fn a_proposal_without_an_answer_was_not_taken() {
        let applied = |index| v1::ProposeResponse { taken: true, index, ..Default::default() };
        let answers = split_result(Ok(v1::ProposeResponse { more: vec![applied(8)], ..applied(7) }), 3);
        let answers: Vec<_> = answers.into_iter().map(Result::unwrap).collect();
        assert_eq!(answers, [applied(7), applied(8), v1::ProposeResponse::default()]);
    }
}
