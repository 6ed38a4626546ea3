//! Tests how a cluster continues with one surviving manager.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_surviving_manager_continues_alone_at_a_new_address() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let survivor = Machine::start(&scratch.path().join("m1"), &clock).await;
    let lost = Machine::start(&scratch.path().join("m2"), &clock).await;
    let (remote, _) = survivor.init().await;
    survivor.create_secret("kept").await;
    let token = survivor.token(v1::Role::Manager).await;
    lost.join(&token, &remote).await.unwrap();
    survivor.wait_for_view("there are two managers", |view| view.nodes.len() == 2).await;
    lost.stop().await;

    let moved = address();
    let message = v1::InitRequest { listen: moved.clone(), force_new_cluster: true, ..v1::InitRequest::default() };
    let mut again = survivor.request(|reply| DaemonRequest::Init(message, system_actor(), reply)).await.unwrap();
    assert_eq!(again.address, moved);
    assert_eq!(again.node_id, survivor.status.borrow().details.node_id, "the node keeps its id");
    assert_eq!(survivor.secrets().await, ["kept"]);
    survivor
        .wait_for_view("it is the only manager, at its new address", |view| {
            let nodes: Vec<&v1::Node> = view.nodes.values().collect();
            matches!(nodes[..], [only] if only.address == moved && only.role() == v1::Role::Manager)
        })
        .await;
    survivor.create_secret("new").await;
    survivor.create_service("web").await;
    let runs = |view: &ClusterView| view.tasks.values().any(|task| task.state() == v1::TaskState::Running);
    survivor.wait_for_view("the agent has connected to the new address", runs).await;

    let newcomer = Machine::start(&scratch.path().join("w1"), &clock).await;
    let token = again.worker_token.take().unwrap().take();
    newcomer.join(&token, &moved).await.unwrap();
    newcomer.stop().await;
    survivor.stop().await;
    let survivor = Machine::start(&scratch.path().join("m1"), &clock).await;
    survivor.wait_until_active().await;
    assert_eq!(survivor.status.borrow().details.address, moved);
    survivor.stop().await;
}
