//! Syncs secrets and configs from a wardroom cluster into a Docker Swarm.
//!
//! A service in wardroom that uses the swarm executor runs no program. Instead, its task (the *sync task*) stores each
//! of its files as a Docker secret or config, and keeps the Swarm's services on the current value. It works in rounds:
//!
//! ```text
//! read the Swarm ──> write, rotate or clean up each secret ──> report where each value is ──> wait for a change
//! ```
//!
//! `secret` chooses among the three. `write` stores or rotates a value, if `admission` allows that. `chores` decides
//! what to clean up, and `cleanup` does it. `copies` tracks which Docker objects, services and nodes have each value.
//!
//! Docker's secrets are immutable, so each version is a Docker object with its own name: `db`, `db_v2` and so on. The
//! name without a version suffix is the *base name*. Stack files use it, so it is created again with the current value
//! after the earlier value has been deleted.
//!
//! # Guarantees
//!
//! - **No foreign secret is overwritten.** A value is written only under a name that is free or that this service owns.
//!   A secret without an owner is taken over only if the operator has requested that, because Docker may have the only
//!   copy of its value.
//! - **A revoked value is removed** from the services and then deleted, without waiting for deployments. If the latest
//!   version is revoked, the earlier versions are removed too, so that none of them becomes current again. A job
//!   loses the value when it has finished; until then, the report lists it.
//! - **A revoked name that another client creates again is reported** as a copy of the revoked value. It is not
//!   deleted, because it is not ours.
//! - **A version that is not revoked is deleted only when it is no longer needed:** it is not the current version, no
//!   service uses it, and no running rotation or unfinished update can roll back to it.
//! - **Only a revocation interrupts somebody else's deployment.** All other changes to a service wait, because a write
//!   would resume a paused deployment and replace the spec that its rollback needs.
//! - **A value is reported until no copy is known to remain.** That includes containers that have outlived Docker's
//!   secret, and nodes that went down or were removed with the value. The managers confirm erasures from this report.
//! - **No secret holds up another,** because a round never waits for a service to be updated.
//! - **[`SwarmSync::run`] can be dropped at any point.** Owners, contents and the progress of rotations are stored in
//!   Docker's labels, so a sync task on any manager of the Swarm can continue the work.
//! - **Two sync tasks never undo each other's work.** A task writes a value only when it receives a new file. If it
//!   later finds a different value, it ends with [`SyncError::Changed`]. Either the managers then start a new task that
//!   restores the value, or they have already replaced this task while it could not reach them.
//!
//! # Assumptions
//!
//! - The engine is an unlocked manager of the Swarm, because no other engine can read or change secrets.
//! - Docker's labels are trusted, because Docker never returns a secret's value. Any client that may change the Swarm
//!   can also change them.
//! - Docker refuses to delete a secret that a service's spec uses, and to update an object from an outdated version.
//!   Other clients change the Swarm at any time, and these two refusals protect the changes that a round has not seen.
//! - The caller passes in the copies that the managers have recorded. Only they say which values are revoked or
//!   destroyed, and Docker forgets deleted secrets and removed nodes.
//! - The managers replace a sync task that ends, because nothing else retries after a [`SyncError`].

mod admission;
mod chores;
mod cleanup;
mod containers;
mod copies;
mod secret;
#[cfg(test)]
mod tests;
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

pub use self::admission::TakeOver;
use self::copies::Copies;
use self::secret::{FileState, SecretError, SecretState};
use crate::names::display_name;
pub use crate::owner::{Owner, ValueId};
use crate::rotation::StallTimers;
pub use crate::rotation_journal::Progress;
use crate::snapshot::{EVENT_DELAY, Poller};
use crate::swarm::Swarm;

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How long the Docker Swarm may be unreachable before the sync task gives up. The task that replaces it can then try
/// on another Swarm manager.
const UNREACHABLE_MAX: Duration = Duration::from_secs(30);
/// The shortest interval at which the Swarm is polled while there is nothing to sync. The interval grows to
/// `IDLE_INTERVAL_MAX` while nothing happens. Polling is needed because Docker sends no events for tasks.
const IDLE_INTERVAL_MIN: Duration = Duration::from_millis(500);
const IDLE_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The polling interval while a secret is being synced, unless it is waiting for an operator.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// The most sync rounds that run in a row before the status is published. Normally, rounds continue until one of them
/// finds nothing to change in the Swarm.
const ROUNDS_MAX: usize = 8;

/// A secret or config that the Swarm should have.
pub struct SyncedFile {
    /// The name of the secret in Docker, without a version suffix. The name of a config has the prefix
    /// [`crate::CONFIG_PREFIX`].
    pub name: String,
    pub bytes: SecretBytes,
    /// Which versions of the cluster's secrets the file contains. The file's own secret comes first. If that is a
    /// template, the secrets that were inserted into it follow.
    pub values: Vec<ValueId>,
}

