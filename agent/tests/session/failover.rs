//! Tests how soon a worker finds the next leader after a leader was killed or its host has stopped responding.

use std::time::Duration;

use tokio::time::Instant;
use wardroom_api::v1::TaskState;

use crate::{fixture, secret, task};

#[tokio::test(start_paused = true)]
async fn the_other_managers_are_tried_at_once_after_a_leader_is_killed() {
    let fixture = fixture();
    let first = fixture.manager("m1");
    let next = fixture.manager("m2");
    first.announce_managers(&["m1:2377", "m2:2377"]);
    let _agent = fixture.start(&["m1"]);
    first.until(|received| !received.first_reports.is_empty()).await;
    fixture.net.take_down("m1:2377");
    let killed = Instant::now();
    first.cut();
    next.until(|received| received.sessions == 1).await;
    assert!(killed.elapsed() < Duration::from_millis(50), "{:?}", killed.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_dead_host_does_not_delay_the_next_attempt() {
    let fixture = fixture();
    let leader = fixture.manager("m3");
    // The first host accepts no connection. The second accepts it, but never answers.
    fixture.net.drop_connections("m1:2377");
    fixture.net.mute("m2:2377");
    leader.assign(vec![secret(1), task(&[1])]);
    let begun = Instant::now();
    let _agent = fixture.start(&["m1", "m2", "m3"]);
    leader.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_leaders_dead_host_delays_a_worker_no_longer_than_the_election() {
    let fixture = fixture();
    let first = fixture.manager("m1");
    let second = fixture.manager("m2");
    let third = fixture.manager("m3");
    first.announce_managers(&["m1:2377", "m2:2377", "m3:2377"]);
    second.follow(None);
    third.follow(None);
    let _agent = fixture.start(&["m1"]);
    first.until(|received| !received.first_reports.is_empty()).await;
    fixture.net.drop_connections("m1:2377");
    first.mute_heartbeats(u32::MAX);
    second.until(|received| received.refused >= 3).await;
    third.lead();
    let elected = Instant::now();
    third.until(|received| received.sessions == 1).await;
    assert!(elected.elapsed() < Duration::from_secs(1), "{:?}", elected.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_slow_leader_is_not_abandoned_for_faster_managers() {
    let fixture = fixture();
    let follower = fixture.manager("m1");
    let leader = fixture.manager("m2");
    follower.follow(Some("m2:2377"));
    fixture.net.slow("m2:2377", Duration::from_secs(2));
    let _agent = fixture.start(&["m1", "m2"]);
    leader.until(|received| received.sessions == 1).await;
}
