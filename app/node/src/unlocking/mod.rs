//! Unlocks the managers of this process, with an unlock key, with shares (parts of a split key) or with a systemd
//! credential.
//!
//! All nodes of a process share one [`LockedManagers`], so entering a key once unlocks every manager that uses it.
//!
//! ```text
//! Lock API, systemd_credential ─> LockedManagers ─> attempt (malformed, wrong, too early, share, key) ─> the nodes
//! ```

mod attempt;
mod shares;
mod systemd_credential;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::{mpsc, watch};
use tonic::{Request, Response, Status};
use wardroom_api::audit::Unlock;
use wardroom_api::v1;
use wardroom_api::v1::lock_server::{Lock, LockServer};
use wardroom_ca::Clock;
use wardroom_keys::{SecretBytes, UnlockKey};
use wardroom_manager::state::command::Actor;
use wardroom_manager::{LockEvent, Manager, actor_without_role, request_actor};

use attempt::AcceptedKey;
pub use attempt::{LockedKeyring, UnlockAttempts};
pub use systemd_credential::read_systemd_credential;

use crate::initial_state::system_actor;
use crate::refusal::{Refusal, Reply, send_request};
use crate::renewal_time::sleep_during;
use crate::requests::DaemonRequest;
use crate::server::control_router::ControlRouter;

/// How long a manager tries to record in the audit log that it is being locked. After that it is locked anyway.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The locked managers of this process, and the attempts to unlock them. Clones share the same state.
#[derive(Clone)]
pub struct LockedManagers {
    attempts: watch::Sender<UnlockAttempts>,
    clock: Arc<dyn Clock>,
}

/// A guard that keeps a manager listed as locked in `LockedManagers`. Dropping it removes the manager from the list.
pub struct LockRegistration {
    locks: LockedManagers,
    node_id: String,
}

impl Drop for LockRegistration {
    fn drop(&mut self) {
        self.locks.attempts.send_modify(|attempts| attempts.remove(&self.node_id));
    }
}

impl LockedManagers {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { attempts: watch::Sender::default(), clock }
    }

    /// Registers a locked manager, so that it can be unlocked. It stays registered until the result is dropped.
    pub fn add(&self, keyring: LockedKeyring) -> LockRegistration {
        let registration = LockRegistration { locks: self.clone(), node_id: keyring.file.node.clone() };
        self.attempts.send_modify(|attempts| attempts.add(keyring));
        registration
    }

    /// Sets the id of the cluster to which this process belongs. An empty id means that it belongs to none.
    pub fn set_cluster(&self, id: &str) {
        self.attempts.send_if_modified(|attempts| {
            let is_changed = attempts.cluster_id != id;
            id.clone_into(&mut attempts.cluster_id);
            is_changed
        });
    }

    /// Whether at least one manager of this process is locked.
    pub fn is_locked(&self) -> bool {
        self.attempts.borrow().is_locked()
    }

    pub fn is_manager_locked(&self, hostname: &str) -> bool {
        self.attempts.borrow().is_manager_locked(hostname)
    }

    /// Returns, for each locked manager, the epoch (sequence number) of the unlock key that it needs.
    pub fn needed_epochs(&self) -> Vec<u32> {
        self.attempts.borrow().needed_epochs()
    }

    pub fn subscribe(&self) -> watch::Receiver<UnlockAttempts> {
        self.attempts.subscribe()
    }

    /// Describes the locked managers for clients. The process as a whole only counts as locked if no manager runs in
    /// it.
    pub fn status(&self, router: &ControlRouter) -> v1::LockStatus {
        let status = self.attempts.borrow().status(self.clock.now_ms());
        v1::LockStatus { locked: status.locked && router.managers().is_empty(), ..status }
    }

    /// Tries `text` as an unlock key or as a share of one, and unlocks the managers that the key fits.
    ///
    /// Also returns `Ok` if a share was accepted but more are needed. `audit_prefix` starts the text of the audit
    /// record, for example `by the systemd credential, `.
    pub async fn unlock(&self, text: &SecretBytes, actor: Actor, audit_prefix: &str) -> Result<(), Refusal> {
        // `send_modify` cannot return a value, so the closure overwrites this placeholder.
        let mut result = Ok(None);
        self.attempts.send_modify(|attempts| result = attempts.attempt(text, self.clock.now_ms()));
        if let Some(AcceptedKey { key, method, wrong_keys }) = result? {
            return self.unlock_managers(key, actor, &format!("{audit_prefix}{method}"), wrong_keys).await;
        }
        // The text was a share, and more are needed. Start a timer that wipes the collected shares if the rest never
        // come.
        tokio::spawn(self.clone().expire_shares());
        Ok(())
    }

    /// Unlocks and starts every manager that `key` fits. Each manager records its unlock in the audit log once it runs.
    /// That record says how the key was entered (`method`), and how many `wrong_keys` were entered before it.
    pub async fn unlock_managers(
        &self,
        key: UnlockKey,
        actor: Actor,
        method: &str,
        wrong_keys: u32,
    ) -> Result<(), Refusal> {
        let supervisors: Vec<_> =
            self.attempts.borrow().keyrings_opened_by(&key).map(|keyring| keyring.supervisor.clone()).collect();
        let key = Arc::new(key);
        let requests = supervisors.iter().enumerate().map(|(index, supervisor)| {
            let key = Arc::clone(&key);
            let actor = actor.clone();
            // Put the number of wrong keys into only one manager's audit record. Otherwise the same attempts would be
            // counted once per manager.
            let wrong_keys = if index == 0 { wrong_keys } else { 0 };
            let detail = Unlock { means: method, wrong_keys }.to_string();
            send_request(supervisor, |reply| DaemonRequest::Unlock(key, actor, detail, reply))
        });
        join_all(requests).await.into_iter().collect()
    }

    /// Tries each line of the systemd credential as an unlock key, or as a share (one part of a split key). Stops at
    /// the first error, or when no manager is locked any more.
    pub async fn try_credential(&self, lines: Vec<SecretBytes>) {
        for line in lines {
            if !self.is_locked() {
                return;
            }
            let audit_prefix = "by the systemd credential, ";
            if let Err(refusal) = self.unlock(&line, system_actor(), audit_prefix).await {
                tracing::error!(%refusal, "the systemd credential is not a valid unlock key: the manager stays locked");
                return;
            }
            if !self.is_locked() {
                tracing::info!("unlocked with the systemd credential");
            }
        }
    }

    /// Erases the shares (parts of a split unlock key) that users have entered, as they expire. Returns when none are
    /// left.
    async fn expire_shares(self) {
        while let Some(expiry_ms) = self.next_share_expiry_ms() {
            sleep_during(&*self.clock, i64::MIN..expiry_ms).await;
            self.attempts.send_modify(|attempts| attempts.shares.remove_expired(self.clock.now_ms()));
        }
    }

    fn next_share_expiry_ms(&self) -> Option<i64> {
        self.attempts.borrow().shares.next_expiry_ms()
    }
}

