//! Tests that many workers can run in one process, each with its own identity, session and files, as in a benchmark.

use std::sync::Arc;

use wardroom_agent::Agent;
use wardroom_api::v1::TaskState;
use wardroom_ca::Role;

use crate::simulated::SimulatedFiles;
use crate::{config, fixture, secret, task};

const WORKERS: u32 = 100;

#[tokio::test(start_paused = true)]
async fn many_workers_run_in_one_process() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    leader.assign(vec![secret(1), task(&[1])]);
    let start = |number: u32| {
        let name = format!("worker{number}");
        let files = Arc::new(SimulatedFiles::new());
        let dependencies = fixture.dependencies(number.into(), files.clone());
        let agent = Agent::start(config(&name, &["m1"]), fixture.authority.tls(&name, Role::Worker), dependencies);
        (agent.unwrap(), files)
    };
    let workers: Vec<_> = (0..WORKERS).map(start).collect();
    leader.until(|received| received.sessions == WORKERS && received.heartbeats >= WORKERS).await;
    assert_eq!(leader.read(|received| received.state("t1")), Some(TaskState::Running));
    for (agent, files) in workers {
        assert!(files.contains(b"c4n4ry-1"));
        agent.shutdown().await.unwrap();
        assert!(!files.contains(b"c4n4ry"));
    }
}
