//! Waits until a condition holds in the cluster, or until progress stalls.
//!
//! The condition is checked on a view, which is the client's copy of the cluster's state. A view that doesn't include
//! the change yet is skipped.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use wardroom_api::v1::{Kind, WatchMessage, watch_message};
use wardroom_api::{CallError, Client, ClusterView, FeedEvent, WatchFeed};
use wardroom_report::{Exit, Report};

use crate::output::Output;

/// How long a command waits, by default, for workers to report progress on a change.
pub const DEADLINE: Duration = crate::verdict::DEFAULT_STALL_TIMEOUT;
/// How long a lost connection may take to return, for example while a manager restarts.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Stands for a longer timeout, which could overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_hours(365 * 24);
/// The time that we allow, after a reconnect, for the events that we missed to arrive.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);

/// Calls `check` on each new view of the cluster until the call returns `Some`, and returns that value. Views older
/// than the Raft index `index` are skipped. If [`DEADLINE`] passes first, the last view is returned as the error.
pub async fn until<T>(
    client: &Client,
    kinds: &[Kind],
    index: u64,
    mut check: impl FnMut(&ClusterView) -> Option<T>,
) -> Result<T, Box<ClusterView>> {
    let observe = |view: &ClusterView| match check(view) {
        Some(result) => Observation::Done(result),
        None => Observation::Pending { progress: (), timeout: DEADLINE },
    };
    until_stalled(client, kinds, index, observe).await
}

/// Awaits `waiting`, unless the user presses Ctrl-C. The error then says that the change continues, and that `command`
/// shows its progress.
pub async fn unless_interrupted<T>(command: &str, waiting: impl Future<Output = T>) -> Result<T, Report> {
    tokio::select! {
        biased;
        result = waiting => Ok(result),
        // On a Docker Swarm, this process carries out rotations itself, so a rotation does not continue without it.
        _ = tokio::signal::ctrl_c(), if wardroom_docker::active_rotations::is_busy() => {
            Err(swarm_rotation_interrupted())
        }
        _ = tokio::signal::ctrl_c() => Err(
            Report::new(Exit::Interrupted, "interrupted; the change was accepted and continues in the background")
                .hint(format!("`{command}` shows its progress")),
        ),
    }
}

/// What a caller concludes from one view of the cluster while it waits for a change.
pub enum Observation<P, T> {
    Done(T),
    /// The change is still under way. The wait gives up if `progress` stays the same for `timeout`.
    Pending {
        progress: P,
        timeout: Duration,
    },
}

/// Watches the objects of these kinds, and calls `observe` on each new view until the call returns `Done`. If progress
/// stalls or the connection is lost first, the last view is returned as the error. Views older than the Raft index
/// `index` are skipped. See [`LiveView::until_stalled`].
pub async fn until_stalled<P: PartialEq, T>(
    client: &Client,
    kinds: &[Kind],
    index: u64,
    observe: impl FnMut(&ClusterView) -> Observation<P, T>,
) -> Result<T, Box<ClusterView>> {
    let mut live = LiveView::new(client, kinds);
    live.until_stalled(index, observe).await.ok_or(live.view)
}

/// A copy of the cluster's state that is kept up to date from the manager's event stream. Several waits can share one
/// `LiveView`, so that the manager sends each object only once.
pub struct LiveView {
    feed: WatchFeed,
    view: Box<ClusterView>,
    /// Whether the first snapshot of the objects has arrived.
    has_snapshot: bool,
    /// Whether the view is connected and up to date, and includes the change that is being waited for.
    is_current: bool,
    /// Why the connection is lost, while it is.
    pub(super) connection_error: Option<CallError>,
}

impl LiveView {
    pub fn new(client: &Client, kinds: &[Kind]) -> Self {
        let feed = WatchFeed::new(client.clone(), kinds).with_managers();
        Self { feed, view: Box::default(), has_snapshot: false, is_current: false, connection_error: None }
    }

    pub(super) fn view(&self) -> &ClusterView {
        &self.view
    }

    pub(super) fn into_view(self) -> Box<ClusterView> {
        self.view
    }

