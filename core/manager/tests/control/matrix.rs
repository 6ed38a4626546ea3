//! Tests every gRPC method with every kind of caller.

use std::collections::BTreeMap;

use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt;
use wardroom_api::{Rpc, v1};
use wardroom_ca::Role;

use crate::callers::{expired, for_any_number, foreign, nobody, operator, token, with};
use crate::fixture::{Fleet, in_time, until};

/// `+`: the call reaches the service. `-`: the call is denied with a reason. `x`: the connection is refused.
///
/// The columns: no certificate, worker, manager, viewer, operator, admin, the local socket, a removed node, a removed
/// admin, an expired certificate, a certificate of a foreign CA.
const EXPECTED: &str = "
    none worker manager viewer operator admin local gone-node gone-admin expired foreign
    -    +      +       -      -        -     -     -         -          x       x        Ca/Depart
    -    +      +       -      -        -     -     -         -          x       x        Ca/Renew
    -    -      -       -      -        +     +     -         -          x       x        Control/AddOperator
    -    -      -       -      -        +     +     -         -          x       x        Control/AddReceiver
    -    -      -       -      -        +     +     -         -          x       x        Control/Backup
    -    -      -       -      +        +     +     -         -          x       x        Control/CheckDeployment
    -    -      -       -      +        +     +     -         -          x       x        Control/ConfirmErasure
    -    -      -       -      +        +     +     -         -          x       x        Control/CreateSecret
    -    -      -       -      +        +     +     -         -          x       x        Control/CreateService
    -    -      -       -      -        +     +     -         -          x       x        Control/CreateTeam
    -    -      -       -      -        +     +     -         -          x       x        Control/EnterTask
    -    -      -       -      -        +     +     -         -          x       x        Control/GetJoinToken
    -    -      -       -      -        +     +     -         -          x       x        Control/GetUnlockKey
    -    -      -       -      -        +     +     -         -          x       x        Control/KeepUnlockKey
    -    -      -       +      +        +     +     -         -          x       x        Control/List
    -    -      -       -      +        +     +     -         -          x       x        Control/Logs
    -    -      -       -      -        +     +     -         -          x       x        Control/MuteFinding
    -    -      -       -      +        +     +     -         -          x       x        Control/PruneVersions
    -    -      -       +      +        +     +     -         -          x       x        Control/ReadConfig
    -    -      -       -      -        +     +     -         -          x       x        Control/RecordBackup
    -    -      -       +      +        +     +     -         -          x       x        Control/Rehearse
    -    -      -       -      -        +     +     -         -          x       x        Control/RemoveNode
    -    -      -       -      -        +     +     -         -          x       x        Control/RemoveOperator
    -    -      -       -      -        +     +     -         -          x       x        Control/RemoveReceiver
    -    -      -       -      +        +     +     -         -          x       x        Control/RemoveSecret
    -    -      -       -      +        +     +     -         -          x       x        Control/RemoveService
    -    -      -       -      -        +     +     -         -          x       x        Control/RemoveTeam
    -    -      -       +      +        +     +     -         -          x       x        Control/ReportForwarding
    -    -      -       -      +        +     +     -         -          x       x        Control/RevokeSecret
    -    -      -       -      +        +     +     -         -          x       x        Control/RollbackService
    -    -      -       -      -        +     +     -         -          x       x        Control/RotateDek
    -    -      -       -      -        +     +     -         -          x       x        Control/RotateJoinToken
    -    -      -       -      -        +     +     -         -          x       x        Control/RotateRoot
    -    -      -       -      +        +     +     -         -          x       x        Control/RotateSecret
    -    -      -       -      -        +     +     -         -          x       x        Control/RotateUnlockKey
    -    -      -       -      +        +     +     -         -          x       x        Control/Scan
    -    -      -       -      -        +     +     -         -          x       x        Control/ScheduleBackups
    -    -      -       +      +        +     +     -         -          x       x        Control/Status
    -    -      -       -      +        +     +     -         -          x       x        Control/SteerRotation
    -    -      -       -      -        +     +     -         -          x       x        Control/StepDown
    -    -      -       -      -        +     +     -         -          x       x        Control/TestReceiver
    -    -      -       -      +        +     +     -         -          x       x        Control/TestSource
    -    -      -       -      +        +     +     -         -          x       x        Control/UpdateCluster
    -    -      -       -      +        +     +     -         -          x       x        Control/UpdateGrants
    -    -      -       -      -        +     +     -         -          x       x        Control/UpdateMonitoring
    -    -      -       -      -        +     +     -         -          x       x        Control/UpdateNode
    -    -      -       -      -        +     +     -         -          x       x        Control/UpdateOperator
    -    -      -       -      +        +     +     -         -          x       x        Control/UpdateSecret
    -    -      -       -      +        +     +     -         -          x       x        Control/UpdateService
    -    -      -       -      -        +     +     -         -          x       x        Control/UpdateTeam
    -    -      -       +      +        +     +     -         -          x       x        Control/Watch
    -    -      -       -      -        +     +     -         -          x       x        Control/WriteOffCopies
    -    -      -       -      -        -     +     -         -          x       x        Daemon/Info
    -    -      -       -      -        -     +     -         -          x       x        Daemon/Init
    -    -      -       -      -        -     +     -         -          x       x        Daemon/Join
    -    -      -       -      -        -     +     -         -          x       x        Daemon/Leave
    -    -      -       -      -        -     +     -         -          x       x        Daemon/Restore
    -    -      -       -      -        -     +     -         -          x       x        Daemon/SelfTest
    -    -      -       -      -        -     +     -         -          x       x        Demo/CauseFault
    -    +      +       -      -        -     -     -         -          x       x        Dispatcher/Assignments
    -    +      +       -      -        -     -     -         -          x       x        Dispatcher/Heartbeat
    -    +      +       -      -        -     -     -         -          x       x        Dispatcher/LogRequests
    -    +      +       -      -        -     -     -         -          x       x        Dispatcher/PublishLogs
    -    +      +       -      -        -     -     -         -          x       x        Dispatcher/Report
    -    +      +       -      -        -     -     -         -          x       x        Dispatcher/Session
    +    +      +       -      -        -     -     -         -          x       x        Join/Admit
    -    +      +       -      -        -     -     -         -          x       x        Join/LendSecrets
    -    -      -       -      -        -     +     -         -          x       x        Lock/Close
    -    -      -       -      -        -     +     -         -          x       x        Lock/GetLock
    -    -      -       -      -        -     +     -         -          x       x        Lock/Unlock
    -    -      +       -      -        -     -     -         -          x       x        Peer/Elect
    -    -      +       -      -        -     -     -         -          x       x        Peer/Follow
    -    -      +       -      -        -     -     -         -          x       x        Peer/Keys
    -    -      +       -      -        -     -     -         -          x       x        Peer/Note
    -    -      +       -      -        -     -     -         -          x       x        Peer/Propose
    -    -      +       -      -        -     -     -         -          x       x        Raft/Append
    -    -      +       -      -        -     -     -         -          x       x        Raft/InstallSnapshot
    -    -      +       -      -        -     -     -         -          x       x        Raft/Vote
