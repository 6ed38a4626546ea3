//! Decides whether wardroom may change a service of a Docker Swarm, and marks the changes that it makes.
//!
//! Docker keeps one update status and one previous spec for each service, and every write to the service replaces both.
//! If wardroom wrote during somebody else's deployment, it would resume that deployment if it is paused, and would
//! overwrite the spec that a rollback needs. So wardroom waits for every update that it has not started itself. Only
//! the revocation of a secret does not wait.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::Value;
use wardroom_api::plural::counted;
use wardroom_api::{OUTAGE, v1};
use wardroom_engine::{Engine, EngineError, OUTDATED};

use crate::names::VersionName;
use crate::objects::{FileChange, Service, ServiceSpec, Task, change_files};
use crate::rotation_journal::ROTATION_LABEL;
use crate::service_spec;
use crate::snapshot::{EngineObjects, jobs};

/// How long Docker may take after a write to show that an update has started.
const UPDATE_START_MS: i64 = 3_000;
/// How long a task may wait to be scheduled on a node before that is reported as a problem. A short wait is normal, for
/// example while the task that is being replaced still occupies a published port.
const SCHEDULING_GRACE_MS: i64 = 15_000;

/// A reason why wardroom has to wait before it changes a service.
///
/// `Display` gives text that follows the service's name, such as "is being deployed" in "web is being deployed".
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Deployment,
    Rollback,
    PausedDeployment,
    PausedRollback,
    /// Some of the service's tasks are still starting, because the service is new or has lost a task. An update now
    /// could stop the only task that works.
    Starting,
    /// The service's new tasks keep failing. An update that stops each old task before it starts the replacement could
    /// leave the service with no working task at all.
    FailingTasks,
    /// wardroom is still updating the service for the rotation of another secret. If the service got two new values at
    /// once and then failed, wardroom could not tell which value is to blame.
    OtherSecret,
    /// One of the service's tasks runs on a paused node. Docker starts no new tasks on such a node, so an update could
    /// stop the task without replacing it.
    PausedNode {
        hostname: String,
    },
    /// Docker finds no node for one of the tasks.
    NoNode {
        reason: String,
    },
    /// The tasks end before their program runs, for example because the image is missing.
    Rejected {
        reason: String,
    },
    /// The service fails with both the old and the new version, so it is unknown whether the new version works.
    FailedBefore,
}

