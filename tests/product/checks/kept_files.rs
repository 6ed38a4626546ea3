//! A running program never loses a file that it is granted before and after a step, not even for a moment. The manual
//! states one exception, for a container with a lease whose daemon has crashed.

use std::path::PathBuf;

use wardroom_api::v1::{Executor, ServiceSpec, Task};

use super::{Check, Turn, Verdict};
use crate::lab::Lab;
use crate::machines::is_running;
use crate::step::{Disturbs, Step};
use crate::world::World;

#[derive(Default)]
pub(super) struct KeptFiles {
    watched: Vec<Watched>,
}

struct Watched {
    pid: u32,
    task: String,
    target: String,
    path: PathBuf,
    was_missing: bool,
}

impl Check for KeptFiles {
    fn begin(&mut self, _: &Step, before: &World) {
        self.watched.clear();
        for program in before.machines.programs() {
            let Some(directory) = before.machines.tasks.get(&program.task) else { continue };
            for target in directory.targets() {
                let (pid, task, path) = (program.pid, program.task.clone(), directory.path.join(&target));
                self.watched.push(Watched { pid, task, target, path, was_missing: false });
            }
        }
    }

    fn watch(&mut self, _: &Lab) {
        // The file is checked before the process, because a program may end, and rightly lose its files, in between.
        for file in self.watched.iter_mut().filter(|file| !file.path.exists() && is_running(file.pid)) {
            file.was_missing = true;
        }
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let (before, now) = (turn.before, turn.now);
        if !now.machines.faults.is_empty() || turn.has_node_changed() || turn.step.is_restore() {
            return Ok(());
        }
        for file in self.watched.iter().filter(|file| file.was_missing) {
            let Some(task) = before.intent.view.tasks.get(&file.task) else { continue };
            if !before.intent.view.services.get(&task.service_id).is_some_and(|service| before.is_calm(service)) {
                continue;
            }
            let spec = now.intent.view.services.get(&task.service_id).and_then(|service| service.spec.as_ref());
            let Some(spec) = spec else { continue };
            let is_still_granted = !spec.one_off && now.intent.files(spec).contains_key(&file.target);
            if is_still_granted && !is_erased_after_crash(turn, task, spec) {
                return Err(format!("the program of {} ran without its file {}", task.name, file.target));
            }
        }
        Ok(())
    }
}

/// Whether the step kills the daemon of a container with a lease. The next daemon erases such a container's files
/// before it stops the container, because a lease does not wait for a grace period.
fn is_erased_after_crash(turn: &Turn<'_>, task: &Task, spec: &ServiceSpec) -> bool {
    matches!(turn.step.disturbs, Disturbs::Daemon { crashes: true, .. })
        && turn.disturbs(task)
        && spec.executor() == Executor::Container
        && turn.before.has_lease(spec)
}
