//! Decides what a rotation does next for one service.
//!
//! Docker's `UpdateStatus` is not enough for that decision: an update that ignores failures ends as `completed`, and
//! any client may start the next update. The rotation therefore counts the tasks. It blames a failure on the new
//! version only during its own update of a service that worked before.

use std::collections::BTreeMap;

use super::MoveError;
use crate::deployments::{self, Obstacle};
use crate::names::VersionName;
use crate::objects::{Service, ServiceSpec, Task};
use crate::rotation_journal::{Journal, RotatedService};
use crate::snapshot::EngineObjects;
use crate::snapshot::jobs::runs_once;
use crate::snapshot::versions::VersionedSecret;

/// How many tasks may fail with the new version before the rotation fails.
const FAILURES_MAX: usize = 3;
/// How many times a rotation tries to update a service if Docker keeps stopping the update although no task has failed.
/// That can happen when a node is drained.
const UPDATES_MAX: u32 = 3;

/// What a rotation does next for one service. The *target version* is the new one, or the old one during a rollback.
#[derive(Debug)]
pub(crate) enum Step {
    /// The service needs nothing more from the rotation.
    Done,
    /// The service has to be updated to the secret's new version, or to the old one during a rollback.
    Move,
    /// The rotation has to wait with this service, for example because somebody else is deploying it.
    Wait(Obstacle),
    /// Docker is still replacing the service's tasks, or the new tasks have not yet run for as long as the service's
    /// `--update-monitor` requires.
    WaitForTasks(UpdateProgress),
    /// The service does not work with the secret version that the rotation has given it.
    Fail(MoveError),
}

/// How many of a service's tasks run with the version that the rotation is moving it to.
#[derive(Debug, thiserror::Error)]
#[error("runs {settled} of {wanted} tasks with this version{}", colon_suffix(.cause))]
pub(crate) struct UpdateProgress {
    settled: u32,
    wanted: u32,
    /// Why the update is slow: Docker's error for the last failed task, or else a long update delay. May be empty.
    cause: String,
}

/// Returns `: text` for appending to a message, or nothing if `text` is empty.
pub(super) fn colon_suffix(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(": {text}") }
}

/// A rotation in progress, together with the state of the Swarm as it was last read.
#[derive(Clone, Copy)]
pub(crate) struct Rotation<'a> {
    pub(crate) docker: &'a EngineObjects,
    pub(crate) secret: &'a VersionedSecret,
    /// Docker's id of the new version.
    pub(crate) new_id: &'a str,
    pub(crate) journal: &'a Journal,
}

impl<'a> Rotation<'a> {
    /// Returns the services that the rotation has to handle, each with the record of its progress from the rotation's
    /// journal. A service that was deployed with the secret after the rotation began gets a new record.
    pub(crate) fn services(self) -> Vec<(&'a Service, RotatedService)> {
        let mut services = Vec::new();
        for service in self.docker.services.iter().filter(|service| !runs_once(self.docker, service)) {
            if let Some(entry) = self.journal.services.iter().find(|entry| entry.id == service.id) {
                services.push((service, entry.clone()));
            } else if self.needs_update(&service.spec) || self.deployment_may_restore_old_version(service) {
                // The files are recorded when the service is updated.
                services.push((service, RotatedService::new(service, BTreeMap::new())));
            }
        }
        services
    }

    /// Returns the files in the spec that need another version, by file name, each with the version that it has now.
    pub(crate) fn files_to_move(self, spec: &ServiceSpec) -> BTreeMap<String, VersionName> {
        if self.journal.is_rollback() {
            return spec.files_using(&[self.new_id.to_owned()]);
        }
        self.secret.files_to_rotate(spec, self.journal.from_number, Some(self.new_id))
    }

    pub(super) fn needs_update(self, spec: &ServiceSpec) -> bool {
        !self.files_to_move(spec).is_empty()
    }