";

/// Calls a method without a message, so that no service changes anything.
async fn try_call(channel: &Channel, path: &str) -> (char, String) {
    let request = http::Request::post(path)
        .header(http::header::CONTENT_TYPE, "application/grpc")
        .body(tonic::body::Body::empty())
        .unwrap();
    match in_time(path, channel.clone().oneshot(request)).await {
        Err(error) => ('x', error.to_string()),
        Ok(response) => match Status::from_header_map(response.headers()) {
            Some(status) if status.code() == Code::PermissionDenied => ('-', status.message().to_owned()),
            answered => ('+', format!("{answered:?}")),
        },
    }
}

/// A channel to one manager for every column.
async fn callers(fleet: &Fleet, manager_index: usize) -> Vec<(&'static str, Channel)> {
    let (worker_token, _) = token(fleet, for_any_number(v1::Role::Worker)).await;
    let name = |role: &str| format!("{role}-{manager_index}");
    let viewer = operator(fleet, &name("viewer"), v1::OperatorRole::Viewer).await;
    let changer = operator(fleet, &name("operator"), v1::OperatorRole::Operator).await;
    let admin = operator(fleet, &name("admin"), v1::OperatorRole::Admin).await;
    let gone = operator(fleet, &name("gone"), v1::OperatorRole::Admin).await;
    let mut control = fleet.control(manager_index);
    let remove = v1::RemoveOperatorRequest { reference: gone.id.clone() };
    control.remove_operator(remove).await.unwrap();
    let gone_node = format!("w{}", manager_index + 2);
    let remove = v1::RemoveNodeRequest { reference: gone_node.clone(), force: true, ..Default::default() };
    control.remove_node(remove).await.unwrap();
    let gone_tls = fleet.worker_tls(&gone_node);
    until(&fleet.managers[manager_index], "both are removed", |state| {
        state.is_subject_removed(&gone_node) && state.is_subject_removed(&gone.id)
    })
    .await;
    vec![
        ("none", nobody(fleet, manager_index, &worker_token)),
        ("worker", with(fleet, manager_index, &fleet.worker_tls("w1"))),
        ("manager", with(fleet, manager_index, &fleet.tls("m2", Role::Manager))),
        ("viewer", with(fleet, manager_index, &viewer.tls)),
        ("operator", with(fleet, manager_index, &changer.tls)),
        ("admin", with(fleet, manager_index, &admin.tls)),
        ("local", fleet.local(manager_index)),
        ("gone-node", with(fleet, manager_index, &gone_tls)),
        ("gone-admin", with(fleet, manager_index, &gone.tls)),
        ("expired", with(fleet, manager_index, &expired(fleet, "w1"))),
        ("foreign", with(fleet, manager_index, &foreign(fleet, "m2"))),
    ]
}

