//! Finishes a rotation once every task has proven the new version, or rolls it back.
//!
//! A failure of a task has one cause. It does not count for a rotation if an update or another rotation caused it, or
//! if the same slot already failed before.

use wardroom_api::RotationMessage;
use wardroom_api::TaskActivity;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::{Rotation, RotationPhase, RotationProgress};
use wardroom_state::model::service::{Grant, UpdateState};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::reconcile::decision::Decision;
use crate::reconcile::restart::Restart;
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::reconcile::settled::{has_passed_on, is_at_rest, is_reloading};
use crate::reconcile::slots::has_failed_value;
use crate::stale_values::{may_use_old_value, verified_since_ms};

pub(crate) fn decide(state: &State, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    for rotation in state.running_rotations() {
        let followers = state.followers(rotation).map(|service| RolloutQueue::of(state, service, now_ms));
        let step = advance(state, rotation, &followers.collect::<Vec<_>>(), &mut decision);
        decision.commands.extend(step);
    }
    decision
}

/// Returns the command that updates the rotation, or `None` if it is up to date. `turns` are the services that it
/// changes.
fn advance(state: &State, rotation: &Rotation, turns: &[RolloutQueue<'_>], decision: &mut Decision) -> Option<Command> {
    let progress = progress(state, rotation, turns, decision);
    let (phase, message) = match rotation.phase {
        RotationPhase::RollingBack => roll_back(state, rotation, turns),
        _ => roll_forward(state, rotation, turns, &progress),
    };
    let moved = phase != rotation.phase || message != rotation.message || progress != rotation.progress;
    moved.then(|| Command::AdvanceRotation { rotation: rotation.id.clone(), phase, progress, message })
}

/// Whether the command only counts tasks. No decision depends on these numbers.
pub(crate) fn is_progress(state: &State, command: &Command) -> bool {
    let Command::AdvanceRotation { rotation, phase, message, .. } = command else { return false };
    let before = state.rotations().get(rotation);
    before.is_some_and(|before| (before.phase, &before.message) == (*phase, message))
}

/// For each service: counts the tasks that have proven the new version, and those that have settled with it.
fn progress(
    state: &State,
    rotation: &Rotation,
    turns: &[RolloutQueue<'_>],
    decision: &mut Decision,
) -> Vec<RotationProgress> {
    let mut progress = state.rotation_progress(rotation);
    for (of_service, rollout_queue) in progress.iter_mut().zip(turns) {
        for task in rollout_queue.live().filter(|task| task.node.is_some()) {
            match rollout_queue.rotation_settled_at_ms(task, rotation) {
                Some(at_ms) if at_ms <= rollout_queue.now_ms => {
                    of_service.settled = of_service.settled.saturating_add(1);
                }
                Some(at_ms) => decision.again_at(at_ms),
                None => {}
            }
        }
        if rollout_queue.service.spec.run.executor.is_swarm() {
            // The receipt of its task says nothing about the Swarm.
            of_service.verified = of_service.settled;
        }
        decision.finish(&rollout_queue.service.id);
    }
    progress
}

fn roll_forward(
    state: &State,
    rotation: &Rotation,
    turns: &[RolloutQueue<'_>],
    progress: &[RotationProgress],
) -> (RotationPhase, String) {
    if let Some(failure) = turns.iter().find_map(|rollout_queue| failure(rollout_queue, rotation)) {
        return if state.can_roll_back(rotation) {
            (RotationPhase::RollingBack, RotationMessage::RolledBack { cause: &failure }.to_string())
        } else {
            let cause = format!("{failure}; there is no previous version to return to");
            (RotationPhase::Failed, RotationMessage::Failed { cause: &cause }.to_string())
        };
    }
    let mut rolls = false;
    let mut verifies = false;
    let mut fails = None;
    for (rollout_queue, of_service) in turns.iter().zip(progress) {
        let moved = is_moved(rollout_queue, rotation, rotation.to) && is_filled(rollout_queue, rotation);
        if moved && of_service.verified == of_service.tasks && of_service.settled == of_service.tasks {
            continue;
        }
        // A service that failed before the rotation and still fails does not block the others, but the rotation cannot
        // be completed there.
        match fails_as_before(rollout_queue, rotation) {
            Some(failure) => fails = Some(failure),
            None if moved => verifies = true,
            None => rolls = true,
        }
    }
    match fails {
        _ if rolls => (RotationPhase::Rolling, why_waiting(rotation, turns)),
        _ if verifies => (RotationPhase::Verifying, String::new()),
        Some(failure) => (RotationPhase::Failed, failure),
        None => (RotationPhase::Done, String::new()),
    }
}

fn why_waiting(rotation: &Rotation, turns: &[RolloutQueue<'_>]) -> String {
    let mut reasons = turns.iter().filter_map(|rollout_queue| {
        let why = rollout_queue.why_waiting(rotation).map(str::to_owned);
        why.or_else(|| waits_for_readers(rollout_queue, rotation))
            .or_else(|| waits_for_restart(rollout_queue, rotation))
            .or_else(|| waits_for_swarm(rollout_queue, rotation))
    });
    reasons.next().unwrap_or_default()
}

fn waits_for_swarm(rollout_queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    let spec = &rollout_queue.service.spec;
    if !spec.run.executor.is_swarm() || is_filled(rollout_queue, rotation) {
        return None;
    }
    let Some(task) = rollout_queue.live().find(|task| task.status.state == TaskState::Running) else {
        return Some(RotationMessage::SwarmNotSynced { service: &spec.name }.to_string());
    };
    let progress = rollout_queue.state.syncing(&task.id).and_then(|syncing| syncing.get(&rotation.secret));
    let cause = match progress {
        Some(progress) => progress.text.as_str(),
        None => match TaskActivity::parse(reason(task)) {
            Some(TaskActivity::Syncing { waits_for }) => waits_for,
            _ => reason(task),
        },
    };
    Some(if cause.is_empty() {
        "waits for the Docker Swarm".to_owned()
    } else if progress.is_some_and(|progress| progress.needs_operator) {
        RotationMessage::SwarmBlocked { cause }.to_string()
    } else {
        RotationMessage::SwarmBusy { cause }.to_string()
    })
}

/// Explains a task that gets the new version only when it is replaced, which a paused update prevents.
fn waits_for_restart(rollout_queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    let service = rollout_queue.service;
    let is_left_out = |task: &Task| {
        let files = rollout_queue.in_place(task);
        let gets = |target| files.iter().any(|file| file.target == target && file.version == rotation.to);
        !service.followed_by(task, rotation).all(gets)
    };
    let waits = service.is_paused() && !rotation.paused && rollout_queue.live().any(is_left_out);
    waits.then(|| RotationMessage::UpdatePaused { service: &service.spec.name }.to_string())
}

/// Explains what happens to tasks that have the new version and do not use it yet.
fn waits_for_readers(rollout_queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    let lagging: Vec<&Task> = rollout_queue.live().filter(|task| lags_behind(rollout_queue, task, rotation)).collect();
    let name = &rollout_queue.service.spec.name;
    if !lagging.iter().any(|task| rollout_queue.uses_old_value(task)) {
        return (!lagging.is_empty())
            .then(|| format!("waits for the programs of service {name} to read the new version"));
    }
    Some(if rollout_queue.service.is_paused() {
        RotationMessage::ReadersPaused { service: name }.to_string()
    } else {
        format!("replaces tasks of service {name} that have not read the new version")
    })
}

fn lags_behind(rollout_queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    let mut files = task.files.iter().filter(|file| file.secret == rotation.secret);
    files.any(|file| may_use_old_value(rollout_queue.state, rollout_queue.service, task, file))
}

/// Finishes the rollback when no task and no worker has the failed version, and every task has proven the previous one.
fn roll_back(state: &State, rotation: &Rotation, turns: &[RolloutQueue<'_>]) -> (RotationPhase, String) {
    let current = state.secrets().get(&rotation.secret).and_then(|secret| secret.current);
    let Some(from) = rotation.from.filter(|from| current == Some(*from)) else {
        let message =
            format!("{}; the previous version is no longer available; rotate the secret again", rotation.message);
        return (RotationPhase::Failed, message);
    };
    let mut held = state.file_records_of_version(&rotation.secret, rotation.to);
    // Tasks have to prove the version that the rotation started from.
    let back = Rotation { to: from, ..rotation.clone() };
    let is_back = |rollout_queue: &RolloutQueue<'_>| {
        // A service that failed before the rotation may never fill its slots.
        let is_complete = is_filled(rollout_queue, rotation) || fails_as_before(rollout_queue, &back).is_some();
        // Until its reload hook has finished, a program may still use the failed version.
        is_complete && is_moved(rollout_queue, rotation, from) && !rollout_queue.live().any(is_reloading)
    };
    let is_withdrawn = turns.iter().all(is_back)
        && !held.any(|(key, file_record)| {
            file_record.is_live() && (file_record.erasure_pending || !stays_with_task(state, key))
        });
    if !is_withdrawn {
        return (RotationPhase::RollingBack, rotation.message.clone());
    }
    if state.rotation_progress(&back).iter().all(|of| of.verified == of.tasks) {
        return (RotationPhase::RolledBack, rotation.message.clone());
    }
    // A worker that cannot deliver the previous version either may never prove it.
    let mut tasks = turns.iter().flat_map(RolloutQueue::live);
    match tasks.find_map(|task| undelivered(state, task, &back)) {
        Some(failure) => (RotationPhase::Failed, format!("{}; v{from} fails too: {failure}", rotation.message)),
        None => (RotationPhase::RollingBack, rotation.message.clone()),
    }
}

/// Whether a rollback leaves the file as it is: its grant is pinned to that version, or its task runs once.
fn stays_with_task(state: &State, key: &FileRecordKey) -> bool {
    let service = state.tasks().get(&key.task).and_then(|task| state.services().get(&task.service));
    let pins = |grant: &Grant| grant.secret == key.secret && grant.pinned == Some(key.version);
    service.is_some_and(|service| service.spec.one_off || service.spec.grants.iter().any(pins))
}

/// Why the task's worker could not write the rotation's version, or could not tell the program about it.
fn undelivered(state: &State, task: &Task, rotation: &Rotation) -> Option<String> {
    let (key, file_record) = state.file_records_of_task(&task.id).find(|(key, file_record)| {
        key.secret == rotation.secret && key.version == rotation.to && file_record.state == FileRecordState::Failed
    })?;
    Some(format!("task {}: file {}: {}", task.name, key.file_target(), file_record.message))
}

/// Whether every task was given `version` and may use no other value.
fn is_moved(rollout_queue: &RolloutQueue<'_>, rotation: &Rotation, version: u32) -> bool {
    let given = |task: &Task| {
        let mut targets = rollout_queue.service.followed_by(task, rotation);
        targets.all(|target| {
            let mut files = task.files.iter();
            files.any(|file| file.target == target && file.secret == rotation.secret && file.version == version)
        })
    };
    rollout_queue.unended().all(|task| given(task) && !lags_behind(rollout_queue, task, rotation))
}

/// Whether no slot waits for its next task. A Docker Swarm runs on without the task that syncs it, so that one is
/// waited for even if its node is down.
fn is_filled(rollout_queue: &RolloutQueue<'_>, rotation: &Rotation) -> bool {
    if rollout_queue.service.spec.run.executor.is_swarm() {
        return rollout_queue.live().any(|task| has_passed_on(rollout_queue.state, task, &rotation.secret));
    }
    rollout_queue.slots().iter().all(|place| {
        let occupied = place.tasks.iter().any(|task| !task.status.state.is_final());
        occupied || rollout_queue.restart(place) == Restart::Never
    })
}

/// Returns the first failure that the new version caused: a task that ran and then ended by itself, a failed reload
/// hook, or a file that could not be written. Rejected tasks do not count, because they never ran with the version.
fn failure(rollout_queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    rollout_queue.tasks().find_map(|task| {
        let has_failed =
            has_failed_with(rollout_queue, task, rotation) && !rollout_queue.was_failing(task, rotation.started_at_ms);
        if has_failed || first_reload_failed(rollout_queue, task, rotation) {
            return Some(format!("failure of task {}: {}", task.name, reason(task)));
        }
        undelivered(rollout_queue.state, task, rotation)
    })
}

/// Returns the failure of a task that was given the new version, if its slot failed before the rotation too. Here a
/// rejected task counts, because the rotation would otherwise wait for its slot forever.
fn fails_as_before(rollout_queue: &RolloutQueue<'_>, rotation: &Rotation) -> Option<String> {
    let mut tasks = rollout_queue.tasks().filter(|task| task.created_at_ms > rotation.started_at_ms);
    let task = tasks.find(|task| {
        let is_rejected = task.status.state == TaskState::Rejected && has(task, rotation);
        (is_rejected || has_failed_with(rollout_queue, task, rotation))
            && rollout_queue.was_failing(task, rotation.started_at_ms)
    })?;
    Some(format!("task {} fails with the new version as it did with the previous one: {}", task.name, reason(task)))
}

/// Whether the task failed with the new version, and nothing else explains the failure: no update, and no other secret.
fn has_failed_with(rollout_queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    let failed = task.status.state == TaskState::Failed && task.status.since_ms >= rotation.started_at_ms;
    // A one-off task may fail for other reasons.
    let counts = failed && has(task, rotation) && !rollout_queue.service.spec.one_off;
    counts
        && !is_of_update(rollout_queue, task)
        && !task.files.iter().any(|file| is_cause(rollout_queue.state, file, task, rotation))
}

/// Whether the task started with the new version, and its reload hook failed. No file of a new task has changed, so its
/// worker reports that failure only as the task's error, and not in a receipt.
fn first_reload_failed(rollout_queue: &RolloutQueue<'_>, task: &Task, rotation: &Rotation) -> bool {
    let has_hook = rollout_queue.service.spec.run.reload.is_some();
    let is_new = task.created_at_ms >= rotation.started_at_ms && !is_of_update(rollout_queue, task);
    if !has_hook || !is_new || !is_at_rest(task) || task.status.error.is_empty() || !has(task, rotation) {
        return false;
    }
    // If a file is missing, the error is about that file.
    task.files.iter().all(|file| verified_since_ms(rollout_queue.state, task, file).is_some())
}

fn has(task: &Task, rotation: &Rotation) -> bool {
    let mut files = task.files.iter();
    files.any(|file| file.secret == rotation.secret && file.version == rotation.to)
}

/// Whether a running update created the task. The update then counts the failure.
fn is_of_update(rollout_queue: &RolloutQueue<'_>, task: &Task) -> bool {
    rollout_queue.service.update_status.as_ref().is_some_and(|status| {
        matches!(status.state, UpdateState::Updating | UpdateState::RollbackStarted)
            && task.created_at_ms >= status.started_at_ms
            && task.generation == rollout_queue.service.generation
    })
}

/// Whether another secret's version is the more likely cause: it has failed already, or its rotation started later.
fn is_cause(state: &State, file: &SecretFile, task: &Task, rotation: &Rotation) -> bool {
    file.secret != rotation.secret && (has_failed_value(state, file) || is_later(state, &file.secret, task, rotation))
}

fn is_later(state: &State, secret: &SecretId, task: &Task, rotation: &Rotation) -> bool {
    state.running_rotation(secret).is_some_and(|other| {
        let forward = other.phase != RotationPhase::RollingBack;
        let starts_later = (other.started_at_ms, &other.id) > (rotation.started_at_ms, &rotation.id);
        forward && has(task, other) && starts_later
    })
}

fn reason(task: &Task) -> &str {
    match (task.status.error.as_str(), task.status.message.as_str()) {
        ("", "") => "no reason given",
        ("", message) => message,
        (error, _) => error,
    }
}