    /// Whether another client is still deploying the service, and a rollback of that deployment would give the service
    /// a version of the secret that this rotation is replacing.
    fn deployment_may_restore_old_version(self, service: &Service) -> bool {
        let Some(previous_spec) = &service.previous_spec else { return false };
        self.needs_update(previous_spec)
            && deployments::wardroom_update_author(service).is_none()
            && deployments::update_in_progress(self.docker, service).is_some()
    }

    /// Whether `docker service rollback` would give the service the version that this rotation has taken back.
    pub(super) fn could_return_to_failed_version(self, service: &Service) -> bool {
        self.journal.is_rollback()
            && service.previous_spec_has_version(self.new_id)
            && deployments::update_in_progress(self.docker, service).is_none()
    }

    /// Whether the service's tasks are the result of this rotation's write. They still are after a write that replaces
    /// no task, such as scaling, and after a deployment was rolled back. Nobody else would undo the new version then.
    pub(crate) fn is_own_update(self, service: &Service) -> bool {
        let is_own = |spec: &ServiceSpec| deployments::label_author(spec) == Some(&self.journal.id);
        let is_continued = match (service.update_status.state.as_str(), &service.previous_spec) {
            ("rollback_paused" | "rollback_completed", _) => is_own(&service.spec),
            ("rollback_started", _) | (_, None) => false,
            (_, Some(previous)) => is_own(previous) && previous.raw["TaskTemplate"] == service.spec.raw["TaskTemplate"],
        };
        (is_continued && service.spec.has_version(self.new_id))
            || deployments::wardroom_update_author(service) == Some(&self.journal.id)
    }

    /// If no task has tested the new version, returns a stopped service that has to do so first: one that has lost its
    /// tasks during the rotation, or any if the old version is to be erased.
    pub(super) fn untested_by(self, entries: &[RotatedService]) -> Option<&RotatedService> {
        let has_fallback = self.secret.stored_version(&self.journal.from.id).is_some_and(|old| !old.is_tombstone());
        if self.journal.is_rollback() || !has_fallback || entries.iter().any(|entry| entry.has_settled) {
            return None;
        }
        let is_gone = |id| self.docker.service(id).is_none_or(|service| service.spec.mode.replicas() == Some(0));
        entries.iter().find(|entry| (entry.had_tasks || self.journal.erases_old) && is_gone(&entry.id))
    }

    /// Decides what to do next for the service. `entry` is what the journal has recorded about it.
    pub(crate) fn next_step(self, service: &Service, entry: &RotatedService) -> Step {
        if self.journal.is_rollback() {
            self.step_in_rollback(service, entry)
        } else {
            self.step_toward_new_version(service, entry)
        }
    }

    /// Decides the next step for a service while the rotation moves services to the new version.
    fn step_toward_new_version(self, service: &Service, entry: &RotatedService) -> Step {
        if self.needs_update(&service.spec) {
            // The rotation has updated the service before, but Docker has restored the spec with the old version.
            if entry.update_count > 0 && service.was_rolled_back_by_docker() {
                return self.step_after_stopped_update(service, entry);
            }
            return move_or_wait(deployments::find_obstacle(self.docker, service));
        }

        // Watch the tasks only until they have run stably with the new version once (`has_settled`). After that,
        // restarts and failures are not blamed on the rotation.
        let must_verify_tasks = !entry.has_settled && service.spec.has_version(self.new_id);
        if must_verify_tasks || self.has_tasks_to_replace(service) || self.deployment_may_restore_old_version(service) {
            return self.step_during_update(service, entry);
        }
        Step::Done
    }

