//! Unlocks the managers of this process with a key, with shares or with a systemd credential. All nodes of a process
//! share one [`Locks`], so that one key unlocks all managers of its epoch.
//!
//! ```text
//! Lock API, systemd_credential ─> Locks ─> attempt (malformed, wrong, too early, share, key) ─> the locked nodes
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
use wardroom_manager::{LockEvent, Manager, actor_of, actor_without_role};

use attempt::RightKey;
pub use attempt::{LockedKeyring, UnlockAttempts};
pub use systemd_credential::credential;

use crate::initial_state::system;
use crate::refusal::{Refusal, Reply, ask};
use crate::renewal_time::sleep_during;
use crate::requests::DaemonRequest;
use crate::server::control_router::ControlRouter;

/// How long a manager tries to record that it is being locked. After that its keys are deleted anyway.
const LAST_WORD: Duration = Duration::from_secs(1);

/// The locked managers of this process, and the attempts to unlock them. Clones are the same.
#[derive(Clone)]
pub struct Locks {
    attempts: watch::Sender<UnlockAttempts>,
    clock: Arc<dyn Clock>,
}

/// Keeps a manager in the list of locked ones until it is dropped.
pub struct Listed {
    locks: Locks,
    node_id: String,
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.locks.attempts.send_modify(|attempts| attempts.remove(&self.node_id));
    }
}

impl Locks {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { attempts: watch::Sender::default(), clock }
    }

    pub fn add(&self, keyring: LockedKeyring) -> Listed {
        let listed = Listed { locks: self.clone(), node_id: keyring.file.node.clone() };
        self.attempts.send_modify(|attempts| attempts.add(keyring));
        listed
    }

    /// Notes to which cluster this process belongs. Empty without one.
    pub fn set_cluster(&self, id: &str) {
        self.attempts.send_if_modified(|attempts| {
            let is_changed = attempts.cluster_id != id;
            id.clone_into(&mut attempts.cluster_id);
            is_changed
        });
    }

    pub fn is_locked(&self) -> bool {
        self.attempts.borrow().is_locked()
    }

    pub fn has(&self, hostname: &str) -> bool {
        self.attempts.borrow().has(hostname)
    }

    /// The epochs of the keys that unlock managers here.
    pub fn epochs(&self) -> Vec<u32> {
        self.attempts.borrow().epochs()
    }

    pub fn changes(&self) -> watch::Receiver<UnlockAttempts> {
        self.attempts.subscribe()
    }

    /// Describes the lock to clients. It counts as open if other managers of this process answer.
    pub fn facts(&self, router: &ControlRouter) -> v1::LockStatus {
        let facts = self.attempts.borrow().facts(self.clock.now_ms());
        v1::LockStatus { locked: facts.locked && router.managers().is_empty(), ..facts }
    }

    /// Tries a key or a share. `means` begins the detail in the audit chain.
    pub async fn unlock(&self, text: &SecretBytes, by: Actor, means: &str) -> Result<(), Refusal> {
        let mut tried = Ok(None);
        self.attempts.send_modify(|attempts| tried = attempts.attempt(text, self.clock.now_ms()));
        if let Some(RightKey { key, how, wrong }) = tried? {
            return self.open(key, by, &format!("{means}{how}"), wrong).await;
        }
        tokio::spawn(self.clone().forget_shares());
        Ok(())
    }

    /// Starts every manager that this key unlocks. Each then records that in the audit chain, because it could not
    /// while it was locked. The first one also records the wrong keys, which were entered once for all of them.
    pub async fn open(&self, key: UnlockKey, by: Actor, how: &str, mut wrong: u32) -> Result<(), Refusal> {
        let nodes: Vec<_> = self.attempts.borrow().opened_by(&key).map(|keyring| keyring.node.clone()).collect();
        let key = Arc::new(key);
        let opening = nodes.iter().map(|node| {
            let key = Arc::clone(&key);
            let by = by.clone();
            let how = Unlock { means: how, wrong_keys: std::mem::take(&mut wrong) }.to_string();
            ask(node, |reply| DaemonRequest::Open(key, by, how, reply))
        });
        join_all(opening).await.into_iter().collect()
    }

    /// Tries the lines of the systemd credential until no manager is locked.
    pub async fn try_credential(&self, lines: Vec<SecretBytes>) {
        for text in lines {
            if !self.is_locked() {
                return;
            }
            match self.unlock(&text, system(), "by the systemd credential, ").await {
                Ok(()) if self.is_locked() => {}
                Ok(()) => tracing::info!("unlocked with the systemd credential"),
                Err(refusal) => {
                    tracing::error!(%refusal, "the systemd credential is not a valid unlock key: the manager stays \
                                               locked");
                    return;
                }
            }
        }
    }

    /// Deletes shares as soon as they have expired.
    async fn forget_shares(self) {
        let next_end = || self.attempts.borrow().shares.end_ms();
        while let Some(end_ms) = next_end() {
            sleep_during(&*self.clock, i64::MIN..end_ms).await;
            self.attempts.send_modify(|attempts| attempts.shares.forget_old(self.clock.now_ms()));
        }
    }
}

