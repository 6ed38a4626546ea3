//! Describes the machines on the map, and the tasks of the selected worker.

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
    filters: Some(ListId::Memory),
    select: |model, row| row.node = node_of(model, row.key),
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
    filters: Some(ListId::Memory),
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

fn node_of<'a>(model: &'a Model, key: &str) -> Option<&'a Node> {
    model.cluster.nodes.get(Machine::of_key(key)?.node_id())
}

/// The machines that run tasks, and those that no longer do but may still have files.
fn is_worker(model: &Model, node: &Node) -> bool {
    let is_gone = node.has_left() || members::is_lost_runner(node);
    (node.runs_tasks && !is_gone) || model.states.files_of_node(&node.id).sum() > 0
}

/// For screens without the list of machines, which keeps this order.
pub fn sorted_workers(model: &Model) -> Vec<&Node> {
    let mut workers: Vec<&Node> = model.cluster.nodes.values().filter(|node| is_worker(model, node)).collect();
    workers.sort_by_key(|node| (node.runner, Natural(&node.hostname)));
    workers
}

fn machines_table(model: &Model) -> Table<'_> {
    let rows = || {
        let workers = sorted_workers(model);
        let managers = managers(&model.cluster).into_iter().map(|it| (Machine::Manager(&it.node.id), it.node));
        let workers = workers.into_iter().map(|node| (Machine::Worker(&node.id), node));
        // `!` hides no machine, because the map would be wrong without it.
        managers.chain(workers).map(|(machine, node)| Row::new(machine.key(), &node.hostname).problem(true)).collect()
    };
    Table::new([Column::untitled()], rows, |key| Some(vec![plain(&node_of(model, key)?.hostname)]))
}

/// The workers in the order of the list.
pub fn workers(model: &Model) -> Vec<&Node> {
    let keys = model.list(ListId::Machines).into_iter().flat_map(|list| list.keys.iter());
    let worker = |key: &String| match Machine::of_key(key)? {
        Machine::Worker(id) => model.cluster.nodes.get(id),
        Machine::Manager(_) => None,
    };
    keys.filter_map(worker).collect()
}

pub fn selected(model: &Model) -> Option<Machine<'_>> {
    Machine::of_key(model.selected(ListId::Machines)?)
}

/// A task on the map. It may have ended, and be known only from a file that is left.
pub struct ShownTask<'a> {
    pub id: &'a str,
    pub name: &'a str,
    /// Whether it has or had the selected secret.
    pub is_lit: bool,
}

/// The tasks of a worker, those with the selected secret first.
pub fn tasks_on<'a>(model: &'a Model, node_id: &'a str, distribution: Option<&Distribution<'a>>) -> Vec<ShownTask<'a>> {
    let mut found = BTreeMap::new();
    for task in model.cluster.tasks_on_node(node_id).filter(|task| format::is_active(task)) {
        found.insert(task.id.as_str(), ShownTask { id: &task.id, name: &task.name, is_lit: false });
    }
    if model.states.files_of_node(node_id).erasure_pending > 0 {
        for left in secrets::file_records_on(&model.cluster, node_id).filter(|file_record| file_record.erasure_pending)
        {
            found.insert(&left.task_id, ShownTask { id: &left.task_id, name: &left.task_name, is_lit: false });
        }
    }
    for file in distribution.into_iter().flat_map(|distribution| distribution.on(node_id)) {
        let id = file.file_record.task_id.as_str();
        found.insert(id, ShownTask { id, name: &file.file_record.task_name, is_lit: true });
    }
    let mut found: Vec<ShownTask<'_>> = found.into_values().collect();
    found.sort_by_key(|task| (!task.is_lit, Natural(task.name)));
    found
}

fn tasks_table(model: &Model) -> Table<'_> {
    let rows = || {
        let Some(Machine::Worker(node_id)) = selected(model) else { return Vec::new() };
        let distribution = memory::followed(model).map(|secret| Distribution::of(&model.cluster, secret));
        let tasks = tasks_on(model, node_id, distribution.as_ref());
        tasks.into_iter().map(|task| Row::new(task.id, task.name).problem(true)).collect()
    };
    Table::new([Column::untitled()], rows, |id| Some(vec![plain(&model.cluster.tasks.get(id)?.name)]))
}
