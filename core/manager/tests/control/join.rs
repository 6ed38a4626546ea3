//! Tests that a machine can join with a valid token only, and keeps its identity.

use std::sync::Arc;

use tonic::{Code, Status};
use wardroom_api::net::{Net, TcpNet};
use wardroom_api::{channel, v1};
use wardroom_ca::{ExpectPeer, JoinToken, KeyRequest, NodeTls, Role, Root, SystemClock};
use wardroom_keys::{OsRandom, SecretBytes};
use wardroom_state::model::node::Role as NodeRole;

use crate::callers::{for_any_number, nobody, token, with};
use crate::fixture::{Fleet, in_time, until};

pub(crate) fn request(token: &[u8], key: &KeyRequest) -> v1::AdmitRequest {
    v1::AdmitRequest {
        token: Some(v1::Confidential::new(token.to_vec())),
        csr_pem: key.csr_pem.clone(),
        hostname: "newcomer".into(),
        address: ":4789".into(),
        runs_tasks: true,
        version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    }
}

/// Calls `admit` on a follower that has proven the root of `pin`.
pub(crate) async fn ask(
    fleet: &Fleet,
    pin: &JoinToken,
    request: v1::AdmitRequest,
) -> Result<v1::AdmitResponse, Status> {
    let mut client = channel::join(nobody(fleet, fleet.follower(), pin));
    in_time("an answer", client.admit(request)).await.map(tonic::Response::into_inner)
}

pub(crate) fn worker() -> v1::RotateJoinTokenRequest {
    for_any_number(v1::Role::Worker)
}

