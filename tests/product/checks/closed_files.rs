//! Other users of a machine cannot read a task's files, even if they know its path, as every viewer does.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::{Check, Turn, Verdict};

const OTHERS_READ: u32 = 0o004;
const OTHERS_ENTER: u32 = 0o001;

pub(super) struct ClosedFiles;

impl Check for ClosedFiles {
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        for task in turn.now.machines.tasks.values() {
            if !task.path.ancestors().take(2).all(|directory| allows(directory, OTHERS_ENTER)) {
                continue;
            }
            if let Some(target) = task.targets().iter().find(|target| allows(&task.path.join(target), OTHERS_READ)) {
                return Err(format!("every user can read {target} in {}", task.path.display()));
            }
        }
        Ok(())
    }
}

fn allows(path: &Path, permission: u32) -> bool {
    path.metadata().is_ok_and(|metadata| metadata.mode() & permission != 0)
}