/// Records in the audit log that these managers are being locked. Without a leader, only logs a warning.
pub async fn audit_lock(manager: &Manager, actor: Actor, hostnames: &[&str]) {
    let object = hostnames.join(", ");
    let event = LockEvent { actor, action: LockEvent::LOCKED, object, detail: String::new() };
    if tokio::time::timeout(AUDIT_TIMEOUT, manager.audit_and_wait(&event)).await.is_err() {
        tracing::warn!(
            by = event.actor.name,
            "there is no leader, so only this log records that the manager was locked"
        );
    }
}

/// Returns the Lock API for the local socket, which also works while the managers are locked. To lock them, the service
/// builds a request with `build_lock_request` and sends it to `requests`.
pub fn service<R: Send + 'static>(
    locks: LockedManagers,
    router: ControlRouter,
    requests: mpsc::Sender<R>,
    build_lock_request: fn(Actor, Reply<()>) -> R,
) -> LockServer<impl Lock> {
    LockServer::new(LockService { locks, router, requests, build_lock_request })
}

/// Implements the gRPC API that locks and unlocks this process's managers. To lock them, it queues a request of type
/// `R`: `DaemonRequest` in a daemon, and `ClusterRequest` in an embedded cluster.
struct LockService<R> {
    locks: LockedManagers,
    router: ControlRouter,
    requests: mpsc::Sender<R>,
    build_lock_request: fn(Actor, Reply<()>) -> R,
}

impl<R> LockService<R> {
    /// Waits for a limited time while the process is starting, because it does not know yet whether it is locked.
    async fn wait_until_started(&self) {
        let status = self.locks.status(&self.router);
        // The cluster id is empty until the state directory has been read, and on a machine that is in no cluster.
        let may_be_starting = !status.locked && status.cluster_id.is_empty();
        if may_be_starting {
            self.router.wait_while_starting().await;
        }
    }
}

#[tonic::async_trait]
impl<R: Send + 'static> Lock for LockService<R> {
    async fn get_lock(&self, _: Request<v1::GetLockRequest>) -> Result<Response<v1::LockStatus>, Status> {
        self.wait_until_started().await;
        Ok(Response::new(self.locks.status(&self.router)))
    }

    async fn unlock(&self, request: Request<v1::UnlockRequest>) -> Result<Response<v1::LockStatus>, Status> {
        self.wait_until_started().await;
        // A locked manager cannot look up roles, so the caller is recorded by name only.
        let actor = actor_without_role(&request).unwrap_or_else(system_actor);
        let key = SecretBytes::new(request.into_inner().key.unwrap_or_default().take());

        let result = self.locks.unlock(&key, actor.clone(), "").await;
        let status = self.locks.status(&self.router);
        if let Err(refusal) = result {
            tracing::warn!(by = actor.name, reason = refusal.text, "an unlock attempt failed");
            return Err(refusal.into());
        }
        if status.locked {
            tracing::info!(by = actor.name, "a share, or the key of some managers, was entered");
        } else {
            tracing::info!(by = actor.name, "the unlock key was entered");
        }
        Ok(Response::new(status))
    }

    /// Implements `wardroom swarm lock`.
    async fn close(&self, request: Request<v1::CloseRequest>) -> Result<Response<v1::LockStatus>, Status> {
        let actor = request_actor(&request).unwrap_or_else(system_actor);
        tracing::info!(by = actor.name, "locking this manager");
        send_request(&self.requests, |reply| (self.build_lock_request)(actor, reply)).await?;
        Ok(Response::new(self.locks.status(&self.router)))
    }
}
