//! Tracks which tasks and values the managers have assigned to this worker.
//!
//! A stream starts with one complete message. In each incremental message after it, `applies_to` is the `results_in` of
//! the message before. Any other number is a gap: the message is refused, and the stream is opened again.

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
    /// Never changes during the task's lifetime.
    pub(crate) run: Arc<RunSpec>,
    pub(crate) desired: Desired,
    pub(crate) files: Vec<AssignedFile>,
    /// Assigned files that are missing from `files`, because their leases have expired.
    pub(crate) expired: Vec<AssignedFile>,
    /// Replaced files that are erased even if a program has them open.
    pub(crate) withdrawn: Vec<FileKey>,
    /// The login to the registry of the task's image. It is stored with the values, but never written to a file.
    pub(crate) credentials: Option<VersionId>,
    /// With the swarm executor: the copies in the Docker Swarm that the managers know of.
    pub(crate) swarm_values: Vec<SwarmValue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Desired {
    /// The task's files are complete, and its workload is not started yet.
    Ready,
    Running,
    Stopped,
}

/// A file that a task should have. Its target is checked where it becomes a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AssignedFile {
    pub(crate) target: String,
    pub(crate) secret: SecretId,
    pub(crate) version_id: VersionId,
    pub(crate) version: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: u32,
    /// The signal for the workload after this file has changed.
    pub(crate) signal: Option<String>,
    /// Whether this is a config, which is not secret and is not masked in the output.
    pub(crate) is_config: bool,
}

/// Identifies what a receipt is about: a version of a secret at a target of its task.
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

    /// The copy of this file's value inside the file of `template`. A change of it is a change of the template.
    pub(crate) fn inserted_into(&self, template: &Self) -> Self {
        let target = Insertion { template: &template.target, input: &self.target }.target();
        Self { target, signal: template.signal.clone(), ..self.clone() }
    }
}

/// One message of the assignments stream, with the plaintext of its values. `None` means that the manager has removed a
/// value or a task.
#[derive(Default)]
pub(crate) struct Update {
    pub(crate) complete: bool,
    pub(crate) applies_to: u64,
    pub(crate) results_in: u64,
    pub(crate) values: BTreeMap<VersionId, Option<Value>>,
    pub(crate) tasks: BTreeMap<TaskId, Option<AssignedTask>>,
    /// Tasks whose output cannot be requested any more.
    pub(crate) forgotten: Vec<TaskId>,
    /// Tasks that this worker has started, possibly in an earlier run.
    pub(crate) started: BTreeSet<TaskId>,
}

#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum Gap {
    #[error("the first message of the assignments is not a complete one")]
    NotComplete,
    #[error("an assignments message applies to number {applies_to}, but this worker has number {held}")]
    Sequence { held: u64, applies_to: u64 },
}

#[derive(Debug, Default)]
pub(crate) struct Assignments {
    sequence: Option<u64>,
    pub(crate) tasks: BTreeMap<TaskId, AssignedTask>,
    /// The values held, and whether an assigned task has listed them yet.
    pub(crate) values: BTreeMap<VersionId, bool>,
}

impl Assignments {
    /// Handles the end of the stream: everything is kept, and the next message must be a complete one.
    pub(crate) fn disconnected(&mut self) {
        self.sequence = None;
    }

    /// The assigned tasks that list one of `versions`.
    pub(crate) fn tasks_with<'a>(&'a self, versions: &'a [VersionId]) -> impl Iterator<Item = &'a AssignedTask> {
        let lists = |task: &&AssignedTask| task.files.iter().any(|file| versions.contains(&file.version_id));
        self.tasks.values().filter(lists)
    }

    /// Applies the tasks of a message. Returns those that are new or have changed. After an error nothing has changed.
    pub(crate) fn apply(&mut self, update: &mut Update) -> Result<Vec<AssignedTask>, Gap> {
        if update.complete {
            // Everything that the complete message does not name is removed.
            self.values.keys().for_each(|version| _ = update.values.entry(version.clone()).or_default());
            self.tasks.keys().for_each(|id| _ = update.tasks.entry(id.clone()).or_default());
        } else {
            let held = self.sequence.ok_or(Gap::NotComplete)?;
            if held != update.applies_to {
                return Err(Gap::Sequence { held, applies_to: update.applies_to });
            }
        }
        self.sequence = Some(update.results_in);
        let mut changed = Vec::new();
        for (id, wanted) in std::mem::take(&mut update.tasks) {
            match wanted {
                Some(wanted) if self.tasks.get(&id) != Some(&wanted) => {
                    self.tasks.insert(id, wanted.clone());
                    changed.push(wanted);
                }
                Some(_) => {}
                None => _ = self.tasks.remove(&id),
            }
        }
        let new = update.values.iter().filter(|(_, value)| value.is_some());
        self.values.extend(new.map(|(version, _)| (version.clone(), false)));
        // Drop the values that the manager removed, and those whose last task is gone. A value that no task has listed
        // yet is kept, because its task may still come.
        let files = self
            .tasks
            .values()
            .flat_map(|task| task.files.iter().map(|file| &file.version_id).chain(&task.credentials));
        let listed: BTreeSet<&VersionId> = files.collect();
        self.values.retain(|version, was_listed| {
            let is_listed = listed.contains(version);
            let is_removed = matches!(update.values.get(version), Some(None));
            let is_needed = !is_removed && (is_listed || !*was_listed);
            *was_listed |= is_listed;
            is_needed
        });
        Ok(changed)
    }
}

#[cfg(test)]
#[path = "assignments_tests.rs"]
pub(crate) mod tests;
