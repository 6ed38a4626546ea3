//! Every task has exactly the files of its grants, and a machine that works has no other file with a value.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{Executor, TaskState};

use super::{Check, Turn, Verdict};
use crate::machines::File;
use crate::values::markers;
use crate::world::{RunningTask, World, is_paused, is_updating};

pub(super) struct ExactFiles;

impl Check for ExactFiles {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let world = turn.now;
        if !world.intent.is_current {
            return Ok(());
        }
        for running in world.running().filter(|running| world.must_be_exact(running.service)) {
            check_task_files(world, &running)?;
            check_replaced_files(world, &running)?;
        }
        for file in world.machines.files() {
            if !file.is_rendered() && world.machines.works(file.machine) {
                check_granted(world, file)?;
            }
        }
        Ok(())
    }
}

fn check_task_files(world: &World, running: &RunningTask<'_>) -> Verdict {
    let mut actual = BTreeMap::new();
    if let Some(directory) = running.directory {
        for target in directory.targets() {
            let text = world.machines.read_file(&directory.path.join(&target));
            actual.insert(target, text.unwrap_or_default());
        }
    }
    let expected = world.intent.files(running.spec);
    if actual != expected {
        return Err(format!("{} has {actual:?} in place of {expected:?}", running.task.name));
    }
    Ok(())
}

/// Checks that a files service has erased its replaced files. No credential is withdrawn before that, so without this
/// wait, later steps would often end a host program before it could be harmed.
fn check_replaced_files(world: &World, running: &RunningTask<'_>) -> Verdict {
    let is_files_service = running.spec.executor() == Executor::Files && !running.spec.one_off;
    let Some(directory) = running.directory.filter(|_| is_files_service) else { return Ok(()) };
    let expected = world.intent.files(running.spec);
    let mut files = world.machines.files().iter().filter(|file| file.path.starts_with(&directory.path));
    match files.find(|file| markers(&file.text).any(|marker| expected.values().all(|text| !text.contains(marker)))) {
        Some(file) => Err(format!("{} was replaced, but is not erased", file.path.display())),
        None => Ok(()),
    }
}

/// Checks that a file contains only values of secrets that its task is granted. This holds for a stuck service too: it
/// may have an old version, but not a revoked one.
fn check_granted(world: &World, file: &File) -> Verdict {
    let task = world.machines.tasks.iter().find(|(_, directory)| file.path.starts_with(&directory.path));
    let ids = task.map_or_default(|(id, _)| secrets_of(world, id));
    let secrets = ids.into_iter().filter_map(|id| world.intent.view.secrets.get(id));
    let allowed: BTreeSet<&str> = secrets.flat_map(|secret| world.intent.stored_markers(secret)).collect();
    match markers(&file.text).find(|marker| !allowed.contains(marker)) {
        Some(marker) => Err(format!("{} has {marker} without a grant, in {}", file.machine, file.path.display())),
        None => Ok(()),
    }
}

/// The ids of the secrets that a task may have. Until an update has replaced it, it keeps those of an earlier spec.
fn secrets_of<'a>(world: &'a World, task: &str) -> Vec<&'a String> {
    let view = &world.intent.view;
    let Some(task) = view.tasks.get(task) else { return Vec::new() };
    if task.state() > TaskState::Running {
        return Vec::new();
    }
    let Some(service) = view.services.get(&task.service_id) else { return Vec::new() };
    let mut ids: Vec<_> = service.spec.iter().flat_map(|spec| &spec.grants).map(|grant| &grant.secret_id).collect();
    if is_paused(service) || is_updating(service) {
        ids.extend(task.files.iter().map(|file| &file.secret_id));
    }
    ids
}
