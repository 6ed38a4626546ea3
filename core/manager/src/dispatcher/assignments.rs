//! Computes what one worker should have, and how that differs from what it was sent.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::Receipt;
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState};
use wardroom_state::model::ids::{NodeId, SecretId, TaskId, VersionId};
use wardroom_state::model::secret::EncryptedValue;
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::context::wakeups::ChangedTasks;
use crate::runner;
use crate::stale_values::may_use_old_value;
use crate::wire::{self, SameNames};

/// A version for a worker without its value, and the value as stored in the state.
pub(crate) type UnsentVersion = (v1::SecretAssignment, EncryptedValue);

/// What this session's worker has been sent so far.
#[derive(Debug, Default)]
pub(crate) struct Sent {
    /// Every task of the worker that the state lists, including ended ones. The worker may have output of each.
    tasks: BTreeMap<TaskId, SentTask>,
    /// The versions that the worker has.
    versions: BTreeMap<VersionId, SentVersion>,
    /// `results_in` of the last message. 0 before the first message, which is complete.
    sequence: u64,
}

#[derive(Debug, Default)]
struct SentVersion {
    /// How many files of the worker's tasks need it.
    files: usize,
    /// The lease that it was last sent with. `None` until it is sent.
    lease_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct SentTask {
    /// `None` if the worker does not need the task any more.
    assignment: Option<v1::TaskAssignment>,
    /// The files that were sent with it, as long as they may exist.
    files: BTreeSet<SentFile>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SentFile {
    secret: SecretId,
    version: u32,
    target: String,
}

impl SentFile {
    fn of(key: &FileRecordKey) -> Self {
        Self { secret: key.secret.clone(), version: key.version, target: key.target.clone() }
    }
}

/// One message to send.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct AssignmentUpdate {
    pub(crate) complete: bool,
    pub(crate) applies_to: u64,
    pub(crate) results_in: u64,
    pub(crate) versions: Vec<UnsentVersion>,
    pub(crate) tasks: Vec<v1::TaskAssignment>,
    pub(crate) tasks_removed: Vec<TaskId>,
    pub(crate) versions_removed: Vec<VersionId>,
    pub(crate) tasks_forgotten: Vec<TaskId>,
    /// In the complete message only: tasks that the worker has reported as started.
    pub(crate) started: BTreeSet<TaskId>,
}

/// Whether the worker still needs the task. An ended task stays assigned until its last file is erased.
fn concerns_the_worker(state: &State, task: &Task) -> bool {
    !task.status.state.is_final() || state.file_records_of_task(&task.id).any(|(_, file_record)| file_record.is_live())
}

fn assignment(state: &State, task: &Task) -> v1::TaskAssignment {
    let service = state.services().get(&task.service);
    let spec = service.map(|service| &service.spec);
    // An ended task is never started again under the same id, whatever its last desired state was.
    let desired = if task.status.state.is_final() { task.desired.max(TaskState::Shutdown) } else { task.desired };
    v1::TaskAssignment {
        id: task.id.to_string(),
        service_id: task.service.to_string(),
        name: task.name.clone(),
        desired: desired.wire().into(),
        files: task.files.iter().map(|file| wire::secret_file(state, file)).collect(),
        run: service.and_then(|service| service.run_of(task.generation)).map(wire::run),
        registry_credentials: Vec::new(),
        service_name: spec.map(|spec| spec.name.clone()).unwrap_or_default(),
        service_labels: spec.map(|spec| spec.labels.clone()).unwrap_or_default(),
        slot: task.slot,
        withdrawn: withdrawn(state, task),
        swarm_values: match spec {
            Some(spec) if state.syncs_swarm(task) => wire::assigned_swarm_values(state, &spec.name),
            _ => Vec::new(),
        },
    }
}

/// Replaced files of the task that the worker erases even if a program has them open.
fn withdrawn(state: &State, task: &Task) -> Vec<v1::ReplacedFile> {
    let erasure_pending = state.file_records_of_task(&task.id).filter(|(_, file_record)| file_record.erasure_pending);
    let withdrawn = erasure_pending.filter(|(key, _)| {
        let mut files = task.files.iter();
        files.find(|file| file.target == key.target).is_some_and(|file| !may_stay_open(state, task, file, key))
    });
    withdrawn
        .map(|(key, _)| v1::ReplacedFile {
            secret_id: key.secret.to_string(),
            version: key.version,
            target: key.target.clone(),
        })
        .collect()
}

/// Whether the task's program may keep the file that `file` has replaced open. It may until its rotation has ended, or
/// until the task itself is replaced, but not if the value was revoked or destroyed.
fn may_stay_open(state: &State, task: &Task, file: &SecretFile, replaced: &FileRecordKey) -> bool {
    let version = state.version_with_value(&replaced.secret, replaced.version);
    let rotation = state.running_rotation(&replaced.secret);
    // A rotation that is rolled back ends once no worker has the failed version.
    let is_rotated = rotation.is_some_and(|rotation| rotation.to != replaced.version);
    let service = state.services().get(&task.service);
    let is_replaced_soon = || service.is_some_and(|service| may_use_old_value(state, service, task, file));
    version.is_some() && (is_rotated || is_replaced_soon())
}

fn lease_ms(state: &State, node: &NodeId, secret: &SecretId) -> u64 {
    runner::lease_ms(state, node, state.secrets().get(secret).map_or(0, |secret| secret.lease_ms))
}

/// The version of a file without its value, and the value. Every file of a live task has one.
fn unsent_version(state: &State, node: &NodeId, file: &SecretFile) -> Option<UnsentVersion> {
    let secret = state.secrets().get(&file.secret)?;
    let encrypted = state.version_with_value(&file.secret, file.version)?.encrypted.clone()?;
    let assignment = v1::SecretAssignment {
        version_id: file.version_id.to_string(),
        secret_id: file.secret.to_string(),
        number: file.version,
        encrypted: Vec::new(),
        lease_ms: lease_ms(state, node, &file.secret),
        template_driver: wire::template_driver(secret.template).to_owned(),
    };
    Some((assignment, encrypted))
}

/// Erasures that only the leader can confirm: files that were assigned and withdrawn before the worker learned of them,
/// so the worker will never send a receipt. Only valid after the worker's inventory of this session.
pub(crate) fn receipts_for_unsent_files(state: &State, tasks: &BTreeSet<TaskId>, sent: &Sent) -> Vec<Receipt> {
    let file_records = tasks.iter().flat_map(|task| state.file_records_of_task(task));
    let unseen = file_records.filter(|(key, file_record)| {
        file_record.erasure_pending && file_record.state == FileRecordState::Pending && !sent.has_sent(key)
    });
    unseen
        .map(|(key, _)| Receipt {
            task: key.task.clone(),
            secret: key.secret.clone(),
            version: key.version,
            target: key.target.clone(),
            state: FileRecordState::Erased,
            digest: None,
            message: String::new(),
        })
        .collect()
}

impl Sent {
    /// The ids of the changed tasks of that node.
    pub(crate) fn changed(&self, state: &State, node: &NodeId, changed: ChangedTasks) -> BTreeSet<TaskId> {
        match changed {
            ChangedTasks::These(tasks) => tasks,
            ChangedTasks::All => {
                let listed = state.tasks_on(node).map(|task| &task.id);
                listed.chain(self.tasks.keys()).cloned().collect()
            }
        }
    }

