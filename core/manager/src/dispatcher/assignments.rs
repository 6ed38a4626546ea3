//! Computes which tasks and secret values a worker should have, and how that differs from what it has been sent.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::Receipt;
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState};
use wardroom_state::model::ids::{NodeId, SecretId, TaskId, VersionId};
use wardroom_state::model::secret::EncryptedValue;
use wardroom_state::model::service::Executor;
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::context::wakeups::ChangedTasks;
use crate::runner;
use crate::stale_values::may_use_old_value;
use crate::wire::{self, SameNames};

/// A version of a secret that has to be sent to a worker. The pair holds the message for the worker, still without the
/// value, and the encrypted value from the cluster state.
pub(crate) type UnsentVersion = (v1::SecretAssignment, EncryptedValue);

/// What has been sent to the worker in this session.
#[derive(Debug, Default)]
pub(crate) struct SentAssignments {
    /// Every task of the worker that the state lists. This includes ended tasks, because the worker keeps their logs.
    tasks: BTreeMap<TaskId, SentTask>,
    /// The secret versions that the worker has been sent and still needs.
    versions: BTreeMap<VersionId, SentVersion>,
    /// The number of messages sent so far, which is also the sequence number (`results_in`) of the last message.
    sequence: u64,
}

#[derive(Debug, Default)]
struct SentVersion {
    /// How many files of the worker's tasks need this version.
    file_count: usize,
    /// The lease that was last sent with this version, that is, how long the worker may keep the value without contact
    /// with a leader. `None` until the version is sent.
    lease_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct SentTask {
    /// The assignment that was last sent, or `None` if the worker no longer needs the task.
    assignment: Option<v1::TaskAssignment>,
    /// The secret files that any assignment of this task has listed, and that may still exist on the worker.
    files: BTreeSet<SentFile>,
}

impl SentTask {
    /// Adds the task's current files, and forgets earlier files that no longer exist.
    fn update_files(&mut self, state: &State, task: &Task) {
        let live_records = state.file_records_of_task(&task.id).filter(|(_, record)| record.is_live());
        let live_files: BTreeSet<SentFile> = live_records.map(|(key, _)| SentFile::from_key(key)).collect();
        self.files.retain(|file| live_files.contains(file));
        self.files.extend(task.files.iter().map(|file| SentFile {
            secret: file.secret.clone(),
            version: file.version,
            target: file.target.clone(),
        }));
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SentFile {
    secret: SecretId,
    version: u32,
    target: String,
}

impl SentFile {
    fn from_key(key: &FileRecordKey) -> Self {
        Self { secret: key.secret.clone(), version: key.version, target: key.target.clone() }
    }
}

/// The content of one message to a worker, before its values are encrypted for that worker.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct AssignmentUpdate {
    /// Whether the message lists all of the worker's assignments, and not only the changes.
    pub(crate) complete: bool,
    /// The sequence number of the previous message, so that the worker can detect a gap.
    pub(crate) applies_to: u64,
    /// The sequence number of this message.
    pub(crate) results_in: u64,
    pub(crate) versions: Vec<UnsentVersion>,
    pub(crate) tasks: Vec<v1::TaskAssignment>,
    /// The tasks that are no longer assigned to the worker.
    pub(crate) tasks_removed: Vec<TaskId>,
    pub(crate) versions_removed: Vec<VersionId>,
    /// The tasks that the state no longer lists, so that the worker can delete their logs.
    pub(crate) tasks_forgotten: Vec<TaskId>,
    /// The tasks that the worker has reported as started. This is set only in a message that lists all assignments.
    pub(crate) started: BTreeSet<TaskId>,
}

impl AssignmentUpdate {
    fn has_changes(&self) -> bool {
        !self.versions.is_empty()
            || !self.tasks.is_empty()
            || !self.tasks_removed.is_empty()
            || !self.versions_removed.is_empty()
            || !self.tasks_forgotten.is_empty()
    }
}

/// Whether the worker still needs the task. An ended task stays assigned until its last file is erased.
fn is_still_assigned(state: &State, task: &Task) -> bool {
    !task.status.state.is_final() || state.file_records_of_task(&task.id).any(|(_, record)| record.is_live())
}

/// Describes the task for its worker. The description contains no secret values.
fn task_assignment(state: &State, task: &Task) -> v1::TaskAssignment {
    let service = state.services().get(&task.service);
    let spec = service.map(|service| &service.spec);
    let files_service = spec.filter(|spec| spec.run.executor == Executor::Files);
    // An ended task is never started again under the same id, whatever its last desired state was.
    let desired = if task.status.state.is_final() { task.desired.max(TaskState::Shutdown) } else { task.desired };
    v1::TaskAssignment {
        id: task.id.to_string(),
        service_id: task.service.to_string(),
        name: task.name.clone(),
        desired: desired.to_proto().into(),
        files: task.files.iter().map(|file| wire::secret_file_to_proto(state, file)).collect(),
        run: service.and_then(|service| service.run_spec_of(task.generation)).map(wire::run_spec_to_proto),
        registry_credentials: Vec::new(), // filled in when the message is encrypted
        service_name: spec.map_or_default(|spec| spec.name.clone()),
        service_labels: spec.map_or_default(|spec| spec.labels.clone()),
        slot: task.slot,
        withdrawn: withdrawn_files(state, task),
        monitor_ms: files_service.map_or(0, |spec| spec.update.monitor_ms),
        loses_revoked_file: files_service.is_some_and(|spec| spec.run.reload.is_some())
            && state.files_being_removed(task).any(|key| state.version_with_value(&key.secret, key.version).is_none()),
        revoked_targets: files_service.map_or_default(|spec| state.revoked_targets(&task.service, spec)),
        swarm_values: match spec {
            Some(spec) if state.syncs_swarm(task) => wire::assigned_swarm_values(state, &spec.name),
            _ => Vec::new(),
        },
    }
}

/// Lists the task's old secret files that the worker must erase now, even if the program still has them open. These are
/// files that a newer file under the same name has replaced.
fn withdrawn_files(state: &State, task: &Task) -> Vec<v1::ReplacedFile> {
    let mut withdrawn = Vec::new();
    for (key, _) in state.file_records_of_task(&task.id).filter(|(_, record)| record.erasure_pending) {
        let Some(replacement) = task.files.iter().find(|file| file.target == key.target) else { continue };
        if !may_stay_open(state, task, replacement, key) {
            withdrawn.push(v1::ReplacedFile {
                secret_id: key.secret.to_string(),
                version: key.version,
                target: key.target.clone(),
            });
        }
    }
    withdrawn
}

/// Whether the task's program may keep the old file `replaced` open, now that `replacement` has taken its place.
///
/// It may do so until the rotation has ended, or until the task itself is replaced, but never after the old value was
/// revoked or destroyed.
fn may_stay_open(state: &State, task: &Task, replacement: &SecretFile, replaced: &FileRecordKey) -> bool {
    if state.version_with_value(&replaced.secret, replaced.version).is_none() {
        return false;
    }
    // Old files may stay open during a rotation, except for files with the version that the rotation introduced. Those
    // are replaced by a rollback, which cannot end until they are erased.
    if state.running_rotation(&replaced.secret).is_some_and(|rotation| rotation.to != replaced.version) {
        return true;
    }
    state.services().get(&task.service).is_some_and(|service| may_use_old_value(state, service, task, replacement))
}

/// How long the node may keep the secret's values without contact with a leader. 0 means that there is no limit.
fn lease_ms(state: &State, node: &NodeId, secret: &SecretId) -> u64 {
    let secret_lease_ms = match state.secrets().get(secret) {
        Some(secret) => secret.lease_ms,
        None => 0,
    };
    // The secret's setting is capped if the node is a runner, the temporary worker for one program.
    runner::lease_ms(state, node, secret_lease_ms)
}

/// Prepares the secret version that `file` contains for sending to the worker. Returns `None` if the version no longer
/// has a value, which cannot happen for a live task.
fn unsent_version(state: &State, node: &NodeId, file: &SecretFile) -> Option<UnsentVersion> {
    let secret = state.secrets().get(&file.secret)?;
    let encrypted = state.version_with_value(&file.secret, file.version)?.encrypted.clone()?;
    let assignment = v1::SecretAssignment {
        version_id: file.version_id.to_string(),
        secret_id: file.secret.to_string(),
        number: file.version,
        encrypted: Vec::new(), // filled in when the stored value is encrypted again for the worker
        lease_ms: lease_ms(state, node, &file.secret),
        template_driver: wire::template_driver(secret.template).to_owned(),
    };
    Some((assignment, encrypted))
}

/// Creates erasure receipts for files that were assigned and withdrawn before they were sent to the worker. The worker
/// never learns of these files, so only the leader can confirm that they do not exist.
///
/// The receipts are valid only once the worker has reported which files it has (its inventory), because an earlier
/// session may have sent the files.
pub(crate) fn receipts_for_unsent_files(
    state: &State,
    tasks: &BTreeSet<TaskId>,
    sent: &SentAssignments,
) -> Vec<Receipt> {
    let mut receipts = Vec::new();
    for (key, record) in tasks.iter().flat_map(|task| state.file_records_of_task(task)) {
        if record.erasure_pending && record.state == FileRecordState::Pending && !sent.has_sent_file(key) {
            receipts.push(Receipt {
                task: key.task.clone(),
                secret: key.secret.clone(),
                version: key.version,
                target: key.target.clone(),
                state: FileRecordState::Erased,
                digest: None,
                message: String::new(),
            });
        }
    }
    receipts
}

impl SentAssignments {
    /// Lists the ids of the changed tasks. [`ChangedTasks::All`] includes tasks that were sent and no longer exist.
    pub(crate) fn changed_task_ids(&self, state: &State, node: &NodeId, changed: ChangedTasks) -> BTreeSet<TaskId> {
        match changed {
            ChangedTasks::These(tasks) => tasks,
            ChangedTasks::All => {
                let tasks_in_state = state.tasks_on(node).map(|task| &task.id);
                tasks_in_state.chain(self.tasks.keys()).cloned().collect()
            }
        }
    }