fn identity_of(admitted: &v1::AdmitResponse, key: &KeyRequest) -> NodeTls {
    let clock = Arc::new(SystemClock);
    NodeTls::new(&admitted.roots_pem, &admitted.certificate_pem, &key.key, clock).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_and_a_manager_join_with_their_tokens() {
    let fleet = Fleet::start(0).await;
    for (role, state_role, certified) in
        [(v1::Role::Worker, NodeRole::Worker, Role::Worker), (v1::Role::Manager, NodeRole::Manager, Role::Manager)]
    {
        let (pin, text) = token(&fleet, for_any_number(role)).await;
        let key = KeyRequest::generate(&OsRandom);
        let admitted = ask(&fleet, &pin, request(&text, &key)).await.unwrap();
        let tls = identity_of(&admitted, &key);
        assert_eq!((tls.identity().node_id, tls.identity().role), (admitted.node_id.clone(), certified));
        assert_eq!(admitted.role(), role);
        assert_eq!(admitted.raft_id == 0, role == v1::Role::Worker);
        assert_eq!(admitted.address, "127.0.0.1:4789", "an empty host is replaced by the caller's address");
        assert_eq!(admitted.managers.len(), 3);
        assert_eq!(admitted.managers[0], fleet.addresses()[fleet.leader()], "the leader comes first");
        let node = fleet.read(|state| state.find_node(&admitted.node_id).unwrap().clone());
        assert_eq!((node.role, node.desired_role), (state_role, state_role));
        assert_eq!(
            (node.hostname.as_str(), node.version.as_str(), node.runs_tasks),
            ("newcomer", env!("CARGO_PKG_VERSION"), true)
        );
        assert_eq!(node.raft_id, admitted.raft_id);
        assert_eq!(node.certificate.key_fingerprint, key.key_fingerprint);
        assert_eq!(node.certificate.fingerprint, tls.certificate_info().fingerprint);
    }
    let joins = fleet.read(|state| {
        let joins = state.audit().filter(|record| record.action == "node.join");
        joins.map(|record| record.actor.clone()).collect::<Vec<_>>()
    });
    assert_eq!(joins, ["nobody", "nobody"], "every join is in the audit chain");
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_joins_again_with_its_key_keeps_its_identity() {
    let fleet = Fleet::start(0).await;
    let (pin, text) = token(&fleet, v1::RotateJoinTokenRequest { max_uses: 1, ..worker() }).await;
    let key = KeyRequest::generate(&OsRandom);
    let first = ask(&fleet, &pin, request(&text, &key)).await.unwrap();
    let mut control = fleet.control(fleet.leader());
    let label = v1::UpdateNodeRequest {
        reference: first.node_id.clone(),
        label_add: [("zone".to_owned(), "eu".to_owned())].into(),
        ..Default::default()
    };
    control.update_node(label).await.unwrap();
    let again = KeyRequest::with_key(SecretBytes::new(key.key.expose().to_vec())).unwrap();
    let mut back = request(&text, &again);
    back.hostname = "renamed".into();
    back.address = "10.0.0.7:2377".into();
    let second = ask(&fleet, &pin, back).await.unwrap();
    assert_eq!(second.node_id, first.node_id);
    assert_ne!(second.certificate_pem, first.certificate_pem);
    assert_eq!(second.address, "10.0.0.7:2377");
    let (node, uses) = fleet.read(|state| {
        let node = state.find_node(&first.node_id).unwrap().clone();
        (node, state.cluster().unwrap().worker_token.uses)
    });
    assert_eq!((node.hostname.as_str(), node.labels.len()), ("renamed", 1), "the node keeps its labels");
    assert_eq!(uses, 1, "joining again does not use the token again");
    // Another key is another node, and the token has no uses left.
    let other = ask(&fleet, &pin, request(&text, &KeyRequest::generate(&OsRandom))).await.unwrap_err();
    assert_eq!(other.code(), Code::FailedPrecondition);
    assert!(other.message().contains("is used up"), "{}", other.message());

    // After the removal, the same key joins as a new node.
    let remove = v1::RemoveNodeRequest { reference: first.node_id.clone(), force: true, ..Default::default() };
    control.remove_node(remove).await.unwrap();
    let (pin, text) = token(&fleet, worker()).await;
    let third = ask(&fleet, &pin, request(&text, &again)).await.unwrap();
    assert_ne!(third.node_id, first.node_id);
    fleet.stop().await;
}

/// Every kind of wrong token, with its error text.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_token_is_refused_with_a_reason_and_recorded() {
    let fleet = Fleet::start(0).await;
    let nodes = |fleet: &Fleet| fleet.read(|state| state.nodes().len());
    let refused = async |pin: &JoinToken, text: &[u8]| {
        let key = KeyRequest::generate(&OsRandom);
        let status = ask(&fleet, pin, request(text, &key)).await.unwrap_err();
        (status.code(), status.message().to_owned())
    };
    let unknown = "A valid join token is necessary to join this cluster";

    let (old, old_text) = token(&fleet, worker()).await;
    let (pin, text) = token(&fleet, v1::RotateJoinTokenRequest { ttl_ms: 1, ..worker() }).await;
    assert_eq!(refused(&pin, &old_text).await, (Code::InvalidArgument, unknown.into()), "rotated");
    let (code, expected_text) = refused(&pin, &text).await;
    assert_eq!(code, Code::FailedPrecondition);
    assert!(expected_text.starts_with("this worker join token has expired; an admin"), "{expected_text}");

    let other = Root::create("othercluster", &SystemClock, &OsRandom).unwrap();
    let others = JoinToken::create(other.certificate_der(), &OsRandom).text();
    assert_eq!(refused(&old, others.expose()).await, (Code::InvalidArgument, unknown.into()));
    // A token with the right secret but another root, as an attacker could present it.
    let moved = JoinToken::from_parts(other.certificate_der(), SecretBytes::new(pin.secret().expose().to_vec()));
    let moved = moved.unwrap().text();
    assert_eq!(refused(&pin, moved.expose()).await, (Code::InvalidArgument, unknown.into()));

    for malformed in [&b""[..], b"SWMTKN-1-", &text[..text.len() - 1], b"\xff\xfe", &[b'x'; 5_000]] {
        let (code, expected_text) = refused(&pin, malformed).await;
        assert_eq!(code, Code::InvalidArgument);
        assert!(expected_text.starts_with("invalid join token"), "{expected_text}");
    }
    assert_eq!(nodes(&fleet), 3, "no machine has joined");
    until(&fleet.managers[0], "the attempts are in the audit chain", |state| {
        state
            .audit()
            .any(|record| record.action == "access.refuse" && record.actor == "nobody" && record.object == "Join/Admit")
    })
    .await;
    let reported = fleet.read(|state| {
        let reported: Vec<String> = state.audit().map(|record| format!("{record:?}")).collect();
        reported.join("\n")
    });
    let secret = String::from_utf8_lossy(&text[text.len() - 25..]).into_owned();
    assert!(!reported.contains(&secret), "the audit chain contains no token");
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_other_role_s_token_does_not_change_who_a_node_is() {
    let fleet = Fleet::start(0).await;
    let (pin, text) = token(&fleet, worker()).await;
    let key = KeyRequest::generate(&OsRandom);
    ask(&fleet, &pin, request(&text, &key)).await.unwrap();
    let (pin, text) = token(&fleet, for_any_number(v1::Role::Manager)).await;
    let refused = ask(&fleet, &pin, request(&text, &key)).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(
        refused.message().contains("would join as a worker, but this join token is for a manager"),
        "{}",
        refused.message()
    );
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_in_a_join_request_is_checked() {
    let fleet = Fleet::start(0).await;
    let (pin, text) = token(&fleet, worker()).await;
    let key = KeyRequest::generate(&OsRandom);
    let bad = |change: &dyn Fn(&mut v1::AdmitRequest)| {
        let mut bad = request(&text, &key);
        change(&mut bad);
        bad
    };
    for bad in [
        bad(&|request| request.hostname = "x".repeat(64)),
        bad(&|request| request.hostname = "\u{1b}[2J".into()),
        bad(&|request| request.version = "a b".into()),
        bad(&|request| request.address = "nowhere".into()),
        bad(&|request| request.availability = 99),
        bad(&|request| request.csr_pem = "no request".into()),
        bad(&|request| request.csr_pem = "x".repeat(100_000)),
    ] {
        let refused = ask(&fleet, &pin, bad).await.unwrap_err();
        assert!(matches!(refused.code(), Code::InvalidArgument | Code::OutOfRange), "{refused:?}");
    }
    assert_eq!(fleet.read(|state| state.nodes().len()), 3);
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_machine_sends_nothing_to_another_cluster() {
    let fleet = Fleet::start(0).await;
    let other = Fleet::start(0).await;
    let (pin, text) = token(&fleet, worker()).await;
    let key = KeyRequest::generate(&OsRandom);
    let mut client = channel::join(nobody(&other, 0, &pin));
    let refused = client.admit(request(&text, &key)).await.unwrap_err();
    assert!(std::error::Error::source(&refused).is_some(), "there was no connection: {refused:?}");
    // A node with a certificate of this cluster cannot connect to the other one either.
    let admitted = ask(&fleet, &pin, request(&text, &key)).await.unwrap();
    let stream = TcpNet.connect(&other.addresses()[0]).await.unwrap();
    let met = identity_of(&admitted, &key).connect(stream, ExpectPeer::AnyManager).await;
    assert!(met.is_err());
    fleet.stop().await;
    other.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_runner_gets_only_the_secrets_that_its_token_names() {
    let fleet = Fleet::start(0).await;
    let follower = &fleet.managers[fleet.follower()];
    until(follower, "every manager supports runners", |state| state.format() >= wardroom_state::FORMAT).await;
    let mut control = fleet.control(fleet.follower());
    // This runner opens no session, and must not count as lost.
    let slow = v1::UpdateClusterRequest { heartbeat_ms: Some(60_000), ..Default::default() };
    control.update_cluster(slow).await.unwrap();
    for name in ["prod", "prod2", "other"] {
        let value = Some(v1::Value::from_bytes(b"a value".to_vec()));
        control
            .create_secret(v1::CreateSecretRequest { name: name.into(), value, ..Default::default() })
            .await
            .unwrap();
    }
    let add = v1::AddOperatorRequest {
        name: "ci".into(),
        role: v1::OperatorRole::Runner.into(),
        secrets: vec!["prod*".into()],
        ..Default::default()
    };
    let text = control.add_operator(add).await.unwrap().into_inner().token.unwrap().take();
    let key = KeyRequest::generate(&OsRandom);
    let idle = v1::AdmitRequest { runs_tasks: false, ..request(&text, &key) };
    let pin = JoinToken::parse(&text).unwrap();
    let first = ask(&fleet, &pin, idle.clone()).await.unwrap();
    let runs_tasks = follower.replica().read(|state| state.find_node(&first.node_id).unwrap().runs_tasks);
    assert!(runs_tasks, "other nodes are never lost");
    // A manager that stops may have admitted the runner before it could answer.
    let admitted = ask(&fleet, &pin, idle).await.unwrap();
    assert_eq!(admitted.node_id, first.node_id);
    let line = with(&fleet, fleet.follower(), &identity_of(&admitted, &key));

    let lend = async |secret_name: &str, secret_id: &str| {
        let grant = v1::Grant { secret_name: secret_name.into(), secret_id: secret_id.into(), ..Default::default() };
        let request = v1::LendSecretsRequest { grants: vec![grant], ..Default::default() };
        channel::join(line.clone()).lend_secrets(request).await.map(drop).map_err(|refused| refused.code())
    };
    let id = follower.replica().read(|state| state.find_secret("other").unwrap().id.to_string());
    for (name, reference) in [("other", ""), ("prod", "other"), ("prod", id.as_str())] {
        assert_eq!(lend(name, reference).await, Err(Code::PermissionDenied), "{name} {reference}");
    }
    let renew = v1::RenewRequest { csr_pem: key.csr_pem.clone(), ..Default::default() };
    let refused = channel::ca(line.clone()).renew(renew).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "the certificate ends with the token");
    assert_eq!(lend("prod", "").await, Ok(()));
    assert_eq!(lend("prod", "").await, Ok(()), "the answer was lost");
    assert_eq!(lend("prod2", "").await, Err(Code::AlreadyExists), "a runner has one service");
    until(follower, "the refusals name the runner", |state| {
        state.audit().any(|record| record.action == "access.refuse" && record.actor == "runner:ci")
    })
    .await;
    fleet.stop().await;
}
