//! Holds the reason why this manager cannot go on. Any of its parts may report one, and the process then has to end it.

use tokio::sync::watch;
use wardroom_keys::failpoint::is_planted;

/// Cheap to clone. All clones share the reason.
#[derive(Clone, Default)]
pub(crate) struct ManagerFailure(watch::Sender<Option<String>>);

impl ManagerFailure {
    /// Keeps only the first reason, because the later ones follow from it.
    pub(crate) fn report(&self, reason: String) {
        if is_planted("manager.hidden-failure") {
            return;
        }
        self.0.send_if_modified(|known| {
            let is_first = known.is_none();
            if is_first {
                tracing::error!(%reason, "this manager cannot continue");
                *known = Some(reason);
            }
            is_first
        });
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<String>> {
        self.0.subscribe()
    }

    /// Waits until a reason is reported.
    pub(crate) async fn reported(&self) {
        // This cannot fail, because the sender exists.
        let _ = self.subscribe().wait_for(Option::is_some).await;
    }
}
