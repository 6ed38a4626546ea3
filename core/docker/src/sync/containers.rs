//! Remembers the containers of a Swarm for a while after Docker has deleted their tasks.
//!
//! Docker deletes the task of a replica that is no longer needed without waiting for its node. If that node has just
//! been cut off, the container keeps running, and the node still counts as ready until its heartbeats are overdue.

use std::collections::{BTreeMap, BTreeSet};

use crate::objects::Task;
use crate::snapshot::EngineObjects;

/// Docker marks a node as down after three periods without a heartbeat. One more covers its random variation.
const HEARTBEATS_UNTIL_DOWN: u64 = 4;

/// A container that has secrets or configs, and may be running.
pub(super) struct Container {
    pub(super) service_id: String,
    pub(super) node_id: String,
    pub(super) version_ids: Vec<String>,
    missing_since_ms: Option<i64>,
}

/// The containers, by the ids of their tasks.
#[derive(Default)]
pub(super) struct Containers(BTreeMap<String, Container>);

impl Containers {
    pub(super) fn update(&mut self, docker: &EngineObjects) {
        for task in &docker.tasks {
            match Container::of(task) {
                Some(container) => self.0.insert(task.id.clone(), container),
                None => self.0.remove(&task.id),
            };
        }
        let listed: BTreeSet<&String> = docker.tasks.iter().map(|task| &task.id).collect();
        let grace_ms = docker.swarm.spec.dispatcher.heartbeat_period.as_ms().saturating_mul(HEARTBEATS_UNTIL_DOWN);
        // The leader deletes the tasks, so it was not cut off.
        let leader = docker.nodes.iter().find(|node| node.manager_status.as_ref().is_some_and(|status| status.leader));
        self.0.retain(|id, container| {
            listed.contains(id)
                || (leader.is_none_or(|leader| leader.id != container.node_id)
                    && docker.now_ms.abs_diff(*container.missing_since_ms.get_or_insert(docker.now_ms)) < grace_ms)
        });
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Container> {
        self.0.values()
    }
}

impl Container {
    fn of(task: &Task) -> Option<Self> {
        let version_ids: Vec<String> = task.spec.container_spec.version_ids().into_iter().map(str::to_owned).collect();
        (task.has_container() && !version_ids.is_empty()).then(|| Self {
            service_id: task.service_id.clone(),
            node_id: task.node_id.clone(),
            version_ids,
            missing_since_ms: None,
        })
    }
}
