//! Answers questions about the erasures and reads of files on workers.

use std::borrow::Cow;

use wardroom_records::passes_values_on;

use crate::encoding::Feature;
use crate::model::file_record::{FileRecord, FileRecordKey, MemoryCopy, Readers, Reading};
use crate::model::ids::SecretId;
use crate::model::service::Executor;
use crate::model::task::{Task, TaskState};
use crate::model::unconfirmed_copy::RENDERED_FILES_LABEL;
use crate::store::State;
use crate::validate::CONFIG_PREFIX;

impl State {
    /// Returns who may still have the value of a file in memory, or `None` if it is proved that nobody has.
    pub fn memory_copy(&self, key: &FileRecordKey) -> Option<Cow<'_, MemoryCopy>> {
        if self.supports(Feature::MEMORY_COPIES) {
            self.secrets.memory_copies.get(key).map(Cow::Borrowed)
        } else {
            self.inferred_memory_copy(key).map(Cow::Owned)
        }
    }

    /// The values that programs may still have, although their files are erased.
    pub fn memory_copies_of_erased_files(&self) -> impl Iterator<Item = (&FileRecordKey, &MemoryCopy)> {
        let copies = self.secrets.memory_copies.iter();
        copies.filter(|(key, _)| !self.file_records().get(*key).is_some_and(FileRecord::is_live))
    }

    pub fn memory_copies_of_removed_secrets(&self) -> impl Iterator<Item = (&FileRecordKey, &MemoryCopy)> {
        self.secrets.memory_copies.iter().filter(|(key, _)| !self.secrets().contains_key(&key.secret))
    }

    /// Describes who can read a delivered file. Returns `None` if no such program can be running.
    pub(crate) fn new_memory_copy(&self, key: &FileRecordKey) -> Option<MemoryCopy> {
        let task = self.tasks().get(&key.task).filter(|task| !self.syncs_swarm(task))?;
        let hostname = self.nodes().get(&key.node)?.hostname.clone();
        let unwatched =
            |readers| if self.needs_unwatched_copy(key, readers, &hostname) { readers } else { Readers::Task };
        let is_config = self.secret_name(&key.secret).starts_with(CONFIG_PREFIX);
        let readers = match self.services().get(&task.service) {
            Some(service) if service.spec.one_off && service.spec.labels.contains_key(RENDERED_FILES_LABEL) => {
                unwatched(Readers::Rendered)
            }
            Some(service) => match service.run_spec_of(task.generation) {
                Some(run) if run.executor == Executor::Files && !service.spec.one_off => Readers::Host,
                run if passes_values_on(&service.spec.labels, run.map_or(&[], |run| &run.command)) && !is_config => {
                    unwatched(Readers::PassedOn)
                }
                _ => Readers::Task,
            },
            None => Readers::Task,
        };
        // Nobody has seen an orphaned task end.
        if readers == Readers::Task && task.status.state.is_final() && task.status.state != TaskState::Orphaned {
            return None;
        }
        let secret_name = self.secret_name_of_file(key)?.to_owned();
        let fingerprint = self.version(&key.secret, key.version).map(|version| version.fingerprint);
        Some(MemoryCopy {
            secret_name,
            fingerprint,
            hostname,
            task_name: task.name.clone(),
            readers,
            outlives_boot: readers == Readers::PassedOn,
            programs: Vec::new(),
        })
    }

    /// Whether to track readers that nobody watches. Only an admin can end that, so it is done once for each version
    /// and machine.
    fn needs_unwatched_copy(&self, key: &FileRecordKey, readers: Readers, hostname: &str) -> bool {
        let records = self.file_records_of_version(&key.secret, key.version);
        let mut copies = records.filter_map(|(other, _)| self.secrets.memory_copies.get(other));
        !copies.any(|copy| copy.readers == readers && copy.hostname == hostname)
    }

    /// The files that a task has lost without a replacement, and whose erasure its worker has not confirmed yet.
    pub fn files_being_removed<'a>(&'a self, task: &'a Task) -> impl Iterator<Item = &'a FileRecordKey> {
        let pending = self.file_records_of_task(&task.id).filter(|(_, record)| record.erasure_pending);
        pending.map(|(key, _)| key).filter(|key| task.file_at(key.file_target()).is_none())
    }

    /// Whether a worker still has to confirm the erasure of a file with this version.
    pub(crate) fn has_pending_erasure(&self, secret: &SecretId, version: u32) -> bool {
        self.file_records_of_version(secret, version).any(|(_, file_record)| file_record.erasure_pending)
    }

    /// Returns the versions that a task's program has read at the file path of `key`, each as its file record's key and
    /// the time of the read.
    pub(crate) fn reads_at_same_target<'a>(
        &'a self,
        key: &'a FileRecordKey,
    ) -> impl Iterator<Item = (&'a FileRecordKey, i64)> {
        self.file_records_at_same_target(key).filter_map(|(other, _)| match self.reading(other)? {
            Reading::Read(read_at_ms) => Some((other, read_at_ms)),
            Reading::Watched => None,
        })
    }
}
