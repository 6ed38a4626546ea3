//! What is known about a Docker Swarm at one moment: Docker's objects, and wardroom's that are made of them.
//!
//! `poller` reads `engine_objects`. `versions` groups Docker's secrets into wardroom's, `held_secrets` adds those that
//! only containers still have, and `convert` and `tasks` make wardroom's objects. Only `poller` does I/O.

pub(crate) mod convert;
mod engine_objects;
pub(crate) mod held_secrets;
mod poller;
mod tasks;
pub(crate) mod versions;

use std::collections::BTreeMap;

use wardroom_api::ClusterObject;
use wardroom_api::v1::{Kind, ManagerLost, ManagerStatus, Object, Plan, PlanStep, Rotation};
use wardroom_engine::EngineError;

pub(crate) use self::engine_objects::EngineObjects;
pub(crate) use self::poller::{EVENT_DELAY, Poller};
use crate::rotation_journal::Journal;

/// The objects of one read, converted into wardroom's.
#[derive(Default)]
pub(crate) struct SwarmSnapshot {
    /// Increases with every difference.
    pub(crate) index: u64,
    pub(crate) docker: EngineObjects,
    /// By kind and id.
    pub(crate) objects: BTreeMap<(i32, String), Object>,
    pub(crate) managers: Vec<Result<ManagerStatus, ManagerLost>>,
    /// Why the last read failed.
    pub(crate) failed: Option<EngineError>,
}

impl SwarmSnapshot {
    pub(crate) fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Object> {
        let kind = i32::from(kind);
        self.objects.iter().filter(move |((of, _), _)| *of == kind).map(|(_, object)| object)
    }

    pub(crate) fn get<T: ClusterObject>(&self, id: &str) -> Option<T> {
        T::of(self.objects.get(&(T::KIND.into(), id.to_owned()))?.clone())
    }

    /// A plan that is valid only for these objects.
    pub(crate) fn plan(&self, steps: Vec<PlanStep>) -> Plan {
        Plan { index: self.index, steps, runnable: true, ..Plan::default() }
    }

    /// Of all rotations that are not over.
    pub(crate) fn journals(&self) -> Vec<Journal> {
        let all = self.docker.versions().filter_map(|version| Journal::of(&version.spec.labels));
        all.filter(|journal| !journal.is_over()).collect()
    }

    /// Whether no program ran the rotation when the swarm was read.
    pub(crate) fn is_unattended(&self, rotation: &str) -> bool {
        self.get::<Rotation>(rotation).is_some_and(|rotation| rotation.paused)
    }

    /// The host of a container that has a version. A task has its version until it has stopped, even if it should be
    /// stopped, and the state of a task on an unreachable node is unknown.
    pub(crate) fn holder(&self, version: &str) -> Option<&str> {
        let task = self.docker.tasks.iter().find(|task| task.has_version(version) && task.has_container())?;
        Some(self.docker.host(task).unwrap_or("a node that was removed"))
    }
}
