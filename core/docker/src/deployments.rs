//! Decides whether wardroom may change a service of a Docker Swarm, and marks the changes that it makes.
//!
//! Docker has one update status and one previous spec for each service, and every write replaces both. A write during
//! somebody's deployment would therefore resume it if it is paused, and take away the spec that its rollback returns
//! to. So wardroom waits for every update that it has not started itself. Only a revoke does not wait.

use std::fmt;

use serde_json::Value;
use wardroom_api::plural::counted;
use wardroom_engine::{Engine, EngineError, OUTDATED};

use crate::names::VersionName;
use crate::objects::{Service, Task, change_files};
use crate::rotation_journal::ROTATION_LABEL;
use crate::snapshot::EngineObjects;

/// How long Docker may take after a write to show that an update has started.
const START_MS: i64 = 3_000;
/// How long a task may lack a node, because the task that it replaces may still have its port.
const PLACING_MS: i64 = 15_000;

/// Why wardroom waits for a service. `Display` writes what follows the service's name in a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Deployment,
    Rollback,
    PausedDeployment,
    PausedRollback,
    /// It is new, or has lost a task. An update could stop the only one that works.
    Starting,
    /// Its new tasks fail, so an update that stops a task first could leave it without any.
    FailingTasks,
    /// wardroom's own update for another secret. Two at once would make it unknown which value has failed.
    OtherSecret,
    /// Docker starts no task there, so the service may lose the one that it has.
    PausedNode {
        hostname: String,
    },
    NoNode {
        reason: String,
    },
    /// Its tasks end before their program runs, for example without their image.
    Rejected {
        reason: String,
    },
    /// It is unknown whether the new version works, because the service fails with either.
    FailedBefore,
}

impl Obstacle {
    /// Whether it lasts until somebody acts.
    pub(crate) fn needs_operator(&self) -> bool {
        !matches!(self, Self::Deployment | Self::Rollback | Self::Starting | Self::OtherSecret)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deployment => f.write_str("is being deployed"),
            Self::Rollback => f.write_str("is being rolled back"),
            Self::PausedDeployment => {
                f.write_str("has a paused deployment; deploy it again, or use `docker service rollback`")
            }
            Self::PausedRollback => f.write_str("has a paused rollback; deploy it again"),
            Self::Starting => f.write_str("is starting tasks"),
            Self::FailingTasks => f.write_str(
                "has tasks that keep failing, and an update would stop the others; fix that, or give it the new \
                 version with `docker service update`",
            ),
            Self::OtherSecret => f.write_str("is being restarted for another new version"),
            Self::PausedNode { hostname } => {
                write!(f, "has a task on the paused node {hostname}; activate or drain that node")
            }
            Self::NoNode { reason } => write!(f, "has a task that cannot be scheduled: {reason}"),
            Self::Rejected { reason } => {
                write!(f, "has tasks that cannot start ({reason}); fix that, and deploy it again")
            }
            Self::FailedBefore => f.write_str("was already failing, and fails with the new version too; fix it"),
        }
    }
}

/// Why the service's tasks must not be replaced now.
pub(crate) fn find_obstacle(docker: &EngineObjects, service: &Service) -> Option<Obstacle> {
    match update_in_progress(docker, service) {
        Some(paused) if paused.needs_operator() => Some(paused),
        // A running update may be stuck on a task that has no node.
        running => match placement_obstacle(docker, docker.tasks_of(&service.id)).or(running) {
            None => missing_tasks(docker, service),
            other => other,
        },
    }
}

/// What an operator should know before a rotation changes the service.
pub(crate) fn rotation_warning(docker: &EngineObjects, service: &Service) -> Option<String> {
    let name = &service.spec.name;
    match find_obstacle(docker, service) {
        // These pass within moments.
        Some(Obstacle::Starting | Obstacle::OtherSecret) | None => {}
        Some(obstacle) => return Some(format!("waits for {name}, which {obstacle}")),
    }
    if is_failing(docker, service) {
        return Some(format!("{name} is failing; if it fails with a new version too, the rotation waits for it"));
    }
    describe_long_delay(service).map(|delay| format!("{name} has {delay}"))
}