    /// Decides the next step for a service while the rotation is being rolled back.
    fn step_in_rollback(self, service: &Service, entry: &RotatedService) -> Step {
        if service.spec.has_version(self.new_id) {
            // The rollback may interrupt the rotation's own update, but has to wait for anybody else's. If the old
            // version fails too, Docker may undo every attempt to return to it.
            let is_hopeless = service.was_rolled_back_by_docker() && entry.update_count >= 2 * UPDATES_MAX;
            if self.is_own_update(service) && !is_hopeless {
                return move_or_wait(deployments::obstacle_to_undoing_update(self.docker, service));
            }
            return move_or_wait(deployments::find_obstacle(self.docker, service));
        }

        // Wait for the service to become healthy again only if it was healthy until the rotation updated it. A service
        // that was already failing would hold up the rollback forever.
        let must_recover = entry.update_count > 0 && !entry.was_failing;
        if must_recover || self.has_tasks_to_replace(service) || self.deployment_may_restore_old_version(service) {
            return self.step_during_update(service, entry);
        }
        Step::Done
    }

    /// Decides the next step when the rotation's update of a service has gone wrong: Docker has paused it or rolled it
    /// back, or the new tasks keep failing.
    ///
    /// The rotation fails if a task has failed with the version, or if the update has stopped too often for no known
    /// reason. Otherwise it tries again or waits.
    fn step_after_stopped_update(self, service: &Service, entry: &RotatedService) -> Step {
        if entry.was_failing {
            return Step::Wait(Obstacle::FailedBefore);
        }

        // A rejected task never ran its program, for example because its image is missing. So it does not show whether
        // the secret's version works.
        let (rejected_tasks, failed_tasks): (Vec<&Task>, Vec<&Task>) =
            self.failed_tasks(service).into_iter().partition(|task| task.status.state == "rejected");
        if failed_tasks.is_empty() {
            // A retry is pointless while the rejected tasks are still missing, because it would be rejected too.
            let counts = self.docker.task_counts(&service.id);
            let is_still_rejected = !rejected_tasks.is_empty() && counts.running < counts.wanted;
            if entry.update_count < UPDATES_MAX && !is_still_rejected {
                return self.retry_update_or_wait(service);
            }
            if !rejected_tasks.is_empty() {
                return Step::Wait(Obstacle::Rejected { reason: last_error(&rejected_tasks) });
            }
        }
        Step::Fail(MoveError::TasksFail { service: service.spec.name.clone(), task_error: last_error(&failed_tasks) })
    }

    /// Decides whether a stopped update of the service can be retried now, or has to wait. A paused update normally
    /// makes a rotation wait, but not if the rotation has started that update itself.
    fn retry_update_or_wait(self, service: &Service) -> Step {
        if self.is_own_update(service) {
            return move_or_wait(deployments::placement_obstacle(self.docker, self.docker.tasks_of(&service.id)));
        }
        move_or_wait(deployments::find_obstacle(self.docker, service))
    }

    /// Decides the next step for a service whose spec already has the right version, but whose tasks may not.
    fn step_during_update(self, service: &Service, entry: &RotatedService) -> Step {
        let is_own_update = self.is_own_update(service);
        let is_paused = service.update_status.state.ends_with("paused");
        let failures_max = match service.spec.task_template.restart_policy.max_attempts {
            // Docker gives up before so many tasks have failed.
            restarts @ 1.. => FAILURES_MAX.min(usize::try_from(restarts).unwrap_or(FAILURES_MAX).saturating_add(1)),
            0 => FAILURES_MAX,
        };
        if is_own_update && (is_paused || self.failed_tasks(service).len() >= failures_max) {
            return self.step_after_stopped_update(service, entry);
        }
        if deployments::is_settled(self.docker, service) && !self.deployment_may_restore_old_version(service) {
            return Step::Done;
        }

        let needs_another_write = self.awaits_abandoned_task(service) || self.has_forgotten_task(service);
        if is_own_update && entry.update_count < UPDATES_MAX && needs_another_write {
            return self.retry_update_or_wait(service);
        }

        let other_update = if is_own_update { None } else { deployments::update_in_progress(self.docker, service) };
        // Only the tasks that have yet to start or to be replaced can hold up the update.
        let tasks = self.docker.tasks_of(&service.id);
        let pending_tasks = tasks.filter(|task| !task.has_container() || self.is_outdated(service, task));
        let placement = deployments::placement_obstacle(self.docker, pending_tasks);
        match deployments::most_urgent(other_update, placement) {
            Some(obstacle) => Step::Wait(obstacle),
            None => Step::WaitForTasks(self.update_progress(service)),
        }
    }

