//! Reloads and watches the host programs that use the files of a task.
//!
//! `observe` asks systemd, the container engine and the kernel about them. `judge` derives their health from the
//! answers, and `watch` decides when to ask. `unit_state` reads systemd's properties, and `stopped_units` remembers why
//! a unit is stopped. `health_check` asks the programs themselves. `dependents` has the units that depend on others,
//! and `start_guard` keeps units from starting without a revoked file.
//!
//! This file runs the reload hook, for the units that should run.

mod dependents;
mod health_check;
mod judge;
mod observe;
mod start_guard;
mod stopped_units;
mod unit_state;
mod watch;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use wardroom_api::ProgramHealth;
use wardroom_api::v1::Reload;
use wardroom_engine::Engine;

use self::judge::{Group, Phase};
use self::observe::{Observer, hook_units};
use self::stopped_units::StopCause;
pub(crate) use self::stopped_units::StoppedUnits;
use self::unit_state::{MonotonicTime, UnitState};
use self::watch::Watch;
use super::reload::{self, ReloadError, restarted_units};
use super::{FileChange, Job, unit};
use crate::files::Target;

pub(super) struct HostPrograms {
    observer: Observer,
    /// The service's path, at which programs find the files.
    path: Option<PathBuf>,
    /// The mutex is never locked. It only lets a reference to this struct be held across an `await`.
    health: Mutex<BoxStream<'static, ProgramHealth>>,
    /// What the last trial has expected.
    lasting_groups: BTreeSet<Group>,
    hook_ended_at: Mutex<Instant>,
    /// When the task got its first files, unless they have changed since. A unit that has started later has them.
    unchanged_since: Option<MonotonicTime>,
    /// When the hook began that a restart of the worker has cut short.
    interrupted_hook: Mutex<Option<SystemTime>>,
    /// The revoked files for which systemd has not got a guard.
    unguarded: Mutex<BTreeSet<String>>,
    is_on_trial: bool,
    has_failed_trial: bool,
    /// Whether the process of the pidfile was missing before the last change.
    lacked_process: bool,
}

impl HostPrograms {
    pub(super) fn new(job: &Job, path: Option<PathBuf>, engine: Option<Engine>, stopped: StoppedUnits) -> Self {
        stopped.note_task(job);
        let no_reload_since = (!job.revoked_targets.is_empty() && only_reloads(job)).then(Instant::now);
        let containers = engine.zip(path.clone());
        let observer = Observer { job: job.clone(), containers, stopped, has_stopped_process: false, no_reload_since };
        Self {
            health: Watch::start(observer.clone(), None).into(),
            observer,
            path,
            lasting_groups: BTreeSet::new(),
            hook_ended_at: Instant::now().into(),
            unchanged_since: Some(MonotonicTime::now()),
            interrupted_hook: None.into(),
            unguarded: Mutex::default(),
            is_on_trial: false,
            has_failed_trial: false,
            lacked_process: false,
        }
    }

    /// Waits until the programs' health changes. Can be cancelled without losing anything.
    pub(super) async fn next_health(&mut self) -> ProgramHealth {
        let health = self.health.get_mut().next().await.expect("a watch never ends");
        if std::mem::take(&mut self.is_on_trial) {
            self.has_failed_trial = health.is_failure();
        }
        health
    }

    /// Finds the units that an operator has stopped, and those that depend on others. Call it before stopping any.
    pub(super) async fn note_stopped_units(&self) {
        let Observer { job, stopped, .. } = &self.observer;
        for unit in hook_units(job) {
            let cause = match (UnitState::phase_of(unit).await, stopped.get(job, unit)) {
                (phase, Some(revocation @ StopCause::Revocation(_))) if phase != Some(Phase::Running) => revocation,
                // If it awaits the file of another service, no operator has stopped it.
                (Some(Phase::Stopped), known)
                    if !stopped.awaits_file(unit) && !UnitState::has_listening_socket(unit).await =>
                {
                    known.unwrap_or(StopCause::Operator)
                }
                _ => StopCause::Change,
            };
            stopped.set(job, unit, cause.clone());
            if cause == StopCause::Change {
                dependents::note_running(job, unit, stopped).await;
            }
        }
    }

    /// Call it before the service's path leads to the files of another task.
    pub(super) fn expect_other_files(&mut self) {
        self.unchanged_since = None;
    }

