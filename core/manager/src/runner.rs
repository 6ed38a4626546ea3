//! Derives what follows from a node being a runner: the name of its service, and the lease of its values.

use wardroom_state::State;
use wardroom_state::model::ids::NodeId;

use crate::context::sessions::heartbeat_ms;

/// How long a runner keeps its files without a manager, in heartbeats. The cluster removes it at about the same time.
const HEARTBEATS_LEASED: u64 = 9;

/// The name of the service that holds the files of a runner's program.
pub(crate) fn service_name(node: &NodeId) -> String {
    format!("run-{node}")
}

/// The lease of a value on that node, as its secret has it. On a runner, every value has one.
pub(crate) fn lease_ms(state: &State, node: &NodeId, lease_ms: u64) -> u64 {
    if !state.is_runner(node) {
        return lease_ms;
    }
    let longest = heartbeats_ms(state, HEARTBEATS_LEASED);
    if lease_ms == 0 { longest } else { lease_ms.min(longest) }
}

/// The duration of that many heartbeats.
pub(crate) fn heartbeats_ms(state: &State, heartbeats: u64) -> u64 {
    heartbeat_ms(state).saturating_mul(heartbeats)
}
