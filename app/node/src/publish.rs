//! Publishes values through watch channels.

use tokio::sync::watch;

/// Updates a published value. Its receivers are woken only by a change.
pub fn publish<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|known| {
        let is_changed = *known != value;
        *known = value;
        is_changed
    });
}
