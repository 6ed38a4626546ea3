//! Converts Docker's tasks into wardroom's, with their slots and files.

use std::collections::BTreeMap;

use wardroom_api::Word;
use wardroom_api::v1::{FileRecord, FileRecordState, Service, Task, TaskState};

use super::convert::{VersionIndex, file};
use crate::objects;

fn state(word: &str) -> TaskState {
    TaskState::of_word(word).unwrap_or(TaskState::Orphaned)
}

pub(super) fn task(docker: &objects::Task, services: &BTreeMap<String, Service>, index: &VersionIndex<'_>) -> Task {
    let slot = docker.slot.unwrap_or(0);
    let spec = services.get(&docker.service_id).and_then(|service| service.spec.as_ref());
    let service = spec.map_or(&docker.service_id, |spec| &spec.name);
    let status = &docker.status;
    let container = &docker.spec.container_spec;
    Task {
        id: docker.id.clone(),
        name: match slot {
            // The first task of a job has slot 0, too.
            0 if spec.is_none_or(|spec| spec.global) => format!("{service}.{}", docker.node_id),
            slot => format!("{service}.{slot}"),
        },
        slot,
        service_id: docker.service_id.clone(),
        node_id: docker.node_id.clone(),
        desired: state(&docker.desired_state).into(),
        state: state(&status.state).into(),
        message: status.message.clone(),
        // A task with a health check is starting until it is healthy.
        health: if status.state == "starting" { "starting" } else { "" }.to_owned(),
        error: status.error.clone(),
        exit_code: status.container_status.exit_code,
        pid: status.container_status.pid,
        files: container.references().map(|reference| file(reference, index)).collect(),
        created_at_ms: docker.created_at.unix_ms,
        state_since_ms: status.timestamp.unix_ms,
        version_index: docker.version.index,
        image: container.image.clone(),
        ..Task::default()
    }
}

/// The files of a task. A container has them from before its start until it has stopped, whatever its desired state is.
pub(super) fn file_records(task: &Task) -> Vec<FileRecord> {
    let exists = matches!(task.state(), TaskState::Starting | TaskState::Running);
    let files = task.files.iter().filter(|_| exists);
    files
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
            told: true,
            ..FileRecord::default()
        })
        .collect()
}

/// The place in which tasks follow each other.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DockerSlot {
    service: String,
    number: u32,
    /// Empty unless the service is global.
    node: String,
}

/// Renumbers the slots of all services without gaps, and corrects the desired state of ended tasks. Docker's slots have
/// gaps, and start at 0 for jobs; wardroom's go from 1 to the number of replicas. Docker sets the desired state of
/// every ended task to shutdown, even if the program exited by itself.
pub(super) fn number_slots(tasks: &mut [Task], services: &BTreeMap<String, Service>) {
    let mut places: BTreeMap<DockerSlot, Vec<usize>> = BTreeMap::new();
    for (at, task) in tasks.iter().enumerate() {
        // A global service has one task on each node, and no slots.
        let spec = services.get(&task.service_id).and_then(|service| service.spec.as_ref());
        let is_global = spec.is_some_and(|spec| spec.global);
        let node = if is_global { task.node_id.clone() } else { String::new() };
        let place = DockerSlot { service: task.service_id.clone(), number: task.slot, node };
        places.entry(place).or_default().push(at);
    }
    let mut slots: BTreeMap<String, Vec<(bool, Vec<usize>)>> = BTreeMap::new();
    for (DockerSlot { service, node, .. }, own) in places {
        let newest = own.iter().copied().max_by_key(|at| tasks[*at].created_at_ms);
        if let Some(newest) = newest.map(|at| &mut tasks[at]) {
            let has_ended = matches!(newest.state(), TaskState::Complete | TaskState::Failed | TaskState::Rejected);
            if has_ended || newest.desired() == TaskState::Complete {
                newest.set_desired(TaskState::Running);
            }
        }
        if node.is_empty() {
            let is_free = !own.iter().any(|at| tasks[*at].state() <= TaskState::Running);
            slots.entry(service).or_default().push((is_free, own));
        }
    }
    for mut own in slots.into_values() {
        // Slots in use come first. The remaining ones are surplus.
        own.sort_by_key(|(is_free, _)| *is_free);
        for (number, (_, place)) in (1..).zip(own) {
            for at in place {
                tasks[at].slot = number;
            }
        }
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
        number_slots(&mut tasks, &BTreeMap::new());
        assert_eq!(tasks.each_ref().map(|task| task.slot), [2, 1, 1, 3]);
        let desired = tasks.each_ref().map(Task::desired);
        let end = TaskState::Shutdown;
        let run = TaskState::Running;
        assert_eq!(desired, [end, end, run, run]);
    }
}
