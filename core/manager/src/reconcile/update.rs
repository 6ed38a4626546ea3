//! Finishes a service update, or pauses it or rolls it back when too many tasks fail. The rules and texts are Docker's.

use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::file_record::FileRecordState;
use wardroom_state::model::service::{
    FailureAction, Grant, RollSettings, Service, ServiceSpec, UpdateState, UpdateStatus,
};
use wardroom_state::model::task::{SecretFile, Task};

use crate::reconcile::decision::Decision;
use crate::reconcile::rollout::{Rollout, SlotProgress, progress_of_slots};
use crate::reconcile::rollout_queue::{RolloutQueue, running_update};
use crate::reconcile::settled::program_failure;
use crate::reconcile::slots::{has_ended_early, has_failed, has_failed_version};
use crate::worklist::Scope;

/// Completes, pauses or rolls back the running updates of the services in the scope.
pub(crate) fn decide(state: &State, scope: &Scope, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    for service in scope.services.iter().filter_map(|id| state.services().get(id)) {
        let Some(status) = running_update(service) else { continue };
        let queue = RolloutQueue::new(state, service, now_ms);
        if let Some((next_state, message)) = next_update_state(&queue, status, &mut decision) {
            decision.commands.push(Command::AdvanceUpdate { service: service.id.clone(), state: next_state, message });
        }
        decision.assign_wakeup_to_service(&service.id);
    }
    decision
}

/// Returns the new state and message of a running update or rollback, or `None` if it continues unchanged. If the
/// update only has to wait for time to pass, requests a wakeup in `decision`.
fn next_update_state(
    queue: &RolloutQueue<'_>,
    status: &UpdateStatus,
    decision: &mut Decision,
) -> Option<(UpdateState, String)> {
    let is_rollback = status.state == UpdateState::RollbackStarted;
    let settings = if is_rollback { &queue.service.spec.rollback } else { &queue.service.spec.update };
    if let Some(task) = find_failure_over_limit(queue, status, settings)
        && let Some(outcome) = state_after_failure(queue, status, settings.on_failure, task)
    {
        return Some(outcome);
    }

    if !all_tasks_updated(queue, decision) {
        return None;
    }

    let end_times = queue.live_tasks().map(|task| monitored_until_ms(queue, status, settings, task));
    if let Some(until_ms) = end_times.max()
        && until_ms > queue.now_ms
    {
        decision.wake_at(until_ms);
        return None;
    }

    if is_rollback {
        Some((UpdateState::RollbackCompleted, "rollback completed".to_owned()))
    } else {
        Some((UpdateState::Completed, "update completed".to_owned()))
    }
}

/// Returns the new state and message of an update or rollback in which too many tasks have failed, or `None` if
/// `action` says to continue. `task` is the one that failed most recently.
fn state_after_failure(
    queue: &RolloutQueue<'_>,
    status: &UpdateStatus,
    action: FailureAction,
    task: &Task,
) -> Option<(UpdateState, String)> {
    let cause = program_failure(queue.state, task).map_or_default(|cause| format!(": {cause}"));
    let message = |outcome: &str| format!("{outcome} due to failure or early termination of task {}{cause}", task.id);
    let outcome = match action {
        FailureAction::Continue => return None,
        // A rollback that fails cannot be rolled back in turn, so it is paused.
        FailureAction::Pause | FailureAction::Rollback if status.state == UpdateState::RollbackStarted => {
            (UpdateState::RollbackPaused, message("rollback paused"))
        }
        FailureAction::Pause => (UpdateState::Paused, message("update paused")),
        FailureAction::Rollback => match obstacle_to_rollback(queue.state, queue.service) {
            None => (UpdateState::RollbackStarted, message("update rolled back")),
            Some(obstacle) => (UpdateState::Paused, format!("{}; {obstacle}", message("update paused"))),
        },
    };
    Some(outcome)
}

/// Whether the update has reached every task. Each replica must be stably healthy, failed or stopped for good, and no
/// live task may still need to be replaced or get other files. Requests a wakeup in `decision` if a replica is only
/// waiting for time to pass.
fn all_tasks_updated(queue: &RolloutQueue<'_>, decision: &mut Decision) -> bool {
    let all_slots_finished = progress_of_slots(queue, &Rollout::current(queue), decision).iter().all(|progress| {
        matches!(progress, SlotProgress::Settled { .. } | SlotProgress::Failed | SlotProgress::Stopped)
    });
    if !all_slots_finished {
        return false;
    }
    // A replica whose new task has failed may still be running its old task. The update is not finished then, because
    // it tries to replace that task again.
    queue
        .live_tasks()
        .all(|task| !queue.needs_rollout_step(task) && queue.files_after_immediate_changes(task) == task.files)
}

/// Returns until when the update has to watch a task whose secret files were changed while it ran. Until then the task
/// may still fail, or may have to be replaced because its program does not read the new files.
fn monitored_until_ms(queue: &RolloutQueue<'_>, status: &UpdateStatus, settings: &RollSettings, task: &Task) -> i64 {
    let until_ms = queue.files_monitored_until_ms(task, status.started_at_ms, settings.monitor_ms);
    match queue.read_deadline_ms(task) {
        Some(deadline_ms) => deadline_ms.max(until_ms),
        None => until_ms,
    }
}

