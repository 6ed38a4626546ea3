//! Finishes a service update, or pauses it or rolls it back when too many tasks fail. The rules and texts are Docker's.

use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::file_record::FileRecordState;
use wardroom_state::model::service::{FailureAction, Grant, RollSettings, ServiceSpec, UpdateState, UpdateStatus};
use wardroom_state::model::task::{SecretFile, Task};

use crate::reconcile::decision::Decision;
use crate::reconcile::rollout::{RolloutSettings, SlotProgress, slot_progress};
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::slots::{ServiceSlot, has_ended_early, has_failed, has_failed_version};
use crate::worklist::Scope;

pub(crate) fn decide(state: &State, scope: &Scope, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    for service in scope.services.iter().filter_map(|id| state.services().get(id)) {
        let Some(status) = &service.update_status else { continue };
        if !matches!(status.state, UpdateState::Updating | UpdateState::RollbackStarted) {
            continue;
        }
        let rollout_queue = RolloutQueue::of(state, service, now_ms);
        if let Some((state, message)) = next(&rollout_queue, status, &mut decision) {
            decision.commands.push(Command::AdvanceUpdate { service: service.id.clone(), state, message });
        }
        decision.finish(&service.id);
    }
    decision
}

/// How an update or a rollback ends, if it does so now.
fn next(
    rollout_queue: &RolloutQueue<'_>,
    status: &UpdateStatus,
    decision: &mut Decision,
) -> Option<(UpdateState, String)> {
    let is_rollback = status.state == UpdateState::RollbackStarted;
    let settings = if is_rollback { &rollout_queue.service.spec.rollback } else { &rollout_queue.service.spec.update };
    let why = |what: &str, task: &Task| format!("{what} due to failure or early termination of task {}", task.id);
    if let Some(task) = too_many_failures(rollout_queue, status, settings) {
        match settings.on_failure {
            FailureAction::Continue => {}
            _ if is_rollback => return Some((UpdateState::RollbackPaused, why("rollback paused", task))),
            FailureAction::Pause => return Some((UpdateState::Paused, why("update paused", task))),
            FailureAction::Rollback => {
                return Some(match obstacle_to_rollback(rollout_queue) {
                    None => (UpdateState::RollbackStarted, why("update rolled back", task)),
                    Some(obstacle) => (UpdateState::Paused, format!("{}; {obstacle}", why("update paused", task))),
                });
            }
        }
    }
    let is_over = |progress: &SlotProgress<'_>| {
        matches!(progress, SlotProgress::Well(_) | SlotProgress::Failed | SlotProgress::Over)
    };
    // A slot whose successor failed beside the previous task is not finished, because the update tries it again.
    let still_changes =
        |task: &Task| rollout_queue.needs_step(task) || rollout_queue.files_to_change_now(task) != task.files;
    if !slot_progress(rollout_queue, &RolloutSettings::of(rollout_queue), decision).iter().all(is_over)
        || rollout_queue.live().any(still_changes)
    {
        return None;
    }
    // Tasks whose files changed in place are watched like replaced tasks, because they may still have to be replaced.
    let watched_until_ms = |task: &Task| {
        let watched = rollout_queue.files_watched_until_ms(task, status.started_at_ms, settings.monitor_ms);
        rollout_queue.replace_at_ms(task).map_or(watched, |at_ms| at_ms.max(watched))
    };
    if let Some(until_ms) =
        rollout_queue.live().map(watched_until_ms).max().filter(|at_ms| *at_ms > rollout_queue.now_ms)
    {
        decision.again_at(until_ms);
        return None;
    }
    Some(if is_rollback {
        (UpdateState::RollbackCompleted, "rollback completed".to_owned())
    } else {
        (UpdateState::Completed, "update completed".to_owned())
    })
}

