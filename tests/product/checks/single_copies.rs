//! A `stop-first` slot never has two running tasks on one machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::{Check, Turn, Verdict};
use crate::lab::Lab;
use crate::machines::{entries, variable};

#[derive(Default)]
pub(super) struct SingleCopies {
    overlap: Option<String>,
}

impl Check for SingleCopies {
    fn watch(&mut self, lab: &Lab) {
        let mut slots: BTreeMap<String, (String, PathBuf)> = BTreeMap::new();
        for process in entries(Path::new("/proc")) {
            let Some((slot, task)) = slot_and_task(&process, lab) else { continue };
            // The first one may have ended since it was seen.
            if let Some((other, first)) = slots.get(&slot)
                && *other != task
                && slot_and_task(first, lab).is_some()
            {
                self.overlap = Some(format!("tasks {other} and {task} both ran in {slot}"));
            }
            slots.insert(slot, (task, process));
        }
    }

    fn when_settled(&mut self, _turn: &Turn<'_>) -> Verdict {
        match self.overlap.take() {
            Some(overlap) => Err(overlap),
            None => Ok(()),
        }
    }
}

/// The slot and the task of a process, if it is a `$PROGRAM` of this lab that has `$SLOT`.
fn slot_and_task(process: &Path, lab: &Lab) -> Option<(String, String)> {
    if !fs::read(process.join("cmdline")).ok()?.starts_with(b"sh\0-c\0trap") {
        return None;
    }
    let environment = fs::read_to_string(process.join("environ")).ok()?;
    if Path::new(variable(&environment, "LAB")?) != lab.disks {
        return None;
    }
    Some((variable(&environment, "SLOT")?.to_owned(), variable(&environment, "TASK")?.to_owned()))
}
