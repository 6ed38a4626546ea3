//! Tracks which tasks and values the managers have assigned to this worker.
//!
//! A stream starts with one complete message. In each incremental message after it, `applies_to` must equal the
//! `results_in` of the previous message. Otherwise there is a gap: the message is refused, and the stream is reopened.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use wardroom_api::Insertion;
use wardroom_api::v1::{RunSpec, SwarmValue};

use crate::ids::{SecretId, TaskId, VersionId};
use crate::values::Value;

/// The service that a task belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceInfo {
    pub id: String,
    pub name: String,
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AssignedTask {
    pub(crate) id: TaskId,
    /// The task's name, such as `web.1`.
    pub(crate) name: String,
    pub(crate) service: Arc<ServiceInfo>,
    pub(crate) slot: u32,
    /// How the workload is run. It never changes during the task's lifetime.
    pub(crate) run: Arc<RunSpec>,
    pub(crate) desired: Desired,
    pub(crate) files: Vec<AssignedFile>,
    /// Files that the managers have assigned, but that were taken out of `files` because their lease (the time for
    /// which the worker may keep the value) has run out.
    pub(crate) expired: Vec<AssignedFile>,
    /// Old versions of the task's files that must be erased now, even if a program still has them open.
    pub(crate) withdrawn: Vec<FileKey>,
    /// The id of the value that holds the login for the image's registry. That value is never written to a file.
    pub(crate) credentials: Option<VersionId>,
    /// Only for a task that syncs secrets into a Docker Swarm: the secret versions that, as far as the managers know,
    /// have been copied into that Swarm.
    pub(crate) swarm_values: Vec<SwarmValue>,
    /// How long the host's programs must run after a change of the files.
    pub(crate) monitor_ms: u64,
    /// Whether a revoked file is being erased, and none replaces it.
    pub(crate) loses_revoked_file: bool,
    /// The files that the service has lost to revocations, and not got back.
    pub(crate) revoked_targets: Vec<String>,
}

/// The state that the managers want a task to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Desired {
    /// Write the task's files, but do not start its process or container yet.
    Ready,
    Running,
    Stopped,
}

/// A secret or config file that a task should have.
///
/// `target` is the file's path as the manager sent it. It is not validated until it is parsed as a `Target`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AssignedFile {
    pub(crate) target: String,
    pub(crate) secret: SecretId,
    pub(crate) version_id: VersionId,
    pub(crate) version: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: u32,
    /// The signal to send to the workload when this file changes.
    pub(crate) signal: Option<String>,
    /// Whether this is a config, which is not secret and is not masked in the output.
    pub(crate) is_config: bool,
}

/// Identifies one of a task's files by secret, version and path (`target`). A receipt, which is the worker's report
/// that it has written or erased a file, refers to the file by this key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileKey {
    pub(crate) secret: SecretId,
    pub(crate) version: u32,
    pub(crate) target: String,
}

impl AssignedFile {
    pub(crate) fn key(&self) -> FileKey {
        FileKey { secret: self.secret.clone(), version: self.version, target: self.target.clone() }
    }

    /// Whether `others` contains a file with the same path and the same version as this file.
    ///
    /// This compares version ids instead of version numbers. After a cluster is restored from a backup, it can reuse a
    /// version number for a different value.
    pub(crate) fn has_same_version_in(&self, others: &[Self]) -> bool {
        others.iter().any(|other| other.target == self.target && other.version_id == self.version_id)
    }

    /// Returns the entry under which this secret is reported to the managers when `template` includes its value.
    ///
    /// The copy takes its change signal from the template, because the template's output is the file that the program
    /// reads.
    pub(crate) fn inserted_into(&self, template: &Self) -> Self {
        let target = Insertion { template: &template.target, input: &self.target }.target();
        Self { target, signal: template.signal.clone(), ..self.clone() }
    }
}

/// One message of the assignments stream, with the plaintext of its values. `None` means that the manager has removed a
/// value or a task.
#[derive(Default)]
pub(crate) struct Update {
    /// Whether the message lists all assignments, instead of the changes since the previous message.
    pub(crate) complete: bool,
    /// The sequence number that the worker must be at for this message to apply. Afterwards it is at `results_in`.
    pub(crate) applies_to: u64,
    pub(crate) results_in: u64,
    pub(crate) values: BTreeMap<VersionId, Option<Value>>,
    pub(crate) tasks: BTreeMap<TaskId, Option<AssignedTask>>,
    /// Tasks whose logs nobody can request any more, so the worker need not keep their output.
    pub(crate) forgotten_logs: Vec<TaskId>,
    /// Tasks that this worker has started, possibly in an earlier run.
    pub(crate) started: BTreeSet<TaskId>,
}

