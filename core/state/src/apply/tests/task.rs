//! Tests how tasks are created, placed, changed and removed.

use crate::command::{Command, NewTask, TaskChange};
use crate::model::file_record::FileRecordState::{Erased, Present};
use crate::model::ids::{NodeId, TaskId};
use crate::model::task::TaskState;
use crate::testing::{Script, change, expect, files_wanted, receipt, receipts, rotate, service_id, status};

fn new_task(id: &str, slot: u32, node: Option<&str>) -> Command {
    let node = node.map(NodeId::new);
    let new = NewTask { id: TaskId::new(id), service: service_id("web"), slot, generation: 1, node, files: Vec::new() };
    Command::CreateTasks { tasks: vec![new] }
}

#[test]
fn a_task_gets_its_file_records_when_it_is_placed() {
    let mut script = Script::with_web(&["db"]);
    let files = files_wanted(&script.state, script.state.find_service("web").unwrap());
    let id = TaskId::new("t2");
    let node = NodeId::new("n2");
    let new = NewTask { id: id.clone(), service: service_id("web"), slot: 2, generation: 1, node: None, files };
    expect(&script.play(Command::CreateTasks { tasks: vec![new] }), "task t2");
    assert_eq!(script.state.tasks()[&id].name, "web.2");
    let place = || change(TaskChange::Place { task: id.clone(), node: node.clone() });
    expect(&script.play(place()), "task t2\nholding s-db v1 t2: Pending");
    expect(&script.play(place()), "Conflict: task web.2 is already assigned to a node; plan again");
    assert_eq!(script.state.tasks_on(&node).count(), 1);
}

#[test]
fn a_task_must_match_its_service_and_have_a_known_node() {
    let mut script = Script::with_web(&["db"]);
    expect(
        &script.play(new_task("t2", 0, None)),
        "Invalid: a task of a replicated service needs a slot of 1 or higher; a task of a global service needs slot 0 \
         and a node",
    );
    expect(&script.play(new_task("t2", 1, Some("n9"))), "NotFound: node n9 not found");
    let Command::CreateTasks { mut tasks } = new_task("t2", 2, None) else { unreachable!("a creation") };
    tasks[0].generation = 2;
    expect(&script.play(Command::CreateTasks { tasks }), "Conflict: service web has a new spec; plan again");
    expect(
        &script.play(new_task("t1", 1, None)),
        "AlreadyExists: task id t1 already exists; propose again with a new id",
    );
}

#[test]
fn one_invalid_change_refuses_the_whole_command() {
    let mut script = Script::with_web(&["db"]);
    let shutdown = TaskChange::Desire { task: TaskId::new("t1"), desired: TaskState::Shutdown };
    let unknown = TaskChange::Desire { task: TaskId::new("t9"), desired: TaskState::Shutdown };
    let both = Command::ChangeTasks { changes: vec![shutdown, unknown] };
    expect(&script.play(both), "NotFound: task t9 not found");
}

#[test]
fn a_task_without_a_node_has_a_reason_until_it_is_placed() {
    let mut script = Script::with_web(&[]);
    let id = TaskId::new("t2");
    let new =
        NewTask { generation: 1, id: id.clone(), service: service_id("web"), slot: 2, node: None, files: Vec::new() };
    script.play(Command::CreateTasks { tasks: vec![new] });
    let wait = |message: &str| change(TaskChange::Wait { task: TaskId::new("t2"), message: message.into() });
    expect(&script.play(wait("no suitable node")), "task t2");
    assert_eq!(script.state.tasks()[&id].status.message, "no suitable node");
    expect(&script.play(wait("no suitable node")), "");
    script.play(change(TaskChange::Place { task: id.clone(), node: NodeId::new("n2") }));
    assert_eq!(script.state.tasks()[&id].status.message, "");
    expect(&script.play(wait("no suitable node")), "");
}

#[test]
fn a_version_assigned_again_before_its_erasure_needs_a_new_proof() {
    let mut script = Script::with_web(&["db"]);
    let first = script.state.tasks()[&TaskId::new("t1")].files.clone();
    script.play(rotate("db", 2));
    script.refresh("t1");
    expect(
        &script.play(change(TaskChange::Files { task: TaskId::new("t1"), files: first })),
        "task t1\nholding s-db v1 t1: Pending\nholding s-db v2 t1: Pending, owed",
    );
}

#[test]
fn an_ended_task_is_removed_only_after_its_files_are_erased() {
    let mut script = Script::with_web(&["db"]);
    let id = || TaskId::new("t1");
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
    let desire = |desired| change(TaskChange::Desire { task: TaskId::new("t1"), desired });
    expect(&script.play(desire(TaskState::Shutdown)), "task t1\nholding s-db v1 t1: Present, proven, owed");
    expect(&script.play(desire(TaskState::Running)), "");
    let reap = || change(TaskChange::Reap { task: id() });
    expect(&script.play(reap()), "Precondition: task web.1 has not stopped; shut it down first");
    expect(&script.play(status("n1", "t1", TaskState::Shutdown)), "task t1");
    expect(&script.play(change(TaskChange::Files { task: id(), files: Vec::new() })), "");
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
    expect(&script.play(reap()), "-task t1\n-holding s-db v1 t1");
    assert_eq!(script.state.file_records().len(), 0);
}

#[test]
fn an_unplaced_task_ends_without_a_report() {
    let mut script = Script::with_web(&[]);
    let id = TaskId::new("t2");
    let service = service_id("web");
    let new = NewTask { generation: 1, id, service, slot: 2, node: None, files: Vec::new() };
    script.play(Command::CreateTasks { tasks: vec![new] });
    let desire = TaskChange::Desire { task: TaskId::new("t2"), desired: TaskState::Shutdown };
    expect(&script.play(change(desire)), "task t2");
    expect(&script.play(change(TaskChange::Reap { task: TaskId::new("t2") })), "-task t2");
}
