//! I5: checks that each task has all of its files, and that no file stays after its task. In a stable cluster each file
//! of a task has a receipt, so it must exist with its value, and a worker has no other files.

use std::collections::BTreeSet;

use wardroom_agent::TaskId;
use wardroom_agent::files::Target;
use wardroom_state::State;
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, FileRecordState};

use super::Findings;
use super::values::decrypt;
use crate::node_setup::WorkerMachine;
use crate::world::World;

pub(crate) fn check(manager: &str, state: &State, world: &World) -> Findings {
    let mut findings = Findings::new();
    for machine in &world.cluster.workers {
        let here = state.file_records().iter().filter(|(key, _)| key.node.as_str() == machine.node_id);
        for (key, _) in here.filter(|(_, file_record)| is_verified(file_record)) {
            if let Some(why) = file_problem(state, world, machine, key) {
                findings.push(format!("I5 {manager}: {why} although a receipt confirms it: {key:?}"));
            }
        }
        for file in unrecorded_files(state, machine) {
            findings.push(format!("I5 {manager}: {} holds {file}", machine.name));
        }
    }
    findings
}

/// Whether a receipt has confirmed that the file exists with the right value.
pub(super) fn is_verified(file_record: &FileRecord) -> bool {
    file_record.state == FileRecordState::Present && file_record.verified
}

/// Describes why the file of a record is unreadable or wrong, or returns `None` if it is correct.
fn file_problem(state: &State, world: &World, machine: &WorkerMachine, key: &FileRecordKey) -> Option<String> {
    let target = Target::parse(&key.target).expect("the state accepts only valid targets");
    let read = match machine.files.read(&TaskId::new(key.task.as_str()), &target) {
        Ok(read) => read,
        Err(error) => return Some(format!("the file cannot be read ({error})")),
    };
    let secret = state.secrets().get(&key.secret)?;
    let value = decrypt(world, secret, secret.versions.get(&key.version)?)?;
    (read.expose() != value).then(|| "the file has another value".to_owned())
}

/// The visible files, of any task that ever ran on the worker, that have no live file record.
fn unrecorded_files(state: &State, machine: &WorkerMachine) -> Vec<String> {
    let mut tasks = BTreeSet::new();
    let mut recorded = BTreeSet::new();
    for (key, file_record) in state.file_records().iter().filter(|(key, _)| key.node.as_str() == machine.node_id) {
        tasks.insert(key.task.as_str());
        if file_record.is_live() {
            recorded.insert((key.task.as_str(), key.target.as_str()));
        }
    }

    let mut unrecorded = Vec::new();
    for task in tasks {
        for target in machine.files.targets(&TaskId::new(task)) {
            if !recorded.contains(&(task, target.as_str())) {
                unrecorded.push(format!("{target} of task {task}"));
            }
        }
    }
    unrecorded
}
