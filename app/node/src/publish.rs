//! Publishes values through watch channels.

use tokio::sync::watch;

/// Stores `value` in a watch channel. The receivers are only woken if it differs from the previous value.
pub fn publish<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| {
        let is_changed = *current != value;
        *current = value;
        is_changed
    });
}
