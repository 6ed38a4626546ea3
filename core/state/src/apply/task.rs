//! Creates and changes tasks as the leader proposes: placement, files, desired state and removal.
//!
//! A task gets a file only if it has a grant for it and the value still exists. Otherwise the whole command is refused,
//! and the leader plans again. This prevents a plan from before a revoke from delivering the revoked value.

use std::collections::BTreeSet;

use super::audit::shorten;
use super::file_record::{key_for_file, order_erasure, order_erasure_of_task, track_assigned_files, update_insertions};
use super::transaction::Transaction;
use crate::command::{NewTask, TaskChange};
use crate::model::ids::{NodeId, TaskId};
use crate::model::service::{Mode, Service};
use crate::model::task::{SecretFile, Task, TaskState, TaskStatus};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

/// Creates all of the tasks, or none if one of them is refused.
pub(super) fn create(transaction: &mut Transaction<'_>, tasks: &[NewTask]) -> Result<(), Refusal> {
    let mut ids = BTreeSet::new();
    let mut checked_tasks = Vec::with_capacity(tasks.len());
    for new in tasks {
        let is_listed_twice = !ids.insert(&new.id);
        if is_listed_twice || transaction.state.tasks().contains_key(&new.id) {
            return Err(Refusal::IdTaken { noun: Noun::Task, id: new.id.to_string() });
        }
        checked_tasks.push(build_task(transaction, new)?);
    }

    for task in checked_tasks {
        let id = task.id.clone();
        let node = task.node.clone();
        let files = task.files.clone();
        transaction.insert(id.clone(), task);
        if let Some(node) = node {
            track_assigned_files(transaction, &id, &node, &files);
        }
    }
    Ok(())
}

/// Checks a new task against its service, and builds it without storing it.
fn build_task(transaction: &Transaction<'_>, new: &NewTask) -> Result<Task, Refusal> {
    let service = transaction.state.require(&new.service)?;
    if new.generation != service.generation {
        return Err(Refusal::GenerationGone { service: service.spec.name.clone() });
    }
    if let Some(node) = &new.node {
        transaction.state.require(node)?;
    }
    // The tasks of a replicated service are numbered from 1. Those of a global service have slot 0, and need a node.
    let name_suffix = match (service.spec.mode, new.slot, &new.node) {
        (Mode::Replicated(_), 1.., _) => new.slot.to_string(),
        (Mode::Global, 0, Some(node)) => node.to_string(),
        _ => return Err(Refusal::SlotInvalid),
    };
    let files = sorted_by_target(&new.files);
    check_files(transaction.state, service, &[], &files)?;

    let state = if new.node.is_some() { TaskState::Assigned } else { TaskState::Pending };
    Ok(Task {
        id: new.id.clone(),
        service: new.service.clone(),
        name: format!("{}.{name_suffix}", service.spec.name),
        slot: new.slot,
        generation: new.generation,
        node: new.node.clone(),
        desired: TaskState::Running,
        status: TaskStatus { state, since_ms: transaction.now_ms, ..TaskStatus::default() },
        files,
        created_at_ms: transaction.now_ms,
        version_index: transaction.index,
    })
}

fn sorted_by_target(files: &[SecretFile]) -> Vec<SecretFile> {
    let mut files = files.to_vec();
    files.sort_by(|a, b| a.target.cmp(&b.target));
    files
}

/// Checks that a task of the service, which has `old_files` so far, may get `new_files`.
///
/// Each new file must have a normalized path that no other file has, the service must be allowed to use its secret, and
/// its version must still have a value.
fn check_files(
    state: &State,
    service: &Service,
    old_files: &[SecretFile],
    new_files: &[SecretFile],
) -> Result<(), Refusal> {
    let mut targets = BTreeSet::new();
    for file in new_files {
        let is_normal_target = validate::target(&file.target)? == file.target;
        let is_unique_target = targets.insert(&file.target);
        if !is_normal_target || !is_unique_target || !is_granted(service, old_files, file) {
            return Err(not_granted(service, file));
        }

        let version = match state.version(&file.secret, file.version) {
            Some(version) if version.id == file.version_id => version,
            _ => return Err(not_granted(service, file)),
        };
        if version.encrypted.is_none() {
            let secret = state.secret_name(&file.secret).to_owned();
            return Err(Refusal::VersionGone { secret, version: file.version });
        }
    }
    Ok(())
}