impl Obstacle {
    /// Whether the obstacle remains until an operator does something about it.
    pub(crate) fn needs_operator(&self) -> bool {
        !matches!(self, Self::Deployment | Self::Rollback | Self::Starting | Self::OtherSecret)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deployment => f.write_str("is being deployed"),
            Self::Rollback => f.write_str("is being rolled back"),
            Self::PausedDeployment => f.write_str("has a paused deployment; deploy a version that works"),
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

/// Returns the reason why the service's tasks must not be replaced now, if there is one.
pub(crate) fn find_obstacle(docker: &EngineObjects, service: &Service) -> Option<Obstacle> {
    let update = update_in_progress(docker, service);
    let placement = placement_obstacle(docker, docker.tasks_of(&service.id));
    if let Some(obstacle) = most_urgent(update, placement) {
        return Some(obstacle);
    }
    missing_tasks_obstacle(docker, service)
}

/// Chooses which of a service's two obstacles to report. A paused update comes first. A placement problem comes before
/// a running update, because that update may be stuck on it.
pub(crate) fn most_urgent(update: Option<Obstacle>, placement: Option<Obstacle>) -> Option<Obstacle> {
    match (update, placement) {
        (Some(update), _) if update.needs_operator() => Some(update),
        (_, Some(placement)) => Some(placement),
        (update, None) => update,
    }
}

/// Returns a warning for the operator if a rotation would have to wait for the service, or would be slow.
pub(crate) fn rotation_warning(docker: &EngineObjects, service: &Service) -> Option<String> {
    let name = &service.spec.name;
    match find_obstacle(docker, service) {
        // These two obstacles usually disappear within seconds.
        Some(Obstacle::Starting | Obstacle::OtherSecret) | None => {}
        Some(obstacle) => return Some(format!("waits for {name}, which {obstacle}")),
    }
    if is_failing(docker, service) {
        return Some(format!("{name} is failing; if it fails with a new version too, the rotation waits for it"));
    }
    if jobs::may_run_once(service) && !jobs::runs_once(docker, service) {
        return Some(format!("{name} is restarted like a server; if it is a migration, let it finish first"));
    }
    describe_long_delay(service).map(|delay| format!("{name} has {delay}"))
}

/// Describes the service's delay between the updates of two tasks. Returns `None` if the delay is under a minute, or if
/// the service has at most one replica.
pub(crate) fn describe_long_delay(service: &Service) -> Option<String> {
    let delay_ms = service.spec.update_config.as_ref()?.delay.as_ms();
    let minutes = usize::try_from(delay_ms / 60_000).unwrap_or(usize::MAX);
    let has_several_tasks = service.spec.mode.replicas().is_none_or(|replicas| replicas > 1);
    (minutes > 0 && has_several_tasks).then(|| format!("an update delay of {}", counted(minutes, "minute")))
}

/// Returns an obstacle if the service has too few working tasks to be updated safely.
fn missing_tasks_obstacle(docker: &EngineObjects, service: &Service) -> Option<Obstacle> {
    let counts = docker.task_counts(&service.id);
    if counts.settled as usize + count_ended_replicas(docker, service) >= counts.wanted as usize {
        return None;
    }
    if !is_failing(docker, service) {
        return Some(Obstacle::Starting);
    }

    // The service is failing, possibly because of the secret's old value, so an update may be just what it needs. Go
    // ahead, unless the update could stop a task that still works.
    let could_lose_working_task = counts.settled > 0 && !starts_new_task_first(service);
    could_lose_working_task.then_some(Obstacle::FailingTasks)
}

/// Counts the replicas whose task has ended, and for which Docker starts no other until the next update.
fn count_ended_replicas(docker: &EngineObjects, service: &Service) -> usize {
    let policy = &service.spec.task_template.restart_policy;
    let tasks = docker.tasks_of(&service.id);
    let filled: BTreeSet<u32> = tasks.clone().filter(|task| task.is_wanted()).filter_map(|task| task.slot).collect();
    let ended = tasks.filter(|task| {
        (policy.condition == "on-failure" && task.status.state == "complete")
            || (policy.max_attempts > 0 && task.has_exited_or_failed())
    });
    ended.filter_map(|task| task.slot).collect::<BTreeSet<u32>>().difference(&filled).count()
}

/// Returns a warning if an update stops all tasks of the service at once.
pub(crate) fn outage_warning(docker: &EngineObjects, service: &Service) -> Option<String> {
    let (spec, running) = spec_of_server(docker, service)?;
    let warning = spec.outage_warning(running)?;
    if jobs::may_run_once(service) {
        // The usual advice would run a migration twice at the same time.
        return Some(format!("{}{OUTAGE}its only task restarts; if it is a migration, it runs again", spec.name));
    }
    Some(warning)
}

/// Returns a warning if Docker may stop all tasks of the service before it reacts to the failure of the first new one.
pub(crate) fn bad_value_warning(docker: &EngineObjects, service: &Service) -> Option<String> {
    let (spec, running) = spec_of_server(docker, service)?;
    let update = spec.update_or_default();
    let fix = if running == 0 || spec.outage_warning(running).is_some() {
        return None;
    } else if update.on_failure() == v1::FailureAction::Continue || update.max_failure_ppm > 0 {
        "use `failure_action: pause` and no `max_failure_ratio`"
    } else if update.delay_ms == 0 && !starts_new_task_first(service) && running <= 2 * update.parallelism as usize {
        // Without a delay, it is a matter of chance whether Docker first sees the failure, or stops the next tasks.
        "use `delay: 1s` or `order: start-first`"
    } else {
        return None;
    };
    Some(format!("a bad value can stop all tasks of {} until it is rolled back; {fix} in its update_config", spec.name))
}

/// The spec of a service that a rotation restarts, and the number of its tasks.
fn spec_of_server(docker: &EngineObjects, service: &Service) -> Option<(v1::ServiceSpec, usize)> {
    if jobs::runs_once(docker, service) {
        return None;
    }
    let wanted = docker.task_counts(&service.id).wanted as usize;
    let spec = service_spec::from_docker(&service.spec, v1::ServiceSpec::default(), &|_| v1::Grant::default());
    Some((spec, wanted.saturating_sub(count_ended_replicas(docker, service))))
}

/// Whether an update of the service starts each new task before it stops the old one.
pub(crate) fn starts_new_task_first(service: &Service) -> bool {
    service.spec.update_config.as_ref().is_some_and(|config| config.order == "start-first")
}

/// Returns the reason why wardroom cannot undo its own running update of the service yet, if there is one.
///
/// When an update is undone, Docker immediately stops a task that the update has just started. If that could be the
/// service's only running task, the service would go down, so wardroom waits.
pub(crate) fn obstacle_to_undoing_update(docker: &EngineObjects, service: &Service) -> Option<Obstacle> {
    if service.update_status.state != "updating" || starts_new_task_first(service) {
        return None;
    }

    let running_tasks = docker.tasks_of(&service.id).filter(|task| task.is_wanted() && task.is_running());
    let (new_tasks, old_tasks): (Vec<&Task>, Vec<&Task>) =
        running_tasks.partition(|task| has_current_files(task, service));
    // Undoing is safe if an old task is sure to keep running. Docker may stop one more old task between wardroom's read
    // and its write, so two are required, unless the service has a long delay between the updates of its tasks.
    let old_tasks_min = if describe_long_delay(service).is_some() { 1 } else { 2 };
    if new_tasks.is_empty() || old_tasks.len() >= old_tasks_min || is_settled(docker, service) {
        return None;
    }
    Some(placement_obstacle(docker, docker.tasks_of(&service.id)).unwrap_or(Obstacle::Starting))
}

/// Whether the service has too few working tasks, and tasks with its current spec have failed since the newest working
/// task started.
pub(crate) fn is_failing(docker: &EngineObjects, service: &Service) -> bool {
    let counts = docker.task_counts(&service.id);
    let settled_tasks = docker.tasks_of(&service.id).filter(|task| docker.is_settled(task));
    let last_success_ms = settled_tasks.map(|task| task.status.timestamp.unix_ms).max().unwrap_or(i64::MIN);
    let failures = docker
        .tasks_of(&service.id)
        .filter(|task| task.has_exited_or_failed() && task.status.timestamp.unix_ms > last_success_ms)
        .filter(|task| task.spec.runs_same_container(&service.spec.task_template))
        .count();

    // While other tasks work, a single failure may be a coincidence.
    let failures_min = if counts.settled == 0 { 1 } else { 2 };
    counts.settled < counts.wanted && failures >= failures_min
}

/// Returns the running or paused update that a write to the service would disturb, if there is one.
pub(crate) fn update_in_progress(docker: &EngineObjects, service: &Service) -> Option<Obstacle> {
    // The update of a job that has ended never completes.
    if jobs::runs_once(docker, service) && !jobs::is_at_work(docker, service) {
        return None;
    }
    let state = service.update_status.state.as_str();
    if let Some(author) = wardroom_update_author(service) {
        // The last update was wardroom's own. It is an obstacle only if the service is not stable yet, and if either
        // the rotation that made the update is still running, or Docker is still replacing tasks.
        let has_running_rotation =
            docker.unfinished_journals().any(|journal| journal.id == author && !journal.is_stuck());
        let is_updating = state == "updating" || is_update_about_to_start(docker, service);
        if (has_running_rotation || is_updating) && !is_settled(docker, service) {
            return Some(Obstacle::OtherSecret);
        }
        return None;
    }

    match state {
        "updating" => Some(Obstacle::Deployment),
        // Docker keeps this state until the next write, even if the task that had failed works after its restart.
        "paused" | "rollback_paused" if has_finished_update(docker, service) => None,
        "paused" | "rollback_paused" if has_nothing_to_lose(docker, service) => None,
        "paused" => Some(Obstacle::PausedDeployment),
        "rollback_started" => Some(Obstacle::Rollback),
        "rollback_paused" => Some(Obstacle::PausedRollback),
        _ if is_update_about_to_start(docker, service) => Some(Obstacle::Deployment),
        _ => None,
    }
}

/// Whether all tasks of the service run its current spec, and are stable.
fn has_finished_update(docker: &EngineObjects, service: &Service) -> bool {
    let mut wanted_tasks = docker.tasks_of(&service.id).filter(|task| task.is_wanted());
    is_settled(docker, service) && wanted_tasks.all(|task| task.spec.runs_same_container(&service.spec.task_template))
}

/// Whether no task of the service works, and its last update has changed nothing but secrets. Another value may then be
/// the only cure, and a rollback could restore nothing else.
fn has_nothing_to_lose(docker: &EngineObjects, service: &Service) -> bool {
    let without_secrets = |spec: &Value| {
        let mut template = spec["TaskTemplate"].clone();
        template["ContainerSpec"]["Secrets"] = Value::Null;
        template
    };
    let mut previous_specs = service.previous_spec.iter();
    docker.task_counts(&service.id).settled == 0
        && is_failing(docker, service)
        && previous_specs.all(|previous| without_secrets(&previous.raw) == without_secrets(&service.spec.raw))
}

/// Whether the service's last update is unfinished, so that Docker or an operator may still need its previous spec.
pub(crate) fn may_roll_back(docker: &EngineObjects, service: &Service) -> bool {
    if update_in_progress(docker, service).is_some() {
        return true;
    }
    let was_updated_by_wardroom = wardroom_update_author(service).is_some();
    was_updated_by_wardroom && !jobs::is_parked(&service.spec.raw) && !is_settled(docker, service)
}

/// Returns an obstacle if one of these tasks is on a paused node, or has been waiting too long for Docker to find a
/// node for it. Docker might then be unable to start a replacement for the task.
pub(crate) fn placement_obstacle<'a>(
    docker: &EngineObjects,
    tasks: impl Iterator<Item = &'a Task>,
) -> Option<Obstacle> {
    for task in tasks.filter(|task| task.is_wanted()) {
        if let Some(node) = docker.node_of(task) {
            if node.spec.availability == "pause" && node.is_ready() {
                return Some(Obstacle::PausedNode { hostname: node.description.hostname.clone() });
            }
        } else if !task.status.error.is_empty() && docker.now_ms - task.created_at.unix_ms > SCHEDULING_GRACE_MS {
            return Some(Obstacle::NoNode { reason: task.status.error.clone() });
        }
    }
    None
}

/// Whether a client has just changed the service's task template, and Docker does not show the update yet.
fn is_update_about_to_start(docker: &EngineObjects, service: &Service) -> bool {
    let Some(previous_spec) = &service.previous_spec else { return false };
    service.update_status.state.is_empty()
        && docker.now_ms - service.updated_at.unix_ms < UPDATE_START_MS
        && previous_spec.raw["TaskTemplate"] != service.spec.raw["TaskTemplate"]
}

/// Whether the service is up to date and stable. That is the case if it has all its tasks, they have the secrets and
/// configs of its current spec, and they have run for the service's monitor time (`--update-monitor`).
pub(crate) fn is_settled(docker: &EngineObjects, service: &Service) -> bool {
    let counts = docker.task_counts(&service.id);
    let mut wanted_tasks = docker.tasks_of(&service.id).filter(|task| task.is_wanted());
    counts.settled >= counts.wanted && wanted_tasks.all(|task| has_current_files(task, service))
}

/// Whether the task has exactly the secrets and configs that are in the service's current spec.
fn has_current_files(task: &Task, service: &Service) -> bool {
    task.spec.container_spec.version_ids() == service.spec.version_ids()
}

/// If the last write to the service was made by [`update_files`], returns the `author` that was passed to it, such as
/// the id of a rotation. Returns `None` if anybody else wrote last, or if the service was rolled back.
///
/// `update_files` gives a label of the service a new value with every write, whereas other clients keep or drop the
/// label. So if the label differs from the one in the previous spec, the last write was wardroom's.
pub(crate) fn wardroom_update_author(service: &Service) -> Option<&str> {
    let label = service.spec.labels.get(ROTATION_LABEL)?;
    let previous_spec = service.previous_spec.as_ref()?;
    if previous_spec.labels.get(ROTATION_LABEL) == Some(label) || service.update_status.is_rollback() {
        return None;
    }
    label_author(&service.spec)
}

/// Returns the `author` of the last [`update_files`] that has contributed to the spec.
pub(crate) fn label_author(spec: &ServiceSpec) -> Option<&str> {
    // The label has the form `AUTHOR INDEX`.
    spec.labels.get(ROTATION_LABEL)?.split(' ').next()
}

/// Updates a service so that it mounts other versions of its secrets and configs. `author`, such as the id of a
/// rotation, is recorded in a label, so that `wardroom_update_author` can recognize this update later. A job is parked.
///
/// `choose_change` receives the name and version of each file. Returns false without writing if the service was changed
/// or removed since it was read.
pub(crate) async fn update_files(
    engine: &Engine,
    docker: &EngineObjects,
    service: &Service,
    author: &str,
    choose_change: impl Fn(&str, &VersionName) -> FileChange,
) -> Result<bool, EngineError> {
    write_if_unchanged(engine, service, |spec| {
        if jobs::runs_once(docker, service) {
            jobs::park(spec);
        }
        change_files(spec, &choose_change);
        // `wardroom_update_author` needs the label to change with every write. Appending the service's version index
        // ensures that, even if the same author writes twice.
        spec["Labels"][ROTATION_LABEL] = Value::from(format!("{author} {}", service.version.index));
    })
    .await
}

/// Makes Docker forget the service's previous spec, by writing the current spec again. That restarts no task.
///
/// This is needed before a secret is deleted. If the previous spec still used the secret, a later rollback to that spec
/// would take the service down.
///
/// Returns false without writing if the service was changed or removed since it was read.
pub(crate) async fn drop_previous_spec(engine: &Engine, service: &Service) -> Result<bool, EngineError> {
    write_if_unchanged(engine, service, |_unchanged_spec| {}).await
}

/// Whether somebody has updated a parked job to run it, as `docker service update --force` does.
pub(crate) fn should_unpark(service: &Service) -> bool {
    let Some(previous) = &service.previous_spec else { return false };
    jobs::is_parked(&service.spec.raw)
        && jobs::is_parked(&previous.raw)
        && wardroom_update_author(service).is_none()
        && !previous.task_template.runs_same_container(&service.spec.task_template)
}

/// Applies `change` to the service's spec and writes it. Returns false without writing if the service was changed or
/// removed since it was read.
pub(crate) async fn write_if_unchanged(
    engine: &Engine,
    service: &Service,
    change: impl Fn(&mut Value),
) -> Result<bool, EngineError> {
    let path = format!("services/{}", service.id);
    let edit = engine.edit_version(&path, Some(service.version.index), |spec| {
        change(spec);
        true // Write the spec even if `change` has left it as it was.
    });
    match edit.await {
        Err(error) if error.is_not_found() || error.mentions(OUTDATED) => Ok(false),
        result => result,
    }
}
