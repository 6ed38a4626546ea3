//! Moves the services that use a secret to its new version, and all of them back if one fails.
//!
//! Each service goes its own way: [`step`] decides from one read of the Swarm whether it is updated, watched or waited
//! for. [`advance`] carries that out and stores the result in the journal, so that any program can do the next round.
//! Waiting is no failure, and rolls nothing back.

pub(crate) mod step;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;
use wardroom_api::StuckRollback;
use wardroom_engine::{Engine, EngineError};

use self::step::{Rotation, Step, Unfinished, after_colon};
use crate::names::VersionName;
use crate::objects::Service;
use crate::rotation_journal::{Journal, Phase, Progress, RotatedService};
use crate::snapshot::{EngineObjects, Poller, runs_once};
use crate::{audit_log, deployments};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The longest time without progress, apart from the pauses that a service's own settings ask for.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(600);

/// Why this process has stopped a rotation that is not over.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RotationError {
    /// Another client or an operator has changed the journal.
    #[error("another client has taken over this rotation")]
    TakenOver,
    #[error("{0}; afterwards, resume the rotation")]
    Blocked(String),
    #[error("{}", StuckRollback { cause: &.0.to_string() })]
    Stuck(#[source] MoveError),
    #[error("Docker: {0}")]
    Engine(#[from] EngineError),
}

/// Why the services do not run with the version that they should have.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MoveError {
    #[error("the tasks of {service} fail with this version{}", after_colon(.task_error))]
    TasksFail { service: String, task_error: String },
    #[error("{service} {unfinished}, without progress for {minutes} minutes")]
    NoProgress { service: String, unfinished: Unfinished, minutes: u64 },
    #[error("{service}: {source}")]
    Refused { service: String, source: EngineError },
}

/// The result of one round.
pub(crate) enum Round {
    /// Something was written, so the Swarm has to be read again.
    Changed,
    Waiting(Progress),
}

/// When one rotation last made progress.
#[derive(Default)]
pub(crate) struct Timers {
    /// By the id of the service.
    services: BTreeMap<String, Timer>,
    erasing_since: Option<Instant>,
}

struct Timer {
    update_ms: i64,
    most_running: usize,
    since: Instant,
}

impl Timers {
    /// Returns the time limit in minutes if the service's update has started no further task within it.
    fn expired(&mut self, docker: &EngineObjects, service: &Service) -> Option<u64> {
        let update_ms = service.last_update_ms();
        let tasks = docker.tasks_of(&service.id);
        let running = tasks.filter(|task| task.status.state == "running" && task.created_at.unix_ms >= update_ms);
        let now = Timer { update_ms, most_running: running.count(), since: Instant::now() };
        let limit = time_limit(service);
        match self.services.get(&service.id) {
            Some(timer) if timer.update_ms == update_ms && timer.most_running >= now.most_running => {
                (timer.since.elapsed() > limit).then_some(limit.as_secs() / 60)
            }
            _ => {
                self.services.insert(service.id.clone(), now);
                None
            }
        }
    }
}

fn time_limit(service: &Service) -> Duration {
    PROGRESS_TIMEOUT.saturating_add(Duration::from_millis(service.spec.longest_pause_ms()))
}

