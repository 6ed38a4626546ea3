//! Every task has exactly the files of its grants, and a machine that works has no other file with a value.

use std::collections::{BTreeMap, BTreeSet};

use super::{Check, Turn, Verdict};
use crate::machines::File;
use crate::scenario::MARKER;
use crate::world::{RunningTask, World};

pub(super) struct ExactFiles;

impl Check for ExactFiles {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let world = turn.now;
        if !world.intent.is_current {
            return Ok(());
        }
        for running in world.running().filter(|running| world.must_be_exact(running.service)) {
            exact(world, &running)?;
        }
        let files = world.machines.files_with(MARKER);
        files
            .filter(|file| !file.is_rendered() && world.machines.works(file.machine))
            .try_for_each(|it| granted(world, it))
    }
}

fn exact(world: &World, running: &RunningTask<'_>) -> Verdict {
    let mut found = BTreeMap::new();
    if let Some(directory) = running.directory {
        for target in directory.targets() {
            found.insert(target.clone(), std::fs::read_to_string(directory.path.join(target)).unwrap_or_default());
        }
    }
    let wanted = world.intent.files(running.spec);
    if found == wanted { Ok(()) } else { Err(format!("{} has {found:?} in place of {wanted:?}", running.task.name)) }
}

/// This holds for a service that is stuck, too. It may have another version, but no revoked one and no other secret.
fn granted(world: &World, file: &File) -> Verdict {
    let mut tasks = world.machines.tasks.iter();
    let task = tasks.find(|(_, directory)| file.path.starts_with(&directory.path));
    let grants = task.and_then(|(id, _)| world.intent.spec_of_task(id)).into_iter().flat_map(|spec| &spec.grants);
    let secrets = grants.filter_map(|grant| world.intent.view.secrets.get(&grant.secret_id));
    let allowed: BTreeSet<&str> = secrets.flat_map(|secret| world.intent.stored_markers(secret)).collect();
    match file.text.split('/').find(|part| part.starts_with(MARKER) && !allowed.contains(part)) {
        Some(marker) => Err(format!("{} has {marker} without a grant, in {}", file.machine, file.path.display())),
        None => Ok(()),
    }
}