/// How far the wardroom cluster's secrets have been synced into the Docker Swarm, as of its latest read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SyncStatus {
    /// The progress of each secret whose new value has not reached all of the Swarm's tasks yet, by the secret's id.
    pub syncing: BTreeMap<String, Progress>,
    /// Whether a revoked value is still in Docker's store or in a service.
    pub removes_revoked_value: bool,
    /// Why the Swarm cannot be read or changed at the moment. The failed requests are retried.
    pub errors: Vec<String>,
    /// The reason for each file that the Swarm has not accepted, by the name of the file.
    pub failures: BTreeMap<String, String>,
    /// Which Docker secrets, services and nodes have each secret value. `None` until the Swarm has been read; until
    /// then, no secret counts as synced.
    pub report: Option<v1::SwarmReport>,
}

/// Why a sync task cannot start, or has to be replaced.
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

/// The state of one sync task. It is kept when the task receives new files.
pub struct SwarmSync {
    swarm: Swarm,
    owner: Owner,
    take_over: TakeOver,
    copies: Copies,
    /// How far each file has been synced, by the name of the file.
    files: BTreeMap<String, FileState>,
    /// Docker's error message for each secret value that it has refused, so that the value is not sent again. The key
    /// lists the versions of wardroom secrets from which the value was built.
    refusals_by_content: BTreeMap<Vec<ValueId>, String>,
    /// The timers of each unfinished rotation, by the id of the rotation.
    timers: BTreeMap<String, StallTimers>,
    /// The spec that a service had before the cleanup updated it to another version, keyed by the ids of the service
    /// and of that version. If Docker rolls the service back to this spec, the update has failed and is not repeated.
    specs_before_move: BTreeMap<(String, String), Value>,
}

struct RoundResult {
    status: SyncStatus,
    /// Whether the Swarm was changed after the read that `status` describes, which makes `status` outdated.
    has_changed: bool,
}

impl SwarmSync {
    pub fn new(engine: &Engine, owner: Owner, take_over: TakeOver) -> Self {
        Self {
            swarm: connect(engine),
            owner,
            take_over,
            copies: Copies::default(),
            files: BTreeMap::new(),
            refusals_by_content: BTreeMap::new(),
            timers: BTreeMap::new(),
            specs_before_move: BTreeMap::new(),
        }
    }

    /// Checks that this node's engine is a manager and can read the Swarm, without changing anything.
    pub async fn check(&self) -> Result<(), SyncError> {
        self.check_is_unlocked_manager().await?;
        self.swarm.poller.read().await.map(drop).map_err(SyncError::Read)
    }

    /// Syncs `files` into the Swarm and publishes the progress in `status`. Returns only with an error that ends this
    /// sync task, after which wardroom's managers start a new one. If the Swarm cannot be read, this first retries for
    /// up to `UNREACHABLE_MAX`.
    ///
    /// `recorded_copies` say where in the Swarm each secret value was, according to earlier reports to those managers.
    pub async fn run(
        &mut self,
        files: &[SyncedFile],
        recorded_copies: &[v1::SwarmValue],
        status: &watch::Sender<SyncStatus>,
    ) -> SyncError {
        self.copies.load_records(recorded_copies);
        // Forget the progress of files that are gone or have new content, so that new content is synced from the start.
        self.files.retain(|name, state| files.iter().any(|file| file.name == *name && file.values == state.values));

        let mut failing_since = None;
        loop {
            let Err(error) = self.sync_until_error(files, status, &mut failing_since).await;
            // If the engine has been locked or demoted, report that instead: it is the likely cause, and retries do not
            // help.
            if let Err(role_error) = self.check_is_unlocked_manager().await {
                return role_error;
            }

            let failing_for = failing_since.get_or_insert_with(Instant::now).elapsed();
            let should_retry = matches!(error, SyncError::Read(_)) && failing_for < UNREACHABLE_MAX;
            if !should_retry {
                return error;
            }
            status.send_modify(|status| status.errors = vec![error.to_string()]);
            tokio::time::sleep(RETRY_DELAY).await;
            self.swarm = connect(&self.swarm.engine);
        }
    }

