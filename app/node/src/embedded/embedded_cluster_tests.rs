//! Tests that a cluster starts, keeps its data over a restart, and reports why it cannot start.

use wardroom_api::Client;
use wardroom_ca::{CertificateInfo, KeyStorage, ManualClock, NodeFiles, Role, SystemClock};
use wardroom_keys::OsRandom;
use wardroom_manager::issuer::Issuer;
use wardroom_manager::state::model::ids::NodeId;

use super::fixture::{list, open, started_at};
use super::*;
use crate::daemon::state_dir::IDENTITY_DIR;
use crate::embedded::in_process_client;
use crate::embedded::manifest::{Manifest, NodeEntry};
use crate::files::manifest::Manifest as NodeManifest;

const DAY_MS: i64 = 24 * 3600 * 1000;

/// Starts a cluster with one manager.
async fn started(dir: &Path) -> (EmbeddedCluster, Client) {
    let (client, streams) = in_process_client::open("embedded".to_owned());
    (start(open(dir, 1, 0), DemoOptions::default(), streams).await.unwrap(), client)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_in_use_is_reported_and_the_lock_is_released() {
    let scratch = tempfile::tempdir().unwrap();
    let cluster_dir = open(scratch.path(), 1, 0);
    let address = cluster_dir.manifest.managers[0].address.clone();
    let _other = std::net::TcpListener::bind(&address).unwrap();
    let (_client, streams) = in_process_client::open("embedded".to_owned());
    let report = start(cluster_dir, DemoOptions::default(), streams).await.err().unwrap();
    assert!(report.message.contains(&address), "{}", report.message);
    assert!(report.hint.is_some());
    assert!(!scratch.path().join(wardroom_api::SOCKET).exists());
    // The lock is free again.
    drop(open(scratch.path(), 1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_created_even_if_its_first_manager_is_not_the_leader() {
    let scratch = tempfile::tempdir().unwrap();
    let (_client, streams) = in_process_client::open("embedded".to_owned());
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let mut cluster = Cluster::new(open(scratch.path(), 3, 1), DemoOptions::default(), streams, &clock);
    cluster.start_nodes(NodeRole::Manager).await.unwrap();
    // The second manager wins the first election. Its change is refused, because there is no cluster yet.
    let second = cluster.nodes[1].router.manager().unwrap();
    let refused = second.initialize(cluster.raft_members(), system_actor(), Command::OrderDek).await;
    assert!(matches!(refused, Err(InitializeError::Bootstrap(_))), "{refused:?}");

    cluster.finish_start_if_unlocked().await.unwrap();
    let leader = cluster.router.leader().await;
    assert_eq!(leader.replica().read(|state| (state.cluster().is_some(), state.format())), (true, FORMAT));
    cluster.stop().await;
}

/// Starts a cluster and stops its worker.
async fn started_without_worker(dir: &Path, clock: &Arc<ManualClock>) -> (EmbeddedCluster, Client) {
    let (cluster, client) = started_at(dir, true, clock.clone()).await;
    client.call(v1::FaultRequest { node: "worker-1".into(), fault: v1::Fault::Stop.into() }).await.unwrap();
    (cluster, client)
}

/// Reads the certificates of the nodes in a directory. Reads nothing else, because the running cluster uses the keys.
fn certificates(dir: &Path) -> BTreeMap<NodeId, CertificateInfo> {
    let manifest = Manifest::read(dir).unwrap().unwrap();
    let certificate = |node: &NodeEntry| {
        let (identity, info) = NodeFiles::identity(&dir.join(&node.hostname).join(IDENTITY_DIR)).unwrap();
        (NodeId::new(identity.node_id), info)
    };
    manifest.nodes().map(certificate).collect()
}

/// Waits until the state has the certificate in every node's directory, and all of them are valid. Returns the earliest
/// expiry.
async fn recorded(dir: &Path, cluster: &EmbeddedCluster, clock: &ManualClock) -> i64 {
    let managers = cluster.managers();
    let replica = managers[0].replica();
    let all_are = async {
        loop {
            let certificates = certificates(dir);
            let is_recorded = |(node, info): (&NodeId, &CertificateInfo)| {
                info.not_after_ms > clock.now_ms()
                    && replica.read(|state| state.nodes()[node].certificate.fingerprint == info.fingerprint)
            };
            if certificates.iter().all(is_recorded) {
                return certificates.values().map(|info| info.not_after_ms).min().unwrap();
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), all_are).await.expect("the certificates are recorded")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_starts_after_all_its_certificates_have_expired() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::new(SystemClock.now_ms()));
    let (cluster, _client) = started_at(scratch.path(), false, clock.clone()).await;
    let first_end = recorded(scratch.path(), &cluster, &clock).await;
    cluster.shutdown().await;

    // All certificates have expired, so no manager trusts another one.
    clock.set(first_end + 30 * DAY_MS);
    let (cluster, client) = started_at(scratch.path(), false, clock.clone()).await;
    let second_end = recorded(scratch.path(), &cluster, &clock).await;
    assert!(second_end > clock.now_ms() + 80 * DAY_MS);
    assert!(list::<v1::Secret>(&client).await.is_empty());
    cluster.shutdown().await;

    // The certificates are new, so nothing is renewed.
    clock.advance(DAY_MS);
    let (cluster, _client) = started_at(scratch.path(), false, clock.clone()).await;
    assert_eq!(recorded(scratch.path(), &cluster, &clock).await, second_end);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_starts_with_a_removed_worker_whose_certificate_has_expired() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::new(SystemClock.now_ms()));
    let (cluster, client) = started_without_worker(scratch.path(), &clock).await;
    let message = v1::RemoveNodeRequest { reference: "worker-1".into(), force: true, ..Default::default() };
    client.call(message).await.unwrap();
    cluster.shutdown().await;
    clock.advance(200 * DAY_MS);
    let (cluster, _client) = started_at(scratch.path(), false, clock.clone()).await;
    cluster.state_is("only the managers are listed", |state| state.nodes().len() == 3).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_that_an_earlier_release_has_not_finished_is_finished() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::new(SystemClock.now_ms()));
    let (cluster, client) = started_without_worker(scratch.path(), &clock).await;
    let message =
        v1::UpdateNodeRequest { reference: "worker-1".into(), role: v1::Role::Manager.into(), ..Default::default() };
    client.call(message).await.unwrap();
    // Earlier releases saved the new certificate before their manifest listed the node as a manager.
    let files = {
        let manager = &cluster.managers()[0];
        let state = manager.replica().read(|state| state.cluster().cloned()).unwrap();
        let worker = Manifest::read(scratch.path()).unwrap().unwrap().workers.remove(0);
        let issuer = Issuer::new(manager.root(&state).unwrap(), &state);
        issuer.issue(&worker.node_id, Role::Manager, clock.now_ms(), &OsRandom).unwrap().0
    };
    cluster.shutdown().await;
    files.save(&scratch.path().join("worker-1").join(IDENTITY_DIR), &KeyStorage::Clear).unwrap();
    let path = scratch.path().join("cluster.json");
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, text.replace("\"format\": 3", "\"format\": 2")).unwrap();

    let (cluster, _client) = started_at(scratch.path(), false, clock.clone()).await;
    cluster
        .state_is("the worker is a manager", |state| {
            state
                .nodes()
                .values()
                .filter(|node| node.role == wardroom_manager::state::model::node::Role::Manager)
                .count()
                == 4
        })
        .await;
    cluster.shutdown().await;
    let manifest = NodeManifest::read(&scratch.path().join("worker-1")).unwrap().unwrap();
    assert!(manifest.role == NodeRole::Manager && manifest.raft_id != 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_first_start_begins_again() {
    let scratch = tempfile::tempdir().unwrap();
    let first = open(scratch.path(), 1, 0).manifest.cluster_id.clone();
    let (cluster, client) = started(scratch.path()).await;
    assert!(list::<v1::Secret>(&client).await.is_empty());
    cluster.shutdown().await;
    let manifest = Manifest::read(scratch.path()).unwrap().unwrap();
    assert_ne!(manifest.cluster_id, first);
    // Earlier releases kept the first change in the manifest until it was committed.
    let text = serde_json::to_string(&manifest).unwrap().replacen('{', r#"{"founding":{},"#, 1);
    std::fs::write(scratch.path().join("cluster.json"), text).unwrap();
    assert_ne!(open(scratch.path(), 1, 0).manifest.cluster_id, manifest.cluster_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn if_the_socket_cannot_be_bound_no_worker_is_left_running() {
    let scratch = tempfile::tempdir().unwrap();
    let cluster_dir = open(scratch.path(), 1, 1);
    // A socket cannot replace a directory.
    std::fs::create_dir(cluster_dir.socket()).unwrap();
    let (_client, streams) = in_process_client::open("embedded".to_owned());
    let report = start(cluster_dir, DemoOptions::default(), streams).await.err().unwrap();
    assert!(report.message.contains(&*scratch.path().to_string_lossy()), "{}", report.message);
    drop(open(scratch.path(), 1, 0));
}
