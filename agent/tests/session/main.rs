//! Tests that a whole worker finds its leader, stays connected and loses no report. gRPC and TLS are real, while files,
//! workloads and time are simulated.
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod crowd;
mod failover;
mod instructions;
mod leases;
mod manager;
mod net;
#[path = "../simulated/mod.rs"]
#[allow(dead_code, unreachable_pub, unused_imports)] // other tests use the rest
mod simulated;

use std::sync::Arc;
use std::time::Duration;

use manager::{Authority, CLUSTER, FakeManager, RECEIPT_KEY};
use net::MemoryNet;
use simulated::{Simulated, SimulatedFiles, simulated};
use wardroom_agent::executor::Executors;
use wardroom_agent::{Agent, AgentConfig, AgentDependencies, StartError, TaskTimings};
use wardroom_api::v1::assignment_change::Change;
use wardroom_api::v1::{Executor, FileRecordState, RunSpec, SecretAssignment, SecretFile, TaskAssignment, TaskState};
use wardroom_ca::{NodeTls, Role};
use wardroom_keys::{SeededRandom, receipt_digest};

struct Fixture {
    authority: Authority,
    net: Arc<MemoryNet>,
    files: Arc<SimulatedFiles>,
    workloads: Arc<Simulated>,
}

fn fixture() -> Fixture {
    Fixture { authority: Authority::new(), net: Arc::default(), files: Arc::default(), workloads: Arc::default() }
}

fn config(node_id: &str, managers: &[&str]) -> AgentConfig {
    AgentConfig {
        cluster_id: CLUSTER.into(),
        node_id: node_id.into(),
        hostname: format!("{node_id}.example"),
        version: "1.2.3".into(),
        managers: managers.iter().map(|name| format!("{name}:2377")).collect(),
        shim: "/nowhere".into(),
        timings: TaskTimings::default(),
        facts: [].into(),
    }
}

impl Fixture {
    fn manager(&self, name: &str) -> FakeManager {
        FakeManager::start(&self.net, &format!("{name}:2377"), self.authority.tls(name, Role::Manager))
    }

    fn start_with(&self, tls: NodeTls, managers: &[&str]) -> Result<Agent, StartError> {
        let dependencies = AgentDependencies {
            executors: Executors { process: self.workloads.clone(), files: self.workloads.clone(), container: None },
            ..self.dependencies(2, self.files.clone())
        };
        Agent::start(config("worker1", managers), tls, dependencies)
    }

    fn dependencies(&self, seed: u64, files: Arc<SimulatedFiles>) -> AgentDependencies {
        simulated(Arc::new(SeededRandom::new(seed)), self.net.clone(), files)
    }

    fn start(&self, managers: &[&str]) -> Agent {
        self.start_with(self.authority.tls("worker1", Role::Worker), managers).unwrap()
    }

    /// Starts a worker with these assignments, and returns when its task runs.
    async fn run(&self, leader: &FakeManager, assigned: Vec<Change>) -> Agent {
        leader.assign(assigned);
        let agent = self.start(&["m1"]);
        leader.until(|received| received.state("t1") == Some(TaskState::Running)).await;
        agent
    }
}

fn secret(number: u32) -> Change {
    leased(number, Duration::ZERO)
}

fn leased(number: u32, lease: Duration) -> Change {
    Change::Secret(SecretAssignment {
        version_id: format!("v{number}"),
        secret_id: "s".into(),
        number,
        // The fake manager encrypts the value for each of its streams.
        encrypted: [&RECEIPT_KEY[..], format!("c4n4ry-{number}").as_bytes()].concat(),
        lease_ms: u64::try_from(lease.as_millis()).unwrap(),
        template_driver: String::new(),
    })
}

/// Task t1 with one file for each version, named after it.
fn task(versions: &[u32]) -> Change {
    let files = versions.iter().map(|number| SecretFile {
        secret_id: "s".into(),
        version_id: format!("v{number}"),
        version: *number,
        target: format!("file{number}"),
        mode: 0o444,
        ..Default::default()
    });
    Change::Task(TaskAssignment {
        id: "t1".into(),
        name: "web.1".into(),
        run: Some(RunSpec { executor: Executor::Process as i32, command: vec!["serve".into()], ..Default::default() }),
        desired: TaskState::Running as i32,
        files: files.collect(),
        ..Default::default()
    })
}

