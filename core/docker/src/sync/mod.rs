//! Keeps the files of a task of the swarm executor in a Docker Swarm, as its secrets and configs.
//!
//! ```text
//! new files ──> write: create or rotate each secret ──> follow: on every event, do the `chores` ──> report `copies`
//! ```
//!
//! All progress is stored in the Swarm, so [`SwarmSync::run`] can be dropped at any point, and another task can go on.
//! A task changes the value of a secret only when its files change. If it later finds another value, it ends: either
//! the managers replace it with a task that repairs that, or they have replaced it already while it was cut off from
//! them. So two tasks never undo each other's work.

mod admission;
mod chores;
mod copies;
mod follow;
#[cfg(test)]
mod tests;
mod write;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tonic::Status;
use wardroom_api::v1;
use wardroom_engine::{Engine, EngineError};
use wardroom_keys::SecretBytes;

pub use self::admission::Refusal;
use self::copies::Copies;
pub use crate::owner::{Owner, ValueId};
use crate::rotation::RotationError;
use crate::snapshot::{Poller, SwarmSnapshot};
use crate::swarm::Swarm;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// A secret or config that the Swarm should have.
pub struct SyncedFile {
    /// Docker's name of its first version. That of a config has the prefix [`crate::CONFIG`].
    pub name: String,
    pub bytes: SecretBytes,
    /// The file's own version, then those that its template has inserted.
    pub values: Vec<ValueId>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SyncStatus {
    /// Whether the Swarm's tasks run with every file, except for the `failures`.
    pub is_done: bool,
    /// What a rotation or a revoke waits for. May be empty.
    pub progress: String,
    /// Why the Swarm cannot be read or changed at the moment. It is tried again.
    pub error: String,
    /// The files that the Swarm has not accepted, by name, each with the reason.
    pub failures: BTreeMap<String, String>,
    /// `None` until the Swarm was read.
    pub report: Option<v1::SwarmReport>,
}

/// Why a task cannot start, or has to be replaced.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    #[error(
        "the engine of this node is not a manager of a Docker Swarm; run wardroom on a manager, and choose it with \
         --constraint node.hostname==NAME"
    )]
    NotAManager,
    #[error("cannot read the Docker Swarm: {0}")]
    Read(#[source] EngineError),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("another client has changed or removed {0} in the Docker Swarm; the next task syncs it again")]
    Changed(String),
}

/// Why an attempt has stopped.
#[derive(Debug, thiserror::Error)]
enum Interruption {
    #[error(transparent)]
    End(SyncError),
    #[error("Docker: {0}")]
    Engine(#[from] EngineError),
    #[error("{}", .0.message())]
    Call(#[from] Status),
    #[error(transparent)]
    Rotation(#[from] RotationError),
    #[error("Docker closed its event stream")]
    EventsClosed,
}

/// What one task remembers from one set of files to the next.
pub struct SwarmSync {
    swarm: Swarm,
    owner: Owner,
    takes_over: bool,
    copies: Copies,
    /// The contents whose rotation was rolled back, with the reason. Only another task tries them again.
    rolled_back: BTreeMap<Vec<ValueId>, String>,
    /// The last spec of each service that was moved forward, by the service's id.
    moved_specs: BTreeMap<String, Value>,
}

impl SwarmSync {
    pub fn new(engine: &Engine, owner: Owner, takes_over: bool) -> Self {
        Self {
            swarm: connect(engine),
            owner,
            takes_over,
            copies: Copies::default(),
            rolled_back: BTreeMap::new(),
            moved_specs: BTreeMap::new(),
        }
    }

    /// Checks that secrets and configs of these names can be synced. Changes nothing.
    pub async fn check(&self, names: &[String]) -> Result<(), SyncError> {
        if self.is_no_manager().await {
            return Err(SyncError::NotAManager);
        }
        let snapshot = self.swarm.poller.read().await.map_err(SyncError::Read)?;
        Ok(names.iter().try_for_each(|name| admission::check(&snapshot.docker, name, &self.owner, self.takes_over))?)
    }

    /// Brings the files into the Swarm and keeps its services on them, until the task has to be replaced. `recorded`
    /// are the copies that the managers know of.
    pub async fn run(
        &mut self,
        files: &[SyncedFile],
        recorded: &[v1::SwarmValue],
        status: &watch::Sender<SyncStatus>,
    ) -> SyncError {
        self.copies.start_from(recorded);
        let mut failures = None;
        loop {
            let Err(interruption) = self.attempt(files, &mut failures, status).await;
            if let Interruption::End(error) = interruption {
                return error;
            }
            if self.is_no_manager().await {
                return SyncError::NotAManager;
            }
            status.send_modify(|status| status.error = interruption.to_string());
            tokio::time::sleep(RETRY_DELAY).await;
            self.swarm = connect(&self.swarm.engine);
        }
    }

    /// `failures` is set once the files are written, so that a later attempt does not write them again.
    async fn attempt(
        &mut self,
        files: &[SyncedFile],
        failures: &mut Option<BTreeMap<String, String>>,
        status: &watch::Sender<SyncStatus>,
    ) -> Result<Infallible, Interruption> {
        let failures = match failures {
            Some(failures) => failures,
            None => failures.insert(self.write(files, status).await?),
        };
        self.follow(files, failures, status).await
    }

    /// Whether the engine says so. A manager that is starting, locked or silent will be one again.
    async fn is_no_manager(&self) -> bool {
        let Ok(info) = self.swarm.engine.info().await else { return false };
        matches!(info.swarm.local_node_state.as_str(), "inactive" | "active") && !info.swarm.is_manager()
    }

    async fn read(&mut self) -> Result<Arc<SwarmSnapshot>, EngineError> {
        let snapshot = self.swarm.poller.read().await?;
        self.copies.observe(&snapshot.docker, &self.owner);
        Ok(snapshot)
    }
}

fn connect(engine: &Engine) -> Swarm {
    let engine = engine.fresh();
    Swarm { poller: Poller::on_demand(engine.clone()), engine }
}
