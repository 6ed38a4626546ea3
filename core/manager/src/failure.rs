//! Holds the reason why this manager cannot continue. Any part of the manager may report one, and the process must then
//! stop the manager.

use tokio::sync::watch;
use wardroom_keys::failpoint::is_planted;

/// Holds the fatal error that stops this manager, once one has been reported. Cheap to clone. All clones share the
/// error.
#[derive(Clone, Default)]
pub(crate) struct ManagerFailure(watch::Sender<Option<String>>);

impl ManagerFailure {
    /// Reports a fatal error. Only the first reason is kept, because later errors are consequences of the first.
    pub(crate) fn report(&self, reason: String) {
        // Only a test plants this bug, to check that it would be noticed.
        if is_planted("manager.hidden-failure") {
            return;
        }
        self.0.send_if_modified(|stored_reason| {
            if stored_reason.is_some() {
                return false;
            }
            tracing::error!(%reason, "this manager cannot continue");
            *stored_reason = Some(reason);
            true
        });
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<String>> {
        self.0.subscribe()
    }

    /// Waits until a fatal error is reported.
    pub(crate) async fn wait(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.subscribe().wait_for(Option::is_some).await;
    }
}