#[tokio::test(start_paused = true)]
async fn a_worker_finds_the_leader_by_a_hint_and_sends_receipts() {
    let fixture = fixture();
    let follower = fixture.manager("m1");
    let leader = fixture.manager("m2");
    follower.follow(Some("m2:2377"));
    leader.assign(vec![secret(1), task(&[1])]);
    let begun = tokio::time::Instant::now();
    let agent = fixture.start(&["m1"]);
    leader.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    assert!(begun.elapsed() < Duration::from_millis(100), "a hint is followed without waiting");
    let receipt = leader.read(|received| received.receipts["file1"].clone());
    assert_eq!(receipt.state(), FileRecordState::Present);
    assert_eq!(receipt.digest, receipt_digest(&RECEIPT_KEY, b"c4n4ry-1"));
    assert!(leader.read(|received| received.first_reports[0].0), "a session begins with an inventory");
    assert_eq!(agent.served_by().borrow().as_deref(), Some("m2:2377"));
    assert_eq!(follower.read(|received| (received.sessions, received.refused)), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_a_worker_keeps_trying_every_manager() {
    let fixture = fixture();
    let one = fixture.manager("m1");
    let two = fixture.manager("m2");
    one.follow(None);
    two.follow(None);
    let agent = fixture.start(&["m1", "nobody", "m2"]);
    one.until(|received| received.refused >= 4).await;
    two.until(|received| received.refused >= 4).await;
    assert_eq!(*agent.served_by().borrow(), None);
    fixture.net.take_down("m1:2377");
    one.until(|received| received.refused >= 8).await; // over the first connection
}

#[tokio::test(start_paused = true)]
async fn a_gap_in_the_assignments_opens_the_session_again() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    let _agent = fixture.run(&leader, vec![secret(1), task(&[1])]).await;
    leader.change(1, vec![secret(2), task(&[1, 2])]).await;
    leader.until(|received| received.file_record("file2") == Some(FileRecordState::Present)).await;
    leader.assign(vec![secret(1), secret(2), secret(3), task(&[1, 2, 3])]);
    leader.change(7, vec![secret(3), task(&[1, 2, 3])]).await;
    leader
        .until(|received| received.sessions == 2 && received.file_record("file3") == Some(FileRecordState::Present))
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_report_is_sent_again() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    leader.assign(vec![secret(1), task(&[1])]);
    leader.refuse_reports(3);
    let _agent = fixture.start(&["m1"]);
    leader.until(|received| received.file_record("file1") == Some(FileRecordState::Present)).await;
    leader.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    assert!(leader.read(|received| received.sessions) >= 4);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_accepts_no_reports_is_replaced_by_the_real_one() {
    let fixture = fixture();
    let stale = fixture.manager("m1");
    let leader = fixture.manager("m2");
    stale.announce_managers(&["m1:2377", "m2:2377"]);
    stale.refuse_reports(u32::MAX);
    let _agent = fixture.run(&leader, vec![secret(1), task(&[1])]).await;
    assert_eq!(stale.read(|received| received.sessions), 1);
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_if_a_heartbeat_is_not_answered() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    let _agent = fixture.start(&["m1"]);
    leader.until(|received| received.heartbeats >= 2).await;
    leader.mute_heartbeats(1);
    leader.until(|received| received.sessions == 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_erases_everything_and_reports_it() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    let agent = fixture.run(&leader, vec![secret(1), task(&[1])]).await;
    agent.shutdown().await.unwrap();
    assert!(!fixture.files.contains(b"c4n4ry"));
    assert_eq!(fixture.workloads.running(), 0);
    assert_eq!(leader.read(|received| received.state("t1")), Some(TaskState::Shutdown));
    assert_eq!(leader.read(|received| received.file_record("file1")), Some(FileRecordState::Erased));
}

#[tokio::test(start_paused = true)]
async fn a_dropped_worker_erases_everything_too() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    let agent = fixture.run(&leader, vec![secret(1), task(&[1])]).await;
    drop(agent);
    let gone = async {
        while fixture.files.contains(b"c4n4ry") || fixture.workloads.running() > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), gone).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_starts_only_with_its_own_certificate() {
    let fixture = fixture();
    for tls in [fixture.authority.tls("worker1", Role::Operator), fixture.authority.tls("worker2", Role::Worker)] {
        let refused = fixture.start_with(tls, &["m1"]).err().unwrap();
        assert!(matches!(refused, StartError::Identity { .. }), "{refused}");
    }
    assert!(matches!(
        fixture.start_with(fixture.authority.tls("worker1", Role::Worker), &[]).err(),
        Some(StartError::NoManagers)
    ));
}