/// A member can make an update fail, so no rollback by itself shares a secret again.
fn obstacle_to_rollback(rollout_queue: &RolloutQueue<'_>) -> Option<String> {
    let RolloutQueue { state, service, .. } = rollout_queue;
    match state.rollback_spec(service) {
        Ok(previous) => {
            let secret = state.shares_only_in(previous, &service.spec).next()?;
            Some(format!("a rollback would share {secret} with the team again, which only an admin may do"))
        }
        Err(refusal) => Some(refusal.to_string()),
    }
}

/// Returns the newest failure if more slots failed than the settings allow.
fn too_many_failures<'a>(
    rollout_queue: &RolloutQueue<'a>,
    status: &UpdateStatus,
    settings: &RollSettings,
) -> Option<&'a Task> {
    let places = rollout_queue.slots();
    let age = |task: &&'a Task| (task.status.since_ms, task.id.clone());
    let failed = |place: &ServiceSlot<'a>| {
        let failures = place.tasks.iter().copied().filter(|task| counts(rollout_queue, status, settings, task));
        failures.max_by_key(age)
    };
    let failures: Vec<&Task> = places.iter().filter_map(failed).collect();
    let share = u128::try_from(failures.len()).unwrap_or(0) * 1_000_000;
    let allowed = u128::from(settings.max_failure_ppm) * u128::try_from(places.len()).unwrap_or(0);
    failures.into_iter().max_by_key(age).filter(|_| share > allowed)
}

/// Whether a task counts as a failure of the update: it was created or changed by the update, and then failed while it
/// was watched or never started.
fn counts(rollout_queue: &RolloutQueue<'_>, status: &UpdateStatus, settings: &RollSettings, task: &Task) -> bool {
    let state = rollout_queue.state;
    let service = rollout_queue.service;
    if has_failed_version(state, task) {
        return false;
    }
    if task.is_live() {
        // Whether a worker failed to write a file that the update added. A template that has lost a removed secret is
        // no failure, because a rollback would give that secret back. A Docker Swarm refuses the same files again.
        let is_added = |file: &SecretFile| {
            let was_granted = service.previous.as_ref().is_some_and(|previous| is_granted(previous, file));
            !(was_granted && (state.is_failed_template(task, file) || state.syncs_swarm(task)))
        };
        return state.file_records_of_task(&task.id).any(|(key, file_record)| {
            let failed = file_record.state == FileRecordState::Failed && file_record.since_ms >= status.started_at_ms;
            failed && task.files.iter().any(|file| key.is_of(file) && is_added(file))
        });
    }
    let ended_ms = task.status.since_ms;
    let began_ms = task.status.running_since_ms;
    if task.generation != service.generation || ended_ms < status.started_at_ms {
        return false;
    }
    if task.created_at_ms < status.started_at_ms {
        // Only new files in place can have caused the failure. A program may exit successfully to be restarted with
        // them.
        let was_changed = service.previous.as_ref().is_some_and(|previous| has_other_files(task, previous));
        return has_failed(task) && was_changed && !rollout_queue.was_failing(task, status.started_at_ms);
    }
    let monitor_ms = i64::try_from(settings.monitor_ms).unwrap_or(i64::MAX);
    has_ended_early(service, task) && (began_ms == 0 || ended_ms.saturating_sub(began_ms) <= monitor_ms)
}

/// Whether the task's files differ from those that `previous` grants.
fn has_other_files(task: &Task, previous: &ServiceSpec) -> bool {
    let files = &task.files;
    files.iter().any(|file| !is_granted(previous, file))
        || previous.grants.iter().any(|grant| !files.iter().any(|file| gives(grant, file)))
}

fn is_granted(spec: &ServiceSpec, file: &SecretFile) -> bool {
    spec.grants.iter().any(|grant| gives(grant, file))
}

fn gives(grant: &Grant, file: &SecretFile) -> bool {
    (&grant.target, &grant.secret) == (&file.target, &file.secret)
        && (grant.uid, grant.gid, grant.mode) == (file.uid, file.gid, file.mode)
        && grant.pinned.is_none_or(|version| version == file.version)
}
