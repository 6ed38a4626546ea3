//! Determines the progress of a rotation, what blocks it, and why it failed.

use std::collections::BTreeSet;

use wardroom_api::v1::{Executor, Node, OnChange, Rotation, RotationPhase, RotationProgress, ServiceSpec, TaskState};
use wardroom_api::{ClusterView, RotationMessage, service_of};

use crate::evidence::{self, Evidence};
use crate::{Capabilities, format, members};

/// Whether the rotation has not finished yet. A paused rotation counts as running.
pub fn is_running(rotation: &Rotation) -> bool {
    matches!(rotation.phase(), RotationPhase::Rolling | RotationPhase::Verifying | RotationPhase::RollingBack)
}

/// Whether the latest rotation of the secret has not finished yet.
pub(crate) fn is_secret_rotating(view: &ClusterView, secret_id: &str) -> bool {
    view.rotation_of_secret(secret_id).is_some_and(is_running)
}

pub fn is_paused(rotation: &Rotation) -> bool {
    rotation.paused && is_running(rotation)
}

/// The name of the service whose paused update blocks the rotation, according to the leader's message.
pub fn blocking_service(rotation: &Rotation) -> Option<&str> {
    if rotation.phase() != RotationPhase::Rolling {
        return None;
    }
    match RotationMessage::parse(&rotation.message)? {
        RotationMessage::UpdatePaused { service } | RotationMessage::ReadersPaused { service } => Some(service),
        _ => None,
    }
}

/// Why the rotation cannot continue in a Docker Swarm until an operator acts, or `None` if it is not blocked there.
pub fn swarm_block_reason(rotation: &Rotation) -> Option<&str> {
    match RotationMessage::parse(&rotation.message) {
        Some(RotationMessage::SwarmBlocked { cause }) if is_running(rotation) => Some(cause),
        _ => None,
    }
}

/// Finds a node that blocks the rollback of a rotation, because it is down and has not erased the new version.
pub fn blocking_node<'a>(view: &'a ClusterView, rotation: &Rotation) -> Option<&'a Node> {
    if rotation.phase() != RotationPhase::RollingBack || !Capabilities::of(view).confirms_erasures {
        return None;
    }
    view.file_records_of_secret(&rotation.secret_id)
        .filter(|file| file.erasure_pending && file.version == rotation.to)
        .filter_map(|file| view.nodes.get(&file.node_id))
        .find(|node| members::is_down(node))
}

/// Counts the tasks that a finished rotation did not wait for, and that may still have an earlier version because their
/// workers are unreachable. Counts those of all its services if `only_service` is `None`.
pub fn unreached_tasks(view: &ClusterView, rotation: &Rotation, only_service: Option<&str>) -> usize {
    if rotation.phase() != RotationPhase::Done {
        return 0;
    }
    let services = rotation.services.iter().filter(|service| only_service.is_none_or(|id| id == service.service_id));
    let names: BTreeSet<&str> = services.map(|service| service.service_name.as_str()).collect();
    let (mut unreached, mut reached) = (BTreeSet::new(), BTreeSet::new());
    for file in view.file_records_of_secret(&rotation.secret_id) {
        if Evidence::of_file(view, file) != Evidence::Unknown || !names.contains(service_of(&file.task_name)) {
            continue;
        }
        if file.version >= rotation.to && evidence::was_held(file) {
            reached.insert(&file.task_id);
        } else if file.version < rotation.to {
            unreached.insert(&file.task_id);
        }
    }
    unreached.difference(&reached).count()
}

/// The steps of a rotation, which plans, the map and the command line all call by these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Store,
    Deliver,
    Watch,
    Erase,
}

impl Step {
    pub const ALL: [Self; 4] = [Self::Store, Self::Deliver, Self::Watch, Self::Erase];

