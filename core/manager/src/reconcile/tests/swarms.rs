//! Tests services of the swarm executor: where their task runs, what rotations wait for, and the records of copies.

use wardroom_api::TaskActivity;
use wardroom_api::host_files::SWARM_MANAGER_FACT;
use wardroom_state::command::{Actor, Command, Proposal, SwarmReport, TaskReport};
use wardroom_state::model::credential::Use;
use wardroom_state::model::file_record::FileRecordState;
use wardroom_state::model::ids::{SecretId, ServiceId, TaskId};
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::{RotationPhase, RotationSteer};
use wardroom_state::model::service::{Executor, OnChange, RunSpec, ServiceSpec};
use wardroom_state::model::task::TaskState;
use wardroom_state::model::unconfirmed_copy::{Closure, SwarmCopy, SwarmProgress, SwarmService};
use wardroom_state::refusal::Refusal;

use crate::reconcile::cluster_fixture::{TestCluster, node_id};
use crate::reconcile::settled::is_healthy;
use crate::sources::uses;
use crate::wire::assigned_swarm_values;

/// The service `sync` has `db`. Of two workers, `managers` have an engine that is a manager of the Swarm.
fn created(managers: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::with_workers(2);
    cluster.apply(Command::RaiseFormat { format: 7 });
    for manager in managers {
        let facts = [(SWARM_MANAGER_FACT.to_owned(), "true".to_owned())].into();
        cluster.apply(Command::SetNodeInfo { node: node_id(manager), info: facts });
    }
    cluster.secret("db");
    let run = RunSpec { executor: Executor::Swarm { take_over: false }, ..RunSpec::default() };
    let grants = vec![TestCluster::grant("db", OnChange::Auto)];
    let spec = ServiceSpec { name: "sync".into(), run, grants, ..ServiceSpec::default() };
    cluster.apply(Command::CreateService { id: ServiceId::new("sync"), spec });
    cluster.rounds();
    cluster
}

/// The same, once the Swarm's service `app` runs with version 1.
fn synced() -> (TestCluster, TaskId) {
    let mut cluster = created(&["w2"]);
    cluster.settle_in_time();
    let task = cluster.task_on("w2");
    report(&mut cluster, &task, &[(1, 2)], true);
    (cluster, task)
}

/// The services of the Swarm that keep a version of `db` in use.
fn swarm_users(cluster: &TestCluster, version: u32) -> Vec<String> {
    let all = uses::holders_of_version(&cluster.state, &SecretId::new("db"), version, cluster.now_ms);
    all.into_iter()
        .filter_map(|reason| if let Use::SwarmService { name } = reason { Some(name) } else { None })
        .collect()
}

/// Reports versions, each with the number of the tasks of `app` that have it.
fn report(cluster: &mut TestCluster, task: &TaskId, versions: &[(u32, u32)], is_complete: bool) {
    let copy = |(version, tasks): &(u32, u32)| {
        let app = SwarmService { name: "app".into(), tasks: *tasks, ..SwarmService::default() };
        let services = if *tasks == 0 { Vec::new() } else { vec![app] };
        (
            (SecretId::new("db"), *version),
            SwarmCopy { names: vec![format!("db_v{version}")], services, ..SwarmCopy::default() },
        )
    };
    report_copies(cluster, task, versions.iter().map(copy).collect(), is_complete);
}

fn report_copies(
    cluster: &mut TestCluster,
    task: &TaskId,
    copies: Vec<((SecretId, u32), SwarmCopy)>,
    is_complete: bool,
) {
    let copies = copies.into_iter().collect();
    cluster.apply(Command::ReportWithSwarms {
        node: cluster.state.tasks()[task].node.clone().expect("it is placed"),
        tasks: Vec::new(),
        receipts: Vec::new(),
        reads: Vec::new(),
        inventory: false,
        swarms: vec![SwarmReport { task: task.clone(), swarm_id: "swarm".into(), copies, is_complete }],
    });
}

fn recorded(cluster: &TestCluster) -> Vec<u32> {
    cluster.state.swarm_copies().map(|(key, _)| key.version).collect()
}

