//! Moves the services that use a secret to its new version, and all of them back if one fails.
//!
//! `UpdateStatus` is not sufficient: an update that ignores failures ends as `completed`, and an automatic roll-back
//! keeps the start time of the update. So the tasks are counted, and a label of the service shows which rotation the
//! status belongs to.

use std::time::Duration;

use jiff::Timestamp;
use serde_json::Value;
use tokio::time::Instant;
use wardroom_engine::EngineError;

use crate::names::VersionName;
use crate::objects::{Task, change_files};
use crate::rotation_journal::{Journal, LABEL, Phase, RotatedService, STUCK};
use crate::snapshot::{Poller, SwarmSnapshot};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The longest time without another running task. A task that fits on no node stays pending, and Docker's failure
/// action never starts.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(600);
/// How many tasks may fail with the new version before the rotation fails.
const FAILURES_MAX: usize = 3;

/// Why this process has stopped a rotation that is not over.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RotationError {
    /// Another client or an operator has changed the journal.
    #[error("another client has taken over this rotation")]
    TakenOver,
    #[error(
        "rotation {earlier} changes the same services and has not finished; resume or cancel it, then resume this \
         rotation"
    )]
    Blocked { earlier: String },
    #[error("{STUCK}: {0}")]
    Stuck(#[source] MoveError),
    #[error("cannot store the progress of the rotation: {0}")]
    Journal(#[source] EngineError),
    #[error(transparent)]
    Read(EngineError),
}

/// Why the services do not run with the version that they should have.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MoveError {
    #[error("{}", RotationError::TakenOver)]
    TakenOver,
    #[error("Docker has rolled {service} back{}", after_colon(.task_error))]
    RolledBack { service: String, task_error: String },
    #[error("the tasks of {service} fail with this version{}", after_colon(.task_error))]
    TasksFail { service: String, task_error: String },
    #[error("{0}, without progress for {minutes} minutes", minutes = PROGRESS_TIMEOUT.as_secs() / 60)]
    NoProgress(Unfinished),
    #[error("{service}: {source}")]
    Update { service: String, source: EngineError },
    #[error(transparent)]
    Read(EngineError),
}

/// How far a service is with the version that it should have.
#[derive(Debug, thiserror::Error)]
#[error("{service} runs {settled} of {wanted} tasks with this version{}", after_colon(.task_error))]
pub(crate) struct Unfinished {
    service: String,
    settled: u32,
    wanted: u32,
    /// Docker's error of the last task that has failed with the version. May be empty.
    task_error: String,
}

#[derive(Debug, thiserror::Error)]
enum EraseError {
    #[error("a container on {host} still has it, or the node is not responding")]
    Held { host: String },
    #[error(transparent)]
    Engine(#[from] EngineError),
}

fn after_colon(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(": {text}") }
}

/// Runs the rotation until it is over.
pub(crate) async fn run_rotation(
    swarm: &Poller,
    new: &VersionName,
    mut journal: Journal,
) -> Result<Journal, RotationError> {
    wait_for_earlier_rotations(swarm, &journal).await?;
    while !journal.is_over() {
        let before = journal.phase;
        if before == Phase::Erasing {
            if let Err(error) = erase(swarm, &journal).await {
                journal.why = format!("{} was not removed: {error}", journal.from.name);
                // The removal is not retried.
                journal.erases = false;
            }
            journal.phase = Phase::Done;
        } else {
            journal.phase = match move_all(swarm, &journal, new).await {
                Err(MoveError::TakenOver) => return Err(RotationError::TakenOver),
                Err(error @ (MoveError::Update { .. } | MoveError::Read(_))) if before == Phase::Back => {
                    let stuck = RotationError::Stuck(error);
                    journal.why = stuck.to_string();
                    let _ = journal.write(&swarm.engine, &new.id, before).await;
                    return Err(stuck);
                }
                Err(error) if before == Phase::Back => {
                    // Every service has its earlier version again, and there is no other version to try.
                    journal.why = format!("{}; after the return to the earlier version: {error}", journal.why);
                    Phase::RolledBack
                }
                Err(error) => {
                    journal.why = error.to_string();
                    Phase::Back
                }
                Ok(()) if before == Phase::Back => Phase::RolledBack,
                Ok(()) if journal.erases => Phase::Erasing,
                Ok(()) => Phase::Done,
            };
        }
        if journal.is_over() {
            journal.ended_ms = Timestamp::now().as_millisecond();
        }
        if !journal.write(&swarm.engine, &new.id, before).await.map_err(RotationError::Journal)? {
            return Err(RotationError::TakenOver);
        }
    }
    Ok(journal)
}

