//! Pauses between the steps of a rotation while a demo runs in slow motion, so that a trainer can explain each step.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_state::command::Command;
use wardroom_state::model::ids::RotationId;
use wardroom_state::model::rotation::RotationPhase;

use crate::context::Context;

const PAUSE: Duration = Duration::from_secs(4);

/// The step of a rotation that a pause prolongs. Deliveries are delayed by the dispatcher.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Store,
    Watch,
    Erase,
}

/// The pauses that have been made.
#[derive(Default)]
pub(super) struct StepPauses(BTreeSet<(RotationId, Step)>);

impl StepPauses {
    /// Pauses, once, if `commands` would end a step. Returns whether it did.
    pub(super) async fn pause_before(&mut self, context: &Context, commands: &[Command]) -> bool {
        let mut slow_motion = context.consensus.timing.slow_motion();
        if !*slow_motion.borrow() {
            return false;
        }
        let earlier_count = self.0.len();
        context.replica.read(|state| {
            self.0.extend(state.running_rotations().map(|rotation| (rotation.id.clone(), Step::Store)));
            self.0.extend(commands.iter().filter_map(|command| match command {
                Command::AdvanceRotation { rotation, phase: RotationPhase::Done, .. } => {
                    Some((rotation.clone(), Step::Watch))
                }
                Command::DestroyVersions { secret, .. } => {
                    let newest = state.rotations_of(secret).max_by_key(|rotation| rotation.to)?;
                    Some((newest.id.clone(), Step::Erase))
                }
                _ => None,
            }));
        });
        let ends_step = self.0.len() > earlier_count;
        if ends_step {
            let _ = tokio::time::timeout(PAUSE, slow_motion.wait_for(|is_on| !is_on)).await;
        }
        ends_step
    }
}
