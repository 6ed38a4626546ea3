//! Holds the state of a Docker Swarm at one moment: Docker's objects, and the wardroom objects converted from them.
//!
//! `poller` reads the `engine_objects`, and is the only module here that does I/O. `versions` groups Docker's secrets
//! into versioned secrets, `held_secrets` adds deleted secrets that containers still have, and `convert` and `tasks`
//! create wardroom's objects.

pub(crate) mod convert;
mod engine_objects;
pub(crate) mod held_secrets;
pub(crate) mod jobs;
mod poller;
mod tasks;
pub(crate) mod versions;

use std::collections::BTreeMap;

use wardroom_api::ClusterObject;
use wardroom_api::v1::{Kind, ManagerLost, ManagerStatus, Object, Plan, PlanStep};
use wardroom_engine::EngineError;

pub(crate) use self::engine_objects::{EngineObjects, TaskCounts};
pub(crate) use self::poller::{EVENT_DELAY, Poller};

/// The result of one read of the Swarm.
#[derive(Default)]
pub(crate) struct SwarmSnapshot {
    /// A counter that increases whenever a read finds a change. Clients see it in place of a Raft index.
    pub(crate) index: u64,
    pub(crate) docker: EngineObjects,
    /// The Swarm's objects, converted to wardroom's types, by their kind and id.
    pub(crate) objects: BTreeMap<(i32, String), Object>,
    pub(crate) managers: Vec<Result<ManagerStatus, ManagerLost>>,
    /// The error, if the read has failed. The snapshot then has no objects.
    pub(crate) failed: Option<EngineError>,
}

impl SwarmSnapshot {
    pub(crate) fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Object> {
        let kind = i32::from(kind);
        self.objects.iter().filter(move |((object_kind, _), _)| *object_kind == kind).map(|(_, object)| object)
    }

    /// Returns a copy of the object of type `T` with this id.
    pub(crate) fn get<T: ClusterObject>(&self, id: &str) -> Option<T> {
        let object = self.objects.get(&(T::KIND.into(), id.to_owned()))?;
        T::from_object(object.clone())
    }

    /// Creates a runnable plan with these steps, based on this snapshot.
    pub(crate) fn plan(&self, steps: Vec<PlanStep>) -> Plan {
        Plan { index: self.index, steps, runnable: true, ..Plan::default() }
    }
}
