//! Finishes a rotation once every task has proven the new version, or rolls it back.
//!
//! A failure of a task has one cause. It does not count for a rotation if an update or another rotation caused it, or
//! if the same slot already failed before.

use wardroom_api::RotationMessage;
use wardroom_api::host_files::SYNCING;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::holding::{HoldingKey, HoldingState};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::{Rotation, RotationPhase, RotationProgress};
use wardroom_state::model::service::{Grant, UpdateState};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::reconcile::change_order::ChangeOrder;
use crate::reconcile::decision::Decision;
use crate::reconcile::restart::Restart;
use crate::reconcile::settled::{has_passed_on, is_at_rest, is_reloading};
use crate::reconcile::slots::has_failed_value;
use crate::stale_values::{may_use_old_value, proven_since_ms};

pub(crate) fn decide(state: &State, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    for rotation in state.running_rotations() {
        let followers = state.followers(rotation).map(|service| ChangeOrder::of(state, service, now_ms));
        let step = advance(state, rotation, &followers.collect::<Vec<_>>(), &mut decision);
        decision.commands.extend(step);
    }
    decision
}

/// Returns the command that updates the rotation, or `None` if it is up to date. `turns` are the services that it
/// changes.
fn advance(state: &State, rotation: &Rotation, turns: &[ChangeOrder<'_>], decision: &mut Decision) -> Option<Command> {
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
    turns: &[ChangeOrder<'_>],
    decision: &mut Decision,
) -> Vec<RotationProgress> {
    let mut progress = state.rotation_progress(rotation);
    for (of_service, change_order) in progress.iter_mut().zip(turns) {
        for task in change_order.live().filter(|task| task.node.is_some()) {
            match change_order.rotation_settled_at_ms(task, rotation) {
                Some(at_ms) if at_ms <= change_order.now_ms => {
                    of_service.settled = of_service.settled.saturating_add(1);
                }
                Some(at_ms) => decision.again_at(at_ms),
                None => {}
            }
        }
        if change_order.service.spec.run.executor.is_swarm() {
            // The receipt of its task says nothing about the Swarm.
            of_service.proven = of_service.settled;
        }
        decision.finish(&change_order.service.id);
    }
    progress
}

fn roll_forward(
    state: &State,
    rotation: &Rotation,
    turns: &[ChangeOrder<'_>],
    progress: &[RotationProgress],
) -> (RotationPhase, String) {
    if let Some(failure) = turns.iter().find_map(|change_order| failure(change_order, rotation)) {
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
    for (change_order, of_service) in turns.iter().zip(progress) {
        let moved = is_moved(change_order, rotation, rotation.to) && is_filled(change_order, rotation);
        if moved && of_service.proven == of_service.tasks && of_service.settled == of_service.tasks {
            continue;
        }
        // A service that failed before the rotation and still fails does not block the others, but the rotation cannot
        // be completed there.
        match fails_as_before(change_order, rotation) {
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

fn why_waiting(rotation: &Rotation, turns: &[ChangeOrder<'_>]) -> String {
    let mut reasons = turns.iter().filter_map(|change_order| {
        let why = change_order.why_waiting(rotation).map(str::to_owned);
        why.or_else(|| waits_for_readers(change_order, rotation))
            .or_else(|| waits_for_restart(change_order, rotation))
            .or_else(|| waits_for_swarm(change_order, rotation))
    });
    reasons.next().unwrap_or_default()
}

fn waits_for_swarm(change_order: &ChangeOrder<'_>, rotation: &Rotation) -> Option<String> {
    let spec = &change_order.service.spec;
    if !spec.run.executor.is_swarm() || is_filled(change_order, rotation) {
        return None;
    }
    let Some(task) = change_order.live().find(|task| task.status.state == TaskState::Running) else {
        return Some(RotationMessage::SwarmNotSynced { service: &spec.name }.to_string());
    };
    let progress = change_order.state.syncing(&task.id).and_then(|syncing| syncing.get(&rotation.secret));
    let cause = match progress {
        Some(progress) => progress.text.as_str(),
        None => reason(task).trim_start_matches(SYNCING).trim_start_matches(": "),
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
fn waits_for_restart(change_order: &ChangeOrder<'_>, rotation: &Rotation) -> Option<String> {
    let service = change_order.service;
    let is_left_out = |task: &Task| {
        let files = change_order.in_place(task);
        let gets = |target| files.iter().any(|file| file.target == target && file.version == rotation.to);
        !service.followed_by(task, rotation).all(gets)
    };
    let waits = service.is_paused() && !rotation.paused && change_order.live().any(is_left_out);
    waits.then(|| RotationMessage::UpdatePaused { service: &service.spec.name }.to_string())
}

/// Explains what happens to tasks that have the new version and do not use it yet.
fn waits_for_readers(change_order: &ChangeOrder<'_>, rotation: &Rotation) -> Option<String> {
    let lagging: Vec<&Task> = change_order.live().filter(|task| lags_behind(change_order, task, rotation)).collect();
    let name = &change_order.service.spec.name;
    if !lagging.iter().any(|task| change_order.uses_old_value(task)) {
        return (!lagging.is_empty())
            .then(|| format!("waits for the programs of service {name} to read the new version"));
    }
    Some(if change_order.service.is_paused() {
        RotationMessage::ReadersPaused { service: name }.to_string()
    } else {
        format!("replaces tasks of service {name} that have not read the new version")
    })
}

fn lags_behind(change_order: &ChangeOrder<'_>, task: &Task, rotation: &Rotation) -> bool {
    let mut files = task.files.iter().filter(|file| file.secret == rotation.secret);
    files.any(|file| may_use_old_value(change_order.state, change_order.service, task, file))
}

/// Finishes the rollback when no task and no worker has the failed version, and every task has proven the previous one.
fn roll_back(state: &State, rotation: &Rotation, turns: &[ChangeOrder<'_>]) -> (RotationPhase, String) {
    let current = state.secrets().get(&rotation.secret).and_then(|secret| secret.current);
    let Some(from) = rotation.from.filter(|from| current == Some(*from)) else {
        let message =
            format!("{}; the previous version is no longer available; rotate the secret again", rotation.message);
        return (RotationPhase::Failed, message);
    };
    let mut held = state.holdings_of_version(&rotation.secret, rotation.to);
    // Tasks have to prove the version that the rotation started from.
    let back = Rotation { to: from, ..rotation.clone() };
    let is_back = |change_order: &ChangeOrder<'_>| {
        // A service that failed before the rotation may never fill its slots.
        let is_complete = is_filled(change_order, rotation) || fails_as_before(change_order, &back).is_some();
        // Until its reload hook has finished, a program may still use the failed version.
        is_complete && is_moved(change_order, rotation, from) && !change_order.live().any(is_reloading)
    };
    let is_withdrawn = turns.iter().all(is_back)
        && !held.any(|(key, holding)| holding.is_live() && (holding.owed || !stays_with_task(state, key)));
    if !is_withdrawn {
        return (RotationPhase::RollingBack, rotation.message.clone());
    }
    if state.rotation_progress(&back).iter().all(|of| of.proven == of.tasks) {
        return (RotationPhase::RolledBack, rotation.message.clone());
    }
    // A worker that cannot deliver the previous version either may never prove it.
    let mut tasks = turns.iter().flat_map(ChangeOrder::live);
    match tasks.find_map(|task| undelivered(state, task, &back)) {
        Some(failure) => (RotationPhase::Failed, format!("{}; v{from} fails too: {failure}", rotation.message)),
        None => (RotationPhase::RollingBack, rotation.message.clone()),
    }
}

/// Whether a rollback leaves the file as it is: its grant is pinned to that version, or its task runs once.
fn stays_with_task(state: &State, key: &HoldingKey) -> bool {
    let service = state.tasks().get(&key.task).and_then(|task| state.services().get(&task.service));
    let pins = |grant: &Grant| grant.secret == key.secret && grant.pinned == Some(key.version);
    service.is_some_and(|service| service.spec.one_off || service.spec.grants.iter().any(pins))
}

/// Why the task's worker could not write the rotation's version, or could not tell the program about it.
fn undelivered(state: &State, task: &Task, rotation: &Rotation) -> Option<String> {
    let (key, holding) = state.holdings_of_task(&task.id).find(|(key, holding)| {
        key.secret == rotation.secret && key.version == rotation.to && holding.state == HoldingState::Failed
    })?;
    Some(format!("task {}: file {}: {}", task.name, key.file_target(), holding.message))
}

/// Whether every task was given `version` and may use no other value.
fn is_moved(change_order: &ChangeOrder<'_>, rotation: &Rotation, version: u32) -> bool {
    let given = |task: &Task| {
        let mut targets = change_order.service.followed_by(task, rotation);
        targets.all(|target| {
            let mut files = task.files.iter();
            files.any(|file| file.target == target && file.secret == rotation.secret && file.version == version)
        })
    };
    change_order.unended().all(|task| given(task) && !lags_behind(change_order, task, rotation))
}

/// Whether no slot waits for its next task. A Docker Swarm runs on without the task that syncs it, so that one is
/// waited for even if its node is down.
fn is_filled(change_order: &ChangeOrder<'_>, rotation: &Rotation) -> bool {
    if change_order.service.spec.run.executor.is_swarm() {
        return change_order.live().any(|task| has_passed_on(change_order.state, task, &rotation.secret));
    }
    change_order.slots().iter().all(|place| {
        let occupied = place.tasks.iter().any(|task| !task.status.state.is_final());
        occupied || change_order.restart(place) == Restart::Never
    })
}

/// Returns the first failure that the new version caused: a task that ran and then ended by itself, a failed reload
/// hook, or a file that could not be written. Rejected tasks do not count, because they never ran with the version.
fn failure(change_order: &ChangeOrder<'_>, rotation: &Rotation) -> Option<String> {
    change_order.tasks().find_map(|task| {
        let has_failed =
            has_failed_with(change_order, task, rotation) && !change_order.was_failing(task, rotation.started_at_ms);
        if has_failed || first_reload_failed(change_order, task, rotation) {
            return Some(format!("failure of task {}: {}", task.name, reason(task)));
        }
        undelivered(change_order.state, task, rotation)
    })
}

/// Returns the failure of a task that was given the new version, if its slot failed before the rotation too. Here a
/// rejected task counts, because the rotation would otherwise wait for its slot forever.
fn fails_as_before(change_order: &ChangeOrder<'_>, rotation: &Rotation) -> Option<String> {
    let mut tasks = change_order.tasks().filter(|task| task.created_at_ms > rotation.started_at_ms);
    let task = tasks.find(|task| {
        let is_rejected = task.status.state == TaskState::Rejected && has(task, rotation);
        (is_rejected || has_failed_with(change_order, task, rotation))
            && change_order.was_failing(task, rotation.started_at_ms)
    })?;
    Some(format!("task {} fails with the new version as it did with the previous one: {}", task.name, reason(task)))
}

/// Whether the task failed with the new version, and nothing else explains the failure: no update, and no other secret.
fn has_failed_with(change_order: &ChangeOrder<'_>, task: &Task, rotation: &Rotation) -> bool {
    let failed = task.status.state == TaskState::Failed && task.status.since_ms >= rotation.started_at_ms;
    // A one-off task may fail for other reasons.
    let counts = failed && has(task, rotation) && !change_order.service.spec.one_off;
    counts
        && !is_of_update(change_order, task)
        && !task.files.iter().any(|file| is_cause(change_order.state, file, task, rotation))
}

/// Whether the task started with the new version, and its reload hook failed. No file of a new task has changed, so its
/// worker reports that failure only as the task's error, and not in a receipt.
fn first_reload_failed(change_order: &ChangeOrder<'_>, task: &Task, rotation: &Rotation) -> bool {
    let has_hook = change_order.service.spec.run.reload.is_some();
    let is_new = task.created_at_ms >= rotation.started_at_ms && !is_of_update(change_order, task);
    if !has_hook || !is_new || !is_at_rest(task) || task.status.error.is_empty() || !has(task, rotation) {
        return false;
    }
    // If a file is missing, the error is about that file.
    task.files.iter().all(|file| proven_since_ms(change_order.state, task, file).is_some())
}

fn has(task: &Task, rotation: &Rotation) -> bool {
    let mut files = task.files.iter();
    files.any(|file| file.secret == rotation.secret && file.version == rotation.to)
}

/// Whether a running update created the task. The update then counts the failure.
fn is_of_update(change_order: &ChangeOrder<'_>, task: &Task) -> bool {
    change_order.service.update_status.as_ref().is_some_and(|status| {
        matches!(status.state, UpdateState::Updating | UpdateState::RollbackStarted)
            && task.created_at_ms >= status.started_at_ms
            && task.generation == change_order.service.generation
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
