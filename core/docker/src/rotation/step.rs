//! Decides what a rotation does next for one service.
//!
//! `UpdateStatus` is not sufficient: an update that ignores failures ends as `completed`, and anybody may start the
//! next one. So the tasks are counted, and a failure counts against the new version only during the rotation's own
//! update of a service that worked before.

use std::collections::BTreeMap;

use super::MoveError;
use crate::deployments::{self, Obstacle};
use crate::names::VersionName;
use crate::objects::{Service, ServiceSpec, Task};
use crate::rotation_journal::{Journal, RotatedService};
use crate::snapshot::versions::VersionedSecret;
use crate::snapshot::{EngineObjects, runs_once};

/// How many tasks may fail with the new version before the rotation fails.
const FAILURES_MAX: usize = 3;
/// How often a service is updated if Docker stops the update although no task has failed, as it does after a drain.
const UPDATES_MAX: u32 = 3;

#[derive(Debug)]
pub(crate) enum Step {
    Done,
    /// The service has to be updated.
    Move,
    Wait(Obstacle),
    /// Docker replaces its tasks, or they have not run for the monitor time.
    Watch(Unfinished),
    Fail(MoveError),
}

/// How far a service is with the version that it should have.
#[derive(Debug, thiserror::Error)]
#[error("runs {settled} of {wanted} tasks with this version{}", after_colon(.cause))]
pub(crate) struct Unfinished {
    settled: u32,
    wanted: u32,
    /// Docker's error of the last task that has failed during the update, or else a long delay. May be empty.
    cause: String,
}

pub(super) fn after_colon(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(": {text}") }
}

/// A rotation that is not over, and its Swarm at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Rotation<'a> {
    pub(crate) docker: &'a EngineObjects,
    pub(crate) secret: &'a VersionedSecret,
    /// Docker's id of the new version.
    pub(crate) new: &'a str,
    pub(crate) journal: &'a Journal,
}

impl<'a> Rotation<'a> {
    /// The services that the rotation concerns. Deployments add some to those of the journal.
    pub(crate) fn services(self) -> Vec<(&'a Service, RotatedService)> {
        let mut services = Vec::new();
        for service in self.docker.services.iter().filter(|service| !runs_once(self.docker, service)) {
            if let Some(rotated) = self.journal.services.iter().find(|rotated| rotated.id == service.id) {
                services.push((service, rotated.clone()));
            } else if !self.files_to_move(&service.spec).is_empty() || self.may_return(service) {
                services.push((service, RotatedService::new(service, BTreeMap::new())));
            }
        }
        services
    }

    /// The files of the spec that have to get another version, with the one that they have.
    pub(crate) fn files_to_move(self, spec: &ServiceSpec) -> BTreeMap<String, VersionName> {
        if self.journal.is_rollback() {
            return spec.files_using(&[self.new.to_owned()]);
        }
        self.secret.files_to_rotate(spec, self.journal.from_number, Some(self.new))
    }

    /// Whether the rollback of an unfinished deployment would undo the rotation.
    fn may_return(self, service: &Service) -> bool {
        let is_behind = service.previous_spec.as_ref().is_some_and(|spec| !self.files_to_move(spec).is_empty());
        is_behind
            && deployments::update_author(service).is_none()
            && deployments::update_in_progress(self.docker, service).is_some()
    }

    pub(crate) fn is_own_update(self, service: &Service) -> bool {
        deployments::update_author(service) == Some(&self.journal.id)
    }

    pub(crate) fn step(self, service: &Service, rotated: &RotatedService) -> Step {
        if self.journal.is_rollback() { self.step_back(service, rotated) } else { self.step_forward(service, rotated) }
    }

    fn step_forward(self, service: &Service, rotated: &RotatedService) -> Step {
        if !self.files_to_move(&service.spec).is_empty() {
            if rotated.updates > 0 && service.was_rolled_back_by_docker() {
                return self.after_stopped_update(service, rotated);
            }
            return self.move_when_free(service);
        }
        // Once it has run with the new version, later restarts and failures have other causes.
        let has_left = !service.spec.has_version(self.new);
        if (rotated.has_settled || has_left) && !self.has_tasks_to_replace(service) && !self.may_return(service) {
            return Step::Done;
        }
        self.watch(service, rotated)
    }

