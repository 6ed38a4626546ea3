//! The cluster has exactly the values, grants and settings that the accepted commands have asked for. So the other
//! checks may take them from the leader.

use super::{Check, Turn, Verdict};
use crate::machines::is_running;
use crate::model::Model;
use crate::step::Effect;

#[derive(Default)]
pub(super) struct Obeyed {
    model: Option<Model>,
}

impl Check for Obeyed {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let model = self.model.get_or_insert_with(|| Model::of_new_lab(&turn.before.intent));
        model.apply(turn.step, turn.output.code, &turn.before.intent);
        Ok(())
    }

    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        match self.model.as_ref().unwrap().difference(&turn.now.intent) {
            Some(difference) if turn.now.intent.is_current => Err(difference),
            _ => check_restart(turn),
        }
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        if turn.now.intent.is_current {
            self.model.as_mut().unwrap().settle(&turn.now.intent);
        }
        Ok(())
    }
}

/// Checks that a forced update has ended the service's programs. It changes no setting, so the model cannot show it.
fn check_restart(turn: &Turn<'_>) -> Verdict {
    let [Effect::Restart(name)] = &turn.step.effects[..] else { return Ok(()) };
    for running in turn.before.running().filter(|running| running.spec.name == *name) {
        let mut programs = turn.before.machines.programs().iter();
        if turn.output.code == 0 && programs.any(|program| program.task == running.task.id && is_running(program.pid)) {
            return Err(format!("{} was not restarted", running.task.name));
        }
    }
    Ok(())
}