    /// The step at which a running rotation is. A rotation that updates its tasks one by one also watches each of them
    /// while it delivers.
    pub fn of(view: &ClusterView, rotation: &Rotation) -> Self {
        // At full speed, the value is stored by the time that anyone sees the rotation.
        let is_slowed = view.leader().is_some_and(|leader| leader.is_slowed);
        let Progress { done, watched, tasks } = progress(view, rotation);
        if is_slowed && view.file_records_of_secret(&rotation.secret_id).all(|file| file.version != rotation.to) {
            Self::Store
        } else if done + watched < tasks {
            Self::Deliver
        } else {
            Self::Watch
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Store => "Store",
            Self::Deliver => "Deliver",
            Self::Watch => "Watch",
            Self::Erase => "Erase",
        }
    }
}

/// Says how far a running rotation is, such as `delivered to 2 of 5 tasks` or `watching 5 tasks, 2 stable`.
pub fn describe_progress(view: &ClusterView, rotation: &Rotation) -> String {
    let Progress { done, watched, tasks } = progress(view, rotation);
    let tasks = format::count(tasks, "task");
    let step = match Step::of(view, rotation) {
        Step::Store => return "stored on the managers".to_owned(),
        Step::Deliver => format!("delivered to {} of {tasks}", format::number(done + watched)),
        Step::Watch | Step::Erase => format!("watching {tasks}"),
    };
    // `settled` can include tasks that are about to be replaced.
    match task_counts(rotation).settled.min(done) {
        0 => step,
        stable => format!("{step}, {} stable", format::number(stable)),
    }
}

/// How many tasks a secret's rotation affects and how far they are, as the leader reports it, summed over all services.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskCounts {
    pub tasks: u64,
    /// The number of tasks for which the delivery of the new version is verified.
    pub verified: u64,
    /// The number of tasks that have received the new version and then stayed healthy with it.
    pub settled: u64,
}

pub fn task_counts(rotation: &Rotation) -> TaskCounts {
    let mut counts = TaskCounts::default();
    for service in &rotation.services {
        counts.tasks += u64::from(service.tasks);
        counts.verified += u64::from(service.verified);
        counts.settled += u64::from(service.settled);
    }
    counts
}

/// How many tasks a secret's rotation is done with, as shown to users. The total, `tasks`, stays the same while tasks
/// are being replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of tasks that the rotation has finished with.
    pub done: u64,
    /// The number of tasks that have the new file, but will be replaced unless their programs read it.
    pub watched: u64,
    pub tasks: u64,
}

/// The progress of a rotation, summed over all its services.
pub fn progress(view: &ClusterView, rotation: &Rotation) -> Progress {
    let mut total = Progress::default();
    for report in &rotation.services {
        let Progress { done, watched, tasks } = service_progress(view, rotation, report);
        total.done += done;
        total.watched += watched;
        total.tasks += tasks;
    }
    total
}

/// Converts the leader's `report` about one service into the progress that is shown to users.
///
/// The leader's raw numbers can go backwards, because it counts the tasks that exist right now, and some of those will
/// be replaced. So we use the desired number of tasks as the total. The raw numbers are kept if the rotation has
/// finished, or if the service was removed, is a one-off service or syncs a Docker Swarm.
pub fn service_progress(view: &ClusterView, rotation: &Rotation, report: &RotationProgress) -> Progress {
    let spec = view.services.get(&report.service_id).and_then(|service| service.spec.as_ref());
    let spec = match spec {
        Some(spec) if is_running(rotation) && !spec.one_off && spec.executor() != Executor::Swarm => spec,
        _ => return Progress { done: report.verified.into(), watched: 0, tasks: report.tasks.into() },
    };

    let tasks = if spec.global {
        count_nodes_in_rotation(view, rotation, &report.service_id).max(report.tasks.into())
    } else {
        spec.replicas.into()
    };
    let delivered = u64::from(report.verified).min(tasks);
    // A task that may still be replaced is done only once it has settled.
    let done = if may_replace_tasks(view, rotation, spec) { u64::from(report.settled).min(tasks) } else { delivered };
    Progress { done, watched: delivered.saturating_sub(done), tasks }
}

