//! I5: checks that each task has all of its files, and that no file stays after its task. In a stable cluster each file
//! of a task has a receipt, so it must exist with its value, and a worker has no other files.

use std::collections::BTreeSet;

use wardroom_agent::TaskId;
use wardroom_agent::files::Target;
use wardroom_state::State;
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, FileRecordState};

use super::Findings;
use super::values::open;
use crate::node_setup::WorkerMachine;
use crate::world::World;

pub(crate) fn check(who: &str, state: &State, world: &World) -> Findings {
    let mut findings = Findings::new();
    for machine in &world.cluster.workers {
        let here = state.file_records().iter().filter(|(key, _)| key.node.as_str() == machine.node_id);
        for (key, _) in here.filter(|(_, file_record)| is_verified(file_record)) {
            if let Some(why) = missing(state, world, machine, key) {
                findings.push(format!("I5 {who}: {why} although a receipt confirms it: {key:?}"));
            }
        }
        findings
            .extend(beyond(state, machine).into_iter().map(|file| format!("I5 {who}: {} holds {file}", machine.name)));
    }
    findings
}

fn is_verified(file_record: &FileRecord) -> bool {
    file_record.state == FileRecordState::Present && file_record.verified
}

fn missing(state: &State, world: &World, machine: &WorkerMachine, key: &FileRecordKey) -> Option<String> {
    let target = Target::parse(&key.target).expect("the state accepts only valid targets");
    let read = match machine.files.read(&TaskId::new(key.task.as_str()), &target) {
        Ok(read) => read,
        Err(error) => return Some(format!("the file cannot be read ({error})")),
    };
    let secret = state.secrets().get(&key.secret)?;
    let value = open(world, secret, secret.versions.get(&key.version)?)?;
    (read.expose() != value).then(|| "the file has another value".to_owned())
}

/// Visible files, of any task that ever ran on the worker, that are not recorded as holdings.
fn beyond(state: &State, machine: &WorkerMachine) -> Vec<String> {
    let on_it = |key: &&FileRecordKey| key.node.as_str() == machine.node_id;
    let live: BTreeSet<(&str, &str)> = state
        .file_records()
        .iter()
        .filter(|(_, file_record)| file_record.is_live())
        .map(|(key, _)| key)
        .filter(on_it)
        .map(|key| (key.task.as_str(), key.target.as_str()))
        .collect();
    let tasks: BTreeSet<&str> = state.file_records().keys().filter(on_it).map(|key| key.task.as_str()).collect();
    let mut beyond = Vec::new();
    for task in tasks {
        let visible = machine.files.targets(&TaskId::new(task));
        let unknown = visible.into_iter().filter(|target| !live.contains(&(task, target.as_str())));
        beyond.extend(unknown.map(|target| format!("{target} of task {task}")));
    }
    beyond
}