    fn step_back(self, service: &Service, rotated: &RotatedService) -> Step {
        if service.spec.has_version(self.new) {
            if self.is_own_update(service) {
                return deployments::obstacle_to_undo(self.docker, service).map_or(Step::Move, Step::Wait);
            }
            return self.move_when_free(service);
        }
        let was_harmed = rotated.updates > 0 && !rotated.was_failing;
        if !was_harmed && !self.has_tasks_to_replace(service) && !self.may_return(service) {
            return Step::Done;
        }
        self.watch(service, rotated)
    }

    fn move_when_free(self, service: &Service) -> Step {
        deployments::find_obstacle(self.docker, service).map_or(Step::Move, Step::Wait)
    }

    /// Handles the rotation's own update, which Docker has paused or rolled back, or whose tasks keep failing.
    fn after_stopped_update(self, service: &Service, rotated: &RotatedService) -> Step {
        if rotated.was_failing {
            return Step::Wait(Obstacle::FailedBefore);
        }
        let (rejected, failed): (Vec<&Task>, Vec<&Task>) =
            self.failed_tasks(service).into_iter().partition(|task| task.status.state == "rejected");
        if failed.is_empty() {
            let counts = self.docker.task_counts(&service.id, None);
            let may_try_again =
                rotated.updates < UPDATES_MAX && (rejected.is_empty() || counts.running >= counts.wanted);
            if may_try_again && self.is_own_update(service) {
                let tasks = self.docker.tasks_of(&service.id);
                return deployments::placement_obstacle(self.docker, tasks).map_or(Step::Move, Step::Wait);
            }
            if may_try_again {
                return self.move_when_free(service);
            }
            if !rejected.is_empty() {
                return Step::Wait(Obstacle::Rejected { reason: last_error(&rejected) });
            }
        }
        Step::Fail(MoveError::TasksFail { service: service.spec.name.clone(), task_error: last_error(&failed) })
    }

    fn watch(self, service: &Service, rotated: &RotatedService) -> Step {
        let is_paused = service.update_status.state == "paused";
        if self.is_own_update(service) && (is_paused || self.failed_tasks(service).len() >= FAILURES_MAX) {
            return self.after_stopped_update(service, rotated);
        }
        if deployments::is_settled(self.docker, service) && !self.may_return(service) {
            return Step::Done;
        }
        let deployment = deployments::update_in_progress(self.docker, service).filter(|_| !self.is_own_update(service));
        let tasks = self.docker.tasks_of(&service.id);
        let unfinished = tasks.filter(|task| !task.has_container() || self.is_to_replace(service, task));
        match (deployment, deployments::placement_obstacle(self.docker, unfinished)) {
            (Some(paused), _) if paused.needs_operator() => Step::Wait(paused),
            (_, Some(obstacle)) | (Some(obstacle), None) => Step::Wait(obstacle),
            (None, None) => {
                let version = (!self.journal.is_rollback()).then_some(self.new);
                let counts = self.docker.task_counts(&service.id, version);
                let cause = match self.failed_tasks(service).as_slice() {
                    [] => deployments::describe_long_delay(service)
                        .map(|delay| format!("it has {delay}"))
                        .unwrap_or_default(),
                    failed => last_error(failed),
                };
                Step::Watch(Unfinished { settled: counts.settled, wanted: counts.wanted, cause })
            }
        }
    }

    /// Whether the task has a version of the secret that its service no longer has.
    fn is_to_replace(self, service: &Service, task: &Task) -> bool {
        let mut ids = self.secret.versions.iter().map(|version| version.docker.id.as_str());
        task.is_wanted() && ids.any(|id| task.has_version(id) && !service.spec.has_version(id))
    }

    fn has_tasks_to_replace(self, service: &Service) -> bool {
        self.docker.tasks_of(&service.id).any(|task| self.is_to_replace(service, task))
    }

    /// The tasks that have ended by themselves since the service's last update began, with the version that the
    /// rotation wants. The newest is last.
    fn failed_tasks(self, service: &'a Service) -> Vec<&'a Task> {
        let mut failed = Vec::new();
        for task in self.docker.tasks_of(&service.id) {
            let is_recent = task.created_at.unix_ms >= service.last_update_ms();
            if is_recent && task.has_exited_or_failed() && task.has_version(self.new) != self.journal.is_rollback() {
                failed.push(task);
            }
        }
        failed.sort_by_key(|task| task.status.timestamp.unix_ms);
        failed
    }
}

fn last_error(tasks: &[&Task]) -> String {
    tasks.last().map(|task| task.status.error.clone()).unwrap_or_default()
}
