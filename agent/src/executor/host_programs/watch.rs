//! Decides when to observe host programs: often during a trial, and later only after an exit, a read or a failure.

use std::path::Path;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{BoxStream, FuturesUnordered, unfold};
use rustix::process::Pid;
use tokio::time::{Instant, sleep, timeout};
use wardroom_api::ProgramHealth;

use super::health_check::HealthCheck;
use super::judge::{Observation, Phase, Program, Sample, Trial};
use super::observe::Observer;
use super::stopped_units::StopCause;
use super::unit_state::{UnitState, ask_systemd};
use crate::executor::process::exit_handle;

const TRIAL_INTERVAL: Duration = Duration::from_millis(250);
/// The time for systemd or the engine to notice an exit, and for a new reader to show that it stays.
const EVENT_DELAY: Duration = Duration::from_secs(2);
/// A failure is reported for at least this long, so that a restart loop does not look healthy in between.
const FAILURE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Watch {
    observer: Observer,
    trial: Option<Trial>,
    /// Its result is repeated while the cause lasts, because only a trial notices workers that keep exiting.
    failed_trial: Option<(Trial, ProgramHealth)>,
    first: Option<Observation>,
    last: Observation,
    health: Option<ProgramHealth>,
    health_check: HealthCheck,
    /// Whether a program of `last` still runs as it did with a revoked file.
    is_outdated: bool,
}

impl Watch {
    /// Returns the changes of the programs' health. The time of the trial runs from the first poll.
    pub(super) fn start(observer: Observer, trial: Option<Trial>) -> BoxStream<'static, ProgramHealth> {
        let first = trial.as_ref().map(|trial| trial.before.clone());
        let (last, health_check) = (first.clone().unwrap_or_default(), HealthCheck::default());
        let watch =
            Self { observer, trial, failed_trial: None, last, first, health: None, health_check, is_outdated: false };
        unfold(watch, async |mut watch| {
            // What a check has said about a program that was stopped is void.
            if matches!(watch.health, None | Some(ProgramHealth::Stopped)) {
                watch.health_check = HealthCheck::new(&watch.observer.job);
            }
            let health = match watch.trial.take() {
                Some(trial) => {
                    let result = watch.run_trial(trial).await;
                    watch.health_check.confirm(result).await
                }
                None => watch.next_change().await,
            };
            watch.health = Some(health.clone());
            Some((health, watch))
        })
        .boxed()
    }

    async fn run_trial(&mut self, mut trial: Trial) -> ProgramHealth {
        let began = Instant::now();
        // A program that was crashing may have done so again before the hook ran.
        if self.last.programs.values().any(|sample| sample.restarts > 0)
            && let Some(now) = self.observer.observe(&self.last).await
        {
            self.last = now;
        }
        loop {
            let elapsed = began.elapsed();
            match self.observer.observe(&self.last).await {
                Some(now) => {
                    let last = std::mem::replace(&mut self.last, now);
                    if let Some(health) = trial.judge(&last, &self.last, elapsed) {
                        if health.is_failure() {
                            self.failed_trial = Some((trial, health.clone()));
                        } else {
                            note_stop_causes(&self.observer, &self.last, None).await;
                        }
                        return health;
                    }
                }
                None if elapsed > trial.time_limit() => return ProgramHealth::NotWatched,
                None => {}
            }
            sleep((elapsed / 10).clamp(TRIAL_INTERVAL, EVENT_DELAY)).await;
        }
    }

    async fn next_change(&mut self) -> ProgramHealth {
        loop {
            if let Some(health) = &self.health {
                let event = async {
                    if health.is_failure() {
                        let start = wait_for_start(&self.observer, &self.last);
                        if timeout(FAILURE_INTERVAL, start).await.is_err() {
                            return;
                        }
                    } else {
                        wait_for_event(&self.observer, &self.last, health).await;
                    }
                    sleep(EVENT_DELAY).await;
                };
                let is_stopped = self.last.health(EVENT_DELAY) == ProgramHealth::Stopped;
                tokio::select! {
                    biased;
                    () = event => {}
                    () = self.health_check.next_result(), if !is_stopped => {}
                }
            }
            let observed = self.check().await.unwrap_or(ProgramHealth::NotWatched);
            let health = match self.health_check.confirm(observed).await {
                // That would tell the managers that the program can do without the revoked file.
                ProgramHealth::Running if self.is_outdated => ProgramHealth::NotWatched,
                health => health,
            };
            if self.health.as_ref() != Some(&health) {
                return health;
            }
        }
    }

    async fn check(&mut self) -> Option<ProgramHealth> {
        let now = self.observer.observe(&self.last).await?;
        let crash = now.find_crash(self.first.get_or_insert_with(|| now.clone()), &self.last);
        self.last = now;
        self.is_outdated = self.observer.has_outdated_program(&self.last);
        note_stop_causes(&self.observer, &self.last, self.failed_trial.as_ref().map(|(trial, _)| trial)).await;
        self.failed_trial.take_if(|(trial, _)| crash.is_none() && !trial.is_still_failing(&self.last));
        let lasting = self.failed_trial.as_ref().map(|(_, failure)| failure.clone());
        Some(crash.map(ProgramHealth::Failed).or(lasting).unwrap_or_else(|| self.last.health(EVENT_DELAY)))
    }
}

