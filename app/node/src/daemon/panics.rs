//! Ends the daemon after a panic in any task or thread. The runtime would go on without that task, and the node would
//! look healthy without doing all of its work.

use std::time::Duration;

use tokio::sync::watch;
use wardroom_report::Report;

use super::supervisor::RunningNode;

/// How long the node may take to stop after a panic. Without a limit, the shutdown could wait forever for the async
/// task that panicked.
const STOP_DEADLINE: Duration = Duration::from_secs(30);

/// Installs a panic hook. The returned future completes with the source location of the first panic in this process,
/// not counting those that the agent catches and survives.
pub fn first_panic() -> impl Future<Output = String> {
    let (sender, mut receiver) = watch::channel(None);
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        previous_hook(panic);
        // The hook runs on the thread that panics, so the agent can tell whether it will catch this panic.
        if wardroom_agent::recovers_from_panic() {
            return;
        }
        sender.send_modify(|first_location| {
            if first_location.is_none() {
                *first_location = Some(panic.location().map_or_default(ToString::to_string));
            }
        });
    }));
    async move {
        match receiver.wait_for(Option::is_some).await {
            Ok(location) => location.clone().unwrap_or_default(),
            Err(_closed) => String::new(),
        }
    }
}

/// Stops the node after a panic at `location`, and returns the error with which the daemon exits.
pub async fn stop_after_panic(location: &str, node: RunningNode) -> Report {
    // An error while stopping is ignored, because the panic is what has to be reported.
    let _ = tokio::time::timeout(STOP_DEADLINE, node.stop_for_restart()).await;
    Report::failure(format!("the daemon has stopped after a panic at {location}"))
        .hint("start it again; this is a bug, please report it with the daemon's log")
}