#[test]
fn a_rotation_and_its_rollback_wait_until_the_swarm_has_followed() {
    let (mut cluster, task) = synced();
    let rotation = cluster.rotate("db");
    cluster.rounds();
    cluster.report_with_message(&task, TaskState::Running, &TaskActivity::Syncing { waits_for: "" }.to_string());
    cluster.receipt(&task, "db", 2, FileRecordState::Present);
    cluster.receipt(&task, "db", 1, FileRecordState::Erased);
    cluster.wait_ms(3_600_000);
    cluster.rounds();
    assert_eq!((cluster.phase(&rotation), cluster.live_ids()), (RotationPhase::Rolling, vec![task.clone()]));

    cluster.apply(Command::SteerRotation { rotation: rotation.clone(), steer: RotationSteer::Cancel });
    cluster.rounds();
    cluster.receipt(&task, "db", 1, FileRecordState::Present);
    cluster.receipt(&task, "db", 2, FileRecordState::Erased);
    cluster.rounds();
    assert_eq!(cluster.phase(&rotation), RotationPhase::RollingBack);
    cluster.report_with_message(&task, TaskState::Running, "in sync");
    cluster.rounds();
    assert_eq!(cluster.phase(&rotation), RotationPhase::RolledBack);
}

#[test]
fn a_node_that_was_removed_while_it_was_cut_off_may_still_use_its_copy() {
    let (mut cluster, task) = synced();
    let copy = SwarmCopy { unreachable: vec!["m2 (removed)".into()], ..SwarmCopy::default() };
    report_copies(&mut cluster, &task, vec![((SecretId::new("db"), 1), copy)], true);
    let all = uses::holders_of_version(&cluster.state, &SecretId::new("db"), 1, cluster.now_ms);
    assert!(all.iter().any(|reason| matches!(reason, Use::InMemory { location, .. } if location.contains("m2"))));
}

#[test]
fn an_update_of_the_sync_does_not_undo_a_running_rotation() {
    let (mut cluster, task) = synced();
    cluster.rotate("db");
    cluster.rounds();
    cluster.update("sync", |spec| spec.run.executor = Executor::Swarm { take_over: true });
    cluster.rounds();
    cluster.report(&task, TaskState::Shutdown);
    cluster.rounds();
    assert_ne!(cluster.task_on("w2"), task);
    assert_eq!(cluster.versions("db"), [2]);
}

#[test]
fn a_blocked_rotation_holds_up_neither_another_one_nor_an_update() {
    let (mut cluster, task) = synced();
    cluster.apply(Command::RaiseFormat { format: 8 });
    cluster.secret("tls");
    cluster.update("sync", |spec| spec.grants.push(TestCluster::grant("tls", OnChange::Auto)));
    cluster.settle_in_time();
    let (blocked, free) = (cluster.rotate("db"), cluster.rotate("tls"));
    cluster.rounds();
    cluster.report_with_message(&task, TaskState::Running, &TaskActivity::Syncing { waits_for: "" }.to_string());
    for secret in ["db", "tls"] {
        cluster.receipt(&task, secret, 2, FileRecordState::Present);
        cluster.receipt(&task, secret, 1, FileRecordState::Erased);
    }
    cluster.rounds();
    assert_eq!(cluster.phase(&free), RotationPhase::Rolling, "the task has not said what it is syncing");

    let progress = SwarmProgress { text: "app has a paused deployment".into(), needs_operator: true };
    cluster.apply(Command::ReportWithSyncing {
        node: node_id("w2"),
        tasks: vec![TaskReport {
            task: task.clone(),
            state: TaskState::Running,
            message: TaskActivity::Syncing { waits_for: "" }.to_string(),
            error: String::new(),
            exit_code: 0,
            pid: 0,
            secrets_dir: String::new(),
            health: String::new(),
        }],
        receipts: Vec::new(),
        reads: Vec::new(),
        inventory: false,
        swarms: Vec::new(),
        syncing: [(task.clone(), [(SecretId::new("db"), progress)].into())].into(),
    });
    cluster.rounds();
    assert_eq!((cluster.phase(&blocked), cluster.phase(&free)), (RotationPhase::Rolling, RotationPhase::Done));
    let message = &cluster.state.rotations()[&blocked].message;
    assert_eq!(message, "waits for an operator of the Docker Swarm: app has a paused deployment");
    assert!(is_healthy(&cluster.state, &cluster.state.tasks()[&task]));

    cluster.report_with_message(&task, TaskState::Running, "in sync");
    cluster.rounds();
    assert_eq!((cluster.phase(&blocked), cluster.state.syncing(&task)), (RotationPhase::Done, None));
}

#[test]
fn a_rotation_waits_for_the_only_manager_of_the_swarm_while_it_is_down() {
    let (mut cluster, task) = synced();
    cluster.wait_ms(60_000);
    cluster.node_state("w2", NodeState::Down);
    let rotation = cluster.rotate("db");
    cluster.wait_ms(60_000);
    cluster.settle_in_time();
    assert_eq!((cluster.phase(&rotation), cluster.live_ids()), (RotationPhase::Rolling, vec![task]));
    cluster.node_state("w2", NodeState::Ready);
    cluster.settle_in_time();
    assert_eq!(cluster.phase(&rotation), RotationPhase::Done);
}