/// Runs the rotation until it is over. Stops if it has needed an operator, or could not reach Docker, for ten minutes.
pub(crate) async fn run(swarm: &Poller, new: &VersionName, mut journal: Journal) -> Result<Journal, RotationError> {
    let mut timers = Timers::default();
    let mut deadline = Instant::now() + PROGRESS_TIMEOUT;
    while !journal.is_over() {
        let hindrance = match read_and_advance(swarm, new, &mut journal, &mut timers).await {
            Ok(Round::Changed) => continue,
            Ok(Round::Waiting(progress)) if progress.needs_operator => Some(RotationError::Blocked(progress.text)),
            Ok(Round::Waiting(_)) => None,
            // An engine that does not respond for a moment has not undone anything.
            Err(error @ RotationError::Engine(_)) => Some(error),
            Err(error) => return Err(error),
        };
        match hindrance {
            Some(error) if Instant::now() > deadline => return Err(error),
            Some(_) => {}
            None => deadline = Instant::now() + PROGRESS_TIMEOUT,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(journal)
}

async fn read_and_advance(
    swarm: &Poller,
    new: &VersionName,
    journal: &mut Journal,
    timers: &mut Timers,
) -> Result<Round, RotationError> {
    let snapshot = swarm.read().await?;
    let secrets = snapshot.docker.versioned_secrets();
    let found = secrets.values().find_map(|secret| {
        let version = secret.stored_versions().find(|version| version.docker.id == new.id)?;
        Some((secret, version.journal.as_ref()?))
    });
    let Some((secret, stored)) = found.filter(|(_, stored)| stored.phase == journal.phase) else {
        return Err(RotationError::TakenOver);
    };
    let rotation = Rotation { docker: &snapshot.docker, secret, new: &new.id, journal: stored };
    let (round, next) = advance(&swarm.engine, rotation, new, timers).await?;
    *journal = next;
    Ok(round)
}

/// Whether this program may run the rotation. Waits for the next heartbeat of another program, which may have been
/// killed a moment ago.
pub(crate) async fn is_abandoned(swarm: &Poller, rotation: &str) -> Result<bool, EngineError> {
    let first_ms = swarm.read().await?.docker.last_heartbeat_ms(rotation);
    loop {
        let snapshot = swarm.read().await?;
        if snapshot.docker.last_heartbeat_ms(rotation) != first_ms {
            return Ok(false);
        }
        if !snapshot.docker.has_recent_heartbeat(rotation) {
            return Ok(true);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Does all that can be done now. Also returns the journal as it is stored afterwards.
pub(crate) async fn advance(
    engine: &Engine,
    rotation: Rotation<'_>,
    new: &VersionName,
    timers: &mut Timers,
) -> Result<(Round, Journal), RotationError> {
    let before = rotation.journal.phase;
    let mut journal = rotation.journal.clone();
    let outcome = if before == Phase::Erasing {
        erase(engine, rotation.docker, &mut journal, timers).await?
    } else {
        move_services(engine, rotation, new, &mut journal.services, timers).await
    };
    let mut round = Round::Changed;
    match (outcome, before) {
        (Outcome::Unfinished(unfinished), _) => round = unfinished,
        (Outcome::Finished, Phase::Rolling) if journal.erases => journal.phase = Phase::Erasing,
        (Outcome::Finished, Phase::Back) => journal.phase = Phase::RolledBack,
        (Outcome::Finished, _) => journal.phase = Phase::Done,
        (Outcome::Failed(error @ MoveError::Refused { .. }), Phase::Back) => {
            let stuck = RotationError::Stuck(error);
            journal.why = stuck.to_string();
            store_journal(engine, new, &mut journal, before).await?;
            return Err(stuck);
        }
        (Outcome::Failed(error), Phase::Back) => {
            // Every service has its earlier version again, and there is no other version to try.
            journal.why = format!("{}; after the return to the earlier version: {error}", journal.why);
            journal.phase = Phase::RolledBack;
        }
        (Outcome::Failed(error), _) => {
            journal.why = error.to_string();
            journal.phase = Phase::Back;
        }
    }
    journal.waiting = match &round {
        Round::Waiting(progress) => Some(progress.clone()),
        Round::Changed => None,
    };
    if journal != *rotation.journal {
        store_journal(engine, new, &mut journal, before).await?;
    }
    Ok((round, journal))
}

/// Writes the journal, unless another client has moved the rotation on from the phase `before`.
pub(crate) async fn store_journal(
    engine: &Engine,
    new: &VersionName,
    journal: &mut Journal,
    before: Phase,
) -> Result<(), RotationError> {
    if journal.is_over() {
        journal.ended_ms = Timestamp::now().as_millisecond();
    }
    if !journal.write(engine, &new.id, before).await? {
        return Err(RotationError::TakenOver);
    }
    match journal.phase {
        Phase::Done => audit_log::record(engine, "rotation.done", &new.name, "").await,
        Phase::RolledBack => audit_log::record(engine, "rotation.rollback", &new.name, "").await,
        Phase::Rolling | Phase::Erasing | Phase::Back => {}
    }
    Ok(())
}

/// The state of a phase after one round.
enum Outcome {
    Finished,
    Unfinished(Round),
    Failed(MoveError),
}

/// Takes the next step for each service, and notes it in `recorded`.
async fn move_services(
    engine: &Engine,
    rotation: Rotation<'_>,
    new: &VersionName,
    recorded: &mut Vec<RotatedService>,
    timers: &mut Timers,
) -> Outcome {
    let is_back = rotation.journal.is_rollback();
    let mut has_changed = false;
    let mut waits = Vec::new();
    let mut failure = None;
    for (service, mut rotated) in rotation.services() {
        let name = &service.spec.name;
        match rotation.step(service, &rotated) {
            Step::Done => rotated.has_settled |= !is_back,
            // The other services go back next, so a further update would only restart tasks.
            Step::Move if failure.is_some() && !is_back => {}
            Step::Move => match move_service(engine, rotation, new, service, &mut rotated).await {
                Ok(()) => has_changed = true,
                Err(source) if source.status() == Some(400) => {
                    failure = Some(MoveError::Refused { service: name.clone(), source });
                }
                Err(error) => {
                    waits.push(with_limit(format!("{name}: {error}"), timers.expired(rotation.docker, service)));
                }
            },
            Step::Wait(obstacle) => {
                let has_other_spec = !service.spec.has_version(&new.id) && !service.was_rolled_back_by_docker();
                if has_other_spec && !is_back {
                    // Somebody has replaced the rotation's update, so a later rollback is not about it.
                    rotated.updates = 0;
                }
                let text = format!("{name} {obstacle}");
                if obstacle.needs_operator() {
                    timers.services.remove(&service.id);
                    waits.push(Progress { text, needs_operator: true });
                } else {
                    waits.push(with_limit(text, timers.expired(rotation.docker, service)));
                }
            }
            Step::Watch(unfinished) => match timers.expired(rotation.docker, service) {
                Some(minutes) if rotation.is_own_update(service) => {
                    failure = Some(MoveError::NoProgress { service: name.clone(), unfinished, minutes });
                }
                expired => waits.push(with_limit(format!("{name} {unfinished}"), expired)),
            },
            Step::Fail(error) => failure = Some(error),
        }
        match recorded.iter_mut().find(|known| known.id == rotated.id) {
            Some(known) => *known = rotated,
            None => recorded.push(rotated),
        }
    }
    let is_busy = has_changed || !waits.is_empty();
    match failure {
        // On the way back, every other service gets there first.
        Some(error) if !(is_back && is_busy) => Outcome::Failed(error),
        _ if has_changed => Outcome::Unfinished(Round::Changed),
        _ => match waits.into_iter().min_by_key(|progress| progress.needs_operator) {
            Some(progress) => Outcome::Unfinished(Round::Waiting(progress)),
            None => Outcome::Finished,
        },
    }
}

/// A wait that should have ended by itself needs an operator.
fn with_limit(text: String, expired_minutes: Option<u64>) -> Progress {
    match expired_minutes {
        Some(minutes) => {
            Progress { text: format!("{text}, without progress for {minutes} minutes"), needs_operator: true }
        }
        None => Progress { text, needs_operator: false },
    }
}

/// Gives a service the new version or its earlier one, depending on the phase of the journal.
async fn move_service(
    engine: &Engine,
    rotation: Rotation<'_>,
    new: &VersionName,
    service: &Service,
    rotated: &mut RotatedService,
) -> Result<(), EngineError> {
    let journal = rotation.journal;
    let files = rotation.files_to_move(&service.spec);
    let next = |file: &str, version: &VersionName| {
        let wanted = match files.get(file) {
            Some(moved) if moved != version => version,
            Some(_) if journal.is_rollback() => rotated.files.get(file).unwrap_or(&journal.from),
            Some(_) => new,
            None => version,
        };
        Some(wanted.clone())
    };
    if !deployments::move_files(engine, service, &journal.id, next).await? {
        return Ok(());
    }
    if !journal.is_rollback() {
        if rotated.updates == 0 || !files.is_empty() {
            rotated.was_failing = deployments::is_failing(rotation.docker, service);
        }
        rotated.files.extend(files);
        rotated.has_settled = false;
    }
    rotated.updates += 1;
    Ok(())
}

/// Deletes the previous version once no container has it, and no rollback can return to it. If that fails, the journal
/// says why, and it is not tried again.
async fn erase(
    engine: &Engine,
    docker: &EngineObjects,
    journal: &mut Journal,
    timers: &mut Timers,
) -> Result<Outcome, EngineError> {
    let old = journal.from.clone();
    let path = format!("/{}/{}", journal.collection(), old.id);
    let mut give_up = |why: String| {
        journal.why = format!("{} was not removed: {why}", old.name);
        journal.erases = false;
        Ok(Outcome::Finished)
    };
    let wait = |text, needs_operator| Ok(Outcome::Unfinished(Round::Waiting(Progress { text, needs_operator })));
    if let Some(host) = docker.host_with_version(&old.id) {
        if timers.erasing_since.get_or_insert_with(Instant::now).elapsed() < PROGRESS_TIMEOUT {
            return wait(format!("a container on {host} still has {}", old.name), false);
        }
        return give_up(format!("a container on {host} still has it, or the node is not responding"));
    }
    for service in docker.services.iter().filter(|service| service.previous_spec_has_version(&old.id)) {
        // Docker refuses the deletion if the spec has the version.
        if runs_once(docker, service) || service.spec.has_version(&old.id) {
            continue;
        }
        if let Some(obstacle) = deployments::update_in_progress(docker, service) {
            return wait(format!("{} {obstacle}", service.spec.name), obstacle.needs_operator());
        }
        deployments::drop_previous_spec(engine, service).await?;
        return Ok(Outcome::Unfinished(Round::Changed));
    }
    match engine.delete(&path).await {
        Err(refusal) if refusal.status() == Some(400) => give_up(refusal.to_string()),
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(Outcome::Finished),
    }
}
