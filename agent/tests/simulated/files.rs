//! Simulates a worker's files in a map, and fails on request.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;
use wardroom_agent::TaskId;
use wardroom_agent::files::{FileAccess, FileState, Files, FilesError, Leftover, NewFile, SetName, Target, Written};
use wardroom_keys::SecretBytes;

type Set = BTreeMap<Target, Content>;

enum Content {
    Bytes(SecretBytes, FileState),
    /// The file is unchanged and stored in this earlier set.
    In(SetName),
}

#[derive(Default)]
struct Store {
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

impl Store {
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
pub struct SimulatedFiles(Mutex<Store>);

impl SimulatedFiles {
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes the next `times` attempts to publish fail, as on a full file system.
    pub fn fail_publish(&self, times: u32) {
        self.store().refuse_publish = times;
    }

    /// Makes the next `times` sets fail after their files were written, and leaves those files.
    pub fn abandon_set(&self, times: u32) {
        self.store().abandon_set = times;
    }

    /// Makes the next `times` erasures fail.
    pub fn fail_erase(&self, times: u32) {
        self.store().refuse_erase = times;
    }

    /// Makes the next `times` lookups of a file fail.
    pub fn fail_read(&self, times: u32) {
        self.store().refuse_read = times;
    }

    /// Sets whether programs have all files open from now on.
    pub fn keep_open(&self, are_open: bool) {
        self.store().are_open = are_open;
    }

    /// Whether `bytes` occur in any set, visible or not.
    pub fn contains(&self, bytes: &[u8]) -> bool {
        let store = self.store();
        store.sets.values().flat_map(BTreeMap::values).any(|content| match content {
            Content::Bytes(value, _) => value.expose().windows(bytes.len()).any(|at| at == bytes),
            Content::In(_) => false,
        })
    }

    /// The visible targets of a task.
    pub fn targets(&self, task: &TaskId) -> Vec<String> {
        let store = self.store();
        let current = store.current.get(task).and_then(|set| store.sets.get(&(task.clone(), set.clone())));
        current.map_or_default(|set| set.keys().map(ToString::to_string).collect())
    }

    /// Reads the file that a task finds at `target` now.
    pub fn read(&self, task: &TaskId, target: &Target) -> Result<SecretBytes, FilesError> {
        let store = self.store();
        let value = store.find(task, target).map(|(value, _)| SecretBytes::new(value.expose().to_vec()));
        value.ok_or_else(|| FilesError::io(format!("read back {target} of task {task}"))(Errno::NOENT))
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn erase(&self, erase: impl FnOnce(&mut Store)) -> Result<(), FilesError> {
        let mut store = self.store();
        if store.refuse_erase > 0 {
            store.refuse_erase -= 1;
            return Err(FilesError::io("erase")(Errno::IO));
        }
        erase(&mut store);
        Ok(())
    }
}

impl Files for SimulatedFiles {
    fn directory(&self, task: &TaskId) -> PathBuf {
        PathBuf::from(format!("/memory/{task}/secrets"))
    }

    fn secrets_root(&self) -> Option<PathBuf> {
        None
    }

    fn publish_with(
        &self,
        task: &TaskId,
        _reach: FileAccess,
        files: &[NewFile<'_>],
        on_written: &mut dyn FnMut(Written<'_>),
    ) -> Result<SetName, FilesError> {
        let mut store = self.store();
        if store.refuse_publish > 0 {
            store.refuse_publish -= 1;
            return Err(FilesError::Full);
        }
        let mut set = Set::new();
        for (index, file) in files.iter().enumerate() {
            let content = if let Some(home) = file.unchanged_in {
                Content::In(home.clone())
            } else {
                let state = FileState { inode: store.next(), changed: (0, 0) };
                let copy = || SecretBytes::new(file.value.expose().to_vec());
                on_written(Written { index, read_back: copy(), state, handle: None });
                Content::Bytes(copy(), state)
            };
            set.insert(file.target.clone(), content);
        }
        let name = SetName(format!("..set-{}", store.next()));
        store.sets.insert((task.clone(), name.clone()), set);
        if store.abandon_set > 0 {
            store.abandon_set -= 1;
            return Err(FilesError::Abandoned { set: name, cause: Box::new(FilesError::Full) });
        }
        store.current.insert(task.clone(), name.clone());
        Ok(name)
    }

    fn file_state(&self, task: &TaskId, target: &Target) -> Result<FileState, FilesError> {
        let mut store = self.store();
        if store.refuse_read > 0 {
            store.refuse_read -= 1;
            return Err(FilesError::io(format!("find {target} of task {task}"))(Errno::IO));
        }
        let file_state = store.find(task, target).map(|(_, state)| state);
        file_state.ok_or_else(|| FilesError::io(format!("find {target} of task {task}"))(Errno::NOENT))
    }

    fn is_open(&self, _task: &TaskId, _set: &SetName, _target: &Target) -> bool {
        self.store().are_open
    }

    fn erase_files(&self, task: &TaskId, set: &SetName, targets: &[Target]) -> Result<(), FilesError> {
        self.erase(|store| {
            if let Some(set) = store.sets.get_mut(&(task.clone(), set.clone())) {
                set.retain(|target, _| !targets.contains(target));
            }
        })
    }

    fn erase_set(&self, task: &TaskId, set: &SetName) -> Result<(), FilesError> {
        self.erase(|store| {
            store.sets.remove(&(task.clone(), set.clone()));
        })
    }

    fn erase_task(&self, task: &TaskId) -> Result<(), FilesError> {
        self.erase(|store| {
            store.sets.retain(|(owner, _), _| owner != task);
            store.current.remove(task);
            store.records.remove(task);
        })
    }

    fn wipe_and_release(&self) -> Result<(), FilesError> {
        self.wipe()
    }

    fn keeps_records(&self) -> bool {
        true
    }

    fn write_record(&self, task: &TaskId, record: &[u8]) -> Result<(), FilesError> {
        self.store().records.insert(task.clone(), record.to_vec());
        Ok(())
    }

    fn remove_record(&self, task: &TaskId) -> Result<(), FilesError> {
        self.store().records.remove(task);
        Ok(())
    }

    fn leftovers(&self) -> Vec<Leftover> {
        let store = self.store();
        let with_bytes = |set: &Set| {
            let files = set.iter().filter(|(_, content)| matches!(content, Content::Bytes(..)));
            files.map(|(target, _)| target.as_str().to_owned()).collect()
        };
        let leftover = |(task, record): (&TaskId, &Vec<u8>)| {
            let sets = store.sets.iter().filter(|((owner, _), _)| owner == task);
            Leftover {
                task: task.clone(),
                record: record.clone(),
                visible_set: store.current.get(task).cloned(),
                sets: sets.map(|((_, name), set)| (name.clone(), with_bytes(set))).collect(),
            }
        };
        store.records.iter().map(leftover).collect()
    }

    fn wipe_except(&self, tasks: &BTreeSet<TaskId>) -> Result<(), FilesError> {
        self.erase(|store| {
            store.sets.retain(|(task, _), _| tasks.contains(task));
            store.current.retain(|task, _| tasks.contains(task));
            store.records.retain(|task, _| tasks.contains(task));
        })
    }
}
