//! Reads the watch stream, and resumes it at the last index when it breaks. The feed reports every break, and never
//! ends.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use tokio::time::Sleep;
use tonic::{Request, Streaming};

use super::BACKOFF;
use crate::backoff::Backoff;
use crate::call_error::{CallError, CallKind};
use crate::channel::{CALL_DEADLINE, with_timeout};
use crate::client::Client;
use crate::v1::{Kind, WatchMessage, WatchRequest, watch_message};

/// Each denial is an audit record, so a forgotten console would otherwise push all others out of the log.
const DENIED_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_hours(1));

#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "one exists at a time, and nearly all are messages")]
pub enum FeedEvent {
    /// The stream is open and messages follow. Objects received earlier are still valid as of their index.
    Connected,
    Message(WatchMessage),
    /// The stream broke or could not be opened. The feed retries after a pause, which grows with each failure.
    Lost(CallError),
}

/// A watch that reconnects. Dropping it closes the watch.
pub struct WatchFeed {
    client: Client,
    kinds: Vec<i32>,
    /// Whether the watch also reports the status of the managers.
    with_managers: bool,
    summary_first: bool,
    /// The Raft index after which a reopened stream continues. With 0, the stream begins with a snapshot.
    resume_index: u64,
    backoff: Backoff,
    denied_backoff: Backoff,
    stage: Stage,
}

type Opening = Pin<Box<dyn Future<Output = Result<Streaming<WatchMessage>, CallError>> + Send>>;

enum Stage {
    Idle,
    Opening(Opening),
    /// We have received a snapshot that leaves out most secrets, and are opening a new stream for the changes after it.
    ReopeningAfterSummary(Opening),
    Open(Box<Streaming<WatchMessage>>),
    Waiting(Pin<Box<Sleep>>),
}

impl WatchFeed {
    /// Watches all kinds of objects and the status of the managers. The first message is a snapshot.
    pub fn everything(client: Client) -> Self {
        Self::new(client, &[]).with_managers()
    }

    /// Watches objects of these kinds, or of all kinds if the list is empty. The first message is a snapshot.
    pub fn new(client: Client, kinds: &[Kind]) -> Self {
        Self {
            client,
            kinds: kinds.iter().map(|&kind| kind.into()).collect(),
            with_managers: false,
            summary_first: false,
            resume_index: 0,
            backoff: BACKOFF,
            denied_backoff: DENIED_BACKOFF,
            stage: Stage::Idle,
        }
    }

    /// Also watches the status of the managers.
    #[must_use]
    pub fn with_managers(self) -> Self {
        Self { with_managers: true, ..self }
    }

    /// Asks for a summary instead of a full snapshot if there are many secrets, so that the first message arrives
    /// quickly. The caller has to list the omitted secrets itself, page by page.
    #[must_use]
    pub fn with_summary(self) -> Self {
        Self { summary_first: true, ..self }
    }

    /// Continues from the index of an earlier view, instead of beginning with a snapshot.
    #[must_use]
    pub fn resume_from(mut self, index: u64) -> Self {
        self.resume_index = index;
        self
    }

    /// Waits for the next event. This is cancel-safe: dropping the future and calling the method again loses no event.
    pub async fn next_event(&mut self) -> FeedEvent {
        loop {
            match &mut self.stage {
                Stage::Idle => self.stage = Stage::Opening(self.open()),
                Stage::Opening(opening) => match opening.as_mut().await {
                    Ok(stream) => {
                        self.stage = Stage::Open(Box::new(stream));
                        return FeedEvent::Connected;
                    }
                    Err(reason) => return self.schedule_retry(reason),
                },
                // We closed the previous stream ourselves, after it had sent a summary (a snapshot that leaves out
                // secrets). The caller never saw it as lost, so do not report a new connection.
                Stage::ReopeningAfterSummary(opening) => match opening.as_mut().await {
                    Ok(stream) => self.stage = Stage::Open(Box::new(stream)),
                    Err(reason) => return self.schedule_retry(reason),
                },
                Stage::Open(stream) => match stream.message().await {
                    Ok(Some(message)) => {
                        self.record_progress(&message);
                        return FeedEvent::Message(message);
                    }
                    Ok(None) => {
                        return self.schedule_retry(CallError::Unavailable("the manager closed the watch".into()));
                    }
                    Err(status) => return self.schedule_retry(status.into()),
                },
                Stage::Waiting(pause) => {
                    pause.as_mut().await;
                    self.stage = Stage::Idle;
                }
            }
        }
    }

    /// Skips the pause before the next attempt. Call this when the manager is known to be reachable again.
    pub fn retry_now(&mut self) {
        self.backoff.reset();
        if let Stage::Waiting(_) = self.stage {
            self.stage = Stage::Idle;
        }
    }

    /// Returns a future that opens a stream of the changes after `resume_index`. If we have received nothing yet, the
    /// stream starts with a snapshot instead. With `summary_first`, that snapshot may leave out most secrets.
    fn open(&self) -> Opening {
        let mut control = self.client.control();
        let starts_with_snapshot = self.resume_index == 0;
        let request = WatchRequest {
            resume_index: self.resume_index,
            kinds: self.kinds.clone(),
            managers: self.with_managers,
            summary_first: self.summary_first && starts_with_snapshot,
        };
        // We enforce the timeout ourselves, and only for opening the stream. If we set it on the gRPC request, the
        // server would also cut off the stream when it expires.
        Box::pin(async move { with_timeout(CALL_DEADLINE, control.watch(Request::new(request))).await })
    }

    /// Starts the pause before the next attempt, and returns the event that reports the lost stream.
    fn schedule_retry(&mut self, reason: CallError) -> FeedEvent {
        let is_denied = reason.kind() == CallKind::PermissionDenied;
        let pause = if is_denied { self.denied_backoff.record_failure() } else { self.backoff.record_failure() };
        self.stage = Stage::Waiting(Box::pin(tokio::time::sleep(pause)));
        FeedEvent::Lost(reason)
    }

    /// Resets the backoff, and remembers the Raft index of `message`, so that we can resume from there if the stream
    /// breaks. If the message is a summary (a snapshot that leaves out secrets), also starts to replace the stream.
    ///
    /// Only snapshots and changes advance the index. A manager's status message may carry a higher index than changes
    /// that we have not received yet, and resuming from it would skip them.
    fn record_progress(&mut self, message: &WatchMessage) {
        self.backoff.reset();
        self.denied_backoff.reset();
        let is_summary = match &message.body {
            Some(watch_message::Body::Snapshot(snapshot)) => snapshot.left_out.is_some(),
            Some(watch_message::Body::Changes(_)) => false,
            _ => return,
        };
        self.resume_index = message.index;
        if is_summary {
            // After a summary, this stream would go on to send a full snapshot with every secret, which we do not want.
            // Replace it with a stream that sends only the changes since the summary.
            self.stage = Stage::ReopeningAfterSummary(self.open());
        }
    }
}
