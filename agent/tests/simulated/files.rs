//! Simulates a worker's files in a map, and fails on request.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;
use wardroom_agent::TaskId;
use wardroom_agent::files::{FileState, Files, FilesError, Leftover, NewFile, Reach, SetName, Target, Written};
use wardroom_keys::SecretBytes;

type Set = BTreeMap<Target, Content>;

enum Content {
    Bytes(SecretBytes, FileState),
    /// The file is unchanged and stored in this earlier set.
    In(SetName),
}

#[derive(Default)]
struct Kept {
    sets: BTreeMap<(TaskId, SetName), Set>,
    current: BTreeMap<TaskId, SetName>,
    records: BTreeMap<TaskId, Vec<u8>>,
    /// The last number given to a file or set.
    sequence: u64,
    refuse_publish: u32,
    abandon_set: u32,
    refuse_erase: u32,
    refuse_read: u32,
    are_open: bool,
}

impl Kept {
    fn next(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Returns the file that a task finds at `target` now.
    fn find(&self, task: &TaskId, target: &Target) -> Option<(&SecretBytes, FileState)> {
        let of = |set: &SetName| self.sets.get(&(task.clone(), set.clone()))?.get(target);
        let content = match of(self.current.get(task)?)? {
            Content::In(home) => of(home)?,
            bytes @ Content::Bytes(..) => bytes,
        };
        match content {
            Content::Bytes(value, state) => Some((value, *state)),
            Content::In(_) => None,
        }
    }
}

/// File sets in a map.
#[derive(Default)]
pub struct SimulatedFiles(Mutex<Kept>);

impl SimulatedFiles {
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes the next `times` attempts to publish fail, as on a full file system.
    pub fn fail_publish(&self, times: u32) {
        self.kept().refuse_publish = times;
    }

    /// Makes the next `times` sets fail after their files were written, and leaves those files.
    pub fn abandon_set(&self, times: u32) {
        self.kept().abandon_set = times;
    }

    /// Makes the next `times` erasures fail.
    pub fn fail_erase(&self, times: u32) {
        self.kept().refuse_erase = times;
    }

    /// Makes the next `times` lookups of a file fail.
    pub fn fail_read(&self, times: u32) {
        self.kept().refuse_read = times;
    }

    /// Sets whether programs have all files open from now on.
    pub fn keep_open(&self, are_open: bool) {
        self.kept().are_open = are_open;
    }

    /// Whether `bytes` occur in any set, visible or not.
    pub fn contains(&self, bytes: &[u8]) -> bool {
        let kept = self.kept();
        kept.sets.values().flat_map(BTreeMap::values).any(|content| match content {
            Content::Bytes(value, _) => value.expose().windows(bytes.len()).any(|at| at == bytes),
            Content::In(_) => false,
        })
    }

    /// The visible targets of a task.
    pub fn targets(&self, task: &TaskId) -> Vec<String> {
        let kept = self.kept();
        let current = kept.current.get(task).and_then(|set| kept.sets.get(&(task.clone(), set.clone())));
        current.map(|set| set.keys().map(ToString::to_string).collect()).unwrap_or_default()
    }

    /// Reads the file that a task finds at `target` now.
    pub fn read(&self, task: &TaskId, target: &Target) -> Result<SecretBytes, FilesError> {
        let kept = self.kept();
        let value = kept.find(task, target).map(|(value, _)| SecretBytes::new(value.expose().to_vec()));
        value.ok_or_else(|| FilesError::io(format!("read back {target} of task {task}"))(Errno::NOENT))
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn erase(&self, erase: impl FnOnce(&mut Kept)) -> Result<(), FilesError> {
        let mut kept = self.kept();
        if kept.refuse_erase > 0 {
            kept.refuse_erase -= 1;
            return Err(FilesError::io("erase")(Errno::IO));
        }
        erase(&mut kept);
        Ok(())
    }
}

impl Files for SimulatedFiles {
    fn directory(&self, task: &TaskId) -> PathBuf {
        PathBuf::from(format!("/memory/{task}/secrets"))
    }

    fn hidden(&self) -> Option<PathBuf> {
        None
    }

