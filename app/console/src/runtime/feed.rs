//! Subscribes to the cluster's stream of events (the `Watch` API), and forwards them to the event loop.

use std::sync::Arc;

use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use wardroom_api::{Client, WatchFeed};

use crate::msg::Msg;

/// Starts the task that forwards cluster events to `sender`, until the receiver is dropped. If the connection is lost,
/// the task retries after a pause, or at once when `reconnect` is notified.
pub fn start(client: Client, sender: mpsc::Sender<Msg>, reconnect: Arc<Notify>) -> JoinHandle<()> {
    tokio::spawn(async move {
        // If there are many secrets, the snapshot only summarizes them. The console then fetches them in pages.
        let mut feed = WatchFeed::everything(client).with_summary();
        loop {
            tokio::select! {
                event = feed.next_event() => {
                    if sender.send(Msg::Feed(Box::new(event))).await.is_err() {
                        return;
                    }
                }
                () = reconnect.notified() => feed.retry_now(),
            }
        }
    })
}