/// Names an update delay that makes a rotation slow.
pub(crate) fn describe_long_delay(service: &Service) -> Option<String> {
    let delay_ms = service.spec.update_config.as_ref()?.delay.as_ms();
    let minutes = usize::try_from(delay_ms / 60_000).unwrap_or(usize::MAX);
    let has_several_tasks = service.spec.mode.replicas().is_none_or(|replicas| replicas > 1);
    (minutes > 0 && has_several_tasks).then(|| format!("an update delay of {}", counted(minutes, "minute")))
}

/// A failing service is updated if it has no working task to lose, because its old value may be the cause.
fn missing_tasks(docker: &EngineObjects, service: &Service) -> Option<Obstacle> {
    let counts = docker.task_counts(&service.id, None);
    if counts.settled >= counts.wanted {
        None
    } else if !is_failing(docker, service) {
        Some(Obstacle::Starting)
    } else if counts.settled == 0 || starts_first(service) {
        None
    } else {
        Some(Obstacle::FailingTasks)
    }
}

fn starts_first(service: &Service) -> bool {
    service.spec.update_config.as_ref().is_some_and(|config| config.order == "start-first")
}

/// Why wardroom must let its own update of the service go on before it undoes it. Docker would at once stop a task that
/// it has just replaced, even if that is the only one that runs.
pub(crate) fn obstacle_to_undo(docker: &EngineObjects, service: &Service) -> Option<Obstacle> {
    if service.update_status.state != "updating" || starts_first(service) {
        return None;
    }
    let running = docker.tasks_of(&service.id).filter(|task| task.is_wanted() && task.status.state == "running");
    let (replaced, earlier): (Vec<&Task>, Vec<&Task>) = running.partition(|task| has_files_of(task, service));
    // Unless the delay is long, Docker may stop another earlier task between our read and our write.
    let earlier_min = if describe_long_delay(service).is_some() { 1 } else { 2 };
    if replaced.is_empty() || earlier.len() >= earlier_min || is_settled(docker, service) {
        return None;
    }
    Some(placement_obstacle(docker, docker.tasks_of(&service.id)).unwrap_or(Obstacle::Starting))
}

/// Whether the service lacks a task, and new ones have failed since the last one that works started. One failure
/// beside working tasks may be chance.
pub(crate) fn is_failing(docker: &EngineObjects, service: &Service) -> bool {
    let counts = docker.task_counts(&service.id, None);
    let tasks = docker.tasks_of(&service.id);
    let settled = tasks.clone().filter(|task| docker.is_settled(task));
    let worked_ms = settled.map(|task| task.status.timestamp.unix_ms).max().unwrap_or(i64::MIN);
    let failed = tasks.filter(|task| task.has_exited_or_failed() && task.status.timestamp.unix_ms > worked_ms);
    let failures = failed.filter(|task| task.spec.runs_same_container(&service.spec.task_template)).count();
    let failures_min = if counts.settled == 0 { 1 } else { 2 };
    counts.settled < counts.wanted && failures >= failures_min
}

/// The update that a write to the service would disturb.
pub(crate) fn update_in_progress(docker: &EngineObjects, service: &Service) -> Option<Obstacle> {
    let state = service.update_status.state.as_str();
    if let Some(author) = update_author(service) {
        let is_watched = docker.unfinished_journals().any(|journal| journal.id == author && !journal.is_stuck());
        let is_running = state == "updating" || is_update_due(docker, service);
        let is_over = !(is_watched || is_running) || is_settled(docker, service);
        return if is_over { None } else { Some(Obstacle::OtherSecret) };
    }
    match state {
        "updating" => Some(Obstacle::Deployment),
        "paused" => Some(Obstacle::PausedDeployment),
        "rollback_started" => Some(Obstacle::Rollback),
        "rollback_paused" => Some(Obstacle::PausedRollback),
        _ if is_update_due(docker, service) => Some(Obstacle::Deployment),
        _ => None,
    }
}

