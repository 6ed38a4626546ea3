//! Simulates the files of a worker with a bug.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use wardroom_agent::TaskId;
use wardroom_agent::files::{FileAccess, FileState, Files, FilesError, Leftover, NewFile, SetName, Target, Written};
use wardroom_keys::SecretBytes;

use super::PlantedBug;

use crate::simulated::SimulatedFiles;

pub(crate) struct PlantedFiles {
    bug: PlantedBug,
    own: Arc<SimulatedFiles>,
    /// The files of another worker.
    other: Arc<SimulatedFiles>,
    /// Every value that was written, for the bug that writes it again.
    written: Mutex<BTreeMap<(SetName, Target), SecretBytes>>,
}

impl PlantedFiles {
    pub(crate) fn new(bug: PlantedBug, own: Arc<SimulatedFiles>, other: Arc<SimulatedFiles>) -> Self {
        Self { bug, own, other, written: Mutex::default() }
    }

    fn remember(&self, set: &SetName, files: &[NewFile<'_>]) {
        let mut written = self.written.lock().expect("no code panics while it holds this lock");
        for file in files.iter().filter(|file| file.unchanged_in.is_none()) {
            written.insert((set.clone(), file.target.clone()), SecretBytes::new(file.value.expose().to_vec()));
        }
    }

    /// Writes the erased files again, for a task that does not exist.
    fn write_again(&self, set: &SetName, targets: &[Target]) -> Result<(), FilesError> {
        let written = self.written.lock().expect("no code panics while it holds this lock");
        let mut files = Vec::new();
        for target in targets {
            if let Some(value) = written.get(&(set.clone(), target.clone())) {
                files.push(NewFile { target, uid: 0, gid: 0, mode: 0o444, value, unchanged_in: None });
            }
        }
        self.own.publish(&TaskId::new("returned"), FileAccess::Task, &files).map(drop)
    }
}

impl Files for PlantedFiles {
    fn directory(&self, task: &TaskId) -> PathBuf {
        self.own.directory(task)
    }

    fn secrets_root(&self) -> Option<PathBuf> {
        self.own.secrets_root()
    }

    fn publish_with(
        &self,
        task: &TaskId,
        reach: FileAccess,
        files: &[NewFile<'_>],
        each: &mut dyn FnMut(Written<'_>),
    ) -> Result<SetName, FilesError> {
        if self.bug == PlantedBug::WrongWorker {
            let copies: Vec<NewFile<'_>> = files.iter().map(|file| NewFile { unchanged_in: None, ..*file }).collect();
            self.other.publish(task, reach, &copies)?;
        }
        let set = self.own.publish_with(task, reach, files, each)?;
        self.remember(&set, files);
        Ok(set)
    }

    fn file_state(&self, task: &TaskId, target: &Target) -> Result<FileState, FilesError> {
        self.own.file_state(task, target)
    }

    fn is_open(&self, task: &TaskId, set: &SetName, target: &Target) -> bool {
        self.own.is_open(task, set, target)
    }

    fn erase_files(&self, task: &TaskId, set: &SetName, targets: &[Target]) -> Result<(), FilesError> {
        if self.bug == PlantedBug::KeepingWorker {
            return Ok(());
        }
        self.own.erase_files(task, set, targets)?;
        if self.bug == PlantedBug::ReturningValue { self.write_again(set, targets) } else { Ok(()) }
    }

    fn erase_set(&self, task: &TaskId, set: &SetName) -> Result<(), FilesError> {
        if self.bug == PlantedBug::KeepingWorker { Ok(()) } else { self.own.erase_set(task, set) }
    }

    fn erase_task(&self, task: &TaskId) -> Result<(), FilesError> {
        if self.bug == PlantedBug::KeepingWorker { Ok(()) } else { self.own.erase_task(task) }
    }

    fn keeps_records(&self) -> bool {
        self.own.keeps_records()
    }

    fn write_record(&self, task: &TaskId, record: &[u8]) -> Result<(), FilesError> {
        self.own.write_record(task, record)
    }

    fn remove_record(&self, task: &TaskId) -> Result<(), FilesError> {
        self.own.remove_record(task)
    }

    fn leftovers(&self) -> Vec<Leftover> {
        self.own.leftovers()
    }

    fn wipe_except(&self, kept: &BTreeSet<TaskId>) -> Result<(), FilesError> {
        self.own.wipe_except(kept)
    }

    fn wipe_and_release(&self) -> Result<(), FilesError> {
        self.own.wipe_and_release()
    }
}
