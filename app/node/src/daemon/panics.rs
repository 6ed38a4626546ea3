//! Ends the daemon after a panic in any task or thread. The runtime would go on without that task, and the node would
//! look healthy without doing all of its work.

use std::time::Duration;

use tokio::sync::watch;
use wardroom_report::Report;

use super::supervisor::RunningNode;

/// How long the node may take to stop. It may wait for the part that has panicked.
const STOP_DEADLINE: Duration = Duration::from_secs(30);

/// Watches for panics from now on, and returns the place of the first one.
pub fn first() -> impl Future<Output = String> {
    let (sender, mut place) = watch::channel(None);
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        if !wardroom_agent::recovers_from_panic() {
            let here = || panic.location().map(ToString::to_string).unwrap_or_default();
            sender.send_modify(|place| _ = place.get_or_insert_with(here));
        }
    }));
    async move {
        let first = place.wait_for(Option::is_some).await;
        first.ok().and_then(|place| place.clone()).unwrap_or_default()
    }
}

/// Stops the node, and returns the error with which the daemon ends.
pub async fn stop_after(place: &str, node: RunningNode) -> Report {
    // Ignore the result: the panic is the cause.
    let _ = tokio::time::timeout(STOP_DEADLINE, node.stop_for_restart()).await;
    Report::failure(format!("the daemon has stopped after a panic at {place}"))
        .hint("start it again; this is a bug, please report it with the daemon's log")
}