/// Whether a task may have this file, because its service's spec grants it, or because the task already has the same
/// secret at the same path.
///
/// The second case matters during an update: a task that still runs the previous spec can get new versions of secrets
/// that the new spec no longer lists.
fn is_granted(service: &Service, old_files: &[SecretFile], file: &SecretFile) -> bool {
    let has_grant = service.spec.grants.iter().any(|grant| {
        grant.target == file.target
            && grant.secret == file.secret
            && grant.pinned.is_none_or(|version| version == file.version)
    });
    has_grant || old_files.iter().any(|old| old.target == file.target && old.secret == file.secret)
}

fn not_granted(service: &Service, file: &SecretFile) -> Refusal {
    Refusal::NotGranted { service: service.spec.name.clone(), target: file.target.clone() }
}

/// Applies all of the changes, or none if one of them is refused.
pub(super) fn change(transaction: &mut Transaction<'_>, changes: &[TaskChange]) -> Result<(), Refusal> {
    check_changes(transaction.state, changes)?;
    for change in changes {
        match change {
            TaskChange::Desire { task, desired } => set_desired_state(transaction, task, *desired),
            TaskChange::Place { task, node } => assign_to_node(transaction, task, node),
            TaskChange::Files { task, files } => replace_files(transaction, task, files),
            TaskChange::Orphan { task, message } => orphan(transaction, task, message),
            TaskChange::Reap { task } => transaction.remove_task(task),
            TaskChange::Wait { task, message } => set_waiting_message(transaction, task, message),
        }
    }
    Ok(())
}

/// Checks all changes before the first one is applied. Within one command, a task can be placed only once, and cannot
/// be changed after it is removed.
fn check_changes(state: &State, changes: &[TaskChange]) -> Result<(), Refusal> {
    let mut placed_tasks = BTreeSet::new();
    let mut removed_tasks = BTreeSet::new();
    for change in changes {
        let id = task_id(change);
        if removed_tasks.contains(id) {
            return Err(Refusal::NotFound { noun: Noun::Task, reference: id.to_string() });
        }
        let task = state.require(id)?;
        match change {
            TaskChange::Place { node, .. } => {
                state.require(node)?;
                if task.node.is_some() || !placed_tasks.insert(id) {
                    return Err(Refusal::TaskPlaced { task: task.name.clone() });
                }
            }
            TaskChange::Files { files, .. } if task.is_live() => {
                let service = state.require(&task.service)?;
                check_files(state, service, &task.files, &sorted_by_target(files))?;
            }
            TaskChange::Reap { .. } => {
                check_can_remove(state, task)?;
                removed_tasks.insert(id);
            }
            // These need no check. New files for a task that is not live are ignored.
            TaskChange::Files { .. }
            | TaskChange::Desire { .. }
            | TaskChange::Orphan { .. }
            | TaskChange::Wait { .. } => {}
        }
    }
    Ok(())
}

fn task_id(change: &TaskChange) -> &TaskId {
    match change {
        TaskChange::Desire { task, .. }
        | TaskChange::Place { task, .. }
        | TaskChange::Files { task, .. }
        | TaskChange::Orphan { task, .. }
        | TaskChange::Reap { task }
        | TaskChange::Wait { task, .. } => task,
    }
}

