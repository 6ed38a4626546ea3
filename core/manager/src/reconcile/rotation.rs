//! Finishes a rotation once every task has verified the new version, or rolls the rotation back.
//!
//! Each failure of a task is attributed to one cause. A failure does not count against a rotation if an update or
//! another rotation caused it, or if that replica was already failing before the rotation started.

use wardroom_api::RotationMessage;
use wardroom_api::TaskActivity;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::{Rotation, RotationPhase, RotationProgress};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::placement::Usage;
use crate::reconcile::decision::Decision;
use crate::reconcile::restart::Restart;
use crate::reconcile::rollout::may_change_now;
use crate::reconcile::rollout_queue::{RolloutQueue, running_update};
use crate::reconcile::settled::{has_applied_secret, is_on_trial, is_reloading, is_running_idle, program_failure};
use crate::reconcile::slots::is_failed_version;
use crate::reconcile::tasks::awaits_takeover;
use crate::stale_values::{may_use_old_value, verified_since_ms};

/// Updates the phase, the message and the progress of every running rotation.
pub(crate) fn decide(state: &State, usage: &Usage, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    for rotation in state.running_rotations() {
        let queues: Vec<_> =
            state.services_in_rotation(rotation).map(|service| RolloutQueue::new(state, service, now_ms)).collect();
        advance(state, usage, rotation, &queues, &mut decision);
    }
    decision
}