    /// Calls `observe` on each new view until it returns `Done`, and returns that result.
    ///
    /// Returns `None` if progress stalls, or if the connection is lost and doesn't come back in time. `index` is the
    /// Raft index of the change, and older views are skipped.
    ///
    /// `observe` is called once more when the timeout expires, because a change can finish without any new event. For
    /// example, a service only has to keep running for long enough.
    pub async fn until_stalled<P: PartialEq, T>(
        &mut self,
        index: u64,
        mut observe: impl FnMut(&ClusterView) -> Observation<P, T>,
    ) -> Option<T> {
        let Self { feed, view, has_snapshot, is_current, connection_error } = self;
        // Only a current view is observed: one that is connected and includes the change. A view that was current for
        // an earlier wait may not include this change yet.
        if view.index < index {
            *is_current = false;
        }
        let mut last_progress = None;
        let mut give_up_at = Instant::now() + DEADLINE;
        // When to stop waiting for the next event. A view that is already current is observed at once.
        let mut wake_at = if *is_current { Instant::now() } else { give_up_at };
        loop {
            let event = timeout_at(wake_at, feed.next_event()).await;
            if event.is_ok() {
                *connection_error = None;
            }
            match event {
                Ok(FeedEvent::Message(message)) => {
                    // Messages about the status of managers can arrive before the snapshot, which has the objects.
                    *has_snapshot |= matches!(message.body, Some(watch_message::Body::Snapshot(_)));
                    let was_applied = view.apply_owned(message);
                    if was_applied && *has_snapshot && view.index >= index {
                        *is_current = true;
                    }
                }
                // The view already has data (its index is not 0), so this is a reconnect. Let the missed events arrive
                // before the view is checked again.
                Ok(FeedEvent::Connected) if !*is_current && view.index > 0 && view.index >= index => {
                    *is_current = true;
                    wake_at = Instant::now() + CATCH_UP_TIME;
                    continue;
                }
                Ok(FeedEvent::Lost(error)) => {
                    *connection_error = Some(error);
                    if *is_current {
                        *is_current = false;
                        wake_at = Instant::now() + RECONNECT_TIMEOUT;
                    }
                }
                // The change did not show up in time, or the connection did not come back.
                Err(_elapsed) if !*is_current => return None,
                Ok(FeedEvent::Connected) | Err(_) => {}
            }
            if !*is_current {
                continue;
            }

            // Read the clock before calling `observe`. If we read it afterwards, the timeout could expire in between,
            // and we would give up although `observe` has never run after the deadline.
            let is_overdue = Instant::now() >= give_up_at;
            match observe(view) {
                Observation::Done(result) => return Some(result),
                Observation::Pending { progress, timeout } if last_progress.as_ref() != Some(&progress) => {
                    give_up_at = Instant::now() + timeout.min(TIMEOUT_MAX);
                    last_progress = Some(progress);
                }
                Observation::Pending { .. } if is_overdue => return None,
                Observation::Pending { .. } => {}
            }
            wake_at = give_up_at;
        }
    }
}

/// Waits without a deadline for the next message of a feed. If the connection is lost, prints a note and keeps waiting
/// while the feed reconnects.
pub async fn next_message(feed: &mut WatchFeed, output: &Output) -> Result<WatchMessage, Report> {
    loop {
        match feed.next_event().await {
            FeedEvent::Message(message) => return Ok(message),
            FeedEvent::Connected => {}
            FeedEvent::Lost(error) => note_retry(error, output)?,
        }
    }
}

/// Tells the user that a lost connection is retried. Fails if that is pointless, because the operator was removed or
/// has lost the required role.
pub(super) fn note_retry(error: CallError, output: &Output) -> Result<(), Report> {
    if let CallError::PermissionDenied(_) = error {
        return Err(error.into());
    }
    output.note(&format!("{error}; retrying"));
    Ok(())
}

/// The error for a rotation on a Docker Swarm that was interrupted with Ctrl-C.
pub fn swarm_rotation_interrupted() -> Report {
    Report::new(Exit::Interrupted, "interrupted; the rotation is not finished")
        .hint("continue with `wardroom rotation resume SECRET`, or undo it with `wardroom rotation cancel SECRET`")
}
