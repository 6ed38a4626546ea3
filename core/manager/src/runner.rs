//! Defines the rules that are specific to runners: the name of a runner's service, and the lease of its values.

use wardroom_state::State;
use wardroom_state::model::ids::NodeId;

use crate::context::sessions::heartbeat_ms;

/// How many heartbeat periods a runner keeps its files without contact to a manager. The cluster removes the runner
/// after about the same time.
const LEASE_HEARTBEATS: u64 = 9;

/// Returns the name of the service that holds the files of a runner's program.
pub(crate) fn service_name(node: &NodeId) -> String {
    format!("run-{node}")
}

/// Returns how long the node may keep a value without contact to a manager, where 0 means forever. That is normally the
/// secret's own lease. On a runner the lease is capped, even for a secret that has none.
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
