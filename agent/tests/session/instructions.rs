//! Tests that a node receives its instructions, changes its role without disturbing tasks, and erases everything once
//! it is removed.

use std::time::Duration;

use wardroom_agent::Instructions;
use wardroom_api::v1::{self, FileRecordState, SessionMessage, TaskState};
use wardroom_ca::Role;

use crate::manager::REMOVED;
use crate::{fixture, secret, task};

#[tokio::test(start_paused = true)]
async fn the_managers_instructions_are_available_to_the_program() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    leader.announce_managers(&["m1:2377", "m2:2377"]);
    let agent = fixture.start(&["m1"]);
    let mut instructions = agent.instructions();
    let first = Instructions { managers: vec!["m1:2377".into()], ..Default::default() };
    assert_eq!(*instructions.borrow_and_update(), first, "what it was started with");
    leader.until(|received| received.sessions == 1).await;
    leader
        .instruct(SessionMessage {
            desired_role: v1::Role::Manager as i32,
            roots_pem: "new root, old root".into(),
            renew: true,
            ..Default::default()
        })
        .await;
    let instructed = instructions.wait_for(|instructed| instructed.renew).await.unwrap().clone();
    let expected = Instructions {
        desired_role: Some(Role::Manager),
        roots_pem: "new root, old root".into(),
        renew: true,
        managers: vec!["m1:2377".into(), "m2:2377".into()],
        removed: None,
        left_behind_by: None,
    };
    assert_eq!(instructed, expected);
    assert_eq!(leader.read(|received| received.version.clone()), "1.2.3");
}

#[tokio::test(start_paused = true)]
async fn neither_a_new_session_nor_another_role_affects_tasks() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    leader.assign(vec![secret(1), task(&[1])]);
    let tls = fixture.authority.tls("worker1", Role::Worker);
    let agent = fixture.start_with(tls.clone(), &["m1"]).unwrap();
    leader.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    let pid = leader.read(|received| received.tasks["t1"].pid);
    let promoted = fixture.authority.issue("worker1", Role::Manager);
    tls.reload(&promoted.certificate_pem, &promoted.key).unwrap();
    leader.until(|received| received.heartbeats >= 2).await;
    assert_eq!(leader.read(|received| received.sessions), 1, "the session goes on");
    leader.instruct(SessionMessage { desired_role: v1::Role::Manager as i32, ..Default::default() }).await;
    leader.cut();
    leader.until(|received| received.first_reports.len() == 2).await;
    let (inventory, present) = leader.read(|received| received.first_reports[1].clone());
    assert!(inventory && present.contains("file1"), "what it holds goes with the first report");
    assert_eq!(agent.instructions().borrow().desired_role, None, "it has this role");
    assert_eq!(leader.read(|received| received.tasks["t1"].pid), pid);
    assert_eq!(fixture.workloads.running(), 1);
    assert_eq!(leader.read(|received| received.file_record("file1")), Some(FileRecordState::Present));
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_erases_everything_and_does_not_reconnect() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    let agent = fixture.run(&leader, vec![secret(1), task(&[1])]).await;
    fixture.files.fail_erase(2);
    leader.remove();
    let mut instructions = agent.instructions();
    let instructed = instructions.wait_for(|instructed| instructed.removed.is_some()).await.unwrap().removed.clone();
    assert_eq!(instructed.as_deref(), Some(REMOVED));
    // Long enough for another attempt to connect.
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!fixture.files.contains(b"c4n4ry"));
    assert_eq!(fixture.workloads.running(), 0);
    assert_eq!(*agent.served_by().borrow(), None);
    assert_eq!(leader.read(|received| received.refused), 1, "it does not come back");
    agent.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_removed_while_disconnected_learns_it_when_it_reconnects() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    leader.remove();
    let agent = fixture.start(&["m1"]);
    let mut instructions = agent.instructions();
    instructions.wait_for(|instructed| instructed.removed.is_some()).await.unwrap();
    agent.shutdown().await.unwrap();
}
