//! Defines the rules that are specific to runners, the temporary workers that hold the secrets of one program. They
//! cover the name of a runner's service, and how long a runner may keep values while it is cut off.

use wardroom_state::State;
use wardroom_state::model::ids::NodeId;

use crate::context::sessions::heartbeat_ms;

/// For how many heartbeat periods a runner (the temporary worker for one program) keeps its secret files without
/// contact to a manager. The cluster removes the runner after about the same time.
const LEASE_HEARTBEATS: u64 = 9;

/// Returns the name of the service through which the runner `node` receives the secrets for its program.
pub(crate) fn service_name(node: &NodeId) -> String {
    format!("run-{node}")
}

/// Returns how long `node` may keep a secret's value without contact to a manager, where 0 means forever.
///
/// That is normally the secret's own setting, `secret_lease_ms`. On a runner (the temporary worker for one program) the
/// time is capped, even if the secret sets no limit.
pub(crate) fn lease_ms(state: &State, node: &NodeId, secret_lease_ms: u64) -> u64 {
    if !state.is_runner(node) {
        return secret_lease_ms;
    }
    let runner_lease_ms = heartbeats_ms(state, LEASE_HEARTBEATS);
    if secret_lease_ms == 0 { runner_lease_ms } else { secret_lease_ms.min(runner_lease_ms) }
}

/// Returns the duration of this many heartbeat periods.
pub(crate) fn heartbeats_ms(state: &State, heartbeats: u64) -> u64 {
    heartbeat_ms(state).saturating_mul(heartbeats)
}