    /// Syncs the files again whenever the Swarm may have changed, and publishes each result in `status`. Returns only
    /// on an error. After each success, `failing_since` is reset to `None`.
    async fn sync_until_error(
        &mut self,
        files: &[SyncedFile],
        status: &watch::Sender<SyncStatus>,
        failing_since: &mut Option<Instant>,
    ) -> Result<Infallible, SyncError> {
        // The event stream is opened before the first read, so that no change is missed.
        let mut events = self.swarm.poller.events().await.map_err(SyncError::Read)?;
        let mut idle_interval = IDLE_INTERVAL_MIN;
        loop {
            let new_status = self.run_rounds(files).await?;
            *failing_since = None;
            status.send_if_modified(|status| {
                let old_status = std::mem::replace(status, new_status.clone());
                old_status != new_status
            });

            let is_busy = new_status.syncing.values().any(|progress| !progress.needs_operator);
            let interval = if is_busy { BUSY_INTERVAL } else { idle_interval };
            match timeout(interval, events.frame()).await {
                Ok(Some(Ok(_event))) => {
                    // Events often come in quick succession. Discard those that arrive within `EVENT_DELAY`, so that
                    // one sync covers them all.
                    let skip_events = async { while let Some(Ok(_)) = events.frame().await {} };
                    let _ = timeout(EVENT_DELAY, skip_events).await;
                    idle_interval = IDLE_INTERVAL_MIN;
                }
                Ok(None | Some(Err(_))) => {
                    // The event stream has ended or failed.
                    tokio::time::sleep(RETRY_DELAY).await;
                    events = self.swarm.poller.events().await.map_err(SyncError::Read)?;
                }
                // No event has arrived, so poll less often.
                Err(_elapsed) => idle_interval = idle_interval.mul_f32(1.25).min(IDLE_INTERVAL_MAX),
            }
        }
    }

    /// Reads the Swarm and syncs `files` into it (one round), again and again until a round changes nothing, but at
    /// most [`ROUNDS_MAX`] times. Returns the status of the last round.
    async fn run_rounds(&mut self, files: &[SyncedFile]) -> Result<SyncStatus, SyncError> {
        for _ in 1..ROUNDS_MAX {
            let round = self.run_round(files).await?;
            if !round.has_changed {
                return Ok(round.status);
            }
            // The delay prevents a busy loop if another client keeps undoing the changes.
            tokio::time::sleep(EVENT_DELAY).await;
        }
        Ok(self.run_round(files).await?.status)
    }

    /// Reads the Swarm once, syncs each of `files` as far as is possible without waiting, and cleans up the secrets
    /// that were synced earlier but are not in `files`. The resulting status describes the Swarm before these changes.
    async fn run_round(&mut self, files: &[SyncedFile]) -> Result<RoundResult, SyncError> {
        let snapshot = self.swarm.poller.read().await.map_err(SyncError::Read)?;
        let docker = &snapshot.docker;
        self.copies.update_from_swarm(docker, &self.owner);
        let unfinished_rotations: BTreeSet<String> = docker.unfinished_journals().map(|journal| journal.id).collect();
        self.timers.retain(|rotation_id, _| unfinished_rotations.contains(rotation_id));

        let secrets = docker.versioned_secrets();
        let mut status = SyncStatus::default();
        let mut has_changed = false;
        let mut pending_values = Vec::new();
        for file in files {
            // A secret that Docker has deleted counts as missing, even if containers still have it.
            let secret = match secrets.get(&file.name) {
                Some(secret) if secret.has_stored_version() => Some(secret),
                _ => None,
            };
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
                Err(SecretError::ChangedByOtherClient) => {
                    return Err(SyncError::Changed(display_name(&file.name).to_owned()));
                }
                Err(error) => {
                    status.errors.push(format!("{}: {error}", display_name(&file.name)));
                    Progress { text: error.to_string(), needs_operator: true }
                }
            };
            // A finished file is not reported as syncing again, even if it needs more cleanup later.
            if !self.is_finished(file) {
                pending_values.extend(&file.values);
                for secret_id in self.copies.syncing_secret_ids(secret, file) {
                    status.syncing.insert(secret_id, progress.clone());
                }
            }
        }

        // The Swarm may also have secrets that were synced earlier, but are no longer in `files`, for example because
        // they were revoked. Those may still need to be cleaned up.
        let file_names: BTreeSet<&String> = files.iter().map(|file| &file.name).collect();
        for secret in secrets.values().filter(|secret| !file_names.contains(&secret.name)) {
            match self.sync_without_file(docker, secret).await {
                Ok(state) => has_changed |= matches!(state, SecretState::Changed),
                Err(error) => status.errors.push(format!("{}: {error}", display_name(&secret.name))),
            }
        }

        let report = self.copies.report(docker, &pending_values);
        status.removes_revoked_value = self.copies.has_revoked_value(&report);
        status.report = Some(report);
        Ok(RoundResult { status, has_changed })
    }

    /// Fails if the Docker Engine reports that it is locked, or that it is not a Swarm manager. An engine that is
    /// starting or unreachable passes the check, because it may recover.
    async fn check_is_unlocked_manager(&self) -> Result<(), SyncError> {
        let Ok(info) = self.swarm.engine.info().await else { return Ok(()) };
        match info.swarm.local_node_state.as_str() {
            "locked" => Err(SyncError::Locked),
            "inactive" | "active" if !info.swarm.is_manager() => Err(SyncError::NotAManager),
            _ => Ok(()),
        }
    }
}

/// Creates a new client of the engine. It negotiates the API version again, in case the engine was upgraded.
fn connect(engine: &Engine) -> Swarm {
    let engine = engine.new_client();
    Swarm { poller: Poller::on_demand(engine.clone()), engine }
}
