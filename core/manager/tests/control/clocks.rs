//! Tests that a wrong clock on one manager does not affect the cluster time, on which all waits are based.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::time::Instant;
use wardroom_api::v1;
use wardroom_ca::{Clock, SystemClock};
use wardroom_manager::Manager;
use wardroom_state::State;

use crate::fixture::{Fleet, in_time, until};

const HOUR_MS: i64 = 3_600_000;

/// A clock with an error. It runs with the time of the runtime, which a test can pause to skip long waits.
struct WrongClock {
    began: Instant,
    began_ms: i64,
    ahead_ms: AtomicI64,
}

impl WrongClock {
    fn new(ahead_ms: i64) -> Self {
        Self { began: Instant::now(), began_ms: SystemClock.now_ms(), ahead_ms: AtomicI64::new(ahead_ms) }
    }

    fn be_ahead(&self, ms: i64) {
        self.ahead_ms.store(ms, Ordering::Relaxed);
    }

    /// How far the manager's state is ahead of this clock.
    fn behind_ms(&self, manager: &Manager) -> i64 {
        manager.replica().read(State::at_ms) - self.now_ms()
    }
}

impl Clock for WrongClock {
    fn now_ms(&self) -> i64 {
        let passed = i64::try_from(self.began.elapsed().as_millis()).unwrap();
        self.began_ms + passed + self.ahead_ms.load(Ordering::Relaxed)
    }
}

/// Starts three managers whose clocks are ahead by these amounts, and also returns the clocks.
async fn start(ahead_ms: [i64; 3]) -> (Fleet, [Arc<WrongClock>; 3]) {
    let clocks = ahead_ms.map(|ms| Arc::new(WrongClock::new(ms)));
    let dependencies = clocks.each_ref().map(|clock| Arc::<WrongClock>::clone(clock) as Arc<dyn Clock>);
    (Fleet::start_with_clocks(0, dependencies).await, clocks)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_keeps_its_maximum_age_after_the_clocks_were_set_back() {
    let (fleet, clocks) = start([2 * HOUR_MS; 3]).await;
    for clock in &clocks {
        clock.be_ahead(0);
    }
    let leader = fleet.leader();
    let began = Instant::now();
    let create = v1::CreateSecretRequest {
        name: "db".into(),
        value: Some(v1::Value::from_bytes(b"first".to_vec())),
        max_age_ms: 500,
        schedule: Some(v1::Schedule { source: Some(v1::schedule::Source::Generate(24)) }),
        ..Default::default()
    };
    fleet.control(fleet.follower()).create_secret(create).await.unwrap();
    until(&fleet.managers[leader], "three scheduled rotations", |state| {
        state.find_secret("db").is_ok_and(|secret| secret.versions.len() >= 4)
    })
    .await;
    let taken = began.elapsed();
    assert!(taken >= Duration::from_millis(1_500), "three maximum ages passed within {taken:?}");
    fleet.stop().await;
}

#[tokio::test]
async fn a_change_through_a_manager_with_a_wrong_clock_does_not_move_the_time() {
    let (fleet, clocks) = start([0; 3]).await;
    let follower = fleet.follower();
    clocks[follower].be_ahead(HOUR_MS);
    let create = v1::CreateSecretRequest {
        name: "db".into(),
        value: Some(v1::Value::from_bytes(b"first".to_vec())),
        ..Default::default()
    };
    fleet.control(follower).create_secret(create).await.unwrap();
    let ahead_ms = clocks[fleet.leader()].behind_ms(&fleet.managers[follower]);
    assert!(ahead_ms < 10_000, "the cluster's time is {ahead_ms} ms ahead");
    tokio::time::pause();
    let mut status = fleet.managers[follower].status();
    let reported =
        status.wait_for(|status| status.troubles.iter().any(|problem| problem.contains("the clock of manager")));
    assert!(in_time("a status that names the clock", reported).await.is_ok());
    fleet.stop().await;
}

#[tokio::test]
async fn a_time_that_a_wrong_clock_moved_ahead_is_set_back() {
    let (fleet, clocks) = start([2 * HOUR_MS; 3]).await;
    let leader = &fleet.managers[fleet.leader()];
    for clock in &clocks {
        clock.be_ahead(0);
    }
    assert!(clocks[0].behind_ms(leader) > HOUR_MS);
    tokio::time::pause();
    until(leader, "the time is right again", |state| state.at_ms() < clocks[0].now_ms() + 10_000).await;
    // A new change does not bring the old time back.
    let create = v1::CreateSecretRequest {
        name: "db".into(),
        value: Some(v1::Value::from_bytes(b"first".to_vec())),
        ..Default::default()
    };
    fleet.control(fleet.follower()).create_secret(create).await.unwrap();
    assert!(clocks[0].behind_ms(leader) < 10_000);
    fleet.stop().await;
}
