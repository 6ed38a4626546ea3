//! A step ends no program that it does not concern.

use wardroom_api::v1::{Availability, Grant, OnChange, ServiceSpec};

use super::{Check, Turn, Verdict};
use crate::machines::is_running;
use crate::step::Disturbs;
use crate::world::RunningTask;

pub(super) struct Restarts;

impl Check for Restarts {
    /// A drain returns before its tasks have ended, which must not count against the next step.
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let world = turn.now;
        for running in world.running().filter(|running| !running.spec.one_off && world.is_calm(running.service)) {
            let node = world.intent.view.nodes.get(&running.task.node_id);
            if node.is_some_and(|node| node.availability() == Availability::Drain) {
                return Err(format!("{} still runs on a drained node", running.task.name));
            }
        }
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        match ended_tasks(turn).find(|running| !is_concerned(turn, running) && !may_have_other_causes(turn, running)) {
            Some(running) => Err(format!("{} was restarted", running.task.name)),
            None => Ok(()),
        }
    }
}

/// The tasks whose programs ran before the step, and do not now. Jobs are left out, because `run` restarts them.
pub(super) fn ended_tasks<'a>(turn: &Turn<'a>) -> impl Iterator<Item = RunningTask<'a>> {
    let programs = turn.before.machines.programs();
    turn.before.running().filter(move |running| {
        !running.spec.one_off
            && programs.iter().any(|program| program.task == running.task.id && !is_running(program.pid))
    })
}

/// Whether something other than the step may have ended the task: an earlier change of its service is still under way,
/// the program has exited by itself, or a busy machine has missed its heartbeats.
pub(super) fn may_have_other_causes(turn: &Turn<'_>, running: &RunningTask<'_>) -> bool {
    let before = turn.before;
    let is_under_way = !before.must_be_exact(running.service) || turn.gave_bad_value_to(running.spec);
    let is_expected = matches!(turn.step.disturbs, Disturbs::Node(_) | Disturbs::Daemon { .. });
    // Without a leader, workers keep their tasks only for some heartbeats.
    let has_no_leader = !before.takes_commands() || !turn.now.takes_commands();
    is_under_way || has_no_leader || (turn.has_node_changed() && !is_expected)
}

/// Whether the step gives wardroom a reason to restart the task.
fn is_concerned(turn: &Turn<'_>, running: &RunningTask<'_>) -> bool {
    let spec = running.spec;
    if turn.disturbs(running.task) || turn.step.is_about(&spec.name) {
        return true;
    }
    let mut restarting =
        spec.grants.iter().filter(|grant| matches!(grant.on_change(), OnChange::Restart | OnChange::Auto));
    restarting.any(|grant| follows(turn, spec, grant))
}

/// Whether the file of a grant follows a secret that the step names, directly or through its template.
fn follows(turn: &Turn<'_>, spec: &ServiceSpec, grant: &Grant) -> bool {
    let input = turn.before.intent.input(grant);
    let mut input_grants = spec.grants.iter().filter(|other| Some(other.target.as_str()) == input);
    follows_directly(turn, grant) || input_grants.any(|input_grant| follows_directly(turn, input_grant))
}

fn follows_directly(turn: &Turn<'_>, grant: &Grant) -> bool {
    grant.pinned == 0 && turn.step.is_about(&grant.secret_name)
}
