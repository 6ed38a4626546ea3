//! A step ends no program that it does not concern.

use wardroom_api::v1::{Grant, OnChange, ServiceSpec};

use super::{Check, Turn, Verdict};
use crate::machines::is_running;
use crate::step::Disturbs;
use crate::world::RunningTask;

pub(super) struct Restarts;

impl Check for Restarts {
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        match ended(turn).find(|running| !is_concerned(turn, running) && !may_have_other_causes(turn, running)) {
            Some(running) => Err(format!("{} was restarted", running.task.name)),
            None => Ok(()),
        }
    }
}

/// The tasks whose programs ran before the step, and do not now. Jobs are left out, because `run` restarts them.
pub(super) fn ended<'a>(turn: &Turn<'a>) -> impl Iterator<Item = RunningTask<'a>> {
    let programs = turn.before.machines.programs();
    let has_ended = |id: &str| programs.iter().any(|program| program.task == id && !is_running(program.pid));
    turn.before.running().filter(move |running| !running.spec.one_off && has_ended(&running.task.id))
}

/// An earlier change of its service may still be under way, the program may have exited by itself, or a busy machine
/// may have missed its heartbeats.
pub(super) fn may_have_other_causes(turn: &Turn<'_>, running: &RunningTask<'_>) -> bool {
    let before = turn.before;
    let is_under_way = !before.must_be_exact(running.service) || turn.gave_bad_value_to(running.spec);
    let is_expected = matches!(turn.step.disturbs, Disturbs::Node(_) | Disturbs::Daemon(_));
    // Without a leader, workers keep their tasks only for some heartbeats.
    let has_no_leader = !before.takes_commands() || !turn.now.takes_commands();
    is_under_way || has_no_leader || turn.has_node_changed() && !is_expected
}

fn is_concerned(turn: &Turn<'_>, running: &RunningTask<'_>) -> bool {
    let is_disturbed = match turn.step.disturbs {
        Disturbs::Nobody => false,
        Disturbs::Node(node) | Disturbs::Daemon(node) => turn.before.hostname(running.task) == node,
        Disturbs::Everybody => true,
    };
    let restarts = |grant: &Grant| matches!(grant.on_change(), OnChange::Restart | OnChange::Auto);
    let spec = running.spec;
    is_disturbed
        || turn.step.is_about(&spec.name)
        || spec.grants.iter().any(|it| restarts(it) && follows(turn, spec, it))
}

/// Whether the file of a grant follows a secret that the step names, directly or through its template.
fn follows(turn: &Turn<'_>, spec: &ServiceSpec, grant: &Grant) -> bool {
    let is_named = |grant: &Grant| grant.pinned == 0 && turn.step.is_about(&grant.secret_name);
    let input = turn.before.intent.input(grant);
    is_named(grant) || spec.grants.iter().any(|it| Some(it.target.as_str()) == input && is_named(it))
}
