//! Holds Docker's own objects from one read of the Swarm, and answers queries about them.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::AuditRecord;

use super::versions::{VersionedSecret, group};
use crate::imports::Imports;
use crate::lost_copies::LostCopy;
use crate::names::CONFIG_PREFIX;
use crate::objects::{Node, Secret, Service, Swarm, Task};
use crate::owner::OwnerLabel;
use crate::rotation_journal::{HEARTBEAT_TIMEOUT_MS, Journal};

/// How long a new task must keep running before it counts as stable ("settled"), unless its service sets its own time
/// with `--update-monitor`.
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
    pub(crate) revoked_names: BTreeMap<String, OwnerLabel>,
    pub(crate) imports: Imports,
    /// The current time on the Docker Engine's machine, in Unix milliseconds. It may differ from this machine's clock.
    pub(crate) now_ms: i64,
}

/// How many tasks a service should have, and how many it has.
pub(crate) struct TaskCounts {
    pub(crate) wanted: u32,
    pub(crate) running: u32,
    /// How many of the running tasks have been running for as long as the service's `--update-monitor` requires.
    pub(crate) settled: u32,
}

impl EngineObjects {
    /// Returns all secrets and configs with their versions, by name.
    pub(crate) fn versioned_secrets(&self) -> BTreeMap<String, VersionedSecret> {
        let mut secrets = group(&self.secrets, "");
        secrets.extend(group(&self.configs, CONFIG_PREFIX));
        secrets
    }

    /// Returns all Docker secrets and configs. wardroom treats each, such as `db_v2`, as one version of a secret.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Secret> {
        self.secrets.iter().chain(&self.configs)
    }

    /// Returns the stored progress (the journal) of every rotation that is not over.
    pub(crate) fn unfinished_journals(&self) -> impl Iterator<Item = Journal> {
        let journals = self.versions().filter_map(|version| Journal::from_labels(&version.spec.labels));
        journals.filter(|journal| !journal.is_over())
    }

    pub(crate) fn service(&self, id: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.id == id)
    }

    pub(crate) fn tasks_of(&self, service_id: &str) -> impl Iterator<Item = &Task> + Clone {
        self.tasks.iter().filter(move |task| task.service_id == service_id)
    }

    /// Returns the task's node, or `None` if the task is not scheduled yet or its node was removed.
    pub(crate) fn node_of(&self, task: &Task) -> Option<&Node> {
        self.node(&task.node_id)
    }

    pub(crate) fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Returns the hostname of the task's node, or `None` if the task has no node.
    pub(crate) fn hostname_of(&self, task: &Task) -> Option<&str> {
        self.node_of(task).map(|node| node.description.hostname.as_str())
    }

    pub(crate) fn is_on_ready_node(&self, task: &Task) -> bool {
        self.node_of(task).is_some_and(Node::is_ready)
    }

    /// Returns the hostname of a node on which a container has the version. A container counts until Docker reports
    /// that it has stopped, even if it is being stopped or its node is unreachable.
    pub(crate) fn host_with_version(&self, version_id: &str) -> Option<&str> {
        let task = self.tasks.iter().find(|task| task.has_version(version_id) && task.has_container())?;
        Some(self.hostname_of(task).unwrap_or("a node that was removed"))
    }

    /// Counts how many tasks a service should have, how many are running, and how many have been running for as long as
    /// its `--update-monitor` requires.
    pub(crate) fn task_counts(&self, service_id: &str) -> TaskCounts {
        self.task_counts_with_version(service_id, None)
    }

    /// Like [`Self::task_counts`], but if `version_id` is given, a task counts as running or settled only if it has
    /// that secret version.
    pub(crate) fn task_counts_with_version(&self, service_id: &str, version_id: Option<&str>) -> TaskCounts {
        let running_tasks = self
            .tasks_of(service_id)
            .filter(|task| task.should_run() && task.is_running())
            .filter(|task| version_id.is_none_or(|id| task.has_version(id)));
        TaskCounts {
            wanted: self.wanted_task_count(service_id),
            running: count(running_tasks.clone()),
            settled: count(running_tasks.filter(|task| self.is_settled(task))),
        }
    }

    /// Returns how many tasks the service should be running.
    fn wanted_task_count(&self, service_id: &str) -> u32 {
        let tasks = self.tasks_of(service_id);
        if let Some(service) = self.service(service_id) {
            if service.spec.mode.global.is_some() {
                // A global service should have one task per node. Count the nodes rather than the tasks, because a node
                // briefly has two tasks while one replaces the other.
                let node_ids: BTreeSet<&str> =
                    tasks.filter(|task| task.is_wanted()).map(|task| task.node_id.as_str()).collect();
                return count(node_ids.iter());
            }
            if let Some(replicas) = service.spec.mode.replicas() {
                return replicas;
            }
        }
        // The service has no number of replicas, for example because it is a job or has been removed.
        count(tasks.filter(|task| task.should_run()))
    }

    /// Whether the task is stable: Docker wants it to run, and it has been running for at least its service's monitor
    /// time (`--update-monitor`).
    pub(crate) fn is_settled(&self, task: &Task) -> bool {
        if !task.should_run() || !task.is_running() {
            return false;
        }
        let running_ms = self.now_ms - task.status.timestamp.unix_ms;
        running_ms >= self.monitor_ms(&task.service_id)
    }

    /// Returns the service's monitor time: how long a new task must keep running before it counts as stable.
    fn monitor_ms(&self, service_id: &str) -> i64 {
        if let Some(service) = self.service(service_id)
            && let Some(config) = &service.spec.update_config
            && config.monitor.as_ms() > 0
        {
            return i64::try_from(config.monitor.as_ms()).unwrap_or(i64::MAX);
        }
        DEFAULT_MONITOR_MS
    }

    /// Returns when the rotation's journal was last written, or `None` if there is no such rotation.
    pub(crate) fn last_heartbeat_ms(&self, rotation_id: &str) -> Option<i64> {
        let version = self.versions().find(|version| {
            Journal::from_labels(&version.spec.labels).is_some_and(|journal| journal.id == rotation_id)
        })?;
        Some(version.updated_at.unix_ms)
    }

    /// Whether the rotation's journal was written recently, which shows that some process is running the rotation.
    pub(crate) fn has_recent_heartbeat(&self, rotation_id: &str) -> bool {
        let Some(heartbeat_ms) = self.last_heartbeat_ms(rotation_id) else { return false };
        self.now_ms.saturating_sub(heartbeat_ms) < HEARTBEAT_TIMEOUT_MS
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
        let counts = docker.task_counts("s");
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
