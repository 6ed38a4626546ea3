//! Removes services that ran once, and old ended tasks, but never one that still owes a receipt. The newest ended tasks
//! of each slot are kept.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::command::{Command, TaskChange};
use wardroom_state::model::ids::{NodeId, ServiceId};
use wardroom_state::model::service::Service;
use wardroom_state::model::task::{Task, TaskState};

use crate::reconcile::decision::Decision;
use crate::reconcile::restart::ATTEMPTS_COUNTED;
use crate::worklist::Scope;

/// Ended tasks kept for each slot if the cluster has no setting.
const HISTORY: u32 = 5;

/// A slot of a replicated service, or a node of a global one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Place<'a> {
    service: &'a ServiceId,
    slot: u32,
    node: Option<&'a NodeId>,
}

pub(crate) fn decide(state: &State, scope: &Scope) -> Decision {
    let kept = state.cluster().map_or(HISTORY, |cluster| cluster.task_history);
    let kept = usize::try_from(kept).unwrap_or(usize::MAX);
    let mut by_place: BTreeMap<Place<'_>, Vec<&Task>> = BTreeMap::new();
    let mut changes = Vec::new();
    let tasks = scope.services.iter().flat_map(|id| state.tasks_of(id));
    for task in tasks.filter(|task| task.status.state.is_final()) {
        if task.desired == TaskState::Remove || !state.services().contains_key(&task.service) {
            changes.extend(reap(state, task));
        } else {
            let node = if task.slot == 0 { task.node.as_ref() } else { None };
            by_place.entry(Place { service: &task.service, slot: task.slot, node }).or_default().push(task);
        }
    }
    for (Place { service, .. }, mut ended) in by_place {
        ended.sort_by_key(|task| std::cmp::Reverse((task.created_at_ms, &task.id)));
        let kept = kept.max(attempts(state, service));
        changes.extend(ended.into_iter().skip(kept).filter_map(|task| reap(state, task)));
    }
    let mut decision = Decision::default();
    decision.change_tasks(changes);
    decision
}

/// Ended tasks that the restart policy needs: the last one for its delay, and as many as it counts.
fn attempts(state: &State, service: &ServiceId) -> usize {
    let policy = state.services().get(service).map(|service| service.spec.restart);
    let counted = policy.map_or(0, |policy| policy.max_attempts).min(ATTEMPTS_COUNTED);
    usize::try_from(counted).unwrap_or(usize::MAX).saturating_add(1)
}

/// Removes the task unless its worker may still have a file of it.
fn reap(state: &State, task: &Task) -> Option<TaskChange> {
    let open = state.file_records_of_task(&task.id).any(|(_, file_record)| file_record.is_live());
    (!open).then(|| TaskChange::Reap { task: task.id.clone() })
}

/// Removes a service that was made to run once, after its task has ended and its worker has erased all its files.
pub(crate) fn remove_one_off_services(state: &State, scope: &Scope) -> Decision {
    let services = scope.services.iter().filter_map(|id| state.services().get(id));
    let over = services.filter(|service| is_over(state, service));
    let commands = over.map(|service| Command::RemoveService { id: service.id.clone() }).collect();
    Decision { commands, ..Decision::default() }
}

fn is_over(state: &State, service: &Service) -> bool {
    let mut tasks = state.tasks_of(&service.id).peekable();
    let began = tasks.peek().is_some();
    service.spec.one_off
        && began
        && tasks.all(|task| {
            let mut file_records = state.file_records_of_task(&task.id);
            task.status.state.is_final() && !file_records.any(|(_, file_record)| file_record.is_live())
        })
}
