//! Docker's own objects of one read, and the questions that are asked of them.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::AuditRecord;

use super::versions::{VersionedSecret, group};
use crate::lost_copies::LostCopy;
use crate::names::CONFIG;
use crate::objects::{Mode, Node, Secret, Service, Swarm, Task};
use crate::rotation_journal::{HEARTBEAT_TIMEOUT_MS, Journal};

/// How long a new task must run before it counts, unless its service says otherwise.
const DEFAULT_MONITOR_MS: i64 = 5_000;

#[derive(Default)]
pub(crate) struct EngineObjects {
    pub(crate) swarm: Swarm,
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Vec<Service>,
    pub(crate) tasks: Vec<Task>,
    pub(crate) secrets: Vec<Secret>,
    pub(crate) configs: Vec<Secret>,
    /// The changes that wardroom has made, oldest first.
    pub(crate) audit_records: Vec<AuditRecord>,
    pub(crate) lost_copies: Vec<LostCopy>,
    /// The engine's time, which may differ from the local one.
    pub(crate) now_ms: i64,
}

/// The numbers of one service's tasks.
pub(crate) struct TaskCounts {
    pub(crate) wanted: u32,
    pub(crate) running: u32,
    /// Those that have run for the service's monitor time.
    pub(crate) settled: u32,
}

impl EngineObjects {
    /// All secrets and configs, by name.
    pub(crate) fn versioned_secrets(&self) -> BTreeMap<String, VersionedSecret> {
        let mut all = group(&self.secrets, "");
        all.extend(group(&self.configs, CONFIG));
        all
    }

    /// Docker's own secrets and configs, each of which is one version.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Secret> {
        self.secrets.iter().chain(&self.configs)
    }

    /// Of all rotations that are not over.
    pub(crate) fn unfinished_journals(&self) -> impl Iterator<Item = Journal> {
        self.versions()
            .filter_map(|version| Journal::from_labels(&version.spec.labels))
            .filter(|journal| !journal.is_over())
    }

    pub(crate) fn service(&self, id: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.id == id)
    }

    pub(crate) fn tasks_of(&self, service: &str) -> impl Iterator<Item = &Task> + Clone {
        self.tasks.iter().filter(move |task| task.service_id == service)
    }

    /// `None` if the task's node was removed.
    pub(crate) fn node_of(&self, task: &Task) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == task.node_id)
    }

    /// The hostname of a task's node. `None` if the node was removed.
    pub(crate) fn hostname_of(&self, task: &Task) -> Option<&str> {
        self.node_of(task).map(|node| node.description.hostname.as_str())
    }

    /// The host of a container that has a version. A task has its version until it has stopped, even if it should be
    /// stopped, and the state of a task on an unreachable node is unknown.
    pub(crate) fn host_with_version(&self, version: &str) -> Option<&str> {
        let task = self.tasks.iter().find(|task| task.has_version(version) && task.has_container())?;
        Some(self.hostname_of(task).unwrap_or("a node that was removed"))
    }

    /// With a `version`, only tasks that have it count as running or settled.
    pub(crate) fn task_counts(&self, service: &str, version: Option<&str>) -> TaskCounts {
        let spec = self.service(service).map(|service| &service.spec);
        // A global service wants a task on each of these nodes. One that waits for the old one to stop is only `ready`.
        let placed = self.tasks_of(service).filter(|task| task.is_wanted());
        let nodes: BTreeSet<&str> = placed.map(|task| task.node_id.as_str()).collect();
        let wanted = self.tasks_of(service).filter(|task| task.should_run());
        let has_version = |task: &Task| version.is_none_or(|version| task.has_version(version));
        let running = wanted.clone().filter(|task| task.status.state == "running" && has_version(task));
        let settled = running.clone().filter(|task| self.is_settled(task));
        TaskCounts {
            wanted: match spec.map(|spec| &spec.mode) {
                Some(mode) if mode.global.is_some() => count(nodes.iter()),
                mode => mode.and_then(Mode::replicas).unwrap_or_else(|| count(wanted)),
            },
            running: count(running),
            settled: count(settled),
        }
    }

    /// Whether the task should run, and has run for its service's monitor time.
    pub(crate) fn is_settled(&self, task: &Task) -> bool {
        if !task.should_run() || task.status.state != "running" {
            return false;
        }
        let config = self.service(&task.service_id).and_then(|service| service.spec.update_config.as_ref());
        let monitor_ms = match config.map(|config| config.monitor.as_ms()) {
            None | Some(0) => DEFAULT_MONITOR_MS,
            Some(monitor_ms) => i64::try_from(monitor_ms).unwrap_or(i64::MAX),
        };
        self.now_ms - task.status.timestamp.unix_ms >= monitor_ms
    }

    /// When the rotation's journal was last written.
    pub(crate) fn last_heartbeat_ms(&self, rotation: &str) -> Option<i64> {
        let has_journal =
            |version: &&Secret| Journal::from_labels(&version.spec.labels).is_some_and(|own| own.id == rotation);
        self.versions().find(has_journal).map(|version| version.updated_at.unix_ms)
    }

    /// Whether another program has shown lately that it runs the rotation.
    pub(crate) fn has_recent_heartbeat(&self, rotation: &str) -> bool {
        self.last_heartbeat_ms(rotation)
            .is_some_and(|last_ms| self.now_ms.saturating_sub(last_ms) < HEARTBEAT_TIMEOUT_MS)
    }
}

