//! Converts Docker's tasks into wardroom's, with their slots and files.

use std::collections::BTreeMap;

use wardroom_api::Labeled;
use wardroom_api::v1::{FileRecord, FileRecordState, Service, Task, TaskState};

use super::convert::{VersionsByDockerId, convert_file};
use crate::objects;

/// Parses the name of a task state. A state that wardroom does not know counts as orphaned.
fn parse_state(name: &str) -> TaskState {
    TaskState::from_label(name).unwrap_or(TaskState::Orphaned)
}

pub(super) fn convert_task(
    task: &objects::Task,
    services: &BTreeMap<String, Service>,
    versions_by_id: &VersionsByDockerId<'_>,
) -> Task {
    let slot = task.slot.unwrap_or(0);
    let spec = services.get(&task.service_id).and_then(|service| service.spec.as_ref());
    let service_name = match spec {
        Some(spec) => &spec.name,
        None => &task.service_id,
    };
    // A task of a global service is named `SERVICE.NODE_ID`, and any other `SERVICE.SLOT`. Global tasks have slot 0,
    // but so does the first task of a job, so the service's mode has to be checked too.
    let is_global = slot == 0 && spec.is_none_or(|spec| spec.global);
    let name = if is_global { format!("{service_name}.{}", task.node_id) } else { format!("{service_name}.{slot}") };

    let status = &task.status;
    let container = &task.spec.container_spec;
    Task {
        id: task.id.clone(),
        name,
        slot,
        service_id: task.service_id.clone(),
        node_id: task.node_id.clone(),
        desired: parse_state(&task.desired_state).into(),
        state: parse_state(&status.state).into(),
        message: status.message.clone(),
        // Docker reports no health for a task, but a task with a health check stays in `starting` until it is healthy.
        health: if status.state == "starting" { "starting" } else { "" }.to_owned(),
        error: status.error.clone(),
        exit_code: status.container_status.exit_code,
        pid: status.container_status.pid,
        files: container.references().map(|reference| convert_file(reference, versions_by_id)).collect(),
        created_at_ms: task.created_at.unix_ms,
        state_since_ms: status.timestamp.unix_ms,
        version_index: task.version.index,
        image: container.image.clone(),
        ..Task::default()
    }
}

/// Returns a record for each file in the task's container. The container has its files while it is starting or running,
/// whatever its desired state is. The records are marked as `assumed`, because Docker does not confirm the delivery.
pub(super) fn file_records(task: &Task) -> Vec<FileRecord> {
    if !matches!(task.state(), TaskState::Starting | TaskState::Running) {
        return Vec::new();
    }
    task.files
        .iter()
        .map(|file| FileRecord {
            node_id: task.node_id.clone(),
            task_id: task.id.clone(),
            task_name: task.name.clone(),
            secret_id: file.secret_id.clone(),
            secret_name: file.secret_name.clone(),
            version: file.version,
            target: file.target.clone(),
            state: FileRecordState::Present.into(),
            since_ms: task.state_since_ms,
            assumed: true,
            ..FileRecord::default()
        })
        .collect()
}

/// Identifies one replica of a service. Docker runs successive tasks in the same slot.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DockerSlot {
    service_id: String,
    number: u32,
    /// Empty unless the service is global. A global service has one task on each node instead of numbered slots.
    node_id: String,
}

/// Adapts the slots and desired states of Docker's tasks to wardroom's rules. A slot is the number of a replica, such
/// as the 2 in `web.2`.
///
/// Docker's slot numbers have gaps, and start at 0 for jobs. wardroom's go from 1 to the number of replicas.
pub(super) fn normalize_slots(tasks: &mut [Task], services: &BTreeMap<String, Service>) {
    let mut slots_by_service: BTreeMap<String, Vec<Vec<usize>>> = BTreeMap::new();
    for (slot, task_indexes) in group_by_slot(tasks, services) {
        let newest_index = task_indexes.iter().copied().max_by_key(|index| tasks[*index].created_at_ms);
        if let Some(newest_index) = newest_index {
            correct_desired_state(&mut tasks[newest_index]);
        }
        let is_numbered_slot = slot.node_id.is_empty();
        if is_numbered_slot {
            slots_by_service.entry(slot.service_id).or_default().push(task_indexes);
        }
    }

    for mut slots in slots_by_service.into_values() {
        // Sort the slots in which every task has ended to the end, so that they get the highest numbers. They are
        // probably no longer needed, and the live replicas should be numbered from 1.
        slots.sort_by_cached_key(|task_indexes| {
            task_indexes.iter().all(|index| tasks[*index].state() > TaskState::Running)
        });
        for (number, task_indexes) in (1..).zip(slots) {
            for index in task_indexes {
                tasks[index].slot = number;
            }
        }
    }
}

/// Returns the positions in `tasks` of the tasks of each slot.
fn group_by_slot(tasks: &[Task], services: &BTreeMap<String, Service>) -> BTreeMap<DockerSlot, Vec<usize>> {
    let mut slots: BTreeMap<DockerSlot, Vec<usize>> = BTreeMap::new();
    for (index, task) in tasks.iter().enumerate() {
        let spec = services.get(&task.service_id).and_then(|service| service.spec.as_ref());
        let is_global = spec.is_some_and(|spec| spec.global);
        let node_id = if is_global { task.node_id.clone() } else { String::new() };
        let slot = DockerSlot { service_id: task.service_id.clone(), number: task.slot, node_id };
        slots.entry(slot).or_default().push(index);
    }
    slots
}

/// Sets the task's desired state to running, if the task has ended by itself or belongs to a job.
///
/// Docker gives such tasks the desired state `shutdown` or `complete`. In wardroom, that would mean that the task was
/// stopped on purpose.
fn correct_desired_state(task: &mut Task) {
    let has_ended = matches!(task.state(), TaskState::Complete | TaskState::Failed | TaskState::Rejected);
    if has_ended || task.desired() == TaskState::Complete {
        task.set_desired(TaskState::Running);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(slot: u32, state: TaskState, desired: TaskState, created_at_ms: i64) -> Task {
        Task {
            service_id: "s".into(),
            node_id: "n".into(),
            name: format!("web.{slot}"),
            slot,
            state: state.into(),
            desired: desired.into(),
            created_at_ms,
            ..Task::default()
        }
    }

    #[test]
    fn slots_have_no_gaps_and_a_task_that_exited_by_itself_should_run() {
        let mut tasks = [
            task(1, TaskState::Shutdown, TaskState::Shutdown, 1),
            task(0, TaskState::Failed, TaskState::Shutdown, 2),
            task(0, TaskState::Running, TaskState::Running, 3),
            task(4, TaskState::Complete, TaskState::Shutdown, 4),
        ];
        normalize_slots(&mut tasks, &BTreeMap::new());
        assert_eq!(tasks.each_ref().map(|task| task.slot), [2, 1, 1, 3]);
        let desired = tasks.each_ref().map(Task::desired);
        let end = TaskState::Shutdown;
        let run = TaskState::Running;
        assert_eq!(desired, [end, end, run, run]);
    }
}
