//! Locks the manager of this machine, and opens it with the right key. A locked manager has no open port, no agent and
//! no keys in memory. The unlock key opens its keyring, which decrypts the node's own key. Then the node starts as
//! usual.

use wardroom_keys::{KeyringFile, UnlockKey};
use wardroom_manager::LockEvent;
use wardroom_manager::state::command::Actor;

use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::key_store::{self, OpenManagerKeys, StoredKeyring};
use crate::files::manifest::{Manifest, NodeRole};
use crate::messages;
use crate::refusal::Refusal;
use crate::unlocking::{LockedKeyring, note_lock};

impl Supervisor {
    pub fn wait_for_key(&mut self, manifest: Manifest, certificate_ends_ms: i64, file: KeyringFile) {
        let kept_tasks = self.environment.keep_tasks(&manifest);
        tracing::warn!(
            epoch = file.kek_epoch,
            "this manager is locked: run `wardroom swarm unlock` with the unlock key of that epoch"
        );
        let keyring = LockedKeyring { hostname: self.environment.hostname.clone(), file, node: self.requests() };
        let listed = self.environment.locks.add(keyring);
        self.node = Node::Locked { manifest, certificate_ends_ms, kept_tasks, _listed: listed };
    }

    /// Opens the keyring with the right key and starts the node, whose manager then writes the audit record. After an
    /// error the node stays locked, so that its files can be repaired.
    pub async fn open(&mut self, key: &UnlockKey, by: Actor, how: String) -> Result<(), Refusal> {
        let Node::Locked { manifest, .. } = &self.node else { return Ok(()) };
        let manifest = manifest.clone();
        let keyring = key_store::unlock(&self.home.keyring(), &manifest.cluster_id, &manifest.node_id, key)?;
        let keys = self.environment.open_keys(&self.home, keyring)?;
        self.environment.identity(&self.home, Some(&keys))?;
        let object = self.environment.hostname.clone();
        self.unlocked = Some(LockEvent { actor: by, action: LockEvent::UNLOCKED, object, detail: how });
        // The manager counts as locked until it runs, which takes long with a long log.
        let _locked = std::mem::replace(&mut self.node, Node::None);
        self.run_node(manifest, Some(keys)).await;
        Ok(())
    }

    /// Implements `wardroom swarm lock`: stops the node and removes its keys from memory. Without an actor, the caller
    /// has recorded it in the audit chain.
    pub async fn close(&mut self, by: Option<Actor>) -> Result<(), Refusal> {
        let member = match &self.node {
            Node::Member(member) => member,
            Node::Locked { .. } => {
                // It may have kept tasks through a restart.
                self.end_tasks().await;
                return Ok(());
            }
            Node::None => return Err(Refusal::state(messages::NOT_PART)),
            Node::Broken { why, .. } => return Err(Refusal::state(why.clone())),
        };
        if member.manifest.role != NodeRole::Manager {
            return Err(Refusal::state(messages::ONLY_MANAGERS_LOCK));
        }
        if !member.keys.as_ref().is_some_and(OpenManagerKeys::locks) {
            return Err(Refusal::state(messages::AUTOLOCK_OFF));
        }
        let manifest = member.manifest.clone();
        let ends_ms = member.tls.facts().not_after_ms;
        if let (Some(by), Some(manager)) = (by, member.manager.clone()) {
            note_lock(&manager, by, &[self.environment.hostname.as_str()]).await;
        }
        let Some(keys) = self.stop_node().await else {
            return Err(Refusal::state(messages::AUTOLOCK_OFF));
        };
        let file = keys.ring().file();
        let still_locks = keys.locks();
        if !keys.forget() {
            tracing::error!("a part of this manager still has its keys in memory; restart the daemon to erase them");
        }
        if !still_locks {
            // Autolock was turned off while the manager was stopping.
            self.run_node(manifest, None).await;
            return Err(Refusal::state(messages::AUTOLOCK_OFF));
        }
        // Read the file only now, because nothing replaces it any more. An error is only logged, because the file is
        // not needed before the unlock.
        let file = match self.find_keys(&manifest) {
            Ok(Some(StoredKeyring::Locked(on_disk))) => on_disk,
            Ok(_) => file,
            Err(report) => {
                tracing::error!(%report, "the keyring of this manager cannot be read; repair it before you unlock");
                file
            }
        };
        self.wait_for_key(manifest, ends_ms, file);
        Ok(())
    }
}