/// Counts the nodes on which the service has a task now, or had one at any time since the rotation started.
fn count_nodes_in_rotation(view: &ClusterView, rotation: &Rotation, service_id: &str) -> u64 {
    let node_ids: BTreeSet<&String> = view
        .tasks_of_service(service_id)
        .filter(|task| task.state() <= TaskState::Running || task.state_since_ms >= rotation.started_at_ms)
        .map(|task| &task.node_id)
        .collect();
    node_ids.len() as u64
}

/// Whether the rotation may still replace tasks of this service that already have the new file. It does that under
/// `on-change=auto` if a program does not read the new file.
pub fn may_replace_tasks(view: &ClusterView, rotation: &Rotation, spec: &ServiceSpec) -> bool {
    if spec.one_off || rotation.phase() != RotationPhase::Rolling || !Capabilities::of(view).changes_files_in_place {
        return false;
    }
    let mut grants = spec.grants.iter().filter(|grant| grant.secret_id == rotation.secret_id);
    grants.any(|grant| matches!(grant.on_change(), OnChange::Auto | OnChange::Unspecified))
}

/// Why the rotation failed, such as `failure of task web.1: exit code 3`. If the rotation's message does not report a
/// failure, the whole message is returned.
pub fn failure_cause(rotation: &Rotation) -> &str {
    match RotationMessage::parse(&rotation.message) {
        Some(RotationMessage::RolledBack { cause } | RotationMessage::Failed { cause }) => cause,
        _ => &rotation.message,
    }
}

/// Describes the result of a rollback, such as `all 3 tasks are back on v1`. Returns `None` if there was no rollback.
pub fn describe_rollback(rotation: &Rotation) -> Option<String> {
    if rotation.phase() != RotationPhase::RolledBack {
        return None;
    }
    let subject = match task_counts(rotation).tasks {
        1 => "its task is".to_owned(),
        tasks => format!("all {} are", format::count(tasks, "task")),
    };
    Some(format!("{subject} back on v{}", rotation.from))
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Grant, Service};

    use super::*;

    #[test]
    fn progress_only_grows_while_the_readers_of_the_old_value_are_replaced() {
        let grant = Grant { secret_id: "x".into(), on_change: OnChange::Auto.into(), ..Grant::default() };
        let spec = ServiceSpec { replicas: 6, grants: vec![grant], ..ServiceSpec::default() };
        let service = Service { spec: Some(spec), ..Service::default() };
        let view = ClusterView { services: [("s".to_owned(), service)].into(), ..ClusterView::default() };
        let (rolling, verifying) = (RotationPhase::Rolling, RotationPhase::Verifying);
        let reports =
            [(rolling, 6, 6, 0), (rolling, 3, 3, 0), (rolling, 6, 6, 3), (rolling, 3, 3, 3), (verifying, 6, 6, 3)];
        let displayed = reports.map(|(phase, tasks, verified, settled)| {
            let part =
                RotationProgress { service_id: "s".into(), tasks, verified, settled, ..RotationProgress::default() };
            let rotation =
                Rotation { secret_id: "x".into(), phase: phase.into(), services: vec![part], ..Rotation::default() };
            let Progress { done, watched, tasks } = progress(&view, &rotation);
            (done, watched, tasks)
        });
        assert_eq!(displayed, [(0, 6, 6), (0, 3, 6), (3, 3, 6), (3, 0, 6), (6, 0, 6)]);
    }

    #[test]
    fn a_failed_rotation_has_a_cause_and_says_what_its_tasks_use() {
        let progress = RotationProgress { tasks: 3, ..RotationProgress::default() };
        let rotation = Rotation {
            from: 1,
            to: 2,
            phase: RotationPhase::RolledBack.into(),
            message: "rolled back due to failure of task shop.1: exit code 3".into(),
            services: vec![progress],
            ..Rotation::default()
        };
        assert_eq!(failure_cause(&rotation), "failure of task shop.1: exit code 3");
        assert_eq!(describe_rollback(&rotation).as_deref(), Some("all 3 tasks are back on v1"));
        let failed = Rotation { phase: RotationPhase::Failed.into(), ..rotation };
        assert_eq!(describe_rollback(&failed), None);
    }
}