/// Returns why the service cannot be rolled back automatically, or `None` if it can.
///
/// An automatic rollback must not restore a team's access to a shared secret that an admin has taken away. Otherwise a
/// member of the team could regain the secret by making the update fail.
fn obstacle_to_rollback(state: &State, service: &Service) -> Option<String> {
    match state.rollback_spec(service) {
        Ok(previous) => {
            let secret = state.shared_secrets_only_in(previous, &service.spec).next()?;
            Some(format!("a rollback would share {secret} with the team again, which only an admin may do"))
        }
        Err(refusal) => Some(refusal.to_string()),
    }
}

/// Checks whether the update has made a larger share of the replicas fail than `settings` allow. If so, returns the
/// task that failed most recently.
fn find_failure_over_limit<'a>(
    queue: &RolloutQueue<'a>,
    status: &UpdateStatus,
    settings: &RollSettings,
) -> Option<&'a Task> {
    let slots = queue.slots();
    let mut failure_per_slot = Vec::new();
    for slot in &slots {
        let failures = slot.tasks.iter().copied().filter(|task| is_update_failure(queue, status, settings, task));
        if let Some(task) = newest_failure(failures) {
            failure_per_slot.push(task);
        }
    }

    // Compare `failed / slots` with `max_failure_ppm / 1_000_000`. Both sides are cross-multiplied to avoid a division.
    let failed_share = u128::try_from(failure_per_slot.len()).unwrap_or(0) * 1_000_000;
    let allowed_share = u128::from(settings.max_failure_ppm) * u128::try_from(slots.len()).unwrap_or(0);
    if failed_share > allowed_share { newest_failure(failure_per_slot) } else { None }
}

fn newest_failure<'a>(failed_tasks: impl IntoIterator<Item = &'a Task>) -> Option<&'a Task> {
    failed_tasks.into_iter().max_by_key(|task| (task.status.since_ms, &task.id))
}

/// Whether the task counts as a failure of the update: the update created or changed it, and it then failed.
fn is_update_failure(queue: &RolloutQueue<'_>, status: &UpdateStatus, settings: &RollSettings, task: &Task) -> bool {
    let service = queue.service;
    if has_failed_version(queue.state, task) {
        // The task has a secret version that was rolled back, so blame that rotation and not the update.
        return false;
    }
    if task.is_live() {
        let is_updated = !queue.needs_rollout_step(task) && queue.files_after_immediate_changes(task) == task.files;
        return has_failed_delivery(queue, status, task)
            || (is_updated && program_failure(queue.state, task).is_some());
    }

    let ended_at_ms = task.status.since_ms;
    if task.generation != service.generation || ended_at_ms < status.started_at_ms {
        return false;
    }
    if task.created_at_ms < status.started_at_ms {
        // The update did not create this task, so it can have caused the failure only by changing files in place. A
        // successful exit does not count, because a program may exit to be restarted with the new files.
        let files_changed = service.previous.as_ref().is_some_and(|previous| files_differ_from_spec(task, previous));
        return has_failed(task) && files_changed && !queue.was_slot_failing(task, status.started_at_ms);
    }

    let monitor_ms = i64::try_from(settings.monitor_ms).unwrap_or(i64::MAX);
    let never_started = task.status.running_since_ms == 0;
    let ended_while_monitored = ended_at_ms.saturating_sub(task.status.running_since_ms) <= monitor_ms;
    has_ended_early(service, task) && (never_started || ended_while_monitored)
}

/// Whether the task's worker has failed to deliver a file since the update started, and the update is to blame.
fn has_failed_delivery(queue: &RolloutQueue<'_>, status: &UpdateStatus, task: &Task) -> bool {
    queue.state.file_records_of_task(&task.id).any(|(key, record)| {
        let has_failed = record.state == FileRecordState::Failed && record.since_ms >= status.started_at_ms;
        has_failed
            && task
                .files
                .iter()
                .any(|file| key.matches_file(file) && !is_failure_unrelated_to_update(queue, task, file))
    })
}

/// Whether the update is not to blame if `file` cannot be delivered. That applies to two kinds of file, provided that
/// the service already had them before the update:
///
/// - A template that refers to a value that is gone. Rolling back would give the removed secret back to the service.
/// - A file that a Docker Swarm refuses. The Swarm would refuse it again after a rollback.
fn is_failure_unrelated_to_update(queue: &RolloutQueue<'_>, task: &Task, file: &SecretFile) -> bool {
    let was_granted = queue.service.previous.as_ref().is_some_and(|previous| is_granted(previous, file));
    was_granted && (queue.state.is_failed_template(task, file) || queue.state.syncs_swarm(task))
}

/// Whether the task has a file that `spec` does not grant, or lacks a file that it grants.
fn files_differ_from_spec(task: &Task, spec: &ServiceSpec) -> bool {
    task.files.iter().any(|file| !is_granted(spec, file))
        || spec.grants.iter().any(|grant| !task.files.iter().any(|file| grant_matches_file(grant, file)))
}

fn is_granted(spec: &ServiceSpec, file: &SecretFile) -> bool {
    spec.grants.iter().any(|grant| grant_matches_file(grant, file))
}

fn grant_matches_file(grant: &Grant, file: &SecretFile) -> bool {
    grant.target == file.target
        && grant.secret == file.secret
        && (grant.uid, grant.gid, grant.mode) == (file.uid, file.gid, file.mode)
        && grant.pinned.is_none_or(|version| version == file.version)
}
