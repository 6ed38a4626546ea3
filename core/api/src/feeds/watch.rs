//! Reads the watch stream, and resumes it at the last index when it breaks. The feed reports every break, and never
//! ends.

use std::future::Future;
use std::pin::Pin;

use tokio::time::Sleep;
use tonic::{Request, Streaming};

use super::BACKOFF;
use crate::backoff::Backoff;
use crate::call_error::CallError;
use crate::channel::{CALL_DEADLINE, within};
use crate::client::Client;
use crate::v1::{Kind, WatchMessage, WatchRequest, watch_message};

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
    managers: bool,
    summary_first: bool,
    resume_index: u64,
    backoff: Backoff,
    stage: Stage,
}

type Opening = Pin<Box<dyn Future<Output = Result<Streaming<WatchMessage>, CallError>> + Send>>;

enum Stage {
    Idle,
    Opening(Opening),
    /// Opens the watch that follows a summary. For the caller, both are one.
    Continuing(Opening),
    Open(Box<Streaming<WatchMessage>>),
    Waiting(Pin<Box<Sleep>>),
}

impl WatchFeed {
    /// Watches all kinds of objects and the managers' status, beginning with a snapshot.
    pub fn everything(client: Client) -> Self {
        Self::new(client, &[], true)
    }

    /// Watches objects of these kinds (all if empty), and the managers' status if `managers` is set, beginning with a
    /// snapshot.
    pub fn new(client: Client, kinds: &[Kind], managers: bool) -> Self {
        let kinds = kinds.iter().map(|&kind| kind.into()).collect();
        Self { client, kinds, managers, summary_first: false, resume_index: 0, backoff: BACKOFF, stage: Stage::Idle }
    }

    /// Begins with a summary if there are many secrets, so that the first message comes soon. The caller reads the
    /// secrets that it leaves out page by page.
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

    /// The next event. The future can be dropped and called again without losing an event.
    pub async fn event(&mut self) -> FeedEvent {
        loop {
            match &mut self.stage {
                Stage::Idle => self.stage = Stage::Opening(self.open()),
                Stage::Opening(opening) => match opening.as_mut().await {
                    Ok(stream) => {
                        self.stage = Stage::Open(Box::new(stream));
                        return FeedEvent::Connected;
                    }
                    Err(reason) => return self.lose(reason),
                },
                Stage::Continuing(opening) => match opening.as_mut().await {
                    Ok(stream) => self.stage = Stage::Open(Box::new(stream)),
                    Err(reason) => return self.lose(reason),
                },
                Stage::Open(stream) => match stream.message().await {
                    Ok(Some(message)) => {
                        self.note(&message);
                        return FeedEvent::Message(message);
                    }
                    Ok(None) => return self.lose(CallError::Unavailable("the manager closed the watch".into())),
                    Err(status) => return self.lose(status.into()),
                },
                Stage::Waiting(pause) => {
                    pause.as_mut().await;
                    self.stage = Stage::Idle;
                }
            }
        }
    }

    /// Ends the pause before the next attempt. For callers that know that the manager answers again.
    pub fn retry_now(&mut self) {
        self.backoff.reset();
        if let Stage::Waiting(_) = self.stage {
            self.stage = Stage::Idle;
        }
    }

    fn open(&self) -> Opening {
        let mut control = self.client.control();
        let request = WatchRequest {
            resume_index: self.resume_index,
            kinds: self.kinds.clone(),
            managers: self.managers,
            summary_first: self.summary_first && self.resume_index == 0,
        };
        // The deadline applies only to opening the stream. In the metadata it would end the stream.
        Box::pin(async move { within(CALL_DEADLINE, control.watch(Request::new(request))).await })
    }

    fn lose(&mut self, reason: CallError) -> FeedEvent {
        self.stage = Stage::Waiting(Box::pin(tokio::time::sleep(self.backoff.fail())));

        FeedEvent::Lost(reason)
    }

    /// Remembers the index to resume from. Only objects change it, because a manager's status may be newer than the
    /// changes still to come.
    fn note(&mut self, message: &WatchMessage) {
        self.backoff.reset();
        let is_summary = match &message.body {
            Some(watch_message::Body::Snapshot(snapshot)) => snapshot.left_out.is_some(),
            Some(watch_message::Body::Changes(_)) => false,
            _ => return,
        };
        self.resume_index = message.index;
        if is_summary {
            // Every secret would follow on this stream, in one message.
            self.stage = Stage::Continuing(self.open());
        }
    }
}
