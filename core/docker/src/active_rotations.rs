//! Tracks which secret rotations on a Docker Swarm this process is carrying out.
//!
//! Docker does not run these rotations itself, so they stop making progress when this process exits. The command line
//! therefore waits for them to end before it exits.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

#[derive(Default)]
struct State {
    rotation_ids: BTreeSet<String>,
    /// The error messages of rotations that have ended. They are kept until [`wait_until_idle`] returns them.
    failures: Vec<String>,
}

static STATE: LazyLock<watch::Sender<State>> = LazyLock::new(watch::Sender::default);

/// Registers a rotation as running in this process, until this guard is dropped.
pub(crate) struct ActiveRotation {
    id: String,
}

impl ActiveRotation {
    /// Registers the rotation. Returns `None` if this process is already running it.
    pub(crate) fn begin(rotation_id: &str) -> Option<Self> {
        let is_new = STATE.send_if_modified(|state| state.rotation_ids.insert(rotation_id.to_owned()));
        is_new.then(|| Self { id: rotation_id.to_owned() })
    }
}

impl Drop for ActiveRotation {
    fn drop(&mut self) {
        STATE.send_if_modified(|state| state.rotation_ids.remove(&self.id));
    }
}

/// Remembers the error message of a failed rotation, so that `wait_until_idle` can return it.
pub(crate) fn record_failure(failure: String) {
    STATE.send_modify(|state| state.failures.push(failure));
}

/// Whether this process is running the rotation.
pub(crate) fn contains(rotation_id: &str) -> bool {
    STATE.borrow().rotation_ids.contains(rotation_id)
}

/// Returns the ids of all rotations that this process is running.
pub(crate) fn ids() -> BTreeSet<String> {
    STATE.borrow().rotation_ids.clone()
}

/// Whether this process is running any rotation.
pub fn is_busy() -> bool {
    !STATE.borrow().rotation_ids.is_empty()
}

/// Waits until all rotations that this process is running have ended. Returns the error messages of the rotations that
/// have failed since the last call.
pub fn wait_until_idle() -> BoxFuture<'static, Vec<String>> {
    Box::pin(async move {
        // Waiting cannot fail, because the static sender is never dropped.
        let _ = STATE.subscribe().wait_for(|state| state.rotation_ids.is_empty()).await;
        let mut failures = Vec::new();
        STATE.send_modify(|state| failures.append(&mut state.failures));
        failures
    })
}
