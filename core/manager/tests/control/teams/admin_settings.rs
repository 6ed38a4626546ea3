//! Tests that only an admin removes what only an admin can set.

use super::*;

fn schedule(source: v1::schedule::Source) -> v1::Schedule {
    v1::Schedule { source: Some(source) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_admin_removes_a_hook() {
    let (fleet, mut admin) = start().await;
    until(&fleet.managers[fleet.leader()], "the state has retire hooks", |state| state.format() >= 7).await;
    create_team(&mut admin, "shop", &["shop_*"]).await.unwrap();
    admin.create_secret(secret("shop_key")).await.unwrap();
    let plain = || v1::UpdateSecretRequest { reference: "shop_key".into(), ..Default::default() };
    let hooks = v1::UpdateSecretRequest {
        retire_hook: Some("retire".into()),
        schedule: Some(schedule(v1::schedule::Source::Hook("issue".into()))),
        max_age_ms: Some(86_400_000),
        ..plain()
    };
    admin.update_secret(hooks).await.unwrap();
    let removals = || {
        [
            (v1::UpdateSecretRequest { retire_hook: Some(String::new()), ..plain() }, "remove the retire hook"),
            (v1::UpdateSecretRequest { schedule_off: true, ..plain() }, "remove the rotate hook"),
            (
                v1::UpdateSecretRequest { schedule: Some(schedule(v1::schedule::Source::Generate(20))), ..plain() },
                "remove the rotate hook",
            ),
        ]
    };
    let mut ben = person(&fleet, "ben", OperatorRole::Operator, "shop").await;
    let mut otto = person(&fleet, "otto", OperatorRole::Operator, "").await;
    for (removal, words) in removals() {
        assert_denied(ben.update_secret(removal.clone()).await, words);
        assert_denied(otto.update_secret(removal).await, words);
    }
    ben.update_secret(v1::UpdateSecretRequest { keep_versions: Some(3), ..plain() }).await.unwrap();
    for (removal, _) in removals() {
        admin.update_secret(removal.clone()).await.unwrap();
        // There is nothing left that only an admin could set.
        ben.update_secret(removal).await.unwrap();
    }
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_neither_rolls_back_a_share_nor_removes_a_sync_service() {
    let (fleet, mut admin) = start().await;
    until(&fleet.managers[fleet.leader()], "the state can sync", |state| state.format() >= 7).await;
    create_team(&mut admin, "shop", &["shop_*"]).await.unwrap();
    admin.create_secret(secret("token")).await.unwrap();
    let mut ben = person(&fleet, "ben", OperatorRole::Operator, "shop").await;
    create(&mut ben, container("shop_web", &[])).await.unwrap();
    let spec = Some(container("shop_web", &["token"]));
    admin
        .update_service(v1::UpdateServiceRequest { reference: "shop_web".into(), spec, ..Default::default() })
        .await
        .unwrap();
    let rollback = || v1::RollbackServiceRequest { reference: "shop_web".into(), ..Default::default() };
    assert_denied(ben.rollback_service(rollback()).await, "it would lose secret token");
    admin.rollback_service(rollback()).await.unwrap();

    let sync = with(container("shop_sync", &["token"]), |run| {
        *run = v1::RunSpec { executor: v1::Executor::Swarm.into(), ..Default::default() };
    });
    create(&mut admin, v1::ServiceSpec { replicas: 1, ..sync }).await.unwrap();
    let removal = || v1::RemoveServiceRequest { reference: "shop_sync".into() };
    assert_denied(ben.remove_service(removal()).await, "remove a service of the swarm executor");
    admin.remove_service(removal()).await.unwrap();
    fleet.stop().await;
}
