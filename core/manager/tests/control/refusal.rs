//! Tests that invalid calls are refused with a reason and recorded.

use tonic::Code;
use wardroom_api::{channel, v1};
use wardroom_manager::NO_LEADER;
use wardroom_state::model::audit::AuditRecord;

use crate::agent::line;
use crate::fixture::{Fleet, in_time, until};

fn is_refusal_of(record: &AuditRecord, actor: &str, method: &str) -> bool {
    record.action == "access.refuse" && record.actor == actor && record.object == method && record.outcome == "denied"
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_s_control_calls_are_denied_and_recorded_by_every_manager() {
    let fleet = Fleet::start(2).await;
    for (manager_index, node) in [(fleet.leader(), "w1"), (fleet.follower(), "w2")] {
        let mut control = channel::control(line(&fleet.addresses()[manager_index], &fleet.worker_tls(node)));
        for _ in 0..20 {
            let request = v1::ListRequest { kind: v1::Kind::Secret.into(), ..Default::default() };
            let refused = control.list(request).await.unwrap_err();
            assert_eq!(refused.code(), Code::PermissionDenied);
            assert!(refused.message().contains(node), "{}", refused.message());
        }
        let actor = format!("worker:{node}");
        until(&fleet.managers[manager_index], "the denied call is in the audit chain", |state| {
            state.audit().any(|record| is_refusal_of(&record, &actor, "Control/List"))
        })
        .await;
    }
    let notes = fleet.read(|state| state.audit().filter(|record| record.action == "access.refuse").count());
    assert!(notes <= 4, "repetitions are combined, not recorded forty times: {notes}");
    fleet.stop().await;
}

/// The number of denied calls that a record contains, according to its text.
fn counted(record: &AuditRecord) -> u32 {
    let expected_text = record.detail.rsplit_once(" (").and_then(|(_, end)| end.strip_suffix(" times)"));
    expected_text.map_or(1, |count| count.parse().unwrap())
}

#[tokio::test]
async fn a_follower_s_refusals_are_all_counted() {
    let fleet = Fleet::start(1).await;
    let manager_index = fleet.follower();
    let mut control = channel::control(line(&fleet.addresses()[manager_index], &fleet.worker_tls("w1")));
    for _ in 0..20 {
        control.list(v1::ListRequest::default()).await.unwrap_err();
    }
    // Skips the time for which a follower gathers denied calls.
    tokio::time::pause();
    until(&fleet.managers[manager_index], "twenty denied calls are in the audit chain", |state| {
        let records = state.audit().filter(|record| is_refusal_of(record, "worker:w1", "Control/List"));
        records.map(|record| counted(&record)).sum::<u32>() == 20
    })
    .await;
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_quorum_serves_no_workers() {
    let fleet = Fleet::start(1).await;
    let leader = fleet.leader();
    let mut client = channel::dispatcher(line(&fleet.addresses()[leader], &fleet.worker_tls("w1")));
    let mut session = client.session(v1::SessionRequest::default()).await.unwrap().into_inner();
    session.message().await.unwrap().unwrap();
    for manager_index in (0..3).filter(|manager_index| *manager_index != leader) {
        fleet.managers[manager_index].shutdown().await;
    }
    let refused = client.session(v1::SessionRequest::default()).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::FailedPrecondition, "not the leader"));
    let end = in_time("the end of the session", session.message()).await;
    assert!(!matches!(end, Ok(Some(_))), "the worker must look for another leader");
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_cannot_call_as_another_node() {
    let fleet = Fleet::start(1).await;
    let channel = line(&fleet.addresses()[fleet.leader()], &fleet.worker_tls("w1"));
    let mut request = tonic::Request::new(v1::RemoveSecretRequest { reference: "x".into() });
    request.metadata_mut().insert("wardroom-actor", "admin:root".parse().unwrap());
    let refused = channel::control(channel.clone()).remove_secret(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let stranger = line(&fleet.addresses()[fleet.leader()], &fleet.worker_tls("w9"));
    let refused = channel::dispatcher(stranger).session(v1::SessionRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert!(refused.message().contains("worker:w9 is not a node of this cluster"), "{}", refused.message());
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_sends_workers_to_the_leader() {
    let fleet = Fleet::start(1).await;
    let follower = line(&fleet.addresses()[fleet.follower()], &fleet.worker_tls("w1"));
    let refused = channel::dispatcher(follower).session(v1::SessionRequest::default()).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::FailedPrecondition, "not the leader"));
    let named = refused.metadata().get("wardroom-leader").unwrap().to_str().unwrap();
    assert_eq!(named, fleet.addresses()[fleet.leader()]);
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn registrations_are_limited() {
    let fleet = Fleet::start(1).await;
    let leader = line(&fleet.addresses()[fleet.leader()], &fleet.worker_tls("w1"));
    let mut client = channel::dispatcher(leader);
    let mut sessions = Vec::new();
    for _ in 0..3 {
        sessions.push(client.session(v1::SessionRequest::default()).await.unwrap());
    }
    let refused = client.session(v1::SessionRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert_eq!(refused.message(), "node w1 exceeded rate limit count of registrations");
    let stale = v1::AssignmentsRequest { session_id: "made-up".into(), transit_key: vec![9; 32] };
    assert_eq!(client.assignments(stale).await.unwrap_err().code(), Code::InvalidArgument);
    fleet.stop().await;
}

#[tokio::test]
async fn without_a_quorum_the_error_has_docker_s_text() {
    let fleet = Fleet::start(0).await;
    let follower = fleet.follower();
    let others: Vec<usize> = (0..3).filter(|manager_index| *manager_index != follower).collect();
    for manager_index in others {
        fleet.managers[manager_index].shutdown().await;
    }
    // Skips the time for which a call waits for an election.
    tokio::time::pause();
    let mut control = fleet.control(follower);
    let value = Some(v1::Value::from_bytes(b"value".to_vec()));
    let request = v1::CreateSecretRequest { name: "late".into(), value, ..Default::default() };
    let refused = control.create_secret(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(refused.message().starts_with(NO_LEADER), "{}", refused.message());
    let request = v1::ListRequest { kind: v1::Kind::Node.into(), ..Default::default() };
    let refused = control.list(request.clone()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(refused.message().starts_with(NO_LEADER), "{}", refused.message());
    // A caller that accepts outdated data can still read.
    let request = v1::ListRequest { stale: true, ..request };
    assert_eq!(control.list(request).await.unwrap().into_inner().objects.len(), 3);
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_input_is_refused_with_a_reason_and_changes_nothing() {
    let fleet = Fleet::start(0).await;
    let mut control = fleet.control(fleet.follower());
    let create = |name: &str, bytes: usize| v1::CreateSecretRequest {
        name: name.into(),
        value: Some(v1::Value::from_bytes(vec![b'x'; bytes])),
        ..Default::default()
    };
    for (request, expected_text) in [
        (create("", 1), "name must be provided"),
        (create("-x", 1), "invalid name, only 64"),
        (create("x", 0), "secret data must be larger than 0 and less than 512000 bytes"),
        (create("x", 512_000), "secret data must be larger than 0 and less than 512000 bytes"),
        (v1::CreateSecretRequest { name: "x".into(), ..Default::default() }, "a value is missing"),
    ] {
        let refused = control.create_secret(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().starts_with(expected_text), "{}", refused.message());
    }
    control.create_secret(create("Taken", 1)).await.unwrap();
    let refused = control.create_secret(create("taken", 1)).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::AlreadyExists, "secret taken already exists"));
    let missing = control.remove_secret(v1::RemoveSecretRequest { reference: "nope".into() }).await.unwrap_err();
    assert_eq!((missing.code(), missing.message()), (Code::NotFound, "secret nope not found"));
    let grants =
        |target: &str| vec![v1::Grant { secret_name: "taken".into(), target: target.into(), ..Default::default() }];
    for target in ["../x", "/etc/x", "/run/secrets", "a/../../b"] {
        let spec = v1::ServiceSpec {
            name: "web".into(),
            run: Some(v1::RunSpec { command: vec!["true".into()], ..Default::default() }),
            grants: grants(target),
            ..Default::default()
        };
        let refused = control
            .create_service(v1::CreateServiceRequest {
                exposes_env: false,
                registry_credentials: None,
                spec: Some(spec),
            })
            .await
            .unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{target}");
    }
    let secrets = fleet.read(|state| (state.secrets().len(), state.services().len()));
    assert_eq!(secrets, (1, 0));
    fleet.stop().await;
}
