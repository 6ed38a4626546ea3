//! Creates and changes tasks as the leader proposes: placement, files, desired state and removal.
//!
//! A change to a task that has ended does nothing. If a task would get a file without a grant, or one whose value is
//! deleted, the whole command is refused and the reconcile loop plans again.

use std::collections::BTreeSet;

use super::audit::shorten;
use super::file_record::{assign, key_for_file, order_erasure, order_erasure_of_task, update_insertions};
use super::transaction::Transaction;
use crate::command::{NewTask, TaskChange};
use crate::model::ids::{NodeId, TaskId};
use crate::model::service::{Mode, Service};
use crate::model::task::{SecretFile, Task, TaskState, TaskStatus};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

pub(super) fn create(transaction: &mut Transaction<'_>, tasks: &[NewTask]) -> Result<(), Refusal> {
    let mut ids = BTreeSet::new();
    let mut ready = Vec::with_capacity(tasks.len());
    for new in tasks {
        if !ids.insert(&new.id) || transaction.state.tasks().contains_key(&new.id) {
            return Err(Refusal::IdTaken { noun: Noun::Task, id: new.id.to_string() });
        }
        ready.push(built(transaction, new)?);
    }
    for task in ready {
        let id = task.id.clone();
        let node = task.node.clone();
        let files = task.files.clone();
        transaction.insert(id.clone(), task);
        if let Some(node) = node {
            assign(transaction, &id, &node, &files);
        }
    }
    Ok(())
}

fn built(transaction: &Transaction<'_>, new: &NewTask) -> Result<Task, Refusal> {
    let owner = transaction.state.require(&new.service)?;
    if new.generation != owner.generation {
        return Err(Refusal::GenerationGone { service: owner.spec.name.clone() });
    }
    if let Some(id) = &new.node {
        transaction.state.require(id)?;
    }
    let place = match (owner.spec.mode, new.slot, &new.node) {
        (Mode::Replicated(_), 1.., _) => new.slot.to_string(),
        (Mode::Global, 0, Some(node)) => node.to_string(),
        _ => return Err(Refusal::SlotInvalid),
    };
    let state = if new.node.is_some() { TaskState::Assigned } else { TaskState::Pending };
    Ok(Task {
        id: new.id.clone(),
        service: new.service.clone(),
        name: format!("{}.{place}", owner.spec.name),
        slot: new.slot,
        generation: new.generation,
        node: new.node.clone(),
        desired: TaskState::Running,
        status: TaskStatus { state, since_ms: transaction.now_ms, ..TaskStatus::default() },
        files: checked_files(transaction.state, owner, &[], &new.files)?,
        created_at_ms: transaction.now_ms,
        version_index: transaction.index,
    })
}

/// Checks that a task may have these files: it needs a grant for each, and the version's value must exist. Returns them
/// sorted by target. `held` are the task's files so far.
fn checked_files(
    state: &State,
    owner: &Service,
    held: &[SecretFile],
    files: &[SecretFile],
) -> Result<Vec<SecretFile>, Refusal> {
    let mut files = files.to_vec();
    files.sort_by(|a, b| a.target.cmp(&b.target));
    let mut targets = BTreeSet::new();
    for file in &files {
        let refusal = || Refusal::NotGranted { service: owner.spec.name.clone(), target: file.target.clone() };
        if validate::target(&file.target)? != file.target || !targets.insert(&file.target) {
            return Err(refusal());
        }
        let granted = owner.spec.grants.iter().any(|grant| {
            grant.target == file.target
                && grant.secret == file.secret
                && grant.pinned.is_none_or(|version| version == file.version)
        });
        // During an update, a task of the previous spec may still get new versions of the secrets that it has.
        let kept = || held.iter().any(|old| old.target == file.target && old.secret == file.secret);
        if !granted && !kept() {
            return Err(refusal());
        }
        let secret = state.secrets().get(&file.secret).ok_or_else(refusal)?;
        let version = secret.versions.get(&file.version).filter(|version| version.id == file.version_id);
        if version.ok_or_else(refusal)?.encrypted.is_none() {
            return Err(Refusal::VersionGone { secret: secret.name.to_string(), version: file.version });
        }
    }
    Ok(files)
}

pub(super) fn change(transaction: &mut Transaction<'_>, changes: &[TaskChange]) -> Result<(), Refusal> {
    check(transaction.state, changes)?;
    for change in changes {
        match change {
            TaskChange::Desire { task, desired } => desire(transaction, task, *desired),
            TaskChange::Place { task, node } => place(transaction, task, node),
            TaskChange::Files { task, files } => replace_files(transaction, task, files),
            TaskChange::Orphan { task, message } => orphan(transaction, task, message),
            TaskChange::Reap { task } => transaction.remove_task(task),
            TaskChange::Wait { task, message } => wait(transaction, task, message),
        }
    }
    Ok(())
}

