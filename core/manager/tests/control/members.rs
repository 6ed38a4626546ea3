//! Tests that nodes and operators can be added, changed and removed, and that removed ones are disconnected.

use tonic::{Code, Status};
use wardroom_api::{channel, v1};
use wardroom_ca::Role;
use wardroom_state::model::node::{Availability, Role as NodeRole};

use crate::agent::line;
use crate::callers::{operator, with};
use crate::fixture::{Fleet, in_time, until};

/// Repeats a call until it is refused, and returns the reason. The manager closes the connections of a removed caller,
/// and may also close one that was opened right after the removal, before it has answered.
async fn refusal<T>(call: impl AsyncFn() -> Result<T, Status>) -> String {
    let refused = async {
        loop {
            let Err(status) = call().await else { panic!("the call is accepted") };
            if status.code() == Code::PermissionDenied {
                return status.message().to_owned();
            }
        }
    };
    in_time("a refusal", refused).await
}

fn node(reference: &str) -> v1::UpdateNodeRequest {
    v1::UpdateNodeRequest { reference: reference.into(), ..Default::default() }
}

fn remove(reference: &str, force: bool) -> v1::RemoveNodeRequest {
    v1::RemoveNodeRequest { reference: reference.into(), force, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_is_disconnected_with_the_reason() {
    let fleet = Fleet::start(1).await;
    let leader = fleet.leader();
    let channel = line(&fleet.addresses()[leader], &fleet.worker_tls("w1"));
    let mut client = channel::dispatcher(channel);
    let mut session = client.session(v1::SessionRequest::default()).await.unwrap().into_inner();
    session.message().await.unwrap().unwrap();

    let mut control = fleet.control(leader);
    let up = control.remove_node(remove("host-w1", false)).await.unwrap_err();
    assert_eq!((up.code(), up.message()), (Code::FailedPrecondition, "node host-w1 is not down and can't be removed"));
    control.remove_node(remove("host-w1", true)).await.unwrap();
    in_time("the end of the session", async { while let Ok(Some(_)) = session.message().await {} }).await;
    for manager_index in [leader, fleet.follower()] {
        until(&fleet.managers[manager_index], "the removal", |state| state.is_subject_removed("w1")).await;
        let new_client = || channel::dispatcher(line(&fleet.addresses()[manager_index], &fleet.worker_tls("w1")));
        let refused = refusal(async || new_client().session(v1::SessionRequest::default()).await).await;
        assert_eq!(refused, "Permission denied: node w1 was removed from swarm");
    }
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_operator_is_disconnected() {
    let fleet = Fleet::start(0).await;
    let manager_index = fleet.follower();
    let ada = operator(&fleet, "ada", v1::OperatorRole::Operator).await;
    let mut control = channel::control(with(&fleet, manager_index, &ada.tls));
    let create = v1::CreateSecretRequest {
        name: "db".into(),
        value: Some(v1::Value::from_bytes(b"value".to_vec())),
        ..Default::default()
    };
    control.create_secret(create).await.unwrap();
    let created_by = fleet.managers[manager_index]
        .replica()
        .read(|state| state.find_secret("db").unwrap().versions[&1].created_by.clone());
    assert_eq!(created_by, "operator:ada", "the leader records the caller of the follower");
    let listed =
        v1::ListRequest { kind: v1::Kind::Operator.into(), references: vec!["ADA".into()], ..Default::default() };
    let listed = control.list(listed).await.unwrap().into_inner().objects;
    let Some(v1::object::Kind::Operator(listed)) = &listed[0].kind else { panic!("expected an operator") };
    assert_eq!((listed.id.as_str(), listed.role()), (ada.id.as_str(), v1::OperatorRole::Operator));
    assert_eq!(listed.certificate_issuer, fleet.root.fingerprint());

    let taken =
        v1::AddOperatorRequest { name: "Ada".into(), role: v1::OperatorRole::Viewer.into(), ..Default::default() };
    let taken = fleet.control(manager_index).add_operator(taken).await.unwrap_err();
    assert_eq!((taken.code(), taken.message()), (Code::AlreadyExists, "operator Ada already exists"));

    let mut watch = control.watch(v1::WatchRequest::default()).await.unwrap().into_inner();
    watch.message().await.unwrap().unwrap();
    let remove = v1::RemoveOperatorRequest { reference: "ada".into() };
    fleet.control(manager_index).remove_operator(remove).await.unwrap();
    in_time("the end of the watch", async { while let Ok(Some(_)) = watch.message().await {} }).await;
    let new_client = || channel::control(with(&fleet, manager_index, &ada.tls));
    let refused = refusal(async || new_client().status(v1::StatusRequest {}).await).await;
    assert_eq!(refused, "Permission denied: operator ada was removed or renewed");
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confirmed_plan_applies_only_while_the_node_is_unchanged() {
    let fleet = Fleet::start(2).await;
    let mut control = fleet.control(fleet.follower());
    let drain = v1::UpdateNodeRequest {
        availability: v1::Availability::Drain.into(),
        label_add: [("zone".to_owned(), "eu".to_owned())].into(),
        ..node("host-w1")
    };
    let plan_only = v1::UpdateNodeRequest { plan_only: true, ..drain.clone() };
    let planned = control.update_node(plan_only).await.unwrap().into_inner();
    let basis = planned.plan.unwrap().basis;
    control
        .update_node(v1::UpdateNodeRequest {
            label_add: [("rack".to_owned(), "7".to_owned())].into(),
            ..node("host-w1")
        })
        .await
        .unwrap();
    let confirmed = v1::UpdateNodeRequest { plan_basis: basis, ..drain.clone() };
    let moved_on = control.update_node(confirmed).await.unwrap_err();
    assert_eq!(moved_on.code(), Code::Aborted, "the node has changed since the plan was made");
    let changed = control.update_node(drain).await.unwrap().into_inner();
    assert_eq!((changed.id.as_str(), changed.hostname.as_str()), ("w1", "host-w1"));
    let found = fleet.read(|state| {
        let node = state.find_node("w1").unwrap();
        (node.availability, node.labels.len())
    });
    assert_eq!(found, (Availability::Drain, 2));
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn impossible_role_changes_are_refused_with_docker_s_text() {
    let fleet = Fleet::start(1).await;
    let mut control = fleet.control(fleet.follower());
    let to = |reference: &str, role: v1::Role| v1::UpdateNodeRequest { role: role.into(), ..node(reference) };
    let unreachable = control.update_node(to("w1", v1::Role::Manager)).await.unwrap_err();
    assert_eq!(unreachable.code(), Code::FailedPrecondition);
    assert!(unreachable.message().contains("has no advertise address"));
    let manager = control.remove_node(remove("m1", true)).await.unwrap_err();
    assert_eq!(
        manager.message(),
        "node host-m1 is a cluster manager and is a member of the raft cluster. It must be demoted to worker before \
         removal"
    );
    // While one manager is down, losing another one would lose the quorum.
    let silent = fleet.follower();
    let others = 3 - silent - fleet.leader();
    let leader = fleet.leader();
    let mut control = fleet.control(leader);
    fleet.managers[silent].shutdown().await;
    let name = format!("host-m{}", silent + 1);
    in_time("the loss of the manager", async {
        let mut statuses = fleet.managers[leader].managers().subscribe();
        let silent_id = format!("m{}", silent + 1);
        let is_lost = |table: &wardroom_manager::StatusTable| {
            let entry = table.entries.get(&silent_id);
            matches!(entry, Some((_, wardroom_manager::StatusEntry::Unreachable(_))))
        };
        statuses.wait_for(is_lost).await.unwrap();
    })
    .await;
    let risky = control.update_node(to(&format!("m{}", others + 1), v1::Role::Worker)).await.unwrap_err();
    assert_eq!(
        (risky.code(), risky.message()),
        (Code::FailedPrecondition, "can't remove member from the raft: this would result in a loss of quorum")
    );
    let lost = control.update_node(to(&name, v1::Role::Worker)).await.unwrap().into_inner();
    let plan = lost.plan.unwrap();
    assert!(plan.checks.iter().any(|check| check.text == "3 managers -> 2: can lose 0"));
    let desired = fleet.managers[leader].replica().read(|state| state.find_node(&name).unwrap().desired_role);
    assert_eq!(desired, NodeRole::Worker);
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demoted_manager_s_certificate_counts_as_a_worker_s() {
    let fleet = Fleet::start(0).await;
    let leader = fleet.leader();
    let follower = fleet.follower();
    let id = format!("m{}", follower + 1);
    let tls = fleet.tls(&id, Role::Manager);
    let mut feed = channel::peer(with(&fleet, leader, &tls)).follow(v1::FollowRequest {}).await.unwrap().into_inner();
    feed.message().await.unwrap().unwrap();
    let demote = v1::UpdateNodeRequest { role: v1::Role::Worker.into(), ..node(&id) };
    fleet.control(leader).update_node(demote).await.unwrap();
    until(&fleet.managers[leader], "the manager is a worker", |state| {
        state.find_node(&id).unwrap().role == NodeRole::Worker
    })
    .await;
    in_time("the end of the feed", async { while let Ok(Some(_)) = feed.message().await {} }).await;
    let mut new_client = channel::peer(with(&fleet, leader, &tls));
    let refused = new_client.follow(v1::FollowRequest {}).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert!(refused.message().contains(&format!("worker {id} may not call Peer/Follow")), "{}", refused.message());
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_can_be_asked_to_step_down_through_a_follower() {
    let fleet = Fleet::start(0).await;
    let leader = fleet.leader();
    let follower = fleet.follower();
    let to = format!("host-m{}", follower + 1);
    let mut control = fleet.control(follower);
    let stepped = control.step_down(v1::StepDownRequest { to }).await.unwrap().into_inner();
    assert_eq!(stepped.leader, format!("m{}", follower + 1));
    let nobody = control.step_down(v1::StepDownRequest { to: "host-w9".into() }).await.unwrap_err();
    assert_eq!((nobody.code(), nobody.message()), (Code::NotFound, "node host-w9 not found"));
    let mut leadership = fleet.managers[leader].leadership();
    in_time("the old leader follows", leadership.wait_for(|current| !current.leads_here)).await.unwrap();
    fleet.stop().await;
}