    /// Whether Docker's update waits for a new task whose node was lost before it could start. Docker replaces that
    /// task, but continues only after another write.
    fn awaits_abandoned_task(self, service: &Service) -> bool {
        let counts = self.docker.task_counts(&service.id);
        let is_abandoned = |task: &Task| !task.is_wanted() && !task.is_running() && !task.has_ended();
        service.update_status.state == "updating"
            && counts.settled >= counts.wanted
            && self
                .docker
                .tasks_of(&service.id)
                .any(|task| task.created_at.unix_ms >= service.last_update_ms() && is_abandoned(task))
    }

    /// Whether Docker has completed the update, but left an old task beside its successor. It does so with
    /// `start-first` if the first successor's node is removed.
    fn has_forgotten_task(self, service: &Service) -> bool {
        let UpdateProgress { settled, wanted, .. } = self.update_progress(service);
        service.update_status.state == "completed" && settled >= wanted && self.has_tasks_to_replace(service)
    }

    /// Counts the service's tasks that run stably, and finds a reason to show if the update is slow.
    fn update_progress(self, service: &Service) -> UpdateProgress {
        // A rollback may give each file a different earlier version, so it counts tasks with any version.
        let required_version = (!self.journal.is_rollback()).then_some(self.new_id);
        let counts = self.docker.task_counts_with_version(&service.id, required_version);

        let failed_tasks = self.failed_tasks(service);
        let cause = if !failed_tasks.is_empty() {
            last_error(&failed_tasks)
        } else if let Some(delay) = deployments::describe_long_delay(service) {
            format!("it has {delay}")
        } else {
            String::new()
        };
        UpdateProgress { settled: counts.settled, wanted: counts.wanted, cause }
    }

    /// Whether the task should run, but has a version of the secret that is no longer in its service's spec.
    fn is_outdated(self, service: &Service, task: &Task) -> bool {
        let mut ids = self.secret.versions.iter().map(|version| version.docker.id.as_str());
        task.is_wanted() && ids.any(|id| task.has_version(id) && !service.spec.has_version(id))
    }

    fn has_tasks_to_replace(self, service: &Service) -> bool {
        self.docker.tasks_of(&service.id).any(|task| self.is_outdated(service, task))
    }

    /// Returns the tasks of the service's last update that have exited or failed with the version that the rotation is
    /// moving to. The most recent failure is last.
    fn failed_tasks(self, service: &'a Service) -> Vec<&'a Task> {
        let mut failed_tasks = Vec::new();
        for task in self.docker.tasks_of(&service.id) {
            let is_from_last_update = task.created_at.unix_ms >= service.last_update_ms();
            if is_from_last_update && task.has_exited_or_failed() && self.has_target_version(task) {
                failed_tasks.push(task);
            }
        }
        failed_tasks.sort_by_key(|task| task.status.timestamp.unix_ms);
        failed_tasks
    }

    /// Whether the task has the version that the rotation is moving services to. That is the new version, or during a
    /// rollback, anything but the new version.
    fn has_target_version(self, task: &Task) -> bool {
        let has_new_version = task.has_version(self.new_id);
        if self.journal.is_rollback() { !has_new_version } else { has_new_version }
    }
}

fn move_or_wait(obstacle: Option<Obstacle>) -> Step {
    match obstacle {
        Some(obstacle) => Step::Wait(obstacle),
        None => Step::Move,
    }
}

/// Returns Docker's error message for the last of the tasks, or an empty string if there are none.
fn last_error(tasks: &[&Task]) -> String {
    tasks.last().map_or_default(|task| task.status.error.clone())
}
