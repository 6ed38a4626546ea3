//! A worker that reaches no manager erases every file with a value whose lease has expired.

use wardroom_api::v1::Role;

use super::{Check, Turn, Verdict};
use crate::machines::Fault;
use crate::world::World;

/// The only lease of the actions that is short enough to wait for.
const SHORT_LEASE_MS: u64 = 10_000;

pub(super) struct Leases;

impl Check for Leases {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        // A lease that is set later does not reach the worker.
        if !turn.before.machines.faults.is_empty() {
            return Ok(());
        }
        let intent = &turn.before.intent;
        for secret in intent.view.secrets.values().filter(|secret| secret.lease_ms == SHORT_LEASE_MS) {
            for marker in intent.stored_markers(secret) {
                let mut files = turn.now.machines.files_with(marker);
                if let Some(file) = files.find(|file| !file.is_rendered() && is_alone(turn.now, file.machine)) {
                    return Err(format!(
                        "the lease of {} has expired, but {} has it",
                        secret.name,
                        file.path.display()
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Whether the machine's daemon runs and reaches no leader.
fn is_alone(world: &World, machine: &str) -> bool {
    let managers = world.intent.view.nodes.values().filter(|node| node.role() == Role::Manager).count();
    match world.machines.faults.get(machine) {
        Some(fault) => *fault == Fault::Cut,
        None => managers == 1 && !world.machines.works("n1"),
    }
}