    /// Compares `changed_tasks` with what the worker was sent, and returns the difference, which then counts as sent.
    /// Returns `None` if there is no difference, except that the first message is sent even if it is empty.
    pub(crate) fn next_update(
        &mut self,
        state: &State,
        node: &NodeId,
        changed_tasks: &BTreeSet<TaskId>,
    ) -> Option<AssignmentUpdate> {
        let mut update = AssignmentUpdate {
            complete: self.sequence == 0,
            applies_to: self.sequence,
            results_in: self.sequence + 1,
            ..AssignmentUpdate::default()
        };

        // Secret versions are reference counted. First drop the references of all changed tasks. `update_task` then
        // adds back those that are still needed, and versions left at zero are removed from the worker.
        let released_versions = self.release_versions(changed_tasks);
        for id in changed_tasks {
            match state.tasks().get(id) {
                Some(task) if task.node.as_ref() == Some(node) => self.update_task(state, node, task, &mut update),
                _ => self.forget_task(id, &mut update),
            }
        }
        for version in released_versions {
            if self.versions.get(&version).is_some_and(|sent| sent.file_count == 0) {
                self.versions.remove(&version);
                update.versions_removed.push(version);
            }
        }

        if !update.complete && !update.has_changes() {
            return None;
        }
        self.sequence += 1;
        Some(update)
    }

