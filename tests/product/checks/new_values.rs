//! No program keeps running with a value that was replaced, unless its grant says `on-change=swap`.

use std::collections::BTreeSet;

use wardroom_api::v1::OnChange;

use super::{Check, Turn, Verdict};
use crate::intent::target;
use crate::world::World;

#[derive(Default)]
pub(super) struct NewValues {
    /// The process and the old text of programs that had a right to keep it.
    allowed: BTreeSet<(u32, String)>,
}

struct Outdated {
    held: (u32, String),
    is_allowed: bool,
    text: String,
}

impl Check for NewValues {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let mut outdated = outdated(turn.now).into_iter();
        outdated.find(|it| !it.is_allowed && !self.allowed.contains(&it.held)).map_or(Ok(()), |it| Err(it.text))
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        self.allowed.extend(outdated(turn.now).into_iter().map(|it| it.held));
        if turn.step.is_restore() {
            // The backup does not know that a program has read a file which it got and lost afterwards.
            for program in turn.now.machines.programs() {
                let targets = turn.now.machines.tasks[&program.task].targets();
                let lost = program.has.iter().filter(|(target, _)| !targets.contains(target));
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
                let Some(has) = program.has.get(&target(grant)) else { continue };
                let Some(wanted) = world.intent.content(running.spec, grant) else { continue };
                // A program keeps no newline at the end of a value.
                if wanted.trim_end() == has {
                    continue;
                }
                outdated.push(Outdated {
                    held: (program.pid, has.clone()),
                    is_allowed: grant.on_change() == OnChange::Swap || !world.must_be_exact(running.service),
                    text: format!("the program of {} has {has} in place of {wanted}", running.task.name),
                });
            }
        }
    }
    outdated
}
