//! Tests changes of tokens, settings and policies.

use tonic::Code;
use wardroom_api::v1;
use wardroom_state::State;

use crate::callers::{for_any_number, token};
use crate::fixture::{Fleet, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_token_is_shown_unchanged() {
    let fleet = Fleet::start(0).await;
    let mut control = fleet.control(fleet.follower());
    let ask = v1::GetJoinTokenRequest { role: v1::Role::Worker.into() };
    let none = control.get_join_token(ask).await.unwrap_err();
    assert_eq!(none.code(), Code::FailedPrecondition, "this cluster was created without a token");
    let limits = v1::RotateJoinTokenRequest { ttl_ms: 3_600_000, max_uses: 3, ..for_any_number(v1::Role::Worker) };
    let (_, made) = token(&fleet, limits).await;
    let shown = control.get_join_token(ask).await.unwrap().into_inner();
    assert_eq!(shown.token.unwrap().bytes, made);
    let read =
        |state: &State| state.audit().any(|record| record.action == "join-token.read" && record.object == "worker");
    assert!(fleet.read(read), "the access is recorded before the token is shown");
    assert_eq!(shown.address, fleet.addresses()[fleet.follower()]);
    let info = shown.info.unwrap();
    assert_eq!((info.role(), info.max_uses, info.uses), (v1::Role::Worker, 3, 0));
    assert_eq!(info.expires_at_ms - info.created_at_ms, 3_600_000);
    let unknown = control.get_join_token(v1::GetJoinTokenRequest { role: 7 }).await.unwrap_err();
    assert_eq!(unknown.code(), Code::InvalidArgument);
    assert!(unknown.message().starts_with("unknown role 7"));
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_request_with_several_settings_is_one_change() {
    let fleet = Fleet::start(0).await;
    let manager = &fleet.managers[fleet.follower()];
    until(manager, "every manager supports the format", |state| state.format() >= wardroom_state::FORMAT).await;
    let update = v1::UpdateClusterRequest {
        heartbeat_ms: Some(6_000),
        refuse_env: Some(true),
        autolock: Some(true),
        ..Default::default()
    };
    let mut control = fleet.control(fleet.follower());
    let index = control.update_cluster(update).await.unwrap().into_inner().index;
    let changes = |state: &State| {
        let of_request = state.audit().filter(|record| record.index == index);
        of_request.map(|record| record.action.clone()).collect::<Vec<_>>()
    };
    let changes = manager.replica().read(changes);
    assert_eq!(changes.len(), 3, "{changes:?}");
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_and_policies_are_checked_before_they_are_proposed() {
    let fleet = Fleet::start(0).await;
    let mut control = fleet.control(fleet.follower());
    let short = v1::UpdateClusterRequest { certificate_lifetime_ms: Some(60_000), ..Default::default() };
    let short = control.update_cluster(short).await.unwrap_err();
    assert_eq!((short.code(), short.message()), (Code::InvalidArgument, "minimum certificate expiry time is: 1h0m0s"));
    let update = v1::UpdateClusterRequest {
        certificate_lifetime_ms: Some(7_200_000),
        task_history: Some(2),
        ..Default::default()
    };
    control.update_cluster(update).await.unwrap();
    let create = v1::CreateSecretRequest {
        name: "db".into(),
        value: Some(v1::Value::from_bytes(b"value".to_vec())),
        ..Default::default()
    };
    control.create_secret(create).await.unwrap();
    let lease = |lease_ms| v1::UpdateSecretRequest {
        reference: "db".into(),
        lease_ms: Some(lease_ms),
        label_add: [("team".to_owned(), "core".to_owned())].into(),
        ..Default::default()
    };
    assert_eq!(control.update_secret(lease(1)).await.unwrap_err().code(), Code::InvalidArgument);
    control.update_secret(lease(3_600_000)).await.unwrap();
    let found = fleet.read(|state| {
        let cluster = state.cluster().unwrap();
        let secret = state.find_secret("db").unwrap();
        (cluster.certificate_lifetime_ms, cluster.task_history, secret.lease_ms, secret.labels.len())
    });
    assert_eq!(found, (7_200_000, 2, 3_600_000, 1));
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_label_changes_are_all_kept() {
    let fleet = Fleet::start(0).await;
    let mut control = fleet.control(fleet.follower());
    let create = v1::CreateSecretRequest {
        name: "db".into(),
        value: Some(v1::Value::from_bytes(b"value".to_vec())),
        ..Default::default()
    };
    control.create_secret(create).await.unwrap();
    let set = |number: u32| {
        let mut control = control.clone();
        async move {
            let request = v1::UpdateSecretRequest {
                reference: "db".into(),
                label_add: [(format!("label{number}"), String::new())].into(),
                ..Default::default()
            };
            control.update_secret(request).await.unwrap();
        }
    };
    futures_util::future::join_all((0..12).map(set)).await;
    let labels = |state: &State| state.find_secret("db").unwrap().labels.len();
    assert_eq!(fleet.read(labels), 12);
    fleet.stop().await;
}