    /// At boot, units wait for the service's path. Call this before it appears, or they start without a revoked file.
    pub(super) async fn cancel_pending_starts(&self) -> Result<(), ReloadError> {
        let Observer { job, stopped, no_reload_since, .. } = &self.observer;
        let mut missing = job.revoked_targets.clone();
        for unit in hook_units(job) {
            if let Some(StopCause::Revocation(mut targets)) = stopped.get(job, unit) {
                missing.append(&mut targets);
            }
        }
        self.guard_against(&missing).await;
        // A pidfile does not tell which unit is its own.
        if no_reload_since.is_some() && hook_units(job).is_empty() {
            return dependents::hold_bound_units(job, stopped).await;
        }
        for unit in hook_units(job) {
            if !missing.is_empty() && UnitState::of(unit).await.is_some_and(|state| !state.is_up()) {
                dependents::stop_with_triggers(job, unit, stopped).await?;
            }
        }
        Ok(())
    }

    async fn guard_against(&self, missing: &BTreeSet<String>) {
        if let Some(path) = &self.path
            && start_guard::add(&self.observer.job, path, missing).await.is_err()
        {
            self.unguarded.lock().extend(missing.clone());
        }
    }

    /// A failed guard must not keep a file from being erased. So it fails the hook, which is reported and repeated.
    async fn retry_guards(&self) -> Result<(), ReloadError> {
        let Some(path) = &self.path else { return Ok(()) };
        let mut missing = self.unguarded.lock().clone();
        missing.retain(|target| !Target::parse(target).is_ok_and(|target| path.join(target.as_str()).exists()));
        if !missing.is_empty() {
            start_guard::add(&self.observer.job, path, &missing).await?;
            start_guard::reload_systemd(&self.observer.job).await?;
        }
        self.unguarded.lock().clear();
        Ok(())
    }

    /// Call it when the task ends.
    pub(super) async fn leave_guards(&self) {
        if let Some(path) = &self.path {
            start_guard::leave(&self.observer.job, path).await;
        }
    }

    pub(super) async fn restore_bound_units(&self) {
        if let Some(files_since) = self.unchanged_since {
            dependents::restore_bound_units(&self.observer.job, &self.observer.stopped, files_since).await;
        }
    }

    pub(super) async fn prepare_change(&mut self, change: &FileChange) -> ProgramHealth {
        *self.interrupted_hook.get_mut() = change.resumes_hook;
        let Observer { job, stopped, .. } = &self.observer;
        if !change.is_start {
            self.unchanged_since = None;
            self.note_stopped_units().await;
        }
        for unit in hook_units(job) {
            let missing = match stopped.get(job, unit) {
                Some(StopCause::Revocation(missing)) => &(&missing | &change.revoked) - &change.targets,
                None | Some(StopCause::Change) if !change.revoked.is_empty() => change.revoked.clone(),
                _ => continue,
            };
            let cause = if missing.is_empty() { StopCause::Change } else { StopCause::Revocation(missing) };
            stopped.set(job, unit, cause);
        }
        self.guard_against(&change.revoked).await;
        let skips_reload = !change.revoked.is_empty() && only_reloads(job);
        self.observer.no_reload_since = self.observer.no_reload_since.or(Some(Instant::now())).filter(|_| skips_reload);

        // A process that was already down must not block the value that repairs it. The rollback of the value that has
        // ended it still fails, so that the operator learns of that.
        let is_down = self.observer.lacks_process();
        let was_down = std::mem::replace(&mut self.lacked_process, is_down);
        let has_crashed = std::mem::take(&mut self.has_failed_trial) && !was_down;
        self.observer.has_stopped_process = is_down && !has_crashed && !change.is_start;
        let mut trial = self.observer.begin_trial(change).await;
        self.is_on_trial = trial.is_some();
        if let Some(trial) = &mut trial {
            trial.is_resumed = change.resumes_trial;
            // Soon after a rollback, or after a crash, no process is old. Only the last trial knows what is normal.
            if self.hook_ended_at.get_mut().elapsed() < 2 * trial.time_limit() || !trial.before.has_running_program() {
                trial.lasting_groups.append(&mut self.lasting_groups);
            }
            self.lasting_groups.clone_from(&trial.lasting_groups);
        }
        let health = if trial.is_some() { ProgramHealth::Monitored } else { ProgramHealth::NotWatched };
        self.health = Watch::start(self.observer.clone(), trial).into();
        health
    }

    /// Runs the service's reload hook, if it has one, which makes the programs read the files of `job`.
    pub(super) async fn run_hook(&self, job: &Job) -> Result<(), ReloadError> {
        let result = self.reload(job).await;
        *self.hook_ended_at.lock() = Instant::now();
        result.and(self.retry_guards().await)
    }