/// Whether a change would run the service again although it has ended. True for jobs, and for services whose tasks have
/// all ended for good. Services that start, or fail repeatedly, have not ended.
pub(crate) fn runs_once(docker: &EngineObjects, service: &Service) -> bool {
    if service.spec.mode.is_job() {
        return true;
    }
    let mut tasks = docker.tasks_of(&service.id);
    let newest = tasks.clone().max_by_key(|task| task.created_at.unix_ms);
    let has_ended = newest.is_some() && !tasks.any(Task::is_wanted);
    match service.spec.task_template.restart_policy.condition.as_str() {
        "none" => has_ended,
        "on-failure" => has_ended && newest.is_some_and(|task| task.status.state == "complete"),
        _ => false,
    }
}

pub(super) fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::rotation_journal::{Phase, ROTATION_LABEL};
    use crate::tests::list;

    #[test]
    fn a_global_service_also_wants_the_task_that_waits_for_its_predecessor() {
        let task = |node: &str, desired: &str, state: &str| {
            let status = json!({ "State": state });
            json!({ "ServiceID": "s", "NodeID": node, "DesiredState": desired, "Status": status })
        };
        let docker = EngineObjects {
            services: list(&[json!({ "ID": "s", "Spec": { "Mode": { "Global": {} } } })]),
            tasks: list(&[
                task("a", "running", "running"),
                task("b", "shutdown", "running"),
                task("b", "ready", "ready"),
            ]),
            ..EngineObjects::default()
        };
        let counts = docker.task_counts("s", None);
        assert_eq!((counts.running, counts.wanted), (1, 2));
    }

    #[test]
    fn a_rotation_is_run_elsewhere_while_its_journal_is_written() {
        let journal = crate::tests::journal(Phase::Rolling);
        let at = |now_ms| EngineObjects {
            secrets: list(&[json!({
                "ID": "new", "UpdatedAt": "2020-01-01T00:00:00.5Z",
                "Spec": { "Labels": { ROTATION_LABEL: journal.to_json() } },
            })]),
            now_ms,
            ..EngineObjects::default()
        };
        let written_ms = 1_577_836_800_500;
        assert!(at(written_ms - 3_000).has_recent_heartbeat("r1"), "the clocks may differ");
        assert!(at(written_ms + 10_000).has_recent_heartbeat("r1"));
        assert!(!at(written_ms + 10_000).has_recent_heartbeat("r2"));
        assert!(!at(written_ms + 20_000).has_recent_heartbeat("r1"));
    }
}