/// Records that these managers are being locked, if there is a leader.
pub async fn note_lock(manager: &Manager, by: Actor, hostnames: &[&str]) {
    let object = hostnames.join(", ");
    let note = LockEvent { actor: by, action: LockEvent::LOCKED, object, detail: String::new() };
    if tokio::time::timeout(LAST_WORD, manager.noted(&note)).await.is_err() {
        tracing::warn!(
            by = note.actor.name,
            "there is no leader, so only this log records that the manager was locked"
        );
    }
}

/// Serves the Lock API on the local socket, even while managers are locked. `close` makes the request to lock them.
pub fn service<O: Send + 'static>(
    locks: Locks,
    router: ControlRouter,
    orders: mpsc::Sender<O>,
    close: fn(Actor, Reply<()>) -> O,
) -> LockServer<impl Lock> {
    LockServer::new(Service { locks, router, orders, close })
}

struct Service<O> {
    locks: Locks,
    router: ControlRouter,
    orders: mpsc::Sender<O>,
    close: fn(Actor, Reply<()>) -> O,
}

impl<O> Service<O> {
    /// A process that is starting does not know yet whether its manager is locked.
    async fn await_start(&self) {
        let facts = self.locks.facts(&self.router);
        if !facts.locked && facts.cluster_id.is_empty() {
            self.router.settled().await;
        }
    }
}

#[tonic::async_trait]
impl<O: Send + 'static> Lock for Service<O> {
    async fn get_lock(&self, _: Request<v1::GetLockRequest>) -> Result<Response<v1::LockStatus>, Status> {
        self.await_start().await;
        Ok(Response::new(self.locks.facts(&self.router)))
    }

    async fn unlock(&self, request: Request<v1::UnlockRequest>) -> Result<Response<v1::LockStatus>, Status> {
        self.await_start().await;
        let by = actor_without_role(&request).unwrap_or_else(system);
        let key = SecretBytes::new(request.into_inner().key.unwrap_or_default().take());
        let tried = self.locks.unlock(&key, by.clone(), "").await;
        let facts = self.locks.facts(&self.router);
        match tried {
            Ok(()) if facts.locked => tracing::info!(by = by.name, "a share, or the key of some managers, was entered"),
            Ok(()) => tracing::info!(by = by.name, "the unlock key was entered"),
            Err(refusal) => {
                tracing::warn!(by = by.name, reason = refusal.text, "an unlock attempt failed");
                return Err(refusal.into());
            }
        }
        Ok(Response::new(facts))
    }

    async fn close(&self, request: Request<v1::CloseRequest>) -> Result<Response<v1::LockStatus>, Status> {
        let by = actor_of(&request).unwrap_or_else(system);
        tracing::info!(by = by.name, "locking this manager");
        ask(&self.orders, |reply| (self.close)(by, reply)).await?;
        Ok(Response::new(self.locks.facts(&self.router)))
    }
}
