//! Tests that an embedded cluster locks and unlocks as a whole, even if a crash has left a manager under an earlier
//! key.

use std::path::Path;
use std::time::Duration;

use wardroom_api::{Client, v1};
use wardroom_keys::{KeyringFile, OsRandom, UnlockKey};
use wardroom_manager::state::State;
use wardroom_manager::{Manager, StatusEntry};

use crate::embedded::embedded_cluster::EmbeddedCluster;
use crate::embedded::embedded_cluster::fixture::{DEADLINE, list, started};
use crate::files::key_store::KEYRING;
use crate::messages;

/// Turns autolock on. Returns the unlock key once all managers' disks need it.
async fn lock(cluster: &EmbeddedCluster, client: &Client, dir: &Path) -> Vec<u8> {
    let message = v1::UpdateClusterRequest { autolock: Some(true), ..v1::UpdateClusterRequest::default() };
    client.call(message).await.unwrap();
    let key = confirmed_key(client, 2).await;
    all_locked(cluster, dir, 2).await;
    key
}

/// Confirms the newest unlock key, and returns it. From now on the managers' disks need it.
async fn confirmed_key(client: &Client, epoch: u32) -> Vec<u8> {
    let mut answer = client.call(v1::GetUnlockKeyRequest::default()).await.unwrap();
    client.call(v1::KeepUnlockKeyRequest { epoch }).await.unwrap();
    answer.key.take().unwrap().take()
}

fn unlock(key: &[u8]) -> v1::UnlockRequest {
    v1::UnlockRequest { key: Some(v1::Confidential::new(key.to_vec())) }
}

async fn set_role(client: &Client, hostname: &str, role: v1::Role) {
    let message =
        v1::UpdateNodeRequest { reference: hostname.to_owned(), role: role.into(), ..v1::UpdateNodeRequest::default() };
    client.call(message).await.unwrap();
}

