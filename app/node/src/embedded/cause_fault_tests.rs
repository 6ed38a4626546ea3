//! Tests that the managers replace a leader that was stopped, frozen or cut off, and accept it again afterwards.

use wardroom_api::{CallError, Client};

use super::*;
use crate::embedded::embedded_cluster::EmbeddedCluster;
use crate::embedded::embedded_cluster::fixture::{DEADLINE, started};

async fn cause(client: &Client, fault: Fault, node: &str) -> Result<FaultResponse, CallError> {
    client.call_within(DEADLINE, FaultRequest { node: node.to_owned(), fault: fault.into() }).await
}

async fn leader(cluster: &EmbeddedCluster) -> String {
    let leads = async {
        loop {
            let managers = cluster.managers();
            // A manager that was cut off may still believe that it leads.
            let leading = managers.iter().filter(|manager| manager.leadership().borrow().leads_here);
            if let Some(leader) = leading.max_by_key(|manager| manager.leadership().borrow().term) {
                return leader.status().borrow().hostname.clone();
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(DEADLINE, leads).await.expect("a manager leads")
}

#[tokio::test(flavor = "multi_thread")]
async fn another_manager_replaces_a_leader_with_a_fault() {
    let scratch = tempfile::tempdir().unwrap();
    let (cluster, client) = started(scratch.path(), true).await;
    for (fault, end) in [(Fault::Cut, Fault::Join), (Fault::Freeze, Fault::Thaw), (Fault::Stop, Fault::Start)] {
        let node = leader(&cluster).await;
        let caused = cause(&client, fault, &node).await.unwrap();
        let successor = leader(&cluster).await;
        let statuses = cluster.managers().into_iter().map(|manager| manager.status().borrow().clone());
        let election =
            statuses.filter(|status| status.hostname == successor).find_map(|status| status.elections.last().cloned());
        assert_eq!(caused.gap_ms, election.unwrap().gap_ms, "the console shows the same figure");
        let replaced =
            format!("{successor} replaced it as the leader, after {}", time::precise_duration(caused.gap_ms));
        assert!(successor != node && caused.text.starts_with(&node) && caused.text.contains(&replaced), "{caused:?}");
        let refused = cause(&client, fault, &node).await.unwrap_err().to_string();
        assert!(refused.contains("available actions: "), "{refused}");
        assert_eq!(cause(&client, end, &node).await.unwrap().gap_ms, 0);
    }
    let unknown = cause(&client, Fault::Stop, "worker-9").await.unwrap_err().to_string();
    assert!(unknown.contains("the nodes are manager-1, manager-2, manager-3, worker-1"), "{unknown}");
    cause(&client, Fault::FillDisk, "manager-1").await.unwrap();
    assert!(cause(&client, Fault::FillDisk, "worker-1").await.is_err(), "it has no manager");
    cause(&client, Fault::FreeDisk, "manager-1").await.unwrap();
    let leader = leader(&cluster).await;
    let other = if leader == "manager-1" { "manager-2" } else { "manager-1" };
    cause(&client, Fault::Cut, other).await.unwrap();
    let caused = cause(&client, Fault::Cut, &leader).await.unwrap();
    assert!(caused.text.ends_with("too few managers remain to accept writes"), "{caused:?}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_can_have_a_fault_while_all_disks_are_full() {
    let scratch = tempfile::tempdir().unwrap();
    let (cluster, client) = started(scratch.path(), true).await;
    for node in ["manager-1", "manager-2", "manager-3"] {
        cause(&client, Fault::FillDisk, node).await.unwrap();
    }
    let leader = leader(&cluster).await;
    let caused = cause(&client, Fault::Cut, &leader).await.unwrap();
    assert!(caused.text.ends_with("; it was the leader"), "{caused:?}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_users_own_cluster_has_no_faults() {
    let scratch = tempfile::tempdir().unwrap();
    let (cluster, client) = started(scratch.path(), false).await;
    let refused = cause(&client, Fault::Stop, "worker-1").await.unwrap_err();
    assert!(matches!(refused, wardroom_api::CallError::UnknownCall(_)), "{refused}");
    cluster.shutdown().await;
}
