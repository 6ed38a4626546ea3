//! Keeps the files of a task of the swarm executor in a Docker Swarm, as its secrets and configs.
//!
//! ```text
//! read the Swarm ──> for each `secret`: `write` or rotate it, then `tidy` up its `chores` ──> report `copies` ──> wait
//! ```
//!
//! A round takes one step for each secret and never waits, so no secret holds up another. All progress is stored in the
//! Swarm, so [`SwarmSync::run`] can be dropped at any point, and another task can go on.
//!
//! A task changes the value of a secret only when that file changes. If it later finds another value, it ends: either
//! the managers replace it with a task that repairs that, or they have replaced it already while it was cut off from
//! them. So two tasks never undo each other's work.

mod admission;
mod chores;
mod copies;
mod secret;
#[cfg(test)]
mod tests;
mod tidy;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use http_body_util::BodyExt;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use wardroom_api::v1;
use wardroom_engine::{Engine, EngineError};
use wardroom_keys::SecretBytes;

use self::copies::Copies;
use self::secret::{FileState, SecretError, SecretState};
use crate::names::shown;
pub use crate::owner::{Owner, ValueId};
use crate::rotation::Timers;
pub use crate::rotation_journal::Progress;
use crate::snapshot::{EVENT_DELAY, Poller};
use crate::swarm::Swarm;

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How long the Swarm may be out of reach before the task ends, so that the next one can try another manager.
const UNREACHABLE_MAX: Duration = Duration::from_secs(30);
/// Docker sends no events for tasks. So the Swarm is also read between events, ever more rarely.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A rotation that needs an operator counts as idle.
const PAUSE_WHILE_ROTATING: Duration = Duration::from_secs(1);
/// A report follows the first round that has changed nothing, or this many.
const ROUNDS_MAX: usize = 8;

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
    /// The secrets whose new values the Swarm's tasks do not run with yet, by their ids.
    pub syncing: BTreeMap<String, Progress>,
    pub removes_revoked_value: bool,
    /// Why the Swarm cannot be read or changed at the moment. It is tried again.
    pub errors: Vec<String>,
    /// The files that the Swarm has not accepted, by name, each with the reason.
    pub failures: BTreeMap<String, String>,
    /// `None` until the Swarm was read. Until then, nothing is known about any file.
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
    #[error("the engine of this node is a locked manager of the Docker Swarm; unlock it with `docker swarm unlock`")]
    Locked,
    #[error("cannot read the Docker Swarm: {0}")]
    Read(#[source] EngineError),
    #[error("another client has changed or removed {0} in the Docker Swarm; the next task syncs it again")]
    Changed(String),
}

/// What one task remembers from one set of files to the next.
pub struct SwarmSync {
    swarm: Swarm,
    owner: Owner,
    takes_over: bool,
    copies: Copies,
    /// By the name of the file.
    files: BTreeMap<String, FileState>,
    /// The contents that Docker has refused, with the reason. Only another task tries them again.
    refused: BTreeMap<Vec<ValueId>, String>,
    /// By the id of the rotation.
    timers: BTreeMap<String, Timers>,
    /// The last spec of each service that was moved forward, by the ids of the service and of its new version.
    moved_specs: BTreeMap<(String, String), Value>,
}

impl SwarmSync {
    pub fn new(engine: &Engine, owner: Owner, takes_over: bool) -> Self {
        Self {
            swarm: connect(engine),
            owner,
            takes_over,
            copies: Copies::default(),
            files: BTreeMap::new(),
            refused: BTreeMap::new(),
            timers: BTreeMap::new(),
            moved_specs: BTreeMap::new(),
        }
    }

    /// Checks that this node can sync. Changes nothing.
    pub async fn check(&self) -> Result<(), SyncError> {
        self.check_role().await?;
        self.swarm.poller.read().await.map(drop).map_err(SyncError::Read)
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
        self.files.retain(|name, it| files.iter().any(|file| file.name == *name && file.values == it.values));
        let mut failing_since = None;
        loop {
            let Err(error) = self.follow(files, status, &mut failing_since).await;
            if let Err(role) = self.check_role().await {
                return role;
            }
            let is_passing = failing_since.get_or_insert_with(Instant::now).elapsed() < UNREACHABLE_MAX;
            if !matches!(error, SyncError::Read(_)) || !is_passing {
                return error;
            }
            status.send_modify(|status| status.errors = vec![error.to_string()]);
            tokio::time::sleep(RETRY_DELAY).await;
            self.swarm = connect(&self.swarm.engine);
        }
    }