/// Whether Docker or an operator may still need the service's previous spec.
pub(crate) fn may_roll_back(docker: &EngineObjects, service: &Service) -> bool {
    update_in_progress(docker, service).is_some() || (update_author(service).is_some() && !is_settled(docker, service))
}

/// Why Docker could not replace one of these tasks.
pub(crate) fn placement_obstacle<'a>(
    docker: &EngineObjects,
    tasks: impl Iterator<Item = &'a Task>,
) -> Option<Obstacle> {
    for task in tasks.filter(|task| task.is_wanted()) {
        if let Some(node) = docker.node_of(task) {
            if node.spec.availability == "pause" && node.is_ready() {
                return Some(Obstacle::PausedNode { hostname: node.description.hostname.clone() });
            }
        } else if !task.status.error.is_empty() && docker.now_ms - task.created_at.unix_ms > PLACING_MS {
            return Some(Obstacle::NoNode { reason: task.status.error.clone() });
        }
    }
    None
}

/// Whether the last write has changed the tasks, although Docker shows no update yet.
fn is_update_due(docker: &EngineObjects, service: &Service) -> bool {
    let Some(previous) = &service.previous_spec else { return false };
    service.update_status.state.is_empty()
        && docker.now_ms - service.updated_at.unix_ms < START_MS
        && previous.raw["TaskTemplate"] != service.spec.raw["TaskTemplate"]
}

/// Whether the service has all its tasks, with the files of its spec, and each has run for the monitor time.
pub(crate) fn is_settled(docker: &EngineObjects, service: &Service) -> bool {
    let counts = docker.task_counts(&service.id, None);
    let mut wanted = docker.tasks_of(&service.id).filter(|task| task.is_wanted());
    counts.settled >= counts.wanted && wanted.all(|task| has_files_of(task, service))
}

fn has_files_of(task: &Task, service: &Service) -> bool {
    task.spec.container_spec.version_ids() == service.spec.version_ids()
}

/// The `author` of [`move_files`], if that was the last write to the service. Other clients drop the label or keep it,
/// but never change it.
pub(crate) fn update_author(service: &Service) -> Option<&str> {
    let label = service.spec.labels.get(ROTATION_LABEL)?;
    let previous = service.previous_spec.as_ref()?;
    if previous.labels.get(ROTATION_LABEL) == Some(label) || service.update_status.is_rollback() {
        return None;
    }
    label.split(' ').next()
}

/// Gives the service's files the versions that `next` returns for their names and present versions. Like the next
/// function, it writes nothing and returns false if the service was changed or removed since it was read.
pub(crate) async fn move_files(
    engine: &Engine,
    service: &Service,
    author: &str,
    next: impl Fn(&str, &VersionName) -> Option<VersionName>,
) -> Result<bool, EngineError> {
    let change = |spec: &mut Value| {
        change_files(spec, &next);
        spec["Labels"][ROTATION_LABEL] = Value::from(format!("{author} {}", service.version.index));
    };
    write(engine, service, change).await
}

/// Makes the service's spec its previous spec too, which restarts no task. A rollback to a spec with a deleted secret
/// would take the service down.
pub(crate) async fn drop_previous_spec(engine: &Engine, service: &Service) -> Result<bool, EngineError> {
    write(engine, service, |_| {}).await
}

async fn write(engine: &Engine, service: &Service, change: impl Fn(&mut Value)) -> Result<bool, EngineError> {
    let change = |spec: &mut Value| {
        change(spec);
        true
    };
    match engine.edit_version(&format!("services/{}", service.id), Some(service.version.index), change).await {
        Err(error) if error.is_not_found() || error.mentions(OUTDATED) => Ok(false),
        written => written,
    }
}
