//! Protects the services of a Docker Swarm that run once, such as migrations. Here they are all called jobs.
//!
//! Docker cannot delete a secret that a job names, and any change to a job runs it again. So a running job is left
//! alone, and a finished one is *parked* when it is changed: it gets a constraint that no node meets. The next
//! deployment of its stack replaces the whole spec, and so removes the constraint.

use serde_json::Value;
use wardroom_api::PARKED_CONSTRAINT;
use wardroom_engine::settings::field_mut;

use super::EngineObjects;
use crate::objects::{Service, Task};

const CONSTRAINTS: &str = "/TaskTemplate/Placement/Constraints";
/// How long Docker may take to create a job's first or next task.
const NEXT_TASK_MS: i64 = 3_000;

/// Whether an update would interrupt the service's work, or repeat it. A service that Docker restarts only after a
/// failure may as well be a server, and counts only once all its tasks have completed.
pub(crate) fn runs_once(docker: &EngineObjects, service: &Service) -> bool {
    if service.spec.mode.is_job() || is_parked(&service.spec.raw) {
        return true;
    }
    let tasks = docker.tasks_of(&service.id);
    let has_completed = || {
        !tasks.clone().any(Task::is_wanted)
            && tasks.max_by_key(|task| task.created_at.unix_ms).is_some_and(|task| task.status.state == "complete")
    };
    service.spec.mode.replicas() != Some(0)
        && match service.spec.task_template.restart_policy.condition.as_str() {
            "none" => true,
            "on-failure" => has_completed(),
            _ => false,
        }
}

/// Whether nothing shows if the running service is a server or a migration.
pub(crate) fn may_run_once(service: &Service) -> bool {
    let task = &service.spec.task_template;
    task.restart_policy.condition == "on-failure"
        && service.spec.mode.replicas() == Some(1)
        && task.container_spec.healthcheck.is_none()
        && service.spec.endpoint_spec.ports.is_empty()
}

/// Whether the service runs once and has not finished, so that it must not be changed.
pub(crate) fn is_at_work(docker: &EngineObjects, service: &Service) -> bool {
    let is_recent = |at_ms: i64| docker.now_ms - at_ms < NEXT_TASK_MS;
    let mut tasks = docker.tasks_of(&service.id);
    would_run_again(docker, service)
        && (is_recent(service.updated_at.unix_ms)
            || tasks.any(|task| !task.has_ended() || is_recent(task.status.timestamp.unix_ms)))
}

/// Whether writing the service's spec unchanged would run it again.
pub(crate) fn would_run_again(docker: &EngineObjects, service: &Service) -> bool {
    runs_once(docker, service) && !is_parked(&service.spec.raw)
}

pub(crate) fn is_parked(spec: &Value) -> bool {
    constraints(spec).any(|constraint| constraint == PARKED_CONSTRAINT)
}

pub(crate) fn park(spec: &mut Value) {
    unpark(spec);
    *field_mut(spec, CONSTRAINTS) = constraints(spec).cloned().chain([PARKED_CONSTRAINT.into()]).collect();
}

pub(crate) fn unpark(spec: &mut Value) {
    *field_mut(spec, CONSTRAINTS) =
        constraints(spec).filter(|constraint| *constraint != PARKED_CONSTRAINT).cloned().collect();
}

fn constraints(spec: &Value) -> impl Iterator<Item = &Value> {
    spec.pointer(CONSTRAINTS).and_then(Value::as_array).into_iter().flatten()
}