/// Checks all changes before the first one is applied. In one command, a task is placed at most once and removed last.
fn check(state: &State, changes: &[TaskChange]) -> Result<(), Refusal> {
    let mut placed_now = BTreeSet::new();
    let mut reaped_now = BTreeSet::new();
    for change in changes {
        let id = subject(change);
        let unknown = || Refusal::NotFound { noun: Noun::Task, reference: id.to_string() };
        let task = state.tasks().get(id).filter(|_| !reaped_now.contains(id)).ok_or_else(unknown)?;
        match change {
            TaskChange::Place { node, .. } => {
                state.require(node)?;
                if task.node.is_some() || !placed_now.insert(id) {
                    return Err(Refusal::TaskPlaced { task: task.name.clone() });
                }
            }
            TaskChange::Files { files: wanted, .. } if task.is_live() => {
                let owner = state.require(&task.service)?;
                checked_files(state, owner, &task.files, wanted)?;
            }
            TaskChange::Reap { .. } => {
                check_reap(state, task)?;
                reaped_now.insert(id);
            }
            _ => {}
        }
    }
    Ok(())
}

fn subject(change: &TaskChange) -> &TaskId {
    match change {
        TaskChange::Desire { task, .. }
        | TaskChange::Place { task, .. }
        | TaskChange::Files { task, .. }
        | TaskChange::Orphan { task, .. }
        | TaskChange::Reap { task }
        | TaskChange::Wait { task, .. } => task,
    }
}

fn check_reap(state: &State, task: &Task) -> Result<(), Refusal> {
    if !task.status.state.is_final() {
        return Err(Refusal::TaskNotFinished { task: task.name.clone() });
    }
    let mut file_records = state.file_records_of_task(&task.id);
    if file_records.any(|(_, file_record)| file_record.is_live()) {
        return Err(Refusal::TaskOwesReceipt { task: task.name.clone() });
    }
    Ok(())
}

/// Changes the desired state, which can only move towards the end.
fn desire(transaction: &mut Transaction<'_>, id: &TaskId, desired: TaskState) {
    let desired = desired.min(TaskState::Remove);
    let Some(task) = transaction.state.tasks().get(id).filter(|task| task.desired < desired) else {
        return;
    };
    let was_final = task.desired.is_final();
    let unplaced = task.node.is_none();
    let now_ms = transaction.now_ms;
    transaction.edit(id, |task| {
        task.desired = desired;
        // A task that was never placed has no worker to report its end.
        if desired.is_final() && unplaced && !task.status.state.is_final() {
            task.status.state = TaskState::Shutdown;
            task.status.since_ms = now_ms;
        }
    });
    if desired.is_final() && !was_final {
        order_erasure_of_task(transaction, id);
    }
}

fn place(transaction: &mut Transaction<'_>, id: &TaskId, node: &NodeId) {
    let Some(task) = transaction.state.tasks().get(id).filter(|task| task.is_live()) else {
        return;
    };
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
    assign(transaction, id, node, &files);
}

/// Records why a task has no node yet. Does nothing for a placed task.
fn wait(transaction: &mut Transaction<'_>, id: &TaskId, message: &str) {
    let message = shorten(message, 500);
    let waits = |task: &Task| task.is_live() && task.node.is_none() && task.status.message != message;
    if transaction.state.tasks().get(id).is_some_and(waits) {
        transaction.edit(id, |task| task.status.message = message);
    }
}

fn replace_files(transaction: &mut Transaction<'_>, id: &TaskId, files: &[SecretFile]) {
    let Some(task) = transaction.state.tasks().get(id).filter(|task| task.is_live()) else {
        return;
    };
    let mut files = files.to_vec();
    files.sort_by(|a, b| a.target.cmp(&b.target));
    if task.files == files {
        return;
    }
    let node = task.node.clone();
    let old = task.files.clone();
    transaction.edit(id, |task| task.files.clone_from(&files));
    if let Some(node) = node {
        for file in &old {
            let key = key_for_file(id, &node, file);
            if !files.iter().any(|file| key.is_of(file)) {
                order_erasure(transaction, &key);
            }
        }
        assign(transaction, id, &node, &files);
        update_insertions(transaction, id);
    }
}

/// Marks a task as orphaned because its node is gone. Its files count as unconfirmed until the node reports again.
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
