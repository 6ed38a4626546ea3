//! Sends the proposals that wait for a leader in one call, because a call costs both managers more than its proposal.

use std::collections::VecDeque;
use std::iter;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use wardroom_api::v1;

use crate::net::Peer;
use crate::net::channel_pool::{ChannelPool, Lane};

/// The most calls at a time. With one, each proposal would wait for the commit of those before it.
const CALLS: usize = 2;
/// The most proposals in a call. Only small ones share a call, so that it stays far below the limit of a message.
const PROPOSALS: usize = 128;

type ProposeResult = Result<v1::ProposeResponse, Status>;

/// The proposals for the leader of one term. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ProposalBatches {
    channels: ChannelPool,
    pub(crate) leader: Peer,
    queue: Arc<Mutex<Queue>>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(v1::ProposeRequest, Caller)>,
    calls: usize,
}

struct Caller {
    deadline: Instant,
    answer: oneshot::Sender<ProposeResult>,
}

impl ProposalBatches {
    pub(crate) fn new(channels: ChannelPool, leader: Peer) -> Self {
        Self { channels, leader, queue: Arc::default() }
    }

    /// Sends a proposal at once, or with others as soon as a call has ended. A call runs in its own task, because its
    /// answer may arrive after the change was seen here, and must still count as an answer on this connection.
    pub(crate) async fn send(&self, request: v1::ProposeRequest, deadline: Instant) -> ProposeResult {
        let (answer, answered) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            queue.waiting.push_back((request, Caller { deadline, answer }));
            if queue.calls < CALLS {
                queue.calls += 1;
                tokio::spawn(self.clone().run());
            }
        }
        let answer = timeout_at(deadline, answered).await.ok().and_then(Result::ok);
        answer.unwrap_or_else(|| Err(Status::deadline_exceeded("the leader did not respond in time")))
    }

    async fn run(self) {
        while let Some((request, callers)) = self.next() {
            let deadline = callers.iter().map(|caller| caller.deadline).max().expect("a batch has a proposal");
            let left = deadline.saturating_duration_since(Instant::now());
            let answers = split(self.channels.call(&self.leader, Lane::Urgent, request, left).await, callers.len());
            for (caller, answer) in callers.into_iter().zip(answers) {
                // Ignore the result: the caller may have seen its change in the log already.
                let _ = caller.answer.send(answer);
            }
        }
    }

    fn next(&self) -> Option<(v1::ProposeRequest, Vec<Caller>)> {
        let mut queue = self.queue.lock();
        let batch = queue.take_batch();
        queue.calls -= usize::from(batch.is_none());
        batch
    }
}

impl Queue {
    fn take_batch(&mut self) -> Option<(v1::ProposeRequest, Vec<Caller>)> {
        // These callers have reported a failure, or have turned to the next leader.
        self.waiting.retain(|(_, caller)| !caller.answer.is_closed());
        let (mut request, first) = self.waiting.pop_front()?;
        let is_small =
            |(request, _): &&(v1::ProposeRequest, Caller)| crate::entry_limits::is_small(request.proposal.len());
        let more = self.waiting.iter().take(PROPOSALS - 1).take_while(is_small).count();
        let mut callers = vec![first];
        for (next, caller) in self.waiting.drain(..more) {
            request.more.push(next);
            callers.push(caller);
        }
        Some((request, callers))
    }
}

/// The answer to each proposal of a call.
fn split(answer: ProposeResult, proposals: usize) -> Vec<ProposeResult> {
    match answer {
        Ok(mut first) => {
            // A leader that runs an earlier release again has taken only the first.
            let more = std::mem::take(&mut first.more).into_iter().chain(iter::repeat_with(Default::default));
            iter::once(first).chain(more).map(Ok).take(proposals).collect()
        }
        Err(status) => vec![Err(status); proposals],
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use super::*;

    #[test]
    fn a_batch_has_small_proposals_whose_callers_still_wait() {
        let mut queue = Queue::default();
        let mut add = |bytes: usize| {
            let (answer, answered) = oneshot::channel();
            let request = v1::ProposeRequest { proposal: vec![0; bytes], ..Default::default() };
            queue.waiting.push_back((request, Caller { deadline: Instant::now(), answer }));
            answered
        };
        drop(add(1));
        let _callers: Vec<_> = [2, 3, 900_000].into_iter().chain([4; PROPOSALS]).map(add).collect();
        let batches = iter::from_fn(|| queue.take_batch());
        let batches = batches.map(|(request, callers)| (request.proposal.len(), request.more.len(), callers.len()));
        assert_eq!(batches.collect::<Vec<_>>(), [(2, 1, 2), (900_000, PROPOSALS - 1, PROPOSALS), (4, 0, 1)]);
    }

    #[test]
    fn a_proposal_without_an_answer_was_not_taken() {
        let applied = |index| v1::ProposeResponse { taken: true, index, ..Default::default() };
        let answers = split(Ok(v1::ProposeResponse { more: vec![applied(8)], ..applied(7) }), 3);
        let answers: Vec<_> = answers.into_iter().map(Result::unwrap).collect();
        assert_eq!(answers, [applied(7), applied(8), v1::ProposeResponse::default()]);
    }
}