    fn publish_and(
        &self,
        task: &TaskId,
        _reach: Reach,
        files: &[NewFile<'_>],
        each: &mut dyn FnMut(Written<'_>),
    ) -> Result<SetName, FilesError> {
        let mut kept = self.kept();
        if kept.refuse_publish > 0 {
            kept.refuse_publish -= 1;
            return Err(FilesError::Full);
        }
        let mut set = Set::new();
        for (place, file) in files.iter().enumerate() {
            let content = if let Some(home) = file.kept_in {
                Content::In(home.clone())
            } else {
                let state = FileState { inode: kept.next(), changed: (0, 0) };
                let copy = || SecretBytes::new(file.value.expose().to_vec());
                each(Written { place, read_back: copy(), state, handle: None });
                Content::Bytes(copy(), state)
            };
            set.insert(file.target.clone(), content);
        }
        let name = SetName(format!("..set-{}", kept.next()));
        kept.sets.insert((task.clone(), name.clone()), set);
        if kept.abandon_set > 0 {
            kept.abandon_set -= 1;
            return Err(FilesError::Abandoned { set: name, cause: Box::new(FilesError::Full) });
        }
        kept.current.insert(task.clone(), name.clone());
        Ok(name)
    }

    fn find(&self, task: &TaskId, target: &Target) -> Result<FileState, FilesError> {
        let mut kept = self.kept();
        if kept.refuse_read > 0 {
            kept.refuse_read -= 1;
            return Err(FilesError::io(format!("find {target} of task {task}"))(Errno::IO));
        }
        let found = kept.find(task, target).map(|(_, state)| state);
        found.ok_or_else(|| FilesError::io(format!("find {target} of task {task}"))(Errno::NOENT))
    }

    fn is_open(&self, _task: &TaskId, _set: &SetName, _target: &Target) -> bool {
        self.kept().are_open
    }

    fn erase_files(&self, task: &TaskId, set: &SetName, targets: &[Target]) -> Result<(), FilesError> {
        self.erase(|kept| {
            if let Some(set) = kept.sets.get_mut(&(task.clone(), set.clone())) {
                set.retain(|target, _| !targets.contains(target));
            }
        })
    }

    fn erase_set(&self, task: &TaskId, set: &SetName) -> Result<(), FilesError> {
        self.erase(|kept| {
            kept.sets.remove(&(task.clone(), set.clone()));
        })
    }

    fn erase_task(&self, task: &TaskId) -> Result<(), FilesError> {
        self.erase(|kept| {
            kept.sets.retain(|(owner, _), _| owner != task);
            kept.current.remove(task);
            kept.records.remove(task);
        })
    }

    fn leave(&self) -> Result<(), FilesError> {
        self.wipe()
    }

    fn keeps_records(&self) -> bool {
        true
    }

    fn write_record(&self, task: &TaskId, record: &[u8]) -> Result<(), FilesError> {
        self.kept().records.insert(task.clone(), record.to_vec());
        Ok(())
    }

    fn remove_record(&self, task: &TaskId) -> Result<(), FilesError> {
        self.kept().records.remove(task);
        Ok(())
    }

    fn leftovers(&self) -> Vec<Leftover> {
        let kept = self.kept();
        let with_bytes = |set: &Set| {
            let files = set.iter().filter(|(_, content)| matches!(content, Content::Bytes(..)));
            files.map(|(target, _)| target.as_str().to_owned()).collect()
        };
        let leftover = |(task, record): (&TaskId, &Vec<u8>)| {
            let sets = kept.sets.iter().filter(|((owner, _), _)| owner == task);
            Leftover {
                task: task.clone(),
                record: record.clone(),
                visible_set: kept.current.get(task).cloned(),
                sets: sets.map(|((_, name), set)| (name.clone(), with_bytes(set))).collect(),
            }
        };
        kept.records.iter().map(leftover).collect()
    }

    fn wipe_except(&self, tasks: &BTreeSet<TaskId>) -> Result<(), FilesError> {
        self.erase(|kept| {
            kept.sets.retain(|(task, _), _| tasks.contains(task));
            kept.current.retain(|task, _| tasks.contains(task));
            kept.records.retain(|task, _| tasks.contains(task));
        })
    }
}
