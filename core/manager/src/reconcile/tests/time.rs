//! Tests that waits follow elapsed time, on a leader whose clock was wrong when its term began and was then set right.

use std::sync::Arc;
use std::time::Duration;

use wardroom_ca::ManualClock;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::secret::Schedule;
use wardroom_state::model::service::{FailureAction, Mode, OnChange, ServiceSpec, UpdateState};

use crate::cluster_time::ClusterTime;
use crate::reconcile::cluster_fixture::TestCluster;
use crate::sources::due_secrets::{LastRequests, due_at};
use crate::status_table::ManagerStatuses;

const HOUR_MS: i64 = 3_600_000;

struct Leader {
    cluster: TestCluster,
    time: ClusterTime,
}

impl Leader {
    /// Runs the service `web` with one task and the secret `db`, recorded two hours ahead of the clock.
    fn new(change: impl FnOnce(&mut ServiceSpec)) -> Self {
        let mut cluster = TestCluster::with_workers(1);
        let clock = Arc::new(ManualClock::new(cluster.now_ms + 2 * HOUR_MS));
        let time = ClusterTime::new(Arc::<ManualClock>::clone(&clock), ManagerStatuses::new());
        time.begin_term(&cluster.state);
        cluster.now_ms = time.now_ms(&cluster.state);
        cluster.secret("db");
        cluster.service("web", Mode::Replicated(1), vec![TestCluster::grant("db", OnChange::Swap)]);
        cluster.update("web", change);
        cluster.settle_in_time();
        clock.advance(-2 * HOUR_MS);
        Self { cluster, time }
    }

    async fn pass(&mut self, ms: u64) {
        tokio::time::advance(Duration::from_millis(ms)).await;
        self.cluster.now_ms = self.time.now_ms(&self.cluster.state);
        self.cluster.settle();
    }

    fn fail(&mut self) {
        let task = self.cluster.live()[0].id.clone();
        self.cluster.fail(&task);
        self.cluster.settle();
    }
}

#[tokio::test(start_paused = true)]
async fn restart_delays_are_kept_after_a_clock_was_set_back() {
    let mut leader = Leader::new(|spec| spec.restart.delay_ms = 5_000);
    leader.pass(1_000).await;
    leader.fail();
    leader.pass(4_999).await;
    assert_eq!(leader.cluster.live().len(), 0);
    leader.pass(1).await;
    assert_eq!(leader.cluster.live().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_update_is_watched_for_its_whole_monitor_time_after_a_clock_was_set_back() {
    let mut leader = Leader::new(|spec| {
        spec.update.monitor_ms = 5_000;
        spec.update.on_failure = FailureAction::Rollback;
    });
    let status = |leader: &Leader| {
        let service = &leader.cluster.state.services()[&ServiceId::new("web")];
        service.update_status.as_ref().map(|status| status.state)
    };
    leader.pass(60_000).await;
    leader.cluster.update("web", |spec| spec.run.force += 1);
    leader.pass(0).await;
    leader.pass(4_000).await;
    assert_eq!(status(&leader), Some(UpdateState::Updating));
    leader.fail();
    assert_eq!(status(&leader), Some(UpdateState::RollbackStarted));
}

#[tokio::test(start_paused = true)]
async fn a_secret_is_rotated_once_for_each_maximum_age_after_a_clock_was_set_back() {
    let mut leader = Leader::new(|_| {});
    leader.cluster.set_max_age("db", 5_000);
    leader.cluster.set_schedule("db", Some(Schedule::Generate(20)));
    let is_due = |leader: &Leader| {
        let state = &leader.cluster.state;
        let due_ms = due_at(state, &state.secrets()[&SecretId::new("db")], &LastRequests::new(), state.at_ms());
        due_ms.is_some_and(|due_ms| due_ms <= leader.cluster.now_ms)
    };
    leader.pass(5_000).await;
    for _ in 0..3 {
        assert!(is_due(&leader));
        leader.cluster.rotate("db");
        leader.cluster.settle();
        leader.pass(4_999).await;
        assert!(!is_due(&leader));
        leader.pass(1).await;
    }
}
