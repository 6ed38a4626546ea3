//! Moves the services that use a secret to its new version, and moves all of them back if one fails.
//!
//! A rotation runs in rounds, and handles each service independently. Each round reads the Swarm once, and [`step`]
//! decides for each service whether to update it, watch its update, or wait. [`advance`] carries that out and saves the
//! progress in the journal, a label on the new version, so that any process can run the next round. Waiting is not a
//! failure, and never causes a rollback.

pub(crate) mod erase;
pub(crate) mod step;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;
use wardroom_api::StuckRollback;
use wardroom_engine::{Engine, EngineError};
use wardroom_keys::SecretBytes;

use self::step::{Rotation, Step, UpdateProgress, colon_suffix};
use crate::audit_log;
use crate::deployments::{self, Obstacle};
use crate::names::VersionName;
use crate::objects::{FileChange, Service};
use crate::rotation_journal::{Journal, Phase, Progress, RotatedService};
use crate::snapshot::{EngineObjects, Poller};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a rotation may go without progress, in addition to the delays that a service's own settings require.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(600);

/// Why this process has stopped running a rotation that is not finished.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RotationError {
    /// Another client or an operator has changed the rotation's saved progress (its journal), or deleted the new
    /// version.
    #[error("another client has taken over this rotation")]
    TakenOver,
    #[error("{0}; afterwards, resume the rotation")]
    Blocked(String),
    #[error("{}", StuckRollback { cause: &.0.to_string() })]
    Stuck(#[source] MoveError),
    #[error("Docker: {0}")]
    Engine(#[from] EngineError),
}

/// Why a service does not run with the version that the rotation is moving it to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MoveError {
    #[error("the tasks of {service} fail with this version{}", colon_suffix(.task_error))]
    TasksFail { service: String, task_error: String },
    #[error("{service} {progress}, without progress for {minutes} minutes")]
    NoProgress { service: String, progress: UpdateProgress, minutes: u64 },
    #[error("{service}: {source}")]
    Refused { service: String, source: EngineError },
}

/// The result of one round of a rotation, in which the Swarm is read once and each service is advanced by one step.
pub(crate) enum Round {
    /// Something in the Swarm has been changed. The rotation can read the Swarm again and continue at once.
    Changed,
    Waiting(Progress),
}

/// Measures for how long one rotation has made no progress. The timers are not stored, so they restart when another
/// process continues the rotation.
#[derive(Default)]
pub(crate) struct StallTimers {
    /// The timer of each service's update, by the id of the service.
    services: BTreeMap<String, UpdateTimer>,
    /// When the rotation began to wait for the last containers with the old version to stop.
    erasing_since: Option<Instant>,
}

struct UpdateTimer {
    /// When the service update that is being timed began. If the service shows a different start time, another update
    /// has begun, and the timer starts again.
    update_began_ms: i64,
    /// The highest number of this update's tasks that were running at the same time.
    most_running_tasks: usize,
    last_progress: Instant,
}

impl StallTimers {
    /// Checks whether the service's update has stalled, and if so returns the time limit that it has exceeded, in
    /// minutes. The timer restarts whenever a new update begins, or more of its tasks run than before.
    fn check_stalled(&mut self, docker: &EngineObjects, service: &Service) -> Option<u64> {
        let update_began_ms = service.last_update_ms();
        let running_tasks = docker
            .tasks_of(&service.id)
            .filter(|task| task.is_running() && task.created_at.unix_ms >= update_began_ms)
            .count();

        if let Some(timer) = self.services.get(&service.id)
            && timer.update_began_ms == update_began_ms
            && running_tasks <= timer.most_running_tasks
        {
            let limit = stall_time_limit(service);
            return (timer.last_progress.elapsed() > limit).then_some(limit.as_secs() / 60);
        }

        let timer = UpdateTimer { update_began_ms, most_running_tasks: running_tasks, last_progress: Instant::now() };
        self.services.insert(service.id.clone(), timer);
        None
    }
}

/// Returns how long an update of the service may go without starting another task.
fn stall_time_limit(service: &Service) -> Duration {
    PROGRESS_TIMEOUT.saturating_add(Duration::from_millis(service.spec.longest_pause_ms()))
}