    /// The next message, or `None` if nothing has changed. Only these tasks can have changed. The first message is
    /// complete, even if it is empty.
    pub(crate) fn step(&mut self, state: &State, node: &NodeId, tasks: &BTreeSet<TaskId>) -> Option<AssignmentUpdate> {
        let mut update = AssignmentUpdate {
            complete: self.sequence == 0,
            applies_to: self.sequence,
            results_in: self.sequence + 1,
            ..AssignmentUpdate::default()
        };
        let before = tasks.iter().filter_map(|id| self.tasks.get(id)?.assignment.as_ref());
        let before: Vec<VersionId> = before.flat_map(versions).collect();
        for version in &before {
            self.versions.entry(version.clone()).and_modify(|sent| sent.files -= 1);
        }
        for id in tasks {
            if let Some(task) = state.tasks().get(id).filter(|task| task.node.as_ref() == Some(node)) {
                self.compare(state, node, task, &mut update);
            } else if let Some(before) = self.tasks.remove(id) {
                update.tasks_removed.extend(before.assignment.map(|_| id.clone()));
                update.tasks_forgotten.push(id.clone());
            }
        }
        for version in before {
            if self.versions.get(&version).is_some_and(|sent| sent.files == 0) {
                self.versions.remove(&version);
                update.versions_removed.push(version);
            }
        }
        let AssignmentUpdate { versions, tasks, tasks_removed, versions_removed, tasks_forgotten, .. } = &update;
        let removes = !tasks_removed.is_empty() || !versions_removed.is_empty() || !tasks_forgotten.is_empty();
        if !update.complete && versions.is_empty() && tasks.is_empty() && !removes {
            return None;
        }
        self.sequence += 1;
        Some(update)
    }

    /// Adds to the message how a task that the state lists differs from what the worker was sent.
    fn compare(&mut self, state: &State, node: &NodeId, task: &Task, update: &mut AssignmentUpdate) {
        let sent = self.tasks.entry(task.id.clone()).or_default();
        if !concerns_the_worker(state, task) {
            let before = std::mem::take(sent);
            update.tasks_removed.extend(before.assignment.map(|_| task.id.clone()));
            return;
        }
        let assignment = assignment(state, task);
        for (version, file) in versions(&assignment).zip(&task.files) {
            let sent = self.versions.entry(version).or_default();
            sent.files += 1;
            // The lease travels with the value, so the value is sent again when its lease changes.
            let lease_ms = lease_ms(state, node, &file.secret);
            if sent.lease_ms.replace(lease_ms) != Some(lease_ms) {
                update.versions.extend(unsent_version(state, node, file));
            }
        }
        if update.complete && task.is_live() && task.status.state >= TaskState::Starting {
            update.started.insert(task.id.clone());
        }
        if sent.assignment.as_ref() != Some(&assignment) {
            let live = state.file_records_of_task(&task.id).filter(|(_, file_record)| file_record.is_live());
            let live: BTreeSet<SentFile> = live.map(|(key, _)| SentFile::of(key)).collect();
            sent.files.retain(|file| live.contains(file));
            let files = task.files.iter();
            sent.files.extend(files.map(|file| SentFile {
                secret: file.secret.clone(),
                version: file.version,
                target: file.target.clone(),
            }));
            sent.assignment = Some(assignment.clone());
            update.tasks.push(assignment);
        }
    }

    fn has_sent(&self, key: &FileRecordKey) -> bool {
        self.tasks.get(&key.task).is_some_and(|task| task.files.contains(&SentFile::of(key)))
    }

    #[cfg(test)]
    pub(super) fn remembered_files(&self) -> usize {
        self.tasks.values().map(|task| task.files.len()).sum()
    }
}

/// The versions that a task needs, for each of its files. A task that is being stopped needs none.
fn versions(task: &v1::TaskAssignment) -> impl Iterator<Item = VersionId> {
    let runs = task.desired() <= v1::TaskState::Running;
    task.files.iter().filter(move |_| runs).map(|file| VersionId::new(file.version_id.as_str()))
}
