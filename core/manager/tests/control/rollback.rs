//! Tests that a kept value can become current again, and that a revoked one cannot.

use tonic::Code;
use wardroom_api::{ClusterObject, v1};

use crate::fixture::Fleet;

fn rotate(value: v1::Value) -> v1::RotateSecretRequest {
    v1::RotateSecretRequest { reference: "config/app".into(), value: Some(value), ..Default::default() }
}

fn revoke(version: u32) -> v1::RevokeSecretRequest {
    v1::RevokeSecretRequest { reference: "config/app".into(), version, ..Default::default() }
}

/// Uses a config, because its value can be read back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kept_value_comes_back_and_a_revoked_one_does_not() {
    let fleet = Fleet::start(0).await;
    let mut control = fleet.control(fleet.follower());
    let bytes = |text: &str| v1::Value::from_bytes(text.into());
    let create = v1::CreateSecretRequest { name: "config/app".into(), value: Some(bytes("one")), ..Default::default() };
    control.create_secret(create).await.unwrap();
    control.rotate_secret(rotate(bytes("two"))).await.unwrap();

    let back = control.rotate_secret(rotate(v1::Value::earlier(1))).await.unwrap().into_inner();
    assert_eq!(back.version, 3);
    let plan = back.plan.unwrap();
    assert!(plan.steps[0].detail.ends_with("with the value of version 1"), "{plan:?}");
    let read = v1::ReadConfigRequest { reference: "config/app".into(), version: 3 };
    let mut leader = fleet.control(fleet.leader());
    assert_eq!(leader.read_config(read).await.unwrap().into_inner().data, b"one");
    let list = v1::ListRequest { kind: v1::Kind::Secret.into(), ..Default::default() };
    let listed = v1::Secret::from_object(leader.list(list).await.unwrap().into_inner().objects.remove(0)).unwrap();
    assert_eq!(listed.versions.iter().map(|version| version.same_as).collect::<Vec<_>>(), [0, 0, 1]);

    let again = control.rotate_secret(rotate(v1::Value::earlier(1))).await.unwrap_err();
    assert!(again.message().contains("already has the value of version 1"), "{again}");
    control.rotate_secret(rotate(bytes("four"))).await.unwrap();
    let revoked = control.revoke_secret(revoke(3)).await.unwrap().into_inner().plan.unwrap();
    assert!(
        revoked.checks.iter().any(|check| check.text.contains("the same value is still stored in v1")),
        "{revoked:?}"
    );
    for (version, code, cause) in [
        (3, Code::FailedPrecondition, "was revoked or destroyed, and its value cannot be restored"),
        (1, Code::FailedPrecondition, "has the value of version 3, which was revoked"),
        (4, Code::FailedPrecondition, "is already the current version"),
        (9, Code::NotFound, "version 9"),
    ] {
        let refused = control.rotate_secret(rotate(v1::Value::earlier(version))).await.unwrap_err();
        assert!(refused.code() == code && refused.message().contains(cause), "{version}: {refused}");
    }
    fleet.stop().await;
}
