//! Describes the machines on the map, and the tasks of the selected worker.

use std::borrow::Cow;
use std::collections::BTreeMap;

use wardroom_api::v1::Node;
use wardroom_view::managers::managers;
use wardroom_view::order::Natural;
use wardroom_view::{format, members, secrets};

use super::files::Distribution;
use super::{memory, nodes, raft};
use crate::model::map::Machine;
use crate::model::{ListId, Model};
use crate::rows::lists::actions;
use crate::rows::lists::services::tasks;
use crate::rows::{Description, Destination, Row, Table};
use crate::widgets::{Column, plain};

pub static MACHINES: Description = Description {
    filter_target: Some(ListId::Memory),
    select: |model, row| row.node = find_node(model, row.key),
    details: raft::manager_details,
    open: Destination::node,
    actions: &[
        actions::OPEN,
        actions::BREAK_NODE,
        nodes::JOIN,
        nodes::EDIT_LABELS,
        nodes::REMOVE,
        nodes::SET_AVAILABILITY,
        nodes::PROMOTE_OR_DEMOTE,
    ],
    ..Description::new(machines_table)
};

pub static TASKS: Description = Description {
    filter_target: Some(ListId::Memory),
    select: tasks::select,
    details: tasks::details,
    open: Destination::service,
    actions: &[
        actions::OPEN,
        actions::SERVICE_LOGS,
        actions::RESTART_SERVICE,
        actions::SCALE_SERVICE,
        actions::GRANT_A_SECRET,
        actions::EDIT_SERVICE,
        actions::BREAK_NODE,
    ],
    ..Description::new(tasks_table)
};

fn find_node<'a>(model: &'a Model, key: &str) -> Option<&'a Node> {
    model.cluster.nodes.get(Machine::from_key(key)?.node_id())
}

/// Whether the cluster map shows the node as a worker. That is so if the node runs tasks, or if it no longer does but
/// may still have secret files.
fn is_worker(model: &Model, node: &Node) -> bool {
    let is_gone = node.has_left() || members::is_unreachable_runner(node);
    (node.runs_tasks && !is_gone) || model.states.files_of_node(&node.id).total() > 0
}

/// Returns the workers sorted by name, followed by the runners, which are temporary workers for a single program. On
/// the map screen, prefer [`workers`], which reuses the order of the list of machines.
pub fn sorted_workers(model: &Model) -> Vec<&Node> {
    let mut workers: Vec<&Node> = model.cluster.nodes.values().filter(|node| is_worker(model, node)).collect();
    workers.sort_by_key(|node| (node.runner, Natural(&node.hostname)));
    workers
}

fn machines_table(model: &Model) -> Table<'_> {
    Table::new([Column::untitled()], || machine_rows(model), |key| Some(vec![plain(&find_node(model, key)?.hostname)]))
}

/// Lists the managers, then the workers. A manager that runs tasks has a row of each kind.
fn machine_rows(model: &Model) -> Vec<Row<'_>> {
    let mut rows = Vec::new();
    for manager in managers(&model.cluster) {
        rows.push(always_visible_row(Machine::Manager(&manager.node.id).key(), &manager.node.hostname));
    }
    for node in sorted_workers(model) {
        rows.push(always_visible_row(Machine::Worker(&node.id).key(), &node.hostname));
    }
    rows
}

/// Builds a row that stays listed when the user asks to see only problems. It is flagged as a problem for that purpose,
/// because the map must show every machine and task.
fn always_visible_row<'a>(key: impl Into<Cow<'a, str>>, name: &'a str) -> Row<'a> {
    Row::new(key, name).with_problem_flag(true)
}

/// Returns the workers in the list of machines, in the order of that list.
pub fn workers(model: &Model) -> Vec<&Node> {
    let Some(list) = model.list(ListId::Machines) else { return Vec::new() };
    let workers = list.keys.iter().filter_map(|key| match Machine::from_key(key)? {
        Machine::Worker(id) => model.cluster.nodes.get(id),
        Machine::Manager(_) => None,
    });
    workers.collect()
}

pub fn selected(model: &Model) -> Option<Machine<'_>> {
    Machine::from_key(model.selected(ListId::Machines)?)
}

/// A task on the map. It may have stopped already, and be known only from the record of one of its files.
pub struct MapTask<'a> {
    pub id: &'a str,
    pub name: &'a str,
    /// Whether the task has or had the selected secret.
    pub is_highlighted: bool,
}

/// Returns the tasks that the map shows on a worker: active tasks, tasks with files that must be erased, and tasks that
/// have the selected secret. `distribution` holds the files of that secret. Tasks that have it are sorted first.
pub fn tasks_on<'a>(model: &'a Model, node_id: &'a str, distribution: Option<&Distribution<'a>>) -> Vec<MapTask<'a>> {
    let mut tasks_by_id = BTreeMap::new();
    for task in model.cluster.tasks_on_node(node_id).filter(|task| format::is_active(task)) {
        tasks_by_id.insert(task.id.as_str(), MapTask { id: &task.id, name: &task.name, is_highlighted: false });
    }
    let counts = model.states.files_of_node(node_id);
    if counts.erasure_pending + counts.unknown > 0 {
        for file in secrets::file_records_of_node(&model.cluster, node_id).filter(|file| file.erasure_pending) {
            tasks_by_id
                .insert(&file.task_id, MapTask { id: &file.task_id, name: &file.task_name, is_highlighted: false });
        }
    }
    if let Some(distribution) = distribution {
        for file in distribution.files_on(node_id) {
            let id = file.file_record.task_id.as_str();
            tasks_by_id.insert(id, MapTask { id, name: &file.file_record.task_name, is_highlighted: true });
        }
    }

    let mut tasks: Vec<MapTask<'_>> = tasks_by_id.into_values().collect();
    tasks.sort_by_key(|task| (!task.is_highlighted, Natural(task.name)));
    tasks
}

fn tasks_table(model: &Model) -> Table<'_> {
    Table::new([Column::untitled()], || task_rows(model), |id| Some(vec![plain(&model.cluster.tasks.get(id)?.name)]))
}

/// Lists the tasks of the selected worker.
fn task_rows(model: &Model) -> Vec<Row<'_>> {
    let Some(Machine::Worker(node_id)) = selected(model) else { return Vec::new() };
    let distribution = memory::highlighted_secret(model).map(|secret| Distribution::of(&model.cluster, secret));
    let tasks = tasks_on(model, node_id, distribution.as_ref());
    tasks.into_iter().map(|task| always_visible_row(task.id, task.name)).collect()
}