/// Runs the rotation until it is over, and returns its final journal. A resumed rotation has no `new_value`.
///
/// Gives up with an error if, for all of [`PROGRESS_TIMEOUT`], the rotation has been waiting for an operator or
/// requests to Docker have failed.
pub(crate) async fn run(
    poller: &Poller,
    new_version: &VersionName,
    new_value: Option<&SecretBytes>,
    mut journal: Journal,
) -> Result<Journal, RotationError> {
    let mut timers = StallTimers::default();
    let mut deadline = Instant::now() + PROGRESS_TIMEOUT;
    while !journal.is_over() {
        let temporary_error = match read_and_advance(poller, new_version, new_value, &mut journal, &mut timers).await {
            Ok(Round::Changed) => continue,
            Ok(Round::Waiting(progress)) if progress.needs_operator => Some(RotationError::Blocked(progress.text)),
            Ok(Round::Waiting(_)) => None,
            // The rotation can continue once the engine responds again.
            Err(error @ RotationError::Engine(_)) => Some(error),
            Err(error) => return Err(error),
        };
        match temporary_error {
            Some(error) if Instant::now() > deadline => return Err(error),
            Some(_) => {}
            // The rotation is waiting for something that ends by itself, which does not count against the timeout.
            None => deadline = Instant::now() + PROGRESS_TIMEOUT,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(journal)
}

/// Reads the Swarm, advances the rotation by at most one step, and updates its stored progress, `journal`. Fails if
/// another client has deleted the new version or changed the rotation's phase.
async fn read_and_advance(
    poller: &Poller,
    new_version: &VersionName,
    new_value: Option<&SecretBytes>,
    journal: &mut Journal,
    timers: &mut StallTimers,
) -> Result<Round, RotationError> {
    let snapshot = poller.read().await?;
    let secrets = snapshot.docker.versioned_secrets();
    let secret_and_journal = secrets.values().find_map(|secret| {
        let version = secret.stored_version(&new_version.id)?;
        Some((secret, version.journal.as_ref()?))
    });
    let Some((secret, stored_journal)) = secret_and_journal else { return Err(RotationError::TakenOver) };
    if stored_journal.phase != journal.phase {
        return Err(RotationError::TakenOver);
    }

    let rotation = Rotation { docker: &snapshot.docker, secret, new_id: &new_version.id, journal: stored_journal };
    let (round, new_journal) = advance(&poller.engine, rotation, new_version, new_value, timers).await?;
    *journal = new_journal;
    Ok(round)
}

/// Whether no other process is running the rotation.
///
/// A process that runs a rotation writes a heartbeat to Docker every few seconds. A recent heartbeat proves nothing,
/// since that process may just have been killed. So this waits until either a new heartbeat arrives (false) or the last
/// one has timed out (true).
pub(crate) async fn is_abandoned(poller: &Poller, rotation_id: &str) -> Result<bool, EngineError> {
    let first_heartbeat_ms = poller.read().await?.docker.last_heartbeat_ms(rotation_id);
    loop {
        let snapshot = poller.read().await?;
        if snapshot.docker.last_heartbeat_ms(rotation_id) != first_heartbeat_ms {
            return Ok(false);
        }
        if !snapshot.docker.has_recent_heartbeat(rotation_id) {
            return Ok(true);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Runs one round of the rotation: does everything that is possible without waiting, and enters the next phase if the
/// current one has ended. Returns the result of the round, and the journal as it is stored afterwards.
pub(crate) async fn advance(
    engine: &Engine,
    rotation: Rotation<'_>,
    new_version: &VersionName,
    new_value: Option<&SecretBytes>,
    timers: &mut StallTimers,
) -> Result<(Round, Journal), RotationError> {
    let old_phase = rotation.journal.phase;
    let mut journal = rotation.journal.clone();
    let outcome = if old_phase == Phase::Erasing {
        erase::advance(engine, rotation, new_value, &mut journal, timers).await?
    } else {
        move_services(engine, rotation, new_version, &mut journal.services, timers).await
    };

    // A phase that has finished or failed counts as a change, so that the caller starts the next round at once.
    let mut round = Round::Changed;
    match (outcome, old_phase) {
        (PhaseOutcome::Unfinished(unfinished_round), _) => round = unfinished_round,
        (PhaseOutcome::Finished, Phase::Rolling) if journal.erases_old => journal.phase = Phase::Erasing,
        (PhaseOutcome::Finished, Phase::RollingBack) => journal.phase = Phase::RolledBack,
        (PhaseOutcome::Finished, _) => journal.phase = Phase::Done,
        (PhaseOutcome::Failed(error @ MoveError::Refused { .. }), Phase::RollingBack) => {
            // Docker refuses to give a service its earlier version again. The rollback stays unfinished until an
            // operator resumes it.
            let stuck_error = RotationError::Stuck(error);
            journal.failure_reason = stuck_error.to_string();
            store_journal(engine, new_version, &mut journal, old_phase).await?;
            return Err(stuck_error);
        }
        (PhaseOutcome::Failed(error), Phase::RollingBack) => {
            // The rollback has failed too, although every service has its earlier version again. There is no other
            // version left to try, so record the error and end the rotation.
            journal.failure_reason =
                format!("{}; after the return to the earlier version: {error}", journal.failure_reason);
            journal.phase = Phase::RolledBack;
        }
        (PhaseOutcome::Failed(error), _) => {
            // A service has failed with the new version, so start the rollback.
            journal.failure_reason = error.to_string();
            journal.phase = Phase::RollingBack;
        }
    }

    journal.waiting = match &round {
        Round::Waiting(progress) => Some(progress.clone()),
        Round::Changed => None,
    };
    if journal != *rotation.journal {
        store_journal(engine, new_version, &mut journal, old_phase).await?;
    }
    Ok((round, journal))
}

/// Writes the journal to Docker, and adds an audit record if the rotation is over. Fails if the stored journal is no
/// longer in `expected_phase`, because another client has changed it.
pub(crate) async fn store_journal(
    engine: &Engine,
    new_version: &VersionName,
    journal: &mut Journal,
    expected_phase: Phase,
) -> Result<(), RotationError> {
    if journal.is_over() {
        journal.ended_ms = Timestamp::now().as_millisecond();
    }
    let was_written = journal.write(engine, &new_version.id, expected_phase).await?;
    if !was_written {
        return Err(RotationError::TakenOver);
    }

    match journal.phase {
        Phase::Done => audit_log::record(engine, "rotation.done", &new_version.name, "").await,
        Phase::RolledBack => audit_log::record(engine, "rotation.rollback", &new_version.name, "").await,
        Phase::Rolling | Phase::Erasing | Phase::RollingBack => {}
    }
    Ok(())
}

/// Whether the rotation's current phase, such as updating the services or deleting the old version, has ended.
enum PhaseOutcome {
    Finished,
    Unfinished(Round),
    Failed(MoveError),
}

impl PhaseOutcome {
    fn waiting(progress: Progress) -> Self {
        Self::Unfinished(Round::Waiting(progress))
    }
}

/// Updates each service of the rotation that can be updated now, checks the progress of the others, and records both in
/// `journal_entries`. Returns whether moving the services has finished, has failed, or needs another call.
async fn move_services(
    engine: &Engine,
    rotation: Rotation<'_>,
    new_version: &VersionName,
    journal_entries: &mut Vec<RotatedService>,
    timers: &mut StallTimers,
) -> PhaseOutcome {
    let docker = rotation.docker;
    let is_rollback = rotation.journal.is_rollback();
    let mut has_changed = false;
    let mut waits = Vec::new();
    let mut failure = None;
    for (service, mut entry) in rotation.services() {
        let name = &service.spec.name;
        let has_tasks = docker.task_counts(&service.id).wanted > 0;
        entry.had_tasks |= has_tasks;
        match rotation.next_step(service, &entry) {
            Step::Done if rotation.could_return_to_failed_version(service) => {
                match deployments::drop_previous_spec(engine, service).await {
                    Ok(_) => has_changed = true,
                    Err(error) => {
                        waits.push(wait_progress(format!("{name}: {error}"), timers.check_stalled(docker, service)));
                    }
                }
            }
            // `has_settled` is about the new version, so a rollback does not set it.
            Step::Done if is_rollback => {}
            Step::Done => entry.has_settled |= has_tasks,
            // Another service has failed, so the rotation is about to be rolled back. Updating this service now would
            // restart its tasks for nothing.
            Step::Move if failure.is_some() && !is_rollback => {}
            Step::Move => match move_service(engine, rotation, new_version, service, &mut entry).await {
                Ok(()) => has_changed = true,
                // Docker considers the new spec invalid. Any other error may be temporary, and is retried.
                Err(source) if source.status() == Some(400) => {
                    failure = Some(MoveError::Refused { service: name.clone(), source });
                }
                Err(error) => {
                    waits.push(wait_progress(format!("{name}: {error}"), timers.check_stalled(docker, service)));
                }
            },
            Step::Wait(obstacle) => {
                let was_overwritten =
                    !service.spec.has_version(&new_version.id) && !service.was_rolled_back_by_docker();
                if was_overwritten && !is_rollback {
                    // Another client has overwritten the rotation's update of this service. Forget that update, so that
                    // the new version is not blamed if Docker rolls the service back later.
                    entry.update_count = 0;
                }
                waits.push(obstacle_progress(docker, service, &obstacle, timers));
            }
            Step::WaitForTasks(progress) => match timers.check_stalled(docker, service) {
                // The rotation fails only if its own update has stalled. It keeps waiting for another client's update.
                Some(minutes) if rotation.is_own_update(service) => {
                    failure = Some(MoveError::NoProgress { service: name.clone(), progress, minutes });
                }
                stalled_minutes => waits.push(wait_progress(format!("{name} {progress}"), stalled_minutes)),
            },
            Step::Fail(error) => failure = Some(error),
        }
        match journal_entries.iter_mut().find(|old_entry| old_entry.id == entry.id) {
            Some(old_entry) => *old_entry = entry,
            None => journal_entries.push(entry),
        }
    }

    // During a rollback, a failure ends the phase only after all other services have been moved back.
    let is_still_rolling_back = is_rollback && (has_changed || !waits.is_empty());
    if let Some(error) = failure
        && !is_still_rolling_back
    {
        return PhaseOutcome::Failed(error);
    }
    if has_changed {
        return PhaseOutcome::Unfinished(Round::Changed);
    }
    if let Some(RotatedService { name, .. }) = rotation.untested_by(journal_entries).filter(|_| waits.is_empty()) {
        let text = format!("{name} has no task to test this version; start or deploy it, or cancel the rotation");
        waits.push(Progress { text, needs_operator: true });
    }
    // Report a wait that will end by itself if there is one (`false` sorts first). The rotation as a whole needs an
    // operator only if all waiting services do.
    match waits.into_iter().min_by_key(|progress| progress.needs_operator) {
        Some(progress) => PhaseOutcome::waiting(progress),
        None => PhaseOutcome::Finished,
    }
}

/// Describes why the rotation is waiting for a service. If only an operator can remove the obstacle, this also resets
/// the service's timer, so that the wait does not count as a stalled update.
fn obstacle_progress(
    docker: &EngineObjects,
    service: &Service,
    obstacle: &Obstacle,
    timers: &mut StallTimers,
) -> Progress {
    let text = format!("{} {obstacle}", service.spec.name);
    if obstacle.needs_operator() {
        timers.services.remove(&service.id);
        return Progress { text, needs_operator: true };
    }
    wait_progress(text, timers.check_stalled(docker, service))
}

/// Describes a wait that normally ends by itself. `stalled_minutes` is set if there has been no progress for too long;
/// the wait is then marked as needing an operator.
fn wait_progress(text: String, stalled_minutes: Option<u64>) -> Progress {
    match stalled_minutes {
        Some(minutes) => {
            Progress { text: format!("{text}, without progress for {minutes} minutes"), needs_operator: true }
        }
        None => Progress { text, needs_operator: false },
    }
}

/// Updates a service to the new version, or during a rollback to its earlier version. Records the update in `entry`,
/// which is the service's entry in the journal.
async fn move_service(
    engine: &Engine,
    rotation: Rotation<'_>,
    new_version: &VersionName,
    service: &Service,
    entry: &mut RotatedService,
) -> Result<(), EngineError> {
    let journal = rotation.journal;
    let files_to_move = rotation.files_to_move(&service.spec);
    let was_updated = deployments::update_files(engine, rotation.docker, service, &journal.id, |file_name, version| {
        if files_to_move.get(file_name) != Some(version) {
            FileChange::Keep
        } else if journal.is_rollback() {
            // The journal has no earlier version for a file that got the new version from another client.
            FileChange::SwitchTo(entry.previous_versions.get(file_name).unwrap_or(&journal.from).clone())
        } else {
            FileChange::SwitchTo(new_version.clone())
        }
    })
    .await?;
    if !was_updated {
        return Ok(());
    }

    if !journal.is_rollback() {
        // With no files left to move, this update only repeats an earlier attempt that Docker has stopped. The service
        // may be failing because of that attempt, so keep what was recorded about the service before it.
        let is_retry = entry.update_count > 0 && files_to_move.is_empty();
        if !is_retry {
            entry.was_failing = deployments::is_failing(rotation.docker, service);
        }
        entry.previous_versions.extend(files_to_move);
        entry.has_settled = false;
    }
    entry.update_count += 1;
    Ok(())
}
