//! Counts the tasks of a rotation that have proved the new version, and says how a failed rotation ended.

use std::collections::BTreeSet;

use wardroom_api::v1::{Node, OnChange, Rotation, RotationPhase, RotationProgress, ServiceSpec, TaskState};
use wardroom_api::{ClusterView, RotationMessage};

use crate::{Capabilities, format, members};

pub fn is_running(rotation: &Rotation) -> bool {
    matches!(rotation.phase(), RotationPhase::Rolling | RotationPhase::Verifying | RotationPhase::RollingBack)
}

pub fn is_paused(rotation: &Rotation) -> bool {
    rotation.paused && is_running(rotation)
}

/// The service whose paused update keeps the rotation from going on, as the leader's message says.
pub fn blocking_service(rotation: &Rotation) -> Option<&str> {
    if rotation.phase() != RotationPhase::Rolling {
        return None;
    }
    match RotationMessage::parse(&rotation.message)? {
        RotationMessage::UpdatePaused { service } | RotationMessage::ReadersPaused { service } => Some(service),
        _ => None,
    }
}

/// Why the rotation cannot continue in a Docker Swarm until somebody acts.
pub fn blocked_in_swarm(rotation: &Rotation) -> Option<&str> {
    match RotationMessage::parse(&rotation.message) {
        Some(RotationMessage::SwarmBlocked { cause }) if is_running(rotation) => Some(cause),
        _ => None,
    }
}

/// A node that is down and still has the version that the rotation is taking back.
pub fn blocking_node<'a>(view: &'a ClusterView, rotation: &Rotation) -> Option<&'a Node> {
    if rotation.phase() != RotationPhase::RollingBack || !Capabilities::of(view).confirms_erasures {
        return None;
    }
    let erasure_pending =
        view.file_records_of_secret(&rotation.secret_id).filter(|it| it.erasure_pending && it.version == rotation.to);
    erasure_pending.filter_map(|file_record| view.nodes.get(&file_record.node_id)).find(|node| members::is_down(node))
}

/// The numbers of tasks, of those that have the confirmed new version, and of those that have also stayed healthy with
/// it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    pub tasks: u64,
    pub verified: u64,
    pub settled: u64,
}

pub fn count(rotation: &Rotation) -> Count {
    let sum = |number: fn(&RotationProgress) -> u32| rotation.services.iter().map(|it| u64::from(number(it))).sum();
    Count { tasks: sum(|it| it.tasks), verified: sum(|it| it.verified), settled: sum(|it| it.settled) }
}

/// The tasks that a rotation is done with, of a total that does not change while tasks are replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub done: u64,
    /// The other tasks that have the new file. They are replaced unless their programs read it.
    pub monitored: u64,
    pub tasks: u64,
}

pub fn progress(view: &ClusterView, rotation: &Rotation) -> Progress {
    let mut all = Progress::default();
    for part in &rotation.services {
        let Progress { done, monitored, tasks } = service_progress(view, rotation, part);
        all.done += done;
        all.monitored += monitored;
        all.tasks += tasks;
    }
    all
}

/// The leader counts the tasks that exist at the moment, and those that have the file even if they will be replaced.
pub fn service_progress(view: &ClusterView, rotation: &Rotation, part: &RotationProgress) -> Progress {
    let spec = view.services.get(&part.service_id).and_then(|service| service.spec.as_ref());
    let Some(spec) = spec.filter(|spec| is_running(rotation) && !spec.one_off) else {
        return Progress { done: part.verified.into(), monitored: 0, tasks: part.tasks.into() };
    };
    let tasks = if spec.global {
        let concerned = view
            .tasks_of_service(&part.service_id)
            .filter(|task| task.state() <= TaskState::Running || task.state_since_ms >= rotation.started_at_ms);
        let nodes: BTreeSet<&String> = concerned.map(|task| &task.node_id).collect();
        (nodes.len() as u64).max(part.tasks.into())
    } else {
        spec.replicas.into()
    };
    let delivered = u64::from(part.verified).min(tasks);
    let done = if may_replace_tasks(view, rotation, spec) { u64::from(part.settled).min(tasks) } else { delivered };
    Progress { done, monitored: delivered.saturating_sub(done), tasks }
}

/// Whether the rotation may still replace tasks of this service that have the new file already.
pub fn may_replace_tasks(view: &ClusterView, rotation: &Rotation, spec: &ServiceSpec) -> bool {
    if spec.one_off || rotation.phase() != RotationPhase::Rolling || !Capabilities::of(view).changes_files_in_place {
        return false;
    }
    let mut grants = spec.grants.iter().filter(|grant| grant.secret_id == rotation.secret_id);
    grants.any(|grant| matches!(grant.on_change(), OnChange::Auto | OnChange::Unspecified))
}

/// Why the rotation failed, such as `failure of task web.1: exit code 3`. Empty if nothing has failed.
pub fn cause(rotation: &Rotation) -> &str {
    match RotationMessage::parse(&rotation.message) {
        Some(RotationMessage::RolledBack { cause } | RotationMessage::Failed { cause }) => cause,
        _ => &rotation.message,
    }
}

/// What a rotation that went back has left: `all 3 tasks are back on v1`.
pub fn way_back(rotation: &Rotation) -> Option<String> {
    let all = match count(rotation).tasks {
        1 => "its task is".to_owned(),
        tasks => format!("all {} are", format::count(tasks, "task")),
    };
    (rotation.phase() == RotationPhase::RolledBack).then(|| format!("{all} back on v{}", rotation.from))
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
        let shown = reports.map(|(phase, tasks, verified, settled)| {
            let part =
                RotationProgress { service_id: "s".into(), tasks, verified, settled, ..RotationProgress::default() };
            let rotation =
                Rotation { secret_id: "x".into(), phase: phase.into(), services: vec![part], ..Rotation::default() };
            let Progress { done, monitored, tasks } = progress(&view, &rotation);
            (done, monitored, tasks)
        });
        assert_eq!(shown, [(0, 6, 6), (0, 3, 6), (3, 3, 6), (3, 0, 6), (6, 0, 6)]);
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
        assert_eq!(cause(&rotation), "failure of task shop.1: exit code 3");
        assert_eq!(way_back(&rotation).as_deref(), Some("all 3 tasks are back on v1"));
        let failed = Rotation { phase: RotationPhase::Failed.into(), ..rotation };
        assert_eq!(way_back(&failed), None);
    }
}
