//! Sends log entries and heartbeats to another manager in long-lived calls, because opening a call costs more than
//! sending a small message.

use std::mem;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use wardroom_api::{channel, v1};

/// A pool of open streaming gRPC calls that carry Raft's append messages over one connection. Each call carries one
/// message at a time.
#[derive(Default)]
pub(crate) struct AppendCalls(Mutex<IdleCalls>);

#[derive(Default)]
struct IdleCalls {
    /// Whether the other manager has said that it accepts several messages in one call. Earlier releases do not.
    may_keep_open: bool,
    calls: Vec<AppendCall>,
}

struct AppendCall {
    sender: mpsc::Sender<v1::AppendRequest>,
    responses: Streaming<v1::AppendResponse>,
}

impl AppendCalls {
    /// Sends an append message and returns the response. It reuses an idle gRPC call from the pool, or opens a new one.
    /// Dropping the future closes the call that it uses.
    pub(crate) async fn send(
        &self,
        connection: Channel,
        message: v1::AppendRequest,
    ) -> Result<v1::AppendResponse, Status> {
        let (idle_call, keep_new_call_open) = self.take_idle_call();
        let (sender, mut responses) = if let Some(call) = idle_call {
            // The channel has space, because the previous message was answered. If the call has just ended, reading the
            // response reports that.
            let _ = call.sender.try_send(message);
            (Some(call.sender), call.responses)
        } else {
            let (sender, receiver) = mpsc::channel(1);
            let _ = sender.try_send(message);
            let sender = if keep_new_call_open {
                Some(sender)
            } else {
                // The other manager may run an earlier release, which responds only after the request stream has ended.
                // So end the stream by dropping the sender.
                drop(sender);
                None
            };
            let responses = channel::raft(connection).append(ReceiverStream::new(receiver)).await?;
            (sender, responses.into_inner())
        };
        let Some(response) = responses.message().await? else {
            return Err(Status::unavailable("the manager has closed the call"));
        };

        let mut idle = self.0.lock();
        idle.may_keep_open = response.takes_more;
        if let Some(sender) = sender {
            idle.calls.push(AppendCall { sender, responses });
        }
        Ok(response)
    }

    /// Takes out of the pool a streaming gRPC call that is open and has no message in flight. If there is none, the
    /// caller has to open a new call, and the `bool` says whether that call may stay open for further messages.
    fn take_idle_call(&self) -> (Option<AppendCall>, bool) {
        let mut idle = self.0.lock();
        idle.calls.retain(|call| !call.sender.is_closed());
        if let Some(call) = idle.calls.pop() {
            return (Some(call), false);
        }
        // Clear the flag, because the other manager may have been downgraded to a release that does not keep calls
        // open. Its next response sets the flag again.
        (None, mem::take(&mut idle.may_keep_open))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use futures_util::StreamExt;
    use futures_util::stream::{self, BoxStream};
    use tokio::time::timeout;
    use tonic::transport::Server;
    use tonic::{Request, Response};
    use wardroom_api::v1::raft_server::{Raft, RaftServer};

    use super::*;

    struct Manager {
        takes_more: bool,
        calls: Arc<AtomicU32>,
    }

    #[tonic::async_trait]
    impl Raft for Manager {
        type AppendStream = BoxStream<'static, Result<v1::AppendResponse, Status>>;

        async fn append(
            &self,
            request: Request<Streaming<v1::AppendRequest>>,
        ) -> Result<Response<Self::AppendStream>, Status> {
            self.calls.fetch_add(1, Ordering::SeqCst);
            let takes_more = self.takes_more;
            let mut messages = request.into_inner().boxed();
            if !takes_more {
                messages = stream::iter(messages.collect::<Vec<_>>().await).boxed();
            }
            let answer = move |_| v1::AppendResponse { takes_more, ..v1::AppendResponse::default() };
            Ok(Response::new(messages.map(move |message| message.map(answer)).boxed()))
        }

        async fn vote(&self, _: Request<v1::VoteRequest>) -> Result<Response<v1::VoteResponse>, Status> {
            Err(Status::unimplemented("not needed here"))
        }

        async fn install_snapshot(
            &self,
            _: Request<Streaming<v1::SnapshotChunk>>,
        ) -> Result<Response<v1::SnapshotResponse>, Status> {
            Err(Status::unimplemented("not needed here"))
        }
    }

    /// A connection to a manager, and the number of calls that it has received.
    fn connect(takes_more: bool) -> (Channel, Arc<AtomicU32>) {
        let calls = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&calls);
        let connection = channel::lazy(move || {
            let (near, far) = tokio::io::duplex(1 << 16);
            let manager = RaftServer::new(Manager { takes_more, calls: Arc::clone(&counter) });
            let incoming = stream::iter([Ok::<_, std::io::Error>(far)]).chain(stream::pending());
            tokio::spawn(Server::builder().add_service(manager).serve_with_incoming(incoming));
            async move { Ok::<_, std::io::Error>(near) }
        });
        (connection, calls)
    }

    /// The number of calls in which a manager receives four messages.
    async fn calls(takes_more: bool) -> u32 {
        let (connection, calls) = connect(takes_more);
        let appends = AppendCalls::default();
        for _ in 0..4 {
            appends.send(connection.clone(), v1::AppendRequest::default()).await.unwrap();
        }
        calls.load(Ordering::SeqCst)
    }

    #[tokio::test]
    async fn a_call_stays_open_if_the_manager_takes_more_than_one_message() {
        assert_eq!(calls(true).await, 2, "only the first answer tells it");
        assert_eq!(calls(false).await, 4);
    }

    #[tokio::test(start_paused = true)]
    async fn a_manager_that_runs_an_earlier_release_again_misses_one_message() {
        let (connection, _) = connect(false);
        let appends = AppendCalls(Mutex::new(IdleCalls { may_keep_open: true, calls: Vec::new() }));
        let send = || timeout(Duration::from_secs(1), appends.send(connection.clone(), v1::AppendRequest::default()));
        assert!(send().await.is_err());
        send().await.unwrap().unwrap();
    }
}