/// Whether this program may run the rotation. Waits for the next heartbeat of another program, which may have been
/// killed a moment ago.
pub(crate) async fn is_free(swarm: &Poller, rotation: &str) -> Result<bool, EngineError> {
    let first_ms = swarm.read().await?.docker.last_heartbeat_ms(rotation);
    loop {
        let snapshot = swarm.read().await?;
        if snapshot.docker.last_heartbeat_ms(rotation) != first_ms {
            return Ok(false);
        }
        if !snapshot.docker.is_run_elsewhere(rotation) {
            return Ok(true);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Waits for earlier rotations of the same services. Docker has one update status for each service, so a failure would
/// roll back both rotations.
async fn wait_for_earlier_rotations(swarm: &Poller, journal: &Journal) -> Result<(), RotationError> {
    let mut deadline = Instant::now() + PROGRESS_TIMEOUT;
    loop {
        match swarm.read().await {
            Ok(snapshot) => {
                deadline = Instant::now() + PROGRESS_TIMEOUT;
                let all = snapshot.journals();
                // The rotation may have been cancelled meanwhile.
                if !all.iter().any(|own| own.id == journal.id && own.phase == journal.phase) {
                    return Err(RotationError::TakenOver);
                }
                let is_earlier = |other: &Journal| (other.began_ms, &other.id) < (journal.began_ms, &journal.id);
                let mut earlier = all.iter().filter(|other| is_earlier(other) && !other.is_stuck());
                let Some(earlier) = earlier.find(|other| other.shared(&journal.services).is_some()) else {
                    return Ok(());
                };
                if snapshot.is_unattended(&earlier.id) {
                    return Err(RotationError::Blocked { earlier: earlier.id.clone() });
                }
            }
            Err(error) if Instant::now() > deadline => return Err(RotationError::Read(error)),
            Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Gives a service the new version or its earlier one, depending on the phase of the journal.
async fn move_one(
    swarm: &Poller,
    journal: &Journal,
    rotated: &RotatedService,
    new: &VersionName,
) -> Result<(), MoveError> {
    let change = |spec: &mut Value| {
        let is_moved = change_files(spec, &|file, version| Some(wanted(journal, rotated, new, file, version)));
        if is_moved {
            spec["Labels"][LABEL] = Value::from(journal.id.as_str());
        }
        is_moved
    };
    match swarm.engine.edit(&format!("services/{}", rotated.id), change).await {
        Err(source) if !source.is_not_found() => Err(MoveError::Update { service: rotated.name.clone(), source }),
        // The service may have been removed meanwhile.
        _ => Ok(()),
    }
}

async fn move_all(swarm: &Poller, journal: &Journal, new: &VersionName) -> Result<(), MoveError> {
    for rotated in &journal.services {
        move_one(swarm, journal, rotated, new).await?;
    }
    let mut deadline = Instant::now() + PROGRESS_TIMEOUT;
    let mut most_running = 0;
    loop {
        let is_late = Instant::now() > deadline;
        match swarm.read().await {
            Ok(snapshot) => {
                let known = snapshot.docker.versions().find(|version| version.id == new.id);
                let written = known.and_then(|version| Journal::of(&version.spec.labels));
                if written.is_none_or(|written| written.phase != journal.phase) {
                    return Err(MoveError::TakenOver);
                }
                // The client that ran this rotation before may still have moved services to the new version.
                for rotated in journal.services.iter().filter(|_| journal.is_back()) {
                    let service = snapshot.docker.service(&rotated.id);
                    if service.is_some_and(|service| service.spec.has_version(&new.id)) {
                        move_one(swarm, journal, rotated, new).await?;
                    }
                }
                let mut unfinished = None;
                let mut running = 0;
                for rotated in &journal.services {
                    unfinished = unfinished.or(service_progress(&snapshot, rotated, journal, new)?);
                    running += snapshot.docker.task_counts(&rotated.id, Some(journal.target(rotated, &new.id))).running;
                }
                let Some(unfinished) = unfinished else { return Ok(()) };
                if is_late {
                    return Err(MoveError::NoProgress(unfinished));
                }
                if running > most_running {
                    deadline = Instant::now() + PROGRESS_TIMEOUT;
                    most_running = running;
                }
            }
            Err(error) if is_late => return Err(MoveError::Read(error)),
            // Retry: an engine that does not respond for a moment has not undone anything.
            Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Deletes the previous version once no container has it. Writes each service's spec once more before that, because a
/// service could not start after a roll-back to a deleted version.
async fn erase(swarm: &Poller, journal: &Journal) -> Result<(), EraseError> {
    let deadline = Instant::now() + PROGRESS_TIMEOUT;
    while let Some(host) = swarm.read().await?.holder(&journal.from.id).map(str::to_owned) {
        if Instant::now() > deadline {
            return Err(EraseError::Held { host });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    // An object may have been removed meanwhile.
    let done = |result: Result<(), EngineError>| match result {
        Err(error) if !error.is_not_found() => Err(EraseError::Engine(error)),
        _ => Ok(()),
    };
    for rotated in &journal.services {
        let unmark = |spec: &mut Value| {
            let labels = spec["Labels"].as_object_mut();
            labels.is_some_and(|labels| labels.remove(LABEL).is_some())
        };
        done(swarm.engine.edit(&format!("services/{}", rotated.id), unmark).await.map(drop))?;
    }
    done(swarm.engine.delete(&format!("/{}/{}", journal.collection(), journal.from.id)).await)
}

/// The version that a file should have instead of this one.
pub(crate) fn wanted(
    journal: &Journal,
    rotated: &RotatedService,
    new: &VersionName,
    file: &str,
    version: &VersionName,
) -> VersionName {
    match rotated.files.get(file) {
        Some(old) if journal.is_back() && new.id == version.id => old.clone(),
        Some(old) if !journal.is_back() && old.id == version.id => new.clone(),
        _ => version.clone(),
    }
}

/// `None` once the service runs with the version that it should have, or was removed.
pub(crate) fn service_progress(
    snapshot: &SwarmSnapshot,
    rotated: &RotatedService,
    journal: &Journal,
    new: &VersionName,
) -> Result<Option<Unfinished>, MoveError> {
    let target = journal.target(rotated, &new.id);
    let Some(docker) = snapshot.docker.service(&rotated.id) else { return Ok(None) };
    let mut tasks = snapshot.docker.tasks_of(&rotated.id);
    let failed: Vec<&Task> = tasks.clone().filter(|task| task.has_version(target) && task.has_failed()).collect();
    let task_error = failed.last().map(|task| task.status.error.clone()).unwrap_or_default();
    let service = rotated.name.clone();
    if journal.phase == Phase::Rolling {
        if !docker.spec.has_version(target) {
            return Err(MoveError::RolledBack { service, task_error });
        }
        let is_ours = docker.spec.labels.get(LABEL) == Some(&journal.id);
        let state = &docker.update_status.state;
        if is_ours && (state == "paused" || state.starts_with("rollback")) || failed.len() >= FAILURES_MAX {
            return Err(MoveError::TasksFail { service, task_error });
        }
    }
    let counts = snapshot.docker.task_counts(&rotated.id, Some(target));
    let has_other = tasks.any(|task| task.should_run() && !task.has_version(target));
    if counts.settled >= counts.wanted && !has_other {
        return Ok(None);
    }
    Ok(Some(Unfinished { service, settled: counts.settled, wanted: counts.wanted, task_error }))
}
