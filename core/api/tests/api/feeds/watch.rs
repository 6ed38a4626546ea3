//! Tests that a watch resumes after its connection breaks.

use tonic::Status;
use wardroom_api::v1::{
    Changes, Kind, ManagerStatus, SecretsLeftOut, Snapshot, WatchMessage, WatchRequest, watch_message::Body,
};
use wardroom_api::{CallKind, Client, FeedEvent, WatchFeed};

use super::script::{Script, serve, stream_of};

fn snapshot(index: u64) -> WatchMessage {
    WatchMessage { index, body: Some(Body::Snapshot(Snapshot::default())) }
}

fn changes(index: u64) -> WatchMessage {
    WatchMessage { index, body: Some(Body::Changes(Changes::default())) }
}

fn manager(index: u64) -> WatchMessage {
    WatchMessage { index, body: Some(Body::Manager(ManagerStatus::default())) }
}

fn kind(event: &FeedEvent) -> CallKind {
    match event {
        FeedEvent::Lost(reason) => reason.kind(),
        other => panic!("{other:?} is not a lost connection"),
    }
}

#[tokio::test]
async fn a_feed_resumes_after_the_last_objects_it_saw() {
    let script = Script::default();
    let (first, stream) = stream_of(vec![Ok(snapshot(4)), Ok(changes(7)), Ok(manager(9))]);
    let (_second, again) = stream_of(vec![Ok(changes(8))]);
    script.watch_answers([Ok(stream), Ok(again)]);
    let mut feed = WatchFeed::new(serve(&script), &[Kind::Secret]).with_managers();

    assert_eq!(feed.next_event().await, FeedEvent::Connected);
    for message in [snapshot(4), changes(7), manager(9)] {
        assert_eq!(feed.next_event().await, FeedEvent::Message(message));
    }
    drop(first);
    assert_eq!(kind(&feed.next_event().await), CallKind::Unavailable);
    assert_eq!(feed.next_event().await, FeedEvent::Connected);
    assert_eq!(feed.next_event().await, FeedEvent::Message(changes(8)));

    let requests = script.watch_requests();
    let secret = vec![i32::from(Kind::Secret)];
    let request =
        |resume_index| WatchRequest { resume_index, kinds: secret.clone(), managers: true, ..Default::default() };
    assert_eq!(requests, [request(0), request(7)]);
}

#[tokio::test]
async fn after_a_summary_only_changes_are_watched() {
    let script = Script::default();
    let summary = Snapshot { left_out: Some(SecretsLeftOut::default()), ..Snapshot::default() };
    let summary = WatchMessage { index: 4, body: Some(Body::Snapshot(summary)) };
    let (_first, stream) = stream_of(vec![Ok(summary.clone()), Ok(snapshot(4))]);
    let (_second, again) = stream_of(vec![Ok(changes(5))]);
    script.watch_answers([Ok(stream), Ok(again)]);
    let mut feed = WatchFeed::everything(serve(&script)).with_summary();
    for expected in [FeedEvent::Connected, FeedEvent::Message(summary), FeedEvent::Message(changes(5))] {
        assert_eq!(feed.next_event().await, expected);
    }
    let requests: Vec<_> =
        script.watch_requests().iter().map(|request| (request.summary_first, request.resume_index)).collect();
    assert_eq!(requests, [(true, 0), (false, 4)]);
}

#[tokio::test]
async fn a_refusal_and_a_break_are_reported_and_retried() {
    let script = Script::default();
    let (_open, stream) = stream_of(vec![Err(Status::aborted("cut"))]);
    let (_last, again) = stream_of(vec![Ok(snapshot(1))]);
    script.watch_answers([Err(Status::permission_denied("not you")), Ok(stream), Ok(again)]);
    let mut feed = WatchFeed::everything(serve(&script));

    assert_eq!(kind(&feed.next_event().await), CallKind::PermissionDenied);
    assert_eq!(feed.next_event().await, FeedEvent::Connected);
    assert_eq!(kind(&feed.next_event().await), CallKind::Conflict);
    assert_eq!(feed.next_event().await, FeedEvent::Connected);
    assert_eq!(feed.next_event().await, FeedEvent::Message(snapshot(1)));
}

/// Waiting for twenty full pauses would take most of a minute.
#[tokio::test]
async fn hurry_ends_the_pause_before_the_next_attempt() {
    let script = Script::default();
    let (_open, stream) = stream_of(vec![Ok(snapshot(1))]);
    let refusals = (0..20).map(|_| Err(Status::failed_precondition("locked")));
    script.watch_answers(refusals.chain([Ok(stream)]));
    let mut feed = WatchFeed::everything(serve(&script));
    for _ in 0..20 {
        assert_eq!(kind(&feed.next_event().await), CallKind::Precondition);
        assert!(polled_once(&mut feed).await.is_none(), "it waits");
        feed.retry_now();
    }
    assert_eq!(feed.next_event().await, FeedEvent::Connected);
    feed.retry_now();
    assert_eq!(feed.next_event().await, FeedEvent::Message(snapshot(1)), "an open watch stays");
}

#[tokio::test]
async fn without_a_manager_the_feed_reports_a_socket_error() {
    let dir = tempfile::tempdir().unwrap();
    let mut feed = WatchFeed::everything(Client::unix(dir.path().join("w.sock")));
    assert_eq!(kind(&feed.next_event().await), CallKind::Socket);
    assert_eq!(kind(&feed.next_event().await), CallKind::Socket);
}

#[tokio::test]
async fn dropping_the_future_of_an_event_loses_nothing() {
    let script = Script::default();
    let (sender, stream) = stream_of(vec![]);
    script.watch_answers([Ok(stream)]);
    let mut feed = WatchFeed::everything(serve(&script));
    // The future is dropped while the stream opens. The feed keeps opening it.
    assert!(polled_once(&mut feed).await.is_none());
    assert_eq!(feed.next_event().await, FeedEvent::Connected);
    sender.send(Ok(snapshot(2))).await.unwrap();
    assert_eq!(feed.next_event().await, FeedEvent::Message(snapshot(2)));
    assert_eq!(script.watch_requests().len(), 1);
}

/// Polls the next event exactly once.
async fn polled_once(feed: &mut WatchFeed) -> Option<FeedEvent> {
    let mut event = std::pin::pin!(feed.next_event());
    std::future::poll_fn(|context| match event.as_mut().poll(context) {
        std::task::Poll::Ready(event) => std::task::Poll::Ready(Some(event)),
        std::task::Poll::Pending => std::task::Poll::Ready(None),
    })
    .await
}
