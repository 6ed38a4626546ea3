//! Tests that administrators can change keys, and see an unlock key only after the audit log has recorded it.

use tonic::Code;
use wardroom_api::v1;
use wardroom_api::v1::control_client::ControlClient;
use wardroom_keys::UnlockKey;
use wardroom_state::State;

use crate::fixture::{Fleet, list, until};

pub(crate) type Control = ControlClient<tonic::transport::Channel>;

/// Confirms the unlock key. Returns the number of the DEK order that follows.
async fn keep(control: &mut Control, epoch: u32) -> Result<u64, String> {
    let kept = control.keep_unlock_key(v1::KeepUnlockKeyRequest { epoch }).await;
    kept.map(|kept| kept.into_inner().order).map_err(|status| status.message().to_owned())
}

pub(crate) async fn autolock(control: &mut Control, on: bool) -> v1::UpdateClusterResponse {
    let request = v1::UpdateClusterRequest { autolock: Some(on), ..Default::default() };
    control.update_cluster(request).await.unwrap().into_inner()
}

pub(crate) async fn show(control: &mut Control, epoch: u32) -> v1::GetUnlockKeyResponse {
    let request = v1::GetUnlockKeyRequest { epoch, ..Default::default() };
    control.get_unlock_key(request).await.unwrap().into_inner()
}

