//! Tests that a machine can be locked and unlocked, and that with autolock no key is ever on its disk in plaintext.

use std::fs;
use std::path::PathBuf;

use tokio_stream::StreamExt as _;
use tonic::Code;

use super::*;
use crate::files::manifest;
use crate::files::manifest::NodeRole;
use crate::messages;
use crate::requests::Restore;

impl Machine {
    /// Creates a cluster with autolock. Returns its address and its unlock key.
    async fn init_locked(&self) -> (String, Vec<u8>) {
        let message = v1::InitRequest { listen: address(), autolock: true, ..v1::InitRequest::default() };
        let mut response = self.request(|reply| DaemonRequest::Init(message, system_actor(), reply)).await.unwrap();
        (response.address.clone(), response.unlock_key.take().unwrap().take())
    }

    async fn unlock(&self, text: &[u8]) -> Result<v1::LockStatus, Refusal> {
        self.locks.unlock(&SecretBytes::new(text.to_vec()), system_actor(), "").await?;
        Ok(self.client.call(v1::GetLockRequest {}).await.unwrap())
    }

    async fn close(&self) -> Result<v1::LockStatus, Refusal> {
        self.request(|reply| DaemonRequest::Lock(Some(system_actor()), reply)).await?;
        Ok(self.client.call(v1::GetLockRequest {}).await.unwrap())
    }

    async fn is_locked(&self) {
        self.wait_for_status("locked", |status| status.membership == MembershipState::Locked).await;
    }

    /// Confirms the unlock key. From now on the managers' disks need it.
    async fn keep_unlock_key(&self, epoch: u32) {
        self.client.call(v1::KeepUnlockKeyRequest { epoch }).await.unwrap();
    }

    /// Turns autolock on or off.
    async fn autolock(&self, on: bool) {
        let message = v1::UpdateClusterRequest { autolock: Some(on), ..v1::UpdateClusterRequest::default() };
        self.client.call(message).await.unwrap();
    }

    async fn unlock_key(&self) -> Vec<u8> {
        let mut answer = self.client.call(v1::GetUnlockKeyRequest::default()).await.unwrap();
        answer.key.take().unwrap().take()
    }
}

/// Returns all files below the directory.
fn files(dir: &Path) -> Vec<PathBuf> {
    let mut result = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            result.extend(files(&path));
        } else {
            result.push(path);
        }
    }
    result
}

/// Asserts that no file contains a private key (PKCS#8 of Ed25519) or an unlock key, and that the node's own key is
/// encrypted.
fn assert_no_key_in_clear(dir: &Path) {
    const PKCS8: [u8; 16] =
        [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];
    for path in files(dir) {
        // A file that is being replaced may no longer exist.
        let bytes = fs::read(&path).unwrap_or_default();
        let has_key = bytes.windows(PKCS8.len()).any(|window| window == PKCS8);
        assert!(!has_key, "{}", path.display());
    }
    assert!(dir.join("identity/key.sealed").exists());
    let keyring = fs::read(dir.join("manager/keyring")).unwrap();
    assert!(wardroom_keys::KeyringFile::decode(&keyring).unwrap().is_locked());
}

fn has_key_in_clear(dir: &Path) -> bool {
    dir.join("identity/key.der").exists()
}

/// Waits until the audit log has this record.
async fn wait_for_audit_record(machine: &Machine, action: &str, object: &str, detail: &str) {
    let expected_record = (action, object, detail);
    let exists = |view: &ClusterView| {
        let mut records = view.audit.values();
        records
            .any(|record| (record.action.as_str(), record.object.as_str(), record.detail.as_str()) == expected_record)
    };
    machine.wait_for_view("the audit chain has the record", exists).await;
}

/// Waits until the manager has finished its key rotation. After that it does not write its keyring.
async fn wait_for_key_rotation(machine: &Machine) {
    let is_done = |view: &ClusterView| {
        let keys = view.cluster.as_ref().and_then(|cluster| cluster.keys.as_ref());
        keys.is_some_and(|keys| !keys.orders.is_empty() && keys.orders.iter().all(|request| request.owing.is_empty()))
    };
    machine.wait_for_view("the key rotation is finished", is_done).await;
}