/// Maps each method to the cells of its row.
fn expected(columns: &[(&str, Channel)]) -> BTreeMap<String, Vec<char>> {
    let mut lines = EXPECTED.lines().filter(|line| !line.trim().is_empty());
    let head: Vec<&str> = lines.next().unwrap().split_whitespace().collect();
    let names: Vec<&str> = columns.iter().map(|(name, _)| *name).collect();
    assert_eq!(head, names, "the table's columns are the callers");
    lines
        .map(|line| {
            let mut fields: Vec<&str> = line.split_whitespace().collect();
            let method = fields.pop().unwrap();
            let cells: Vec<char> = fields.iter().map(|field| field.chars().next().unwrap()).collect();
            assert_eq!(cells.len(), columns.len(), "{method} has a cell for every caller");
            (format!("/wardroom.v1.{method}"), cells)
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_can_be_called_only_by_the_callers_in_the_table() {
    let fleet = Fleet::start(4).await;
    for manager_index in [fleet.leader(), fleet.follower()] {
        let columns = callers(&fleet, manager_index).await;
        let expected = expected(&columns);
        let methods: Vec<&str> = expected.keys().map(String::as_str).collect();
        let paths: Vec<&str> = Rpc::ALL.iter().map(|rpc| rpc.path()).collect();
        assert_eq!(methods, paths, "the table has every method of the protos, and no other");
        let mut wrong = Vec::new();
        for (method, cells) in &expected {
            for ((name, channel), cell) in columns.iter().zip(cells) {
                let (found, why) = try_call(channel, method).await;
                if found != *cell {
                    wrong.push(format!("{method} as {name}: {found} and not {cell}: {why}"));
                }
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
    fleet.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_caller_gets_the_reason_and_is_recorded() {
    let fleet = Fleet::start(4).await;
    let manager_index = fleet.follower();
    let columns: BTreeMap<&str, Channel> = callers(&fleet, manager_index).await.into_iter().collect();
    let denial = async |name: &str, method: &str| try_call(&columns[name], &format!("/wardroom.v1.{method}")).await.1;
    let gone_node = format!("w{}", manager_index + 2);
    assert_eq!(
        denial("gone-node", "Dispatcher/Session").await,
        format!("Permission denied: node {gone_node} was removed from swarm")
    );
    assert_eq!(
        denial("gone-admin", "Control/List").await,
        format!("Permission denied: operator gone-{manager_index} was removed or renewed")
    );
    let viewer = denial("viewer", "Control/CreateSecret").await;
    assert!(
        viewer.starts_with(&format!(
            "Permission denied: viewer viewer-{manager_index} may not create secrets; this requires "
        )),
        "{viewer}"
    );
    assert!(denial("none", "Control/List").await.contains("a caller without a certificate"));
    for (actor, method) in [
        (format!("worker:{gone_node}"), "Dispatcher/Session"),
        (format!("remote-admin:gone-{manager_index}"), "Control/List"),
        (format!("viewer:viewer-{manager_index}"), "Control/CreateSecret"),
        ("nobody".to_owned(), "Control/List"),
    ] {
        until(&fleet.managers[manager_index], "the denied call is in the audit chain", |state| {
            state
                .audit()
                .any(|record| record.action == "access.refuse" && record.actor == actor && record.object == method)
        })
        .await;
    }
    fleet.stop().await;
}