/// Adds a command to `decision` if the rotation's phase, message or progress has changed. `queues` has one entry for
/// each service that the rotation affects.
fn advance(state: &State, usage: &Usage, rotation: &Rotation, queues: &[RolloutQueue<'_>], decision: &mut Decision) {
    let mut progress = count_progress(state, rotation, queues, decision);
    let (mut phase, mut message) = match rotation.phase {
        RotationPhase::RollingBack => next_rollback_phase(state, rotation, queues),
        _ => next_forward_phase(state, rotation, queues, &progress),
    };
    // A replacement starts with the new version, and must be watched before the old one may be erased.
    if phase == RotationPhase::Done
        && let Some(queue) = queues.iter().find(|queue| awaits_takeover(queue, usage))
    {
        phase = rotation.phase;
        message = format!("waits for service {} to move off a node that is down", queue.service.spec.name);
    }
    for (counts, queue) in progress.iter_mut().zip(queues) {
        count_swarm_tasks(queue, rotation, counts);
    }
    if phase != rotation.phase || message != rotation.message || progress != rotation.progress {
        decision.commands.push(Command::AdvanceRotation { rotation: rotation.id.clone(), phase, progress, message });
    }
}

/// For a sync service, replaces the counts of its one task with those of the tasks in its Docker Swarm.
fn count_swarm_tasks(queue: &RolloutQueue<'_>, rotation: &Rotation, counts: &mut RotationProgress) {
    let (mut all, mut new) = (0_u32, 0_u32);
    for (key, copy) in queue.state.swarm_copies_of(&rotation.secret) {
        for service in copy.services.iter().filter(|_| copy.service == queue.service.spec.name) {
            all = all.saturating_add(service.tasks);
            new = new.saturating_add(if key.version == rotation.to { service.tasks } else { 0 });
        }
    }
    if all > 0 {
        // Once the Swarm has switched, only jobs and stopping containers have another version.
        (counts.tasks, counts.verified, counts.settled) =
            if counts.settled > 0 { (new, new, new) } else { (all, new, 0) };
    }
}

/// Whether `command` changes nothing but the counts of tasks that show a rotation's progress. No decision depends on
/// those counts.
pub(crate) fn only_updates_progress(state: &State, command: &Command) -> bool {
    let Command::AdvanceRotation { rotation, phase, message, .. } = command else { return false };
    let Some(stored) = state.rotations().get(rotation) else { return false };
    stored.phase == *phase && stored.message == *message
}

/// Counts the rotation's progress at each service: how many tasks have confirmed the new version ("verified"), and how
/// many have also stayed healthy with it for long enough ("settled").
///
/// `queues` and the result have one entry for each service of the rotation, in the same order. This also requests a
/// wakeup for when the next task will have settled.
fn count_progress(
    state: &State,
    rotation: &Rotation,
    queues: &[RolloutQueue<'_>],
    decision: &mut Decision,
) -> Vec<RotationProgress> {
    let mut progress = state.rotation_progress(rotation);
    for (counts, queue) in progress.iter_mut().zip(queues) {
        for task in queue.live_tasks().filter(|task| task.node.is_some()) {
            match queue.rotation_settled_at_ms(task, rotation) {
                Some(at_ms) if at_ms <= queue.now_ms => counts.settled = counts.settled.saturating_add(1),
                Some(at_ms) => decision.wake_at(at_ms),
                None => {}
            }
        }
        if queue.service.spec.run.executor.is_swarm() {
            // The task that syncs a Docker Swarm confirms a version as soon as it has received it, which does not mean
            // that the Swarm has it. So count it only once it has settled.
            counts.verified = counts.settled;
        }
        decision.assign_wakeup_to_service(&queue.service.id);
    }
    progress
}

/// Returns the phase and the status message that a rotation should have now, for a rotation that is not being rolled
/// back. `progress` has the task counts of each service, in the order of `queues`.
fn next_forward_phase(
    state: &State,
    rotation: &Rotation,
    queues: &[RolloutQueue<'_>],
    progress: &[RotationProgress],
) -> (RotationPhase, String) {
    if let Some(failure) = queues.iter().find_map(|queue| find_new_failure(queue, rotation)) {
        if state.can_roll_back(rotation) {
            return (RotationPhase::RollingBack, RotationMessage::RolledBack { cause: &failure }.to_string());
        }
        let cause = format!("{failure}; there is no previous version to return to");
        return (RotationPhase::Failed, RotationMessage::Failed { cause: &cause }.to_string());
    }

    let mut is_rolling = false;
    let mut is_verifying = false;
    let mut preexisting_failure = None;
    for (queue, counts) in queues.iter().zip(progress) {
        let all_switched = queue.unfinished_tasks().all(|task| has_switched(queue, task, rotation))
            && all_slots_filled(queue, rotation);
        if all_switched && counts.verified == counts.tasks && counts.settled == counts.tasks {
            continue;
        }
        // This service has not finished. A service that has been failing since before the rotation may never finish.
        // So the rotation does not wait for such a service, and fails once the other services are done.
        match find_preexisting_failure(queue, rotation) {
            Some(failure) => preexisting_failure = Some(failure),
            None if all_switched => is_verifying = true,
            None => is_rolling = true,
        }
    }

    if is_rolling {
        let reason = queues.iter().find_map(|queue| explain_wait(queue, rotation));
        (RotationPhase::Rolling, reason.unwrap_or_default())
    } else if is_verifying {
        (RotationPhase::Verifying, queues.iter().find_map(explain_wait_for_hook).unwrap_or_default())
    } else if let Some(failure) = preexisting_failure {
        (RotationPhase::Failed, failure)
    } else {
        (RotationPhase::Done, String::new())
    }
}

/// Returns the first reason why the rotation is waiting for this service, if there is one.
fn explain_wait(queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    if let Some(reason) = queue.wait_reason(rotation) {
        return Some(reason.to_owned());
    }
    let needs_new_task = |task: &Task| task.node.is_none() || queue.is_outdated(task);
    if let Some(reason) = queue.describe_missing_value()
        && (queue.live_tasks().any(needs_new_task) || !all_slots_filled(queue, rotation))
    {
        return Some(format!("waits for service {}: {reason}", queue.service.spec.name));
    }
    if let Some(task) = queue.task_lost_on_trial() {
        let next_step = "bring the node back, or drain it";
        return Some(format!(
            "waits for task {}, whose node went down while it tried the value; {next_step}",
            task.name
        ));
    }
    if queue.service.is_paused() && queue.live_tasks().any(|task| is_held(queue, task, rotation)) {
        return Some(RotationMessage::UpdatePaused { service: &queue.service.spec.name }.to_string());
    }
    if let Some(reason) = explain_wait_for_readers(queue, rotation) {
        return Some(reason);
    }
    if let Some(reason) = explain_wait_for_restart(queue, rotation) {
        return Some(reason);
    }
    explain_wait_for_hook(queue).or_else(|| explain_wait_for_swarm(queue, rotation))
}

/// Returns a message if a worker cannot run the service's reload hook yet.
fn explain_wait_for_hook(queue: &RolloutQueue<'_>) -> Option<String> {
    queue.service.spec.run.reload.as_ref()?;
    queue.live_tasks().find_map(|task| {
        let awaits_job = matches!(task.status.activity(), Some(TaskActivity::AwaitingJob { .. }));
        let reason = if awaits_job { &task.status.message } else { &task.status.error };
        (!reason.is_empty()).then(|| format!("waits for task {}: {reason}", task.name))
    })
}

/// Returns a message if the service syncs a Docker Swarm that has not finished switching to the new version.
fn explain_wait_for_swarm(queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    let spec = &queue.service.spec;
    // For a service that syncs a Swarm, `all_slots_filled` says whether the Swarm has the new version.
    if !spec.run.executor.is_swarm() || all_slots_filled(queue, rotation) {
        return None;
    }
    let Some(task) = queue.live_tasks().find(|task| task.status.state == TaskState::Running) else {
        return Some(RotationMessage::SwarmNotSynced { service: &spec.name }.to_string());
    };

    let sync_progress = queue.state.syncing(&task.id).and_then(|syncing| syncing.get(&rotation.secret));
    let cause = match sync_progress {
        Some(progress) => progress.text.as_str(),
        // The task has reported nothing about this secret in particular, so use its general status.
        None => match TaskActivity::parse(error_or_message(task)) {
            Some(TaskActivity::Syncing { waits_for }) => waits_for,
            _ => error_or_message(task),
        },
    };

    if cause.is_empty() {
        Some("waits for the Docker Swarm".to_owned())
    } else if sync_progress.is_some_and(|progress| progress.needs_operator) {
        Some(RotationMessage::SwarmBlocked { cause }.to_string())
    } else {
        Some(RotationMessage::SwarmBusy { cause }.to_string())
    }
}

/// Returns a message if a task has to be replaced to get the new version, and a paused update prevents that. A rotation
/// that is paused itself needs no such explanation.
fn explain_wait_for_restart(queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    if !queue.service.is_paused() || rotation.paused {
        return None;
    }
    if queue.live_tasks().all(|task| gets_new_version_in_place(queue, task, rotation)) {
        return None;
    }
    Some(RotationMessage::UpdatePaused { service: &queue.service.spec.name }.to_string())
}

/// Whether the task can get the rotation's new version in all affected files without being restarted.
fn gets_new_version_in_place(queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    let files =
        if queue.is_held_by_paused_update(task) { task.files.clone() } else { queue.files_without_restart(task) };
    let mut targets = queue.service.rotated_targets_of_task(task, rotation);
    targets.all(|target| files.iter().any(|file| file.target == target && file.version == rotation.to))
}

/// Returns a message if tasks have the new version, but their programs may still use an old one.
fn explain_wait_for_readers(queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    let lagging_tasks: Vec<&Task> =
        queue.live_tasks().filter(|task| may_use_old_version(queue, task, rotation)).collect();
    if lagging_tasks.is_empty() {
        return None;
    }

    let name = &queue.service.spec.name;
    let mut nodes = lagging_tasks.iter().filter_map(|task| queue.state.nodes().get(task.node.as_ref()?));
    if let Some(node) = nodes.find(|node| node.state != NodeState::Ready) {
        Some(format!("waits for node {}, which is not responding", node.hostname))
    } else if !lagging_tasks.iter().any(|task| queue.missed_read_deadline(task)) {
        Some(format!("waits for the programs of service {name} to read the new version"))
    } else if queue.service.is_paused() {
        Some(RotationMessage::ReadersPaused { service: name }.to_string())
    } else {
        Some(format!("replaces tasks of service {name} that have not read the new version"))
    }
}

/// Whether the task's program may still be using an old version of the rotated secret, because it has not read the new
/// file yet. Only files with `on-change=auto` count.
fn may_use_old_version(queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    let mut files = task.files.iter().filter(|file| file.secret == rotation.secret);
    files.any(|file| may_use_old_value(queue.state, queue.service, task, file))
}

/// Returns the phase and the message that a rotation should have during its rollback. The rollback is finished when the
/// workers have erased the failed version, and every task has verified the previous one.
fn next_rollback_phase(state: &State, rotation: &Rotation, queues: &[RolloutQueue<'_>]) -> (RotationPhase, String) {
    let current_version = state.secrets().get(&rotation.secret).and_then(|secret| secret.current);
    // A rollback makes the previous version current again. If it is not, there is nothing to go back to.
    let previous_version = match rotation.from {
        Some(version) if current_version == Some(version) => version,
        _ => {
            let message =
                format!("{}; the previous version is no longer available; rotate the secret again", rotation.message);
            return (RotationPhase::Failed, message);
        }
    };
    // To check how far the rollback has got, treat it as a rotation to the previous version.
    let rollback = Rotation { to: previous_version, ..rotation.clone() };

    if !queues.iter().all(|queue| has_rolled_back(queue, &rollback)) || awaits_erasure(state, rotation) {
        return (RotationPhase::RollingBack, rotation.message.clone());
    }
    if state.rotation_progress(&rollback).iter().all(|counts| counts.verified == counts.tasks) {
        return (RotationPhase::RolledBack, rotation.message.clone());
    }
    if let Some(task) = queues.iter().find_map(|queue| queue.live_tasks().find(|task| is_held(queue, task, &rollback)))
    {
        let cause = format!("task {} cannot be replaced now, and keeps a still earlier version", task.name);
        return (RotationPhase::Failed, format!("{}; {cause}", rotation.message));
    }

    // If a worker cannot deliver the previous version either, the rollback could wait forever.
    let mut tasks = queues.iter().flat_map(RolloutQueue::live_tasks);
    match tasks.find_map(|task| delivery_failure(state, task, &rollback)) {
        Some(failure) => {
            (RotationPhase::Failed, format!("{}; v{previous_version} fails too: {failure}", rotation.message))
        }
        None => (RotationPhase::RollingBack, rotation.message.clone()),
    }
}

/// Whether all tasks of the service that can do so have returned to the previous version, which is `rollback.to`.
fn has_rolled_back(queue: &RolloutQueue<'_>, rollback: &Rotation) -> bool {
    // Wait until every replica has a task again. The exception is a service that was already failing before the
    // rotation, which may never get there.
    if !all_slots_filled(queue, rollback) && find_preexisting_failure(queue, rollback).is_none() {
        return false;
    }
    // Until its reload hook has finished, a program may still use the failed version. Then it has to come back.
    queue.unfinished_tasks().all(|task| has_switched(queue, task, rollback) || is_held(queue, task, rollback))
        && !queue.live_tasks().any(|task| is_reloading(task) || is_on_trial(queue.state, task))
}

/// Whether the rollback of `rotation` still has to wait for a worker to erase a file with the failed version. Files of
/// pinned or one-off services keep that version, so they count only if their erasure is pending anyway.
fn awaits_erasure(state: &State, rotation: &Rotation) -> bool {
    let mut file_records = state.file_records_of_version(&rotation.secret, rotation.to);
    file_records.any(|(key, record)| record.is_live() && (record.erasure_pending || !is_kept_by_rollback(state, key)))
}

/// Whether a file keeps its version even if the rotation to that version is rolled back. That is so if the service is
/// pinned to the version, or is a one-off run of a program.
fn is_kept_by_rollback(state: &State, key: &FileRecordKey) -> bool {
    let Some(task) = state.tasks().get(&key.task) else { return false };
    let Some(service) = state.services().get(&task.service) else { return false };
    let mut grants = service.spec.grants.iter();
    service.spec.one_off || grants.any(|grant| grant.secret == key.secret && grant.pinned == Some(key.version))
}

/// Returns the error if the task's worker could not write the rotation's version, or could not notify the program.
fn delivery_failure(state: &State, task: &Task, rotation: &Rotation) -> Option<String> {
    let (key, record) = state.file_records_of_task(&task.id).find(|(key, record)| {
        key.secret == rotation.secret && key.version == rotation.to && record.state == FileRecordState::Failed
    })?;
    Some(format!("task {}: file {}: {}", task.name, key.file_target(), record.message))
}

/// Whether the task was assigned the version `rotation.to`, and its program cannot still use another version.
fn has_switched(queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    is_assigned(queue, task, rotation) && !may_use_old_version(queue, task, rotation)
}

fn is_assigned(queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    queue.service.rotated_targets_of_task(task, rotation).all(|target| {
        let mut files = task.files.iter();
        files.any(|file| file.target == target && file.secret == rotation.secret && file.version == rotation.to)
    })
}

/// Whether the task does not get the version `rotation.to` until an operator acts, for example resumes an update.
fn is_held(queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    task.is_live() && !may_change_now(queue, task) && !is_assigned(queue, task, rotation)
}

/// Whether every replica of the service has a task, apart from those that will never be restarted.
///
/// A service that syncs secrets into a Docker Swarm is different, because the Swarm keeps using the old value while no
/// task syncs it. For such a service, this is `true` only once a reachable task has synced the rotated secret.
fn all_slots_filled(queue: &RolloutQueue<'_>, rotation: &Rotation) -> bool {
    if queue.service.spec.run.executor.is_swarm() {
        return queue.live_tasks().any(|task| has_applied_secret(queue.state, task, &rotation.secret));
    }
    queue.slots().iter().all(|slot| {
        // A task that is being stopped does not count, because its replacement may fail with the new version.
        let is_occupied = slot.tasks.iter().any(|task| task.is_live() || queue.state.is_unreachable(task));
        is_occupied || (!slot.is_stopping() && queue.next_restart(slot) == Restart::Never)
    })
}

/// Describes the first failure that the new version caused: a failed task, a failed reload hook, or a file that could
/// not be written. Rejected tasks do not count, because they never ran with the version.
fn find_new_failure(queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    queue.tasks().find_map(|task| {
        let is_new_failure =
            failed_with_new_version(queue, task, rotation) && !queue.was_slot_failing(task, rotation.started_at_ms);
        if is_new_failure || reload_hook_failed_in_new_task(queue, task, rotation) {
            return Some(format!("failure of task {}: {}", task.name, error_or_message(task)));
        }
        delivery_failure(queue.state, task, rotation).or_else(|| {
            let has_version =
                has_new_version(task, rotation) && queue.state.has_verified_rotation(queue.service, task, rotation);
            let is_blamed = has_version && !was_created_by_update(queue, task);
            let reason = is_blamed.then(|| program_failure(queue.state, task))??;
            Some(format!("failure of task {}: {reason}", task.name))
        })
    })
}

/// Looks for a task that failed with the new version, but whose replica was already failing before the rotation.
/// Returns the message that describes it.
///
/// Tasks that were rejected before they could start count too, because the rotation would otherwise wait for those
/// replicas forever.
fn find_preexisting_failure(queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    let mut new_tasks = queue.tasks().filter(|task| task.created_at_ms > rotation.started_at_ms);
    let task = new_tasks.find(|task| {
        let is_rejected = task.status.state == TaskState::Rejected && has_new_version(task, rotation);
        let has_failed = is_rejected || failed_with_new_version(queue, task, rotation);
        has_failed && queue.was_slot_failing(task, rotation.started_at_ms)
    })?;
    let error = error_or_message(task);
    Some(format!("task {} fails with the new version as it did with the previous one: {}", task.name, error))
}

/// Whether the task failed with the new version, and neither an update nor another secret explains the failure.
fn failed_with_new_version(queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    let failed_since_start = task.status.state == TaskState::Failed && task.status.since_ms >= rotation.started_at_ms;
    if !failed_since_start || !has_new_version(task, rotation) {
        return false;
    }
    // A one-off program may exit with an error for any reason, so its failure is not blamed on the rotation. A task
    // that an update created counts against that update.
    if queue.service.spec.one_off || was_created_by_update(queue, task) {
        return false;
    }
    !task.files.iter().any(|file| is_likelier_cause(queue.state, file, task, rotation))
}

/// Whether the task was created during the rotation with the new version, and its reload hook then failed.
///
/// This needs a separate check. A failed hook is usually reported for the file that changed, but no file of a new task
/// has changed, so the worker reports it only as the task's error.
fn reload_hook_failed_in_new_task(queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    let has_hook = queue.service.spec.run.reload.is_some();
    let is_new = task.created_at_ms >= rotation.started_at_ms && !was_created_by_update(queue, task);
    let runs_with_error = is_running_idle(task) && !task.status.error.is_empty();
    if !has_hook || !is_new || !runs_with_error || !has_new_version(task, rotation) {
        return false;
    }
    // If one of the task's files has not been delivered, the task's error is about that file and not about the hook.
    task.files.iter().all(|file| verified_since_ms(queue.state, task, file).is_some())
}

fn has_new_version(task: &Task, rotation: &Rotation) -> bool {
    task.files.iter().any(|file| file.secret == rotation.secret && file.version == rotation.to)
}

/// Whether a running update or its rollback created the task. A failure of such a task counts against the update.
fn was_created_by_update(queue: &RolloutQueue<'_>, task: &Task) -> bool {
    let Some(status) = running_update(queue.service) else { return false };
    task.created_at_ms >= status.started_at_ms && task.generation == queue.service.generation
}

/// Whether `file` is a likelier cause of the task's failure than `rotation` is.
///
/// That is the case if the file holds another secret, and its version is either marked as failed already or comes from
/// a rotation that started later.
fn is_likelier_cause(state: &State, file: &SecretFile, task: &Task, rotation: &Rotation) -> bool {
    file.secret != rotation.secret
        && (is_failed_version(state, file) || has_version_of_later_rotation(state, &file.secret, task, rotation))
}

/// Whether the task has the new version of `secret` from a running rotation that started after `rotation`.
fn has_version_of_later_rotation(state: &State, secret: &SecretId, task: &Task, rotation: &Rotation) -> bool {
    let Some(other) = state.running_rotation(secret) else { return false };
    let started_later = (other.started_at_ms, &other.id) > (rotation.started_at_ms, &rotation.id);
    other.phase != RotationPhase::RollingBack && has_new_version(task, other) && started_later
}

/// The task's error, or its status message if it has no error.
fn error_or_message(task: &Task) -> &str {
    if !task.status.error.is_empty() {
        &task.status.error
    } else if !task.status.message.is_empty() {
        &task.status.message
    } else {
        "no reason given"
    }
}