/// Waits until the node's certificate and key were renewed.
async fn wait_for_renewal(machine: &Machine, before: i64) {
    machine.wait_for_status("renewed", |status| status.details.certificate_not_after_ms > before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_created_with_autolock_needs_its_unlock_key() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let machine = Machine::start(&dir, &clock).await;
    let (_, key) = machine.init_locked().await;
    machine.wait_until_active().await;
    assert_no_key_in_clear(&dir);
    assert_eq!(machine.unlock_key().await, key);
    machine.create_secret("kept").await;
    assert_eq!(machine.unlock(&key).await.unwrap_err().text, messages::NOT_LOCKED);
    machine.stop().await;
    assert_no_key_in_clear(&dir);

    let machine = Machine::start(&dir, &clock).await;
    machine.is_locked().await;
    assert_eq!(machine.nodes().await.unwrap_err().to_string(), messages::LOCKED);
    assert_eq!(machine.leave(false).await.unwrap_err().text, messages::LOCKED_LEAVE);
    assert_eq!(machine.unlock(b"nonsense").await.unwrap_err().code, Code::InvalidArgument);
    let wrong = wardroom_keys::UnlockKey::generate(&OsRandom).text();
    let refusal = machine.unlock(wrong.expose()).await.unwrap_err();
    assert_eq!(refusal.code, Code::Unauthenticated);
    assert!(refusal.text.contains("the key of epoch 2 opens m1"), "{}", refusal.text);
    let again = v1::InitRequest { force_new_cluster: true, ..v1::InitRequest::default() };
    let refusal = machine.request(|reply| DaemonRequest::Init(again, system_actor(), reply)).await.unwrap_err();
    assert!(refusal.text.contains("Unlock it first"), "{}", refusal.text);
    let joined = machine.join(b"SWMTKN-1-x", "127.0.0.1:1").await.unwrap_err();
    assert!(joined.text.contains("Unlock it first"), "{}", joined.text);

    let facts = machine.unlock(&key).await.unwrap();
    assert!(!facts.locked && facts.managers.is_empty());
    machine.wait_until_active().await;
    assert_eq!(machine.secrets().await, ["kept"]);
    wait_for_audit_record(&machine, "swarm.unlock", "m1", "with the key, after 1 wrong key").await;
    machine.stop().await;
    assert_no_key_in_clear(&dir);
}

#[tokio::test(flavor = "multi_thread")]
async fn turning_autolock_on_leaves_no_key_in_clear_and_replaces_the_node_key() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let machine = Machine::start(&dir, &clock).await;
    machine.init().await;
    let before = machine.wait_until_active().await.details.certificate_not_after_ms;
    assert!(has_key_in_clear(&dir));
    assert_eq!(machine.close().await.unwrap_err().text, messages::AUTOLOCK_OFF);

    clock.advance(60_000);
    machine.autolock(true).await;
    let key = machine.unlock_key().await;
    machine.keep_unlock_key(2).await;
    wait_for_renewal(&machine, before).await;
    wait_for_key_rotation(&machine).await;
    assert_no_key_in_clear(&dir);
    machine.close().await.unwrap();
    machine.is_locked().await;
    assert!(machine.close().await.unwrap().locked, "locking a locked manager succeeds");
    machine.unlock(&key).await.unwrap();
    machine.wait_until_active().await;
    wait_for_audit_record(&machine, "swarm.lock", "m1", "").await;
    wait_for_audit_record(&machine, "swarm.unlock", "m1", "with the key").await;

    machine.autolock(false).await;
    let settles = async {
        while !has_key_in_clear(&dir) || dir.join("identity/key.sealed").exists() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, settles).await.unwrap();
    machine.stop().await;
    let machine = Machine::start(&dir, &clock).await;
    machine.wait_until_active().await;
    machine.stop().await;
}