#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum Gap {
    #[error("the first message of the assignments is not a complete one")]
    NotComplete,
    #[error("an assignments message applies to number {applies_to}, but this worker has number {current}")]
    Sequence { current: u64, applies_to: u64 },
}

#[derive(Debug, Default)]
pub(crate) struct Assignments {
    /// The sequence number reached with the last message, or `None` if the next message must list all assignments.
    sequence: Option<u64>,
    pub(crate) tasks: BTreeMap<TaskId, AssignedTask>,
    /// The secret versions that the worker must keep. The flag turns true once some task has used the version.
    pub(crate) values: BTreeMap<VersionId, bool>,
}

impl Assignments {
    /// Notes that the stream has ended. All assignments are kept, and the next message must be a complete one.
    pub(crate) fn disconnected(&mut self) {
        self.sequence = None;
    }

    /// The assigned tasks that have a file with one of the `versions`.
    pub(crate) fn tasks_with<'a>(&'a self, versions: &'a [VersionId]) -> impl Iterator<Item = &'a AssignedTask> {
        self.tasks.values().filter(|task| task.files.iter().any(|file| versions.contains(&file.version_id)))
    }

    /// Applies a message, and returns the tasks that are new or have changed. After an error nothing has changed.
    ///
    /// This takes the tasks out of `update`, but leaves its values for the caller to store.
    pub(crate) fn apply(&mut self, update: &mut Update) -> Result<Vec<AssignedTask>, Gap> {
        if update.complete {
            self.add_implied_removals(update);
        } else {
            let current = self.sequence.ok_or(Gap::NotComplete)?;
            if current != update.applies_to {
                return Err(Gap::Sequence { current, applies_to: update.applies_to });
            }
        }
        self.sequence = Some(update.results_in);
        let changed_tasks = self.apply_tasks(std::mem::take(&mut update.tasks));
        self.apply_values(&update.values);
        Ok(changed_tasks)
    }

    /// `update` lists everything that is assigned to this worker. Marks each value and task that the worker has, but
    /// that `update` does not mention, as removed in `update`.
    fn add_implied_removals(&self, update: &mut Update) {
        for version in self.values.keys() {
            update.values.entry(version.clone()).or_insert(None);
        }
        for id in self.tasks.keys() {
            update.tasks.entry(id.clone()).or_insert(None);
        }
    }

    /// Adds, replaces and removes tasks. Returns those that are new or have changed.
    fn apply_tasks(&mut self, changes: BTreeMap<TaskId, Option<AssignedTask>>) -> Vec<AssignedTask> {
        let mut changed_tasks = Vec::new();
        for (id, change) in changes {
            let Some(task) = change else {
                self.tasks.remove(&id);
                continue;
            };
            if self.tasks.get(&id) != Some(&task) {
                self.tasks.insert(id, task.clone());
                changed_tasks.push(task);
            }
        }
        changed_tasks
    }

    /// Updates which secret versions the worker keeps. Adds new versions, and drops a version if the manager has
    /// removed it or no task uses it any more.
    ///
    /// A version that no task has used yet is kept, because its task may arrive in a later message.
    fn apply_values(&mut self, changes: &BTreeMap<VersionId, Option<Value>>) {
        for (version, value) in changes {
            if value.is_some() {
                self.values.insert(version.clone(), false);
            }
        }

        let mut used_versions = BTreeSet::new();
        for task in self.tasks.values() {
            used_versions.extend(task.files.iter().map(|file| &file.version_id));
            if let Some(credentials) = &task.credentials {
                used_versions.insert(credentials);
            }
        }

        self.values.retain(|version, was_used| {
            let is_used = used_versions.contains(version);
            let is_removed = matches!(changes.get(version), Some(None));
            let has_lost_last_task = *was_used && !is_used;
            *was_used |= is_used;
            !is_removed && !has_lost_last_task
        });
    }
}

#[cfg(test)]
#[path = "assignments_tests.rs"]
pub(crate) mod tests;
