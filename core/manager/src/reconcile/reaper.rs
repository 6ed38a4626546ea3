//! Removes finished one-off services, and deletes the records of old tasks. It keeps the newest ended tasks of each
//! replica as a history, and every task whose worker still has to confirm that its secret files are erased.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::command::{Command, TaskChange};
use wardroom_state::model::ids::{NodeId, ServiceId};
use wardroom_state::model::service::Service;
use wardroom_state::model::task::{Task, TaskState};

use crate::reconcile::decision::Decision;
use crate::reconcile::restart::ATTEMPTS_COUNTED;
use crate::reconcile::slots::GLOBAL_SLOT;
use crate::worklist::Scope;

/// How many ended tasks are kept as history for each replica of a service, if the cluster has no setting for that.
const DEFAULT_TASK_HISTORY: u32 = 5;

/// Identifies one replica of a service: by its number (`slot`) if the service is replicated, and by its node if the
/// service is global.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SlotKey<'a> {
    service: &'a ServiceId,
    slot: u32,
    node: Option<&'a NodeId>,
}

/// Deletes the records of ended tasks that are no longer needed. These are tasks that were removed, and tasks that are
/// too old for the history that is kept for each replica.
pub(crate) fn decide(state: &State, scope: &Scope) -> Decision {
    let task_history = match state.cluster() {
        Some(cluster) => cluster.task_history,
        None => DEFAULT_TASK_HISTORY,
    };
    let task_history = usize::try_from(task_history).unwrap_or(usize::MAX);

    let mut obsolete_tasks = Vec::new();
    let mut ended_by_slot: BTreeMap<SlotKey<'_>, Vec<&Task>> = BTreeMap::new();
    let tasks = scope.services.iter().flat_map(|id| state.tasks_of(id));
    for task in tasks.filter(|task| task.status.state.is_final()) {
        if task.desired == TaskState::Remove || !state.services().contains_key(&task.service) {
            obsolete_tasks.push(task);
        } else {
            // The replicas of a global service differ only in their nodes.
            let node = if task.slot == GLOBAL_SLOT { task.node.as_ref() } else { None };
            ended_by_slot.entry(SlotKey { service: &task.service, slot: task.slot, node }).or_default().push(task);
        }
    }

    for (slot, mut ended_tasks) in ended_by_slot {
        ended_tasks.sort_by_key(|task| std::cmp::Reverse((task.created_at_ms, &task.id)));
        let tasks_to_keep = task_history.max(history_for_restarts(state, slot.service));
        obsolete_tasks.extend(ended_tasks.into_iter().skip(tasks_to_keep));
    }

    obsolete_tasks.retain(|task| !may_have_files(state, task));
    let mut decision = Decision::default();
    decision.change_tasks(obsolete_tasks.iter().map(|task| TaskChange::Reap { task: task.id.clone() }).collect());
    decision
}

/// How many ended tasks must be kept for each replica so that the service's restart policy works.
///
/// Restart attempts are counted from these records. So the policy needs one for each attempt that it allows, plus the
/// most recent task, whose end starts the restart delay.
fn history_for_restarts(state: &State, service: &ServiceId) -> usize {
    let attempts = match state.services().get(service) {
        Some(service) => service.spec.restart.max_attempts.min(ATTEMPTS_COUNTED),
        None => 0,
    };
    usize::try_from(attempts).unwrap_or(usize::MAX).saturating_add(1)
}

/// Whether the task's worker may still have one of the task's secret files. If so, the task's record has to stay until
/// the worker confirms the erasure.
fn may_have_files(state: &State, task: &Task) -> bool {
    state.file_records_of_task(&task.id).any(|(_, record)| record.is_live())
}

/// Removes each one-off service (a single run of a program) once its task has ended and the worker has erased the
/// task's secret files.
pub(crate) fn remove_one_off_services(state: &State, scope: &Scope) -> Decision {
    let mut decision = Decision::default();
    for service in scope.services.iter().filter_map(|id| state.services().get(id)) {
        if service.spec.one_off && has_finished(state, service) {
            decision.commands.push(Command::RemoveService { id: service.id.clone() });
        }
    }
    decision
}

/// Whether the service has had tasks, and all of them have ended and have no files left.
fn has_finished(state: &State, service: &Service) -> bool {
    let mut tasks = state.tasks_of(&service.id).peekable();
    let has_tasks = tasks.peek().is_some();
    has_tasks && tasks.all(|task| task.status.state.is_final() && !may_have_files(state, task))
}
