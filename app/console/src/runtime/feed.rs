//! Forwards events of the cluster's watch stream to the event loop. One task holds one watch and never polls. Other
//! tasks can make it reconnect at once when they see that the manager answers again.

use std::sync::Arc;

use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use wardroom_api::{Client, WatchFeed};

use crate::msg::Msg;

/// Starts the feed. It ends when the event loop ends.
pub fn start(client: Client, sender: mpsc::Sender<Msg>, reconnect: Arc<Notify>) -> JoinHandle<()> {
    tokio::spawn(async move {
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