/// From now on, a unit that is found stopped was stopped by an operator, unless it has already exited by itself.
async fn note_stop_causes(observer: &Observer, last: &Observation, failed_trial: Option<&Trial>) {
    let Observer { job, stopped, .. } = observer;
    for (program, sample) in &last.programs {
        let Program::Unit(unit) = program else { continue };
        if matches!(sample.phase, Phase::Running | Phase::Finished) {
            // A failed dependent must fail the next change here too, before that stops it on another machine.
            for dependent in stopped.dependents(job, unit) {
                let has_failed = |(program, sample): (&Program, &Sample)| {
                    matches!(sample.phase, Phase::Failed(_))
                        || failed_trial.is_some_and(|it| it.has_lost(program, sample))
                };
                if !last.programs.get_key_value(&Program::Reader(dependent.clone())).is_some_and(has_failed) {
                    stopped.forget_dependent(job, unit, &dependent);
                }
            }
        }
        let cause = match stopped.get(job, unit) {
            _ if sample.phase != Phase::Stopped => None,
            Some(StopCause::Change) if sample.must_run => continue,
            Some(StopCause::Revocation(_)) => continue,
            _ => is_disabled(unit).await.then_some(StopCause::Disabled),
        };
        stopped.set(job, unit, cause);
    }
}

/// Waits until a running program exits or, if none runs, until a file is read or a revoked unit starts.
async fn wait_for_event(observer: &Observer, last: &Observation, health: &ProgramHealth) {
    let programs = last.programs.values().map(|sample| sample.pid);
    let pids = programs.chain(last.oldest_reader.map(|(pid, _)| pid));
    let pids: Vec<Pid> = pids.filter_map(|pid| Pid::from_raw(pid.try_into().ok()?)).collect();
    let mut exits: FuturesUnordered<_> = pids.into_iter().map(wait_for_exit).collect();
    let awaits_reader = *health != ProgramHealth::Running || exits.is_empty();
    tokio::select! {
        biased;
        Some(()) = exits.next() => {}
        () = observer.job.reads.wait_for_read(), if awaits_reader => {}
        () = wait_for_start(observer, last) => {}
    }
}

/// Waits until an operator has started a revoked unit. That needs polling, because it may have no file left to read.
async fn wait_for_start(observer: &Observer, last: &Observation) {
    let mut links = Vec::new();
    for (program, sample) in &last.programs {
        if let Program::Unit(unit) = program
            && sample.phase == Phase::Stopped
            && matches!(observer.stopped.get(&observer.job, unit), Some(StopCause::Revocation(_)))
            && let Some(state) = UnitState::of(unit).await
        {
            links.push(format!("/run/systemd/units/invocation:{}", state.get("Id")));
        }
    }
    if links.is_empty() {
        return std::future::pending().await;
    }
    while !links.iter().any(|link| Path::new(link).is_symlink()) {
        sleep(Duration::from_millis(500)).await;
    }
}

async fn wait_for_exit(pid: Pid) {
    // This fails if the process has already exited.
    if let Ok(handle) = exit_handle(pid) {
        let _ = handle.readable().await;
    }
}

/// Whether a stopped unit should stay so after a reboot. It should not if the shutdown has stopped it.
async fn is_disabled(unit: &str) -> bool {
    UnitState::of(unit).await.is_some_and(|state| matches!(state.get("UnitFileState"), "disabled" | "masked"))
        && ask_systemd(&["is-system-running"]).await.is_some_and(|state| state.trim() != "stopping")
}
