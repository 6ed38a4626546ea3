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
use wardroom_api::v1::{Kind, ManagerLost, ManagerStatus, Object, Plan, PlanStep};
use wardroom_engine::EngineError;

pub(crate) use self::engine_objects::{EngineObjects, runs_once};
pub(crate) use self::poller::{EVENT_DELAY, Poller};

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
}
