//! A worker that reaches no manager erases every file with a value whose lease has expired.

use super::{Check, Turn, Verdict};
use crate::machines::Fault;
use crate::world::World;

/// The only lease of the actions that is short enough to wait for.
const SHORT_LEASE_MS: u64 = 10_000;

pub(super) struct Leases;

impl Check for Leases {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        // Only leases from before the step count, because a later one does not reach a worker that is cut off.
        let intent = &turn.before.intent;
        for secret in intent.view.secrets.values().filter(|secret| secret.lease_ms == SHORT_LEASE_MS) {
            for marker in intent.stored_markers(secret) {
                let mut files = turn.now.copies(&secret.name, marker);
                if let Some(file) = files.find(|file| !file.is_rendered() && has_become_alone(turn, file.machine)) {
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

fn has_become_alone(turn: &Turn<'_>, machine: &str) -> bool {
    !is_alone(turn.before, machine) && is_alone(turn.now, machine)
}

/// Whether the machine's daemon runs and reaches no leader.
fn is_alone(world: &World, machine: &str) -> bool {
    match world.machines.faults.get(machine) {
        Some(fault) => *fault == Fault::Cut,
        None => !world.has_quorum(),
    }
}
