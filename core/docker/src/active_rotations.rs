//! Lists the rotations that this process is carrying out, and waits until there are none. A rotation stops when its
//! process exits.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

#[derive(Default)]
struct State {
    rotations: BTreeSet<String>,
    /// The failures of rotations that are over.
    failures: Vec<String>,
}

static STATE: LazyLock<watch::Sender<State>> = LazyLock::new(watch::Sender::default);

/// Registers a rotation as running in this process until it is dropped.
pub(crate) struct ActiveRotation(String);

impl ActiveRotation {
    /// Returns `None` if this process already runs the rotation.
    pub(crate) fn begin(rotation: &str) -> Option<Self> {
        STATE.send_if_modified(|state| state.rotations.insert(rotation.to_owned())).then(|| Self(rotation.to_owned()))
    }
}

pub(crate) fn record_failure(failure: String) {
    STATE.send_modify(|state| state.failures.push(failure));
}

impl Drop for ActiveRotation {
    fn drop(&mut self) {
        STATE.send_if_modified(|state| state.rotations.remove(&self.0));
    }
}

pub(crate) fn contains(rotation: &str) -> bool {
    STATE.borrow().rotations.contains(rotation)
}

pub(crate) fn ids() -> BTreeSet<String> {
    STATE.borrow().rotations.clone()
}

pub fn is_busy() -> bool {
    !STATE.borrow().rotations.is_empty()
}

/// Waits until this process runs no rotation. Returns the failures.
pub fn idle() -> BoxFuture<'static, Vec<String>> {
    Box::pin(async move {
        // Never fails, because the sender is static.
        let _ = STATE.subscribe().wait_for(|state| state.rotations.is_empty()).await;
        let mut failures = Vec::new();
        STATE.send_modify(|state| failures.append(&mut state.failures));
        failures
    })
}
