//! No program keeps running with a value that was replaced, unless its grant says `on-change=swap`.

use std::collections::BTreeSet;

use wardroom_api::v1::OnChange;

use super::{Check, Turn, Verdict};
use crate::intent::target;
use crate::world::World;

#[derive(Default)]
pub(super) struct NewValues {
    /// The pid and the old text of each program that was allowed to keep an old value.
    allowed: BTreeSet<(u32, String)>,
}

/// A program that has an old value.
struct Outdated {
    pid_and_text: (u32, String),
    is_allowed: bool,
    description: String,
}

impl Check for NewValues {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        for program in outdated(turn.now) {
            if !program.is_allowed && !self.allowed.contains(&program.pid_and_text) {
                return Err(program.description);
            }
        }
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        self.allowed.extend(outdated(turn.now).into_iter().map(|program| program.pid_and_text));
        if turn.step.is_restore() {
            // The backup does not know that a program has read a file which it got and lost afterwards.
            for program in turn.now.machines.programs() {
                let targets = turn.now.machines.tasks[&program.task].targets();
                let lost = program.contents.iter().filter(|(target, _)| !targets.contains(target));
                self.allowed.extend(lost.map(|(_, text)| (program.pid, text.clone())));
            }
        }
        Ok(())
    }
}

fn outdated(world: &World) -> Vec<Outdated> {
    let mut outdated = Vec::new();
    for running in world.running() {
        for program in world.machines.programs().iter().filter(|program| program.task == running.task.id) {
            for grant in &running.spec.grants {
                let Some(actual) = program.contents.get(&target(grant)) else { continue };
                let Some(expected) = world.intent.content(running.spec, grant) else { continue };
                // The lab's program drops newlines at the end of a value.
                if expected.trim_end() == actual {
                    continue;
                }
                outdated.push(Outdated {
                    pid_and_text: (program.pid, actual.clone()),
                    is_allowed: grant.on_change() == OnChange::Swap || !world.must_be_exact(running.service),
                    description: format!("the program of {} has {actual} in place of {expected}", running.task.name),
                });
            }
        }
    }
    outdated
}