/// Waits until exactly these nodes are managers, and all of them vote, run here and hear each other.
async fn managers_are(cluster: &EmbeddedCluster, hostnames: &[&str]) {
    let settles = async {
        loop {
            let managers = cluster.managers();
            let votes = |manager: &Manager| ["leader", "follower"].contains(&manager.status().borrow().role.as_str());
            let mut running: Vec<_> = managers
                .iter()
                .filter(|manager| votes(manager))
                .map(|manager| manager.status().borrow().hostname.clone())
                .collect();
            running.sort();
            let listed = managers.first().map(|manager| {
                manager.replica().read(|state| {
                    let mut names: Vec<_> = state.managers().map(|node| node.hostname.clone()).collect();
                    names.sort();
                    names
                })
            });
            let hears_all = |manager: &Manager| {
                let table = manager.managers().subscribe();
                let table = table.borrow();
                table.since(0).filter(|(_, entry)| matches!(entry, StatusEntry::Status(_))).count() >= hostnames.len()
            };
            let are_connected = managers.iter().filter(|manager| votes(manager)).all(hears_all);
            if are_connected && running == hostnames && listed.is_some_and(|listed| listed == hostnames) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let settled = tokio::time::timeout(DEADLINE, settles).await;
    assert!(settled.is_ok(), "waited in vain until the managers are {hostnames:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_and_workers_can_be_promoted_and_demoted() {
    let scratch = tempfile::tempdir().unwrap();
    let (cluster, client) = started(scratch.path(), false).await;
    set_role(&client, "manager-2", v1::Role::Worker).await;
    managers_are(&cluster, &["manager-1", "manager-3"]).await;
    // The node deletes its manager's files after it has left Raft.
    let keyring = scratch.path().join("manager-2/manager").join(KEYRING);
    let deleted = async {
        while keyring.exists() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(DEADLINE, deleted).await.expect("the keys are deleted");
    let can_be_reached = |state: &State| state.find_node("manager-2").is_ok_and(|node| !node.address.is_empty());
    cluster.state_is("where manager-2 can be reached", can_be_reached).await;
    set_role(&client, "manager-2", v1::Role::Manager).await;
    managers_are(&cluster, &["manager-1", "manager-2", "manager-3"]).await;
    set_role(&client, "worker-1", v1::Role::Manager).await;
    let all = ["manager-1", "manager-2", "manager-3", "worker-1"];
    managers_are(&cluster, &all).await;
    cluster.shutdown().await;

    let (cluster, client) = started(scratch.path(), false).await;
    managers_are(&cluster, &all).await;
    set_role(&client, "worker-1", v1::Role::Worker).await;
    managers_are(&cluster, &all[..3]).await;
    cluster.shutdown().await;
}

/// Only valid while no manager writes its keyring. A concurrent read could return the previous file, which is
/// overwritten.
fn keyring(dir: &Path, number: u8) -> KeyringFile {
    let path = dir.join(format!("manager-{number}/manager")).join(KEYRING);
    KeyringFile::decode(&std::fs::read(path).unwrap()).unwrap()
}

/// Waits until the audit log has this record.
async fn wait_for_audit_record(cluster: &EmbeddedCluster, action: &str, object: &str, detail: &str) {
    let expected_record = (action, object, detail);
    let exists = |state: &State| {
        let mut records = state.audit();
        records
            .any(|record| (record.action.as_str(), record.object.as_str(), record.detail.as_str()) == expected_record)
    };
    cluster.state_is("the audit chain has the record", exists).await;
}

/// Waits until every manager's keyring is locked under `epoch`, and no node key is or was in plaintext. After that no
/// manager writes its keyring.
async fn all_locked(cluster: &EmbeddedCluster, dir: &Path, epoch: u32) {
    let have_followed = |state: &State| {
        let keys = state.keys();
        let is_kept = keys.confirmed_unlock_key().0 == epoch;
        is_kept && keys.unfinished_orders().next().is_none() && state.managers_on_earlier_unlock_key().is_empty()
    };
    cluster.state_is("all managers have applied the key change", have_followed).await;
    for number in 1..=3 {
        let file = keyring(dir, number);
        assert!(file.is_locked() && file.kek_epoch == epoch, "manager-{number}");
        let identity_dir = dir.join(format!("manager-{number}/identity"));
        assert!(identity_dir.join("key.sealed").exists() && !identity_dir.join("key.der").exists());
    }
    // A key that was in plaintext is replaced by a certificate renewal, which is not part of the DEK rotation.
    let is_fresh = |number: u8| {
        let identity_dir = dir.join(format!("manager-{number}/identity"));
        matches!(wardroom_ca::NodeFiles::was_exposed(&identity_dir), Ok(false))
    };
    let settles = async {
        while !(1..=3).all(is_fresh) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, settles).await.expect("the node keys are replaced");
}

/// Waits until no manager is locked.
async fn all_open(client: &Client) {
    let settles = async {
        while !client.call(v1::GetLockRequest {}).await.unwrap().managers.is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, settles).await.expect("all managers are unlocked");
}

async fn led(cluster: &EmbeddedCluster) {
    tokio::time::timeout(DEADLINE, cluster.wait_until_ready()).await.expect("the cluster has a leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_key_unlocks_all_managers_which_count_as_locked_until_they_run() {
    let scratch = tempfile::tempdir().unwrap();
    let (cluster, client) = started(scratch.path(), false).await;
    let key = lock(&cluster, &client, scratch.path()).await;
    assert!(client.call(v1::CloseRequest {}).await.unwrap().locked && cluster.is_locked());
    let refused = client.call(v1::ListRequest::default()).await.unwrap_err();
    assert_eq!(refused.to_string(), messages::LOCKED);
    client.call(unlock(UnlockKey::generate(&OsRandom).text().expose())).await.unwrap_err();
    let (unlocked, running) = tokio::join!(client.call(unlock(&key)), cluster.running_when_unlocked());
    assert!(unlocked.unwrap().managers.is_empty());
    assert_eq!(running, 3);
    led(&cluster).await;
    wait_for_audit_record(&cluster, "swarm.lock", "manager-1, manager-2, manager-3", "").await;
    // The wrong key was entered once for all of them.
    wait_for_audit_record(&cluster, "swarm.unlock", "manager-1", "with the key, after 1 wrong key").await;
    for manager in ["manager-2", "manager-3"] {
        wait_for_audit_record(&cluster, "swarm.unlock", manager, "with the key").await;
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_under_an_earlier_key_is_unlocked_with_the_key_that_the_others_store() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let (cluster, client) = started(dir, false).await;
    let first = lock(&cluster, &client, dir).await;
    // The third manager cannot write its keyring, so it stays under the earlier unlock key.
    let obstacle = dir.join("manager-3/manager/keyring.tmp");
    std::fs::create_dir(&obstacle).unwrap();
    client.call(v1::RotateUnlockKeyRequest::default()).await.unwrap();
    let second = confirmed_key(&client, 3).await;
    let only_one_owes = |state: &State| {
        let behind = state.managers_on_earlier_unlock_key();
        behind.len() == 1 && state.pending_managers(state.keys().last_dek_order) == behind
    };
    cluster.state_is("the other managers have applied the key change", only_one_owes).await;
    cluster.shutdown().await;
    assert_eq!(keyring(dir, 3).kek_epoch, 2);
    std::fs::remove_dir(&obstacle).unwrap();

    let (cluster, client) = started(dir, false).await;
    assert!(cluster.is_locked());
    // The earlier key unlocks only the third manager, which is no quorum.
    let info = client.call(unlock(&first)).await.unwrap();
    assert_eq!(info.managers.len(), 2);
    assert!(!cluster.is_locked(), "one manager runs and waits for the others");
    cluster.shutdown().await;

    let (cluster, client) = started(dir, false).await;
    client.call(unlock(&second)).await.unwrap();
    led(&cluster).await;
    all_open(&client).await;
    all_locked(&cluster, dir, 3).await;
    assert_eq!(list::<v1::Node>(&client).await.len(), 4);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_starts_again_is_unlocked_by_the_others_every_time() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let (cluster, client) = started(dir, true).await;
    lock(&cluster, &client, dir).await;
    for _ in 0..2 {
        for fault in [v1::Fault::Stop, v1::Fault::Start] {
            let request = v1::FaultRequest { node: "manager-3".into(), fault: fault.into() };
            client.call_within(DEADLINE, request).await.unwrap();
        }
        managers_are(&cluster, &["manager-1", "manager-2", "manager-3"]).await;
    }
    cluster.shutdown().await;
}