/// Checks that the task has finished, and that none of its secret files may still exist on the worker.
fn check_can_remove(state: &State, task: &Task) -> Result<(), Refusal> {
    if !task.status.state.is_final() {
        return Err(Refusal::TaskNotFinished { task: task.name.clone() });
    }
    let mut file_records = state.file_records_of_task(&task.id);
    if file_records.any(|(_, file_record)| file_record.is_live()) {
        return Err(Refusal::TaskOwesReceipt { task: task.name.clone() });
    }
    Ok(())
}

/// Changes a task's desired state, which can only move forward. Orders the erasure of its files once it should stop.
fn set_desired_state(transaction: &mut Transaction<'_>, id: &TaskId, desired: TaskState) {
    // The only state after `Remove` is `Orphaned`, which can be observed but not desired.
    let desired = desired.min(TaskState::Remove);
    let Some(task) = transaction.state.tasks().get(id) else { return };
    if desired <= task.desired {
        return;
    }

    let starts_stopping = desired.is_final() && !task.desired.is_final();
    let now_ms = transaction.now_ms;
    transaction.edit(id, |task| {
        task.desired = desired;
        // A task that was never placed has no worker to report that it has stopped.
        if desired.is_final() && task.node.is_none() && !task.status.state.is_final() {
            task.status.state = TaskState::Shutdown;
            task.status.since_ms = now_ms;
        }
    });
    if starts_stopping {
        order_erasure_of_task(transaction, id);
    }
}

/// Places a live task on a node, and starts to track its files there.
fn assign_to_node(transaction: &mut Transaction<'_>, id: &TaskId, node: &NodeId) {
    let Some(task) = transaction.state.tasks().get(id) else { return };
    if !task.is_live() {
        return;
    }

    let files = task.files.clone();
    let now_ms = transaction.now_ms;
    transaction.edit(id, |task| {
        task.node = Some(node.clone());
        if task.status.state < TaskState::Assigned {
            task.status.state = TaskState::Assigned;
            task.status.since_ms = now_ms;
            task.status.message.clear();
        }
    });
    track_assigned_files(transaction, id, node, &files);
}

/// Records why a live task has no node yet. Does nothing for a task that has one.
fn set_waiting_message(transaction: &mut Transaction<'_>, id: &TaskId, message: &str) {
    let Some(task) = transaction.state.tasks().get(id) else { return };
    let message = shorten(message, 500);
    if task.is_live() && task.node.is_none() && task.status.message != message {
        transaction.edit(id, |task| task.status.message = message);
    }
}

/// Replaces the list of secret files of a live task. If the task is on a node, also orders the erasure of the files
/// that it no longer gets, and starts to track the new ones.
fn replace_files(transaction: &mut Transaction<'_>, id: &TaskId, files: &[SecretFile]) {
    let Some(task) = transaction.state.tasks().get(id) else { return };
    let new_files = sorted_by_target(files);
    if !task.is_live() || task.files == new_files {
        return;
    }

    let node = task.node.clone();
    let old_files = task.files.clone();
    transaction.edit(id, |task| task.files.clone_from(&new_files));

    let Some(node) = node else { return };
    for old_file in &old_files {
        let key = key_for_file(id, &node, old_file);
        if !new_files.iter().any(|new_file| key.matches_file(new_file)) {
            order_erasure(transaction, &key);
        }
    }
    track_assigned_files(transaction, id, &node, &new_files);
    update_insertions(transaction, id);
}

/// Marks an unfinished task as orphaned because its node is gone, and orders the erasure of its files.
pub(super) fn orphan(transaction: &mut Transaction<'_>, id: &TaskId, message: &str) {
    let Some(task) = transaction.state.tasks().get(id) else { return };
    if task.status.state.is_final() {
        return;
    }
    let now_ms = transaction.now_ms;
    transaction.edit(id, |task| {
        task.status.state = TaskState::Orphaned;
        task.status.since_ms = now_ms;
        task.status.message = shorten(message, 500);
        task.status.pid = 0;
    });
    order_erasure_of_task(transaction, id);
}