/// A keyring file is replaced and the old one overwritten. A concurrent read can return the overwritten file.
#[tokio::test(flavor = "multi_thread")]
async fn a_manager_can_be_locked_while_its_keyring_is_being_replaced() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let machine = Machine::start(&dir, &clock).await;
    let (_, key) = machine.init_locked().await;
    machine.wait_until_active().await;
    // After that, only this test writes the keyring.
    let is_at_rest = |view: &ClusterView| {
        let keys = view.cluster.as_ref().and_then(|cluster| cluster.keys.as_ref());
        keys.is_some_and(|keys| !keys.managers.is_empty() && keys.orders.iter().all(|request| request.owing.is_empty()))
    };
    machine.wait_for_view("the manager has reported its keys", is_at_rest).await;
    let path = dir.join("manager/keyring");
    let keyring = fs::read(&path).unwrap();
    fs::write(&path, vec![0; keyring.len()]).unwrap();
    let facts = machine.close().await.unwrap();
    assert!(facts.locked && facts.managers[0].unlock_key_epoch == 2);
    let refusal = machine.unlock(&key).await.unwrap_err();
    assert!(refusal.text.contains("not a wardroom keyring"), "{}", refusal.text);
    machine.is_locked().await;
    fs::write(&path, keyring).unwrap();
    machine.unlock(&key).await.unwrap();
    machine.wait_until_active().await;
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_node_never_has_its_key_in_clear() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("w1");
    let manager = Machine::start(&scratch.path().join("m1"), &clock).await;
    let node = Machine::start(&dir, &clock).await;
    let (remote, key) = manager.init_locked().await;
    let token = manager.token(v1::Role::Worker).await;
    let id = node.join(&token, &remote).await.unwrap().node_id;
    node.wait_until_active().await;
    assert!(has_key_in_clear(&dir), "a worker's");

    manager.set_role(&id, v1::Role::Manager).await;
    let is_manager =
        |status: &NodeStatus| status.role == Some(NodeRole::Manager) && status.membership == MembershipState::Active;
    node.wait_for_status("a manager that votes", is_manager).await;
    assert_no_key_in_clear(&dir);
    node.stop().await;
    let node = Machine::start(&dir, &clock).await;
    node.is_locked().await;
    node.unlock(&key).await.unwrap();
    node.wait_for_status("a manager again", is_manager).await;
    // The leader writes the record.
    wait_for_audit_record(&manager, "swarm.unlock", "w1", "with the key").await;

    let both = |view: &ClusterView| view.managers.len() == 2 && view.unreachable_managers.is_empty();
    manager.wait_for_view("both managers answer", both).await;
    manager.set_role(&id, v1::Role::Worker).await;
    let is_worker =
        |status: &NodeStatus| status.role == Some(NodeRole::Worker) && status.membership == MembershipState::Active;
    node.wait_for_status("a worker", is_worker).await;
    assert!(has_key_in_clear(&dir) && !dir.join("identity/key.sealed").exists());
    assert_eq!(fs::read_dir(dir.join("manager")).unwrap().count(), 0, "its keyring was deleted");
    node.stop().await;
    let node = Machine::start(&dir, &clock).await;
    node.wait_until_active().await;
    node.stop().await;
    manager.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joins_as_a_manager_encrypts_and_replaces_its_key() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m2");
    let first = Machine::start(&scratch.path().join("m1"), &clock).await;
    let second = Machine::start(&dir, &clock).await;
    let (remote, key) = first.init_locked().await;
    let token = first.token(v1::Role::Manager).await;
    second.join(&token, &remote).await.unwrap();
    second.wait_until_active().await;
    // The key with which the node joined was on its disk in plaintext, so it is replaced.
    let is_renewed = |view: &ClusterView| {
        let mut records = view.audit.values();
        records.any(|record| record.action == "node.certificate" && record.object == "m2")
    };
    first.wait_for_view("the node has another certificate", is_renewed).await;
    let identity = dir.join("identity");
    let settles = async {
        while identity.join("key.exposed").exists() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, settles).await.unwrap();
    assert_no_key_in_clear(&dir);
    second.stop().await;
    let second = Machine::start(&dir, &clock).await;
    second.is_locked().await;
    second.unlock(&key).await.unwrap();
    second.wait_until_active().await;
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_is_unlocked_with_its_systemd_credential() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let machine = Machine::start(&dir, &clock).await;
    let (_, key) = machine.init_locked().await;
    machine.stop().await;
    let wrong = wardroom_keys::UnlockKey::generate(&OsRandom).text();
    let machine = Machine::start_with(&dir, &clock, vec![wrong]).await;
    machine.is_locked().await;
    machine.stop().await;
    let machine = Machine::start_with(&dir, &clock, vec![SecretBytes::new(key)]).await;
    machine.wait_until_active().await;
    wait_for_audit_record(&machine, "swarm.unlock", "m1", "by the systemd credential, with the key").await;
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_force_new_cluster_is_finished_after_the_unlock() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let machine = Machine::start(&dir, &clock).await;
    let (_, key) = machine.init_locked().await;
    machine.create_secret("kept").await;
    machine.stop().await;
    // Simulates a crash during `--force-new-cluster`.
    let stored = manifest::Manifest::read(&dir).unwrap().unwrap();
    let phase = manifest::Phase::Refounding;
    manifest::Manifest { phase, ..stored }.write(&dir).unwrap();
    let machine = Machine::start(&dir, &clock).await;
    machine.is_locked().await;
    machine.unlock(&key).await.unwrap();
    machine.wait_until_active().await;
    let message = v1::InitRequest { force_new_cluster: true, ..v1::InitRequest::default() };
    machine.request(|reply| DaemonRequest::Init(message, system_actor(), reply)).await.unwrap();
    assert_eq!(machine.secrets().await, ["kept"]);
    assert_no_key_in_clear(&dir);
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_restored_from_a_backup_keeps_autolock() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let old = Machine::start(&scratch.path().join("m1"), &clock).await;
    let (_, key) = old.init_locked().await;
    old.create_secret("kept").await;
    let passphrase = || Some(v1::Confidential::new(b"correct horse battery staple".to_vec()));
    let message = v1::BackupRequest { passphrase: passphrase(), ..v1::BackupRequest::default() };
    let pieces = old.client.control().backup(message).await.unwrap().into_inner();
    let pieces: Vec<_> = pieces.map(|piece| piece.unwrap().data).collect().await;
    let cluster = old.status.borrow().details.cluster_id.clone();
    old.stop().await;
    let dir = scratch.path().join("m2");
    let new = Machine::start(&dir, &clock).await;
    let restore = |passphrase| {
        let head = v1::RestoreHead { passphrase, listen: address(), ..v1::RestoreHead::default() };
        let restore = Restore { head, file: pieces.concat() };
        new.request(|reply| DaemonRequest::Restore(restore, system_actor(), reply))
    };
    assert!(restore(Some(v1::Confidential::new(b"another passphrase".to_vec()))).await.is_err());
    assert_eq!(new.status.borrow().membership, MembershipState::Inactive);
    assert_eq!(restore(passphrase()).await.unwrap().secrets, 1);
    assert_eq!(new.wait_until_active().await.details.cluster_id, cluster, "it is the same cluster");
    assert_no_key_in_clear(&dir);
    new.stop().await;
    let new = Machine::start(&dir, &clock).await;
    new.is_locked().await;
    new.unlock(&key).await.unwrap();
    new.wait_until_active().await;
    assert_eq!(new.secrets().await, ["kept"]);
    new.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_manager_can_leave_with_force_and_no_files_remain() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let machine = Machine::start(&dir, &clock).await;
    machine.init_locked().await;
    machine.close().await.unwrap();
    machine.is_locked().await;
    machine.leave(true).await.unwrap();
    assert_eq!(machine.status.borrow().membership, MembershipState::Inactive);
    assert_eq!(fs::read_dir(dir.join("manager")).unwrap().count(), 0);
    machine.init().await;
    machine.stop().await;
}
