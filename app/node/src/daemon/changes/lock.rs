//! Locks and unlocks the manager of this machine. A locked manager has no open port, no agent and no keys in memory.
//! The unlock key decrypts its keyring, which in turn decrypts the node's own key. Then the node starts as usual.

use wardroom_keys::{KeyringFile, UnlockKey};
use wardroom_manager::LockEvent;
use wardroom_manager::state::command::Actor;

use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::{self, OpenManagerKeys, StoredKeyring};
use crate::files::manifest::{Manifest, NodeRole};
use crate::messages;
use crate::refusal::Refusal;
use crate::unlocking::{LockedKeyring, audit_lock};

impl Supervisor {
    /// Puts the node into the locked state, in which it waits for the key that decrypts the keyring `file`. Tasks from
    /// an earlier run keep running if they can be adopted after the unlock, and the others are ended.
    pub fn enter_locked_state(&mut self, manifest: Manifest, certificate_not_after_ms: i64, file: KeyringFile) {
        let surviving_tasks = self.environment.end_unadoptable_tasks(&manifest);
        tracing::warn!(
            epoch = file.kek_epoch,
            "this manager is locked: run `wardroom swarm unlock` with the unlock key of that epoch"
        );
        let hostname = self.environment.hostname.clone();
        let keyring = LockedKeyring { hostname, file, supervisor: self.request_sender() };
        let registration = self.environment.locks.add(keyring);
        self.node = Node::Locked { manifest, certificate_not_after_ms, surviving_tasks, _registration: registration };
    }

    /// Decrypts the keyring with `key` and starts the node, whose manager then records the unlock in the audit log.
    /// After an error the node stays locked, so that its files can be repaired.
    pub async fn unlock(&mut self, key: &UnlockKey, actor: Actor, audit_detail: String) -> Result<(), Refusal> {
        let Node::Locked { manifest, .. } = &self.node else { return Ok(()) };
        let manifest = manifest.clone();
        let keyring = key_store::unlock(&self.state_dir.keyring_path(), &manifest.cluster_id, &manifest.node_id, key)?;
        let keys = self.environment.open_keys(&self.state_dir, keyring)?;
        // Check that the node's TLS key can be loaded too. Doing that now means that a failure leaves the node locked,
        // not broken.
        self.environment.load_identity(&self.state_dir, Some(&keys))?;

        let hostname = self.environment.hostname.clone();
        self.pending_unlock_event =
            Some(LockEvent { actor, action: LockEvent::UNLOCKED, object: hostname, detail: audit_detail });
        // Keep the old `Node::Locked` value alive until this function returns, because clients see the manager as
        // locked for as long as it exists. With a long Raft log, the start below takes a while.
        let _locked_node = std::mem::replace(&mut self.node, Node::None);
        self.start_node(manifest, Some(keys)).await;
        Ok(())
    }

    /// Implements `wardroom swarm lock`: stops the node and removes its keys from memory. `actor` is `None` if the
    /// caller has already recorded the lock in the audit log.
    pub async fn lock(&mut self, actor: Option<Actor>) -> Result<(), Refusal> {
        let member = match &self.node {
            Node::Member(member) => member,
            Node::Locked { .. } => {
                // Already locked. But if the manager came up locked after a restart, tasks from its previous run may
                // still be running, and an explicit lock must end them.
                self.end_tasks().await;
                return Ok(());
            }
            Node::None => return Err(Refusal::wrong_state(messages::NOT_IN_CLUSTER)),
            Node::Broken { reason, .. } => return Err(Refusal::wrong_state(reason.clone())),
        };
        if member.manifest.role != NodeRole::Manager {
            return Err(Refusal::wrong_state(messages::ONLY_MANAGERS_LOCK));
        }
        if !member.keys.as_ref().is_some_and(OpenManagerKeys::has_autolock) {
            return Err(Refusal::wrong_state(messages::AUTOLOCK_OFF));
        }

        let manifest = member.manifest.clone();
        let certificate_not_after_ms = member.tls.certificate_info().not_after_ms;
        if let Some(actor) = actor
            && let Some(manager) = member.manager.clone()
        {
            audit_lock(&manager, actor, &[self.environment.hostname.as_str()]).await;
        }

        let Some(keys) = self.stop_node().await else {
            return Err(Refusal::wrong_state(messages::AUTOLOCK_OFF));
        };
        let keyring_from_memory = keys.keyring().file();
        let still_has_autolock = keys.has_autolock();
        let are_keys_erased = keys.release();
        if !are_keys_erased {
            tracing::error!("a part of this manager still has its keys in memory; restart the daemon to erase them");
        }
        if !still_has_autolock {
            // Autolock was turned off while the manager was stopping, so the node starts again instead of locking.
            // It gets no keys, and so reads its keyring from disk.
            self.start_node(manifest, None).await;
            return Err(Refusal::wrong_state(messages::AUTOLOCK_OFF));
        }

        // Read the keyring file only now, because a running manager may still replace it. If the file is missing, not
        // locked or unreadable, lock anyway with the copy from memory: the user can repair the file before unlocking.
        let encrypted_keyring = match self.load_keyring(&manifest) {
            Ok(Some(StoredKeyring::Locked(keyring_on_disk))) => keyring_on_disk,
            Ok(None | Some(StoredKeyring::Decrypted(_))) => keyring_from_memory,
            Err(report) => {
                tracing::error!(%report, "the keyring of this manager cannot be read; repair it before you unlock");
                keyring_from_memory
            }
        };
        self.enter_locked_state(manifest, certificate_not_after_ms, encrypted_keyring);
        Ok(())
    }
}