    /// Drops the references that `tasks` hold on secret versions, by decrementing `file_count` once for each file in
    /// their last assignments. Returns the ids of the affected versions.
    fn release_versions(&mut self, tasks: &BTreeSet<TaskId>) -> Vec<VersionId> {
        let assignments = tasks.iter().filter_map(|id| self.tasks.get(id)?.assignment.as_ref());
        let versions: Vec<VersionId> = assignments.flat_map(needed_versions).collect();
        for version in &versions {
            if let Some(sent) = self.versions.get_mut(version) {
                sent.file_count -= 1;
            }
        }
        versions
    }

    /// Adds to `update` that a task no longer exists, if the worker knows of that task. The task is listed as removed
    /// if it was still assigned to the worker, and in any case as forgotten, so that the worker deletes its logs.
    fn forget_task(&mut self, id: &TaskId, update: &mut AssignmentUpdate) {
        let Some(sent_task) = self.tasks.remove(id) else { return };
        if sent_task.assignment.is_some() {
            update.tasks_removed.push(id.clone());
        }
        update.tasks_forgotten.push(id.clone());
    }

    /// Compares a task and its secret versions with what the worker was sent, and adds the differences to `update`.
    /// They count as sent from then on.
    fn update_task(&mut self, state: &State, node: &NodeId, task: &Task, update: &mut AssignmentUpdate) {
        let sent_task = self.tasks.entry(task.id.clone()).or_default();
        if !is_still_assigned(state, task) {
            if sent_task.assignment.is_some() {
                update.tasks_removed.push(task.id.clone());
            }
            *sent_task = SentTask::default();
            return;
        }

        let assignment = task_assignment(state, task);
        for (version, file) in needed_versions(&assignment).zip(&task.files) {
            let sent_version = self.versions.entry(version).or_default();
            sent_version.file_count += 1;
            // The lease (how long the worker may keep a value while it is cut off) travels in the same message as the
            // value. So the value is sent again when its lease changes.
            let lease_ms = lease_ms(state, node, &file.secret);
            if sent_version.lease_ms != Some(lease_ms) {
                sent_version.lease_ms = Some(lease_ms);
                if let Some(version) = unsent_version(state, node, file) {
                    update.versions.push(version);
                }
            }
        }

        // The first message, which lists all assignments, also says which tasks the worker has reported as started. A
        // worker that has restarted learns from this which tasks ended when it stopped.
        if update.complete && task.is_live() && task.status.state >= TaskState::Starting {
            update.started.insert(task.id.clone());
        }
        if sent_task.assignment.as_ref() != Some(&assignment) {
            sent_task.update_files(state, task);
            sent_task.assignment = Some(assignment.clone());
            update.tasks.push(assignment);
        }
    }

    fn has_sent_file(&self, key: &FileRecordKey) -> bool {
        self.tasks.get(&key.task).is_some_and(|task| task.files.contains(&SentFile::from_key(key)))
    }

    #[cfg(test)]
    pub(super) fn remembered_files(&self) -> usize {
        self.tasks.values().map(|task| task.files.len()).sum()
    }
}

/// The ids of the secret versions in the task's files. The result is empty for a task that is being stopped.
fn needed_versions(task: &v1::TaskAssignment) -> impl Iterator<Item = VersionId> {
    let files = if task.desired() <= v1::TaskState::Running { task.files.as_slice() } else { &[] };
    files.iter().map(|file| VersionId::new(file.version_id.as_str()))
}