    /// Does a round whenever the Swarm may have changed, and reports the result.
    async fn follow(
        &mut self,
        files: &[SyncedFile],
        status: &watch::Sender<SyncStatus>,
        failing_since: &mut Option<Instant>,
    ) -> Result<Infallible, SyncError> {
        // Opened before the first read, so that no change is missed.
        let mut events = self.swarm.poller.events().await.map_err(SyncError::Read)?;
        let mut idle_pause = PAUSE_MIN;
        loop {
            let now = self.rounds(files).await?;
            *failing_since = None;
            let pause = if now.syncing.values().any(|progress| !progress.needs_operator) {
                PAUSE_WHILE_ROTATING
            } else {
                idle_pause
            };
            status.send_if_modified(|status| std::mem::replace(status, now.clone()) != now);
            match timeout(pause, events.frame()).await {
                Ok(Some(Ok(_))) => {
                    let burst = async { while let Some(Ok(_)) = events.frame().await {} };
                    let _ = timeout(EVENT_DELAY, burst).await;
                    idle_pause = PAUSE_MIN;
                }
                Ok(_closed) => {
                    tokio::time::sleep(RETRY_DELAY).await;
                    events = self.swarm.poller.events().await.map_err(SyncError::Read)?;
                }
                Err(_elapsed) => idle_pause = idle_pause.mul_f32(1.25).min(PAUSE_MAX),
            }
        }
    }

    async fn rounds(&mut self, files: &[SyncedFile]) -> Result<SyncStatus, SyncError> {
        for _ in 1..ROUNDS_MAX {
            let (status, has_changed) = self.round(files).await?;
            if !has_changed {
                return Ok(status);
            }
            // Somebody may undo the changes as fast as they are made.
            tokio::time::sleep(EVENT_DELAY).await;
        }
        Ok(self.round(files).await?.0)
    }

    /// Takes the next step for every secret. Also returns whether that has changed the Swarm.
    async fn round(&mut self, files: &[SyncedFile]) -> Result<(SyncStatus, bool), SyncError> {
        let snapshot = self.swarm.poller.read().await.map_err(SyncError::Read)?;
        let docker = &snapshot.docker;
        self.copies.observe(docker, &self.owner);
        let running: BTreeSet<String> = docker.unfinished_journals().map(|journal| journal.id).collect();
        self.timers.retain(|rotation, _| running.contains(rotation));
        let secrets = docker.versioned_secrets();
        let mut status = SyncStatus::default();
        let mut has_changed = false;
        let mut unwritten = Vec::new();
        for file in files {
            let secret = secrets.get(&file.name).filter(|secret| secret.stored_versions().next().is_some());
            let progress = match self.sync_file(docker, secret, file).await {
                Ok(SecretState::InSync) => continue,
                Ok(SecretState::Refused(reason)) => {
                    status.failures.insert(file.name.clone(), reason);
                    continue;
                }
                Ok(SecretState::Waiting(progress)) => progress,
                Ok(SecretState::Changed) => {
                    has_changed = true;
                    Progress::default()
                }
                Err(SecretError::Changed) => return Err(SyncError::Changed(shown(&file.name).to_owned())),
                Err(error) => {
                    status.errors.push(format!("{}: {error}", shown(&file.name)));
                    Progress { text: error.to_string(), needs_operator: true }
                }
            };
            if !self.is_finished(file) {
                unwritten.extend(&file.values);
                status
                    .syncing
                    .extend(self.copies.new_secrets(secret, file).into_iter().map(|id| (id, progress.clone())));
            }
        }
        let names: BTreeSet<&String> = files.iter().map(|file| &file.name).collect();
        for secret in secrets.values().filter(|secret| !names.contains(&secret.name)) {
            match self.sync_without_file(docker, secret).await {
                Ok(state) => has_changed |= matches!(state, SecretState::Changed),
                Err(error) => status.errors.push(format!("{}: {error}", shown(&secret.name))),
            }
        }
        let report = self.copies.report(docker, &unwritten);
        status.removes_revoked_value = self.copies.has_revoked(&report);
        status.report = Some(report);
        Ok((status, has_changed))
    }

    /// Fails if the engine says that it cannot manage the Swarm. One that is starting or silent may do so again.
    async fn check_role(&self) -> Result<(), SyncError> {
        let Ok(info) = self.swarm.engine.info().await else { return Ok(()) };
        match info.swarm.local_node_state.as_str() {
            "locked" => Err(SyncError::Locked),
            "inactive" | "active" if !info.swarm.is_manager() => Err(SyncError::NotAManager),
            _ => Ok(()),
        }
    }
}

fn connect(engine: &Engine) -> Swarm {
    let engine = engine.fresh();
    Swarm { poller: Poller::on_demand(engine.clone()), engine }
}