pub(crate) fn key(response: v1::GetUnlockKeyResponse) -> UnlockKey {
    let bytes = response.key.unwrap().take();
    UnlockKey::parse(std::str::from_utf8(&bytes).unwrap()).unwrap()
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Audited {
    actor: String,
    object: String,
    pub(crate) detail: String,
}

/// Actor, object and detail of the audit records with that action, oldest first.
pub(crate) fn audited(fleet: &Fleet, manager_index: usize, action: &str) -> Vec<Audited> {
    let records = |state: &State| {
        let records = state.audit().filter(|record| record.action == action);
        records.map(|record| summary(&record.actor, &record.object, &record.detail)).collect()
    };
    fleet.managers[manager_index].replica().read(records)
}

fn summary(actor: &str, object: &str, detail: &str) -> Audited {
    Audited { actor: actor.to_owned(), object: object.to_owned(), detail: detail.to_owned() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unlock_key_is_shown_only_with_autolock_and_after_its_audit_record() {
    let fleet = Fleet::start(0).await;
    let manager_index = fleet.follower();
    let mut control = fleet.control(manager_index);
    let none = show(&mut control, 0).await;
    assert!(none.key.is_none() && none.shares.is_empty(), "nothing locks");
    let refused = control.rotate_unlock_key(v1::RotateUnlockKeyRequest::default()).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::FailedPrecondition, "cannot rotate because autolock is not turned on")
    );

    autolock(&mut control, true).await;
    autolock(&mut control, true).await;
    let epoch = |state: &State| state.keys().unlock_epoch();
    assert_eq!(
        fleet.managers[manager_index].replica().read(epoch),
        2,
        "autolock is on already, so there is no new key"
    );
    assert!(audited(&fleet, manager_index, "unlock-key.read").is_empty());
    let shown = show(&mut control, 0).await;
    // The call returns only after this manager has applied the record.
    assert_eq!(audited(&fleet, manager_index, "unlock-key.read"), [summary("admin:test", "epoch 2", "whole")]);
    assert_eq!(shown.epoch, 2);
    let check = |state: &State| state.keys().unlock_key.as_ref().unwrap().check;
    assert_eq!(key(shown).check(), fleet.managers[manager_index].replica().read(check));

    for (epoch, text) in [
        (1, "there is no unlock key of epoch 1: the first key"),
        (7, "there is no unlock key of epoch 7: the newest key has epoch 2"),
    ] {
        let request = v1::GetUnlockKeyRequest { epoch, ..Default::default() };
        let unknown = control.get_unlock_key(request).await.unwrap_err();
        assert_eq!(unknown.code(), Code::NotFound);
        assert!(unknown.message().starts_with(text), "{}", unknown.message());
    }
    assert_eq!(
        audited(&fleet, manager_index, "unlock-key.read").len(),
        1,
        "a refused request is not recorded as an access"
    );
    autolock(&mut control, false).await;
    assert!(show(&mut control, 0).await.key.is_none());
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_keeps_the_old_key_for_a_manager_that_is_down() {
    let fleet = Fleet::start(0).await;
    let manager_index = fleet.leader();
    let mut control = fleet.control(manager_index);
    autolock(&mut control, true).await;
    let first = key(show(&mut control, 0).await);
    assert_eq!(keep(&mut control, 2).await.unwrap(), 1);
    assert_eq!(keep(&mut control, 2).await.unwrap(), 0, "a second confirmation changes nothing");
    fleet.managers[fleet.follower()].shutdown().await;
    let plan_only = v1::RotateUnlockKeyRequest { plan_only: true, ..Default::default() };
    let planned = control.rotate_unlock_key(plan_only).await.unwrap().into_inner();
    assert_eq!(planned.epoch, 3);
    let plan = planned.plan.unwrap();
    assert!(plan.runnable);
    let confirmed = v1::RotateUnlockKeyRequest { plan_basis: plan.basis.clone(), ..Default::default() };
    let rotated = control.rotate_unlock_key(confirmed.clone()).await.unwrap().into_inner();
    assert_eq!(rotated.epoch, 3);
    let refused = keep(&mut control, 2).await.unwrap_err();
    assert!(refused.starts_with("unlock key epoch 2 is not the current one, 3"), "{refused}");
    let stale = control.rotate_unlock_key(confirmed).await.unwrap_err();
    assert_eq!(stale.code(), Code::Aborted, "{}", stale.message());

    let second = key(show(&mut control, 0).await);
    assert_eq!(keep(&mut control, 3).await.unwrap(), 2);
    assert!(!second.equals(&first));
    // The earlier key is still available, because the manager that is down may need it.
    assert!(key(show(&mut control, 2).await).equals(&first));
    let reads = audited(&fleet, manager_index, "unlock-key.read");
    let epochs: Vec<&str> = reads.iter().map(|read| read.object.as_str()).collect();
    assert_eq!(epochs, ["epoch 2", "epoch 3", "epoch 2"]);
    assert_eq!(audited(&fleet, manager_index, "unlock-key.rotate"), [summary("admin:test", "test", "epoch 2 -> 3")]);
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deks_are_rotated_on_request_and_by_a_shred() {
    let fleet = Fleet::start(0).await;
    let manager_index = fleet.follower();
    let mut control = fleet.control(manager_index);
    let create = v1::CreateSecretRequest {
        name: "db".into(),
        value: Some(v1::Value::from_bytes(b"value".to_vec())),
        ..Default::default()
    };
    control.create_secret(create).await.unwrap();
    let plan_only = v1::RotateDekRequest { plan_only: true, ..Default::default() };
    let planned = control.rotate_dek(plan_only).await.unwrap().into_inner();
    assert_eq!(planned.order, 0);
    let confirmed = v1::RotateDekRequest { plan_basis: planned.plan.unwrap().basis, ..Default::default() };
    let rotated = control.rotate_dek(confirmed).await.unwrap().into_inner();
    assert_eq!(rotated.order, 1);
    let shred =
        |plan_only| v1::RevokeSecretRequest { reference: "db".into(), shred: true, plan_only, ..Default::default() };
    let planned = control.revoke_secret(shred(true)).await.unwrap().into_inner();
    assert_eq!(planned.order, 0);
    let shredded = control.revoke_secret(shred(false)).await.unwrap().into_inner();
    assert_eq!(shredded.order, 2);
    until(&fleet.managers[manager_index], "the value is gone", |state| {
        let db = state.find_secret("db").unwrap();
        db.versions[&1].encrypted.is_none()
    })
    .await;
    let records = audited(&fleet, manager_index, "secret.shred");
    assert_eq!(records.len(), 1);
    assert!(records[0].detail.starts_with("v1: DEK order 2"), "{records:?}");

    // Clients see the orders in the cluster object.
    let request = v1::ListRequest { kind: v1::Kind::Cluster.into(), ..Default::default() };
    let listed = list(&mut control, request).await;
    let [v1::object::Kind::Cluster(cluster)] = &listed[..] else {
        panic!("one cluster, not {listed:?}");
    };
    let orders = &cluster.keys.as_ref().unwrap().orders;
    let reasons: Vec<_> = orders.iter().map(|order| (order.number, order.reason())).collect();
    assert_eq!(reasons, [(1, v1::DekReason::Demand), (2, v1::DekReason::Shred)]);
    assert_eq!((orders[1].secret_name.as_str(), orders[1].index), ("db", shredded.index));
    fleet.stop().await;
}
