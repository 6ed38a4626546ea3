//! Containers and services of the files executor go on through a restart of their daemon, unless they have a lease.

use wardroom_api::v1::{Executor, TaskState};

use super::restarts::ended_tasks;
use super::{Check, Turn, Verdict};
use crate::step::Disturbs;
use crate::world::RunningTask;

pub(super) struct Survivors;

impl Check for Survivors {
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let Disturbs::Daemon { node, .. } = turn.step.disturbs else { return Ok(()) };
        // On a busy machine the node may have been down for long enough to lose its tasks.
        if turn.has_node_changed() {
            return Ok(());
        }
        for running in turn.before.running() {
            let task = running.task;
            let must_survive =
                turn.before.hostname(task) == node && turn.before.is_calm(running.service) && survives(turn, &running);
            if !must_survive {
                continue;
            }
            let now = turn.now.intent.view.tasks.get(&task.id);
            let runs = now.is_some_and(|now| now.state() == TaskState::Running && now.pid == task.pid);
            if !runs || ended_tasks(turn).any(|ended| ended.task.id == task.id) {
                return Err(format!("{} has not survived the restart of its daemon", task.name));
            }
        }
        Ok(())
    }
}

fn survives(turn: &Turn<'_>, running: &RunningTask<'_>) -> bool {
    matches!(running.spec.executor(), Executor::Container | Executor::Files) && !turn.before.has_lease(running.spec)
}