#[test]
fn without_a_known_manager_each_node_is_tried_and_a_rejected_task_leaves_no_copy() {
    let mut cluster = created(&[]);
    assert_eq!(recorded(&cluster), [1]);
    let first = cluster.task_on("w1");
    cluster.report(&first, TaskState::Rejected);
    assert_eq!(recorded(&cluster), [0; 0]);
    cluster.wait_ms(60_000);
    cluster.rounds();
    assert_eq!(cluster.live()[0].node, Some(node_id("w2")));
}

#[test]
fn a_copy_is_on_record_from_its_assignment_until_a_complete_report_leaves_it_out() {
    let (mut cluster, task) = synced();
    cluster.rotate("db");
    cluster.rounds();
    report(&mut cluster, &task, &[(1, 2)], true);
    assert_eq!(recorded(&cluster), [1, 2], "the report is older than the assignment");
    cluster.settle_in_time();
    report(&mut cluster, &task, &[(1, 1), (2, 1)], true);
    let db = SecretId::new("db");
    assert_eq!(swarm_users(&cluster, 1), ["app"]);
    report(&mut cluster, &task, &[(1, 0), (2, 2)], true);
    assert_eq!(swarm_users(&cluster, 1), [""; 0]);

    cluster.apply(Command::RevokeSecret { secret: db, version: Some(1), expected: None });
    let is_revoked = |value: wardroom_api::v1::SwarmValue| value.copy.is_some_and(|copy| copy.revoked);
    assert_eq!(
        assigned_swarm_values(&cluster.state, "sync").into_iter().map(is_revoked).collect::<Vec<_>>(),
        [true, false]
    );
    report(&mut cluster, &task, &[(2, 2)], false);
    assert_eq!(recorded(&cluster), [1, 2]);
    report(&mut cluster, &task, &[(2, 2)], true);
    assert_eq!(recorded(&cluster), [2]);

    cluster.apply(Command::RemoveService { id: ServiceId::new("sync") });
    cluster.settle_in_time();
    assert_eq!((cluster.tasks().len(), recorded(&cluster)), (0, vec![2]), "the Swarm keeps it");
}

#[test]
fn a_version_is_in_use_until_no_service_of_the_swarm_has_it() {
    let (mut cluster, task) = synced();
    let rotation = cluster.rotate("db");
    cluster.settle_in_time();
    report(&mut cluster, &task, &[(1, 1), (2, 2)], true);
    assert_eq!((cluster.phase(&rotation), swarm_users(&cluster, 1)), (RotationPhase::Done, vec!["app".to_owned()]));
    report(&mut cluster, &task, &[(1, 0), (2, 2)], true);
    assert_eq!(swarm_users(&cluster, 1), [""; 0]);
}

#[test]
fn a_task_starts_to_remove_a_revoked_value_although_its_secret_has_no_version() {
    let (mut cluster, task) = synced();
    cluster.report(&task, TaskState::Shutdown);
    cluster.apply(Command::RevokeSecret { secret: SecretId::new("db"), version: Some(1), expected: None });
    cluster.wait_ms(60_000);
    cluster.settle_in_time();
    let live = cluster.live();
    assert_eq!((live[0].status.state, live[0].files.len()), (TaskState::Running, 0));
}

#[test]
fn a_secret_that_the_swarm_still_uses_is_not_removed() {
    let (mut cluster, _) = synced();
    cluster.apply(Command::RemoveService { id: ServiceId::new("sync") });
    cluster.settle_in_time();
    let removal = |cluster: &TestCluster| {
        let command = Command::RemoveSecret { secret: SecretId::new("db") };
        let proposal =
            Proposal { at_ms: cluster.now_ms, actor: Actor { name: "admin".into(), from: "local".into() }, command };
        cluster.state.clone().apply(cluster.state.index() + 1, &proposal).map(drop)
    };
    assert_eq!(removal(&cluster), Err(Refusal::SecretInSwarm { secret: "db".into(), service: "app".into() }));
    let copies = cluster.state.swarm_copies().map(|(key, _)| key.clone()).collect();
    cluster.apply(Command::CloseCopies { copies, closure: Closure::WrittenOff { reason: "released".into() } });
    assert_eq!(removal(&cluster), Ok(()));
}