    /// Names a running job that the hook would interrupt.
    pub(super) async fn job_at_work(&self) -> Option<String> {
        dependents::job_at_work(restarted_units(&self.observer.job.run)).await
    }

    async fn reload(&self, job: &Job) -> Result<(), ReloadError> {
        let Some(hook) = &job.run.reload else { return Ok(()) };
        let (stopped, skips_reload) = (&self.observer.stopped, self.observer.no_reload_since.is_some());
        let is_stopped = self.observer.has_stopped_process && self.observer.lacks_process();
        start_guard::release(job).await;
        if !skips_reload {
            dependents::release_bound_units(job, stopped).await;
        }
        if let ([], Some(how)) = (hook_units(job), &hook.how) {
            return if skips_reload || is_stopped { Ok(()) } else { reload::notify(how, job).await };
        }

        let interrupted_hook = self.interrupted_hook.lock().take();
        if let Some(began_at) = interrupted_hook
            && wait_for_earlier_restart(hook.restarted_units(), began_at).await
        {
            dependents::start(job, hook.restarted_units(), stopped).await;
            return Ok(());
        }

        let (mut to_reload, mut to_restart) = (Vec::new(), Vec::new());
        for unit in hook.restarted_units() {
            if !UnitState::of(unit).await.is_some_and(|state| state.is_scheduled_job()) {
                to_restart.push(unit.clone());
            }
        }
        let has_first_files = |state: &UnitState| self.unchanged_since.is_some_and(|time| state.started_at() > time);
        for unit in hook.reloaded_units() {
            let state = UnitState::of(unit).await;
            match state.as_ref().map(UnitState::phase) {
                Some(Phase::Running) if state.as_ref().is_some_and(UnitState::is_recovering) => {
                    to_restart.push(unit.clone());
                }
                // At boot, systemd starts it as soon as the files are there. A signal would kill it while it starts.
                Some(Phase::Running) if state.as_ref().is_some_and(has_first_files) => {
                    if let Some(StopCause::Revocation(_)) = stopped.get(job, unit) {
                        to_restart.push(unit.clone());
                    } else {
                        stopped.set(job, unit, StopCause::Change);
                        dependents::start(job, std::slice::from_ref(unit), stopped).await;
                    }
                }
                Some(Phase::Running | Phase::Finished) | None => to_reload.push(unit.clone()),
                // A unit that a bad value has crashed cannot be reloaded, and one that is bound to the files has
                // stopped with the daemon.
                _ if stopped.get(job, unit).is_some() || state.is_some_and(|state| state.starts_with_files()) => {
                    to_restart.push(unit.clone());
                }
                _ => stopped.set(job, unit, StopCause::Operator),
            }
        }
        for unit in &to_restart {
            match stopped.get(job, unit) {
                // At boot, systemd starts it without its file.
                Some(StopCause::Revocation(_)) => dependents::stop_with_triggers(job, unit, stopped).await?,
                Some(StopCause::Operator | StopCause::Disabled)
                    if UnitState::phase_of(unit).await != Some(Phase::Stopped) =>
                {
                    stopped.set(job, unit, None);
                }
                _ => {}
            }
        }
        to_restart.retain(|unit| !stopped.stays_stopped(job, unit));
        for unit in to_restart.iter().chain(&to_reload) {
            stopped.set(job, unit, StopCause::Change);
        }
        if !to_restart.is_empty() {
            let triggers = dependents::triggers_to_start(job, &to_restart, stopped).await;
            unit::start("restart", &[triggers.as_slice(), &to_restart].concat(), job).await?;
            dependents::start(job, &to_restart, stopped).await;
        }
        if !to_reload.is_empty() && !skips_reload {
            reload::systemctl("reload", &to_reload, job, reload::TIMEOUT).await?;
        }
        Ok(())
    }
}

fn only_reloads(job: &Job) -> bool {
    job.run.reload.as_ref().is_some_and(Reload::only_reloads)
}

/// Returns `false` if the worker's previous run did not get as far as restarting `units`. Otherwise systemd finishes
/// that restart by itself, and a second one would kill or repeat a job. The trial finds a failure.
async fn wait_for_earlier_restart(units: &[String], began_at: SystemTime) -> bool {
    let mut was_restarted = false;
    for unit in units {
        while let Some(state) = UnitState::of(unit).await {
            if !state.is_in_transition() {
                was_restarted |= state.was_started_since(began_at).await;
                break;
            }
            sleep(Duration::from_secs(1)).await;
        }
    }
    was_restarted
}
