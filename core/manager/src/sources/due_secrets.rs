//! Decides when a secret is due for a new value. A secret that copies its value from a source is due when the source
//! has to be polled again, and any other secret is due by its age. No secret is due while its rotation runs.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Schedule, Secret};

use crate::wire::hours::rotation_time_ms;

/// After a failure, a source is polled again after at most this long.
const RETRY_MS: u64 = 60_000;

/// When this leader last requested a value for each secret, in Unix milliseconds.
pub(crate) type LastRequests = BTreeMap<SecretId, i64>;

/// Returns when the leader should get a new value for the secret, in Unix milliseconds.
///
/// Returns `None` if waiting alone never makes it due, for example because it has no schedule or is being rotated. A
/// revoked secret is never due, because an operator has to rotate it.
pub(crate) fn due_at(state: &State, secret: &Secret, last_requests: &LastRequests, now_ms: i64) -> Option<i64> {
    let schedule = secret.schedule.as_deref()?;
    // A cluster that was restored from a backup suspends some schedules, until the original is confirmed to be gone.
    let is_suspended = state.schedule_suspended_since_ms(schedule).is_some();
    if is_suspended || state.running_rotation(&secret.id).is_some() {
        return None;
    }

    match schedule {
        // An interval of 0 marks a source that creates values. It is not polled, so the secret is due by its age.
        Schedule::Follow { every_ms, .. } if *every_ms > 0 => next_poll_ms(secret, *every_ms, last_requests),
        _ => rotation_time_ms(state, secret, now_ms),
    }
}

/// When the secret's source has to be polled again, or `None` if the secret has no current version.
fn next_poll_ms(secret: &Secret, interval_ms: u64, last_requests: &LastRequests) -> Option<i64> {
    let current_version = secret.versions.get(&secret.current?)?;
    // A new leader does not know when the source was last polled, so it counts from the creation of the version.
    let last_poll_ms = last_requests.get(&secret.id).copied().unwrap_or(current_version.created_at_ms);
    let wait_ms = if secret.schedule_failure.is_some() { RETRY_MS.min(interval_ms) } else { interval_ms };
    Some(last_poll_ms.saturating_add_unsigned(wait_ms))
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::Command;
    use wardroom_state::model::ids::NodeId;
    use wardroom_state::model::rotation::{RotationCause, RotationPhase};
    use wardroom_state::model::secret::{Schedule, ValueExpiry};

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    const AGE_MS: i64 = 86_400_000;

    fn id() -> SecretId {
        SecretId::new("db")
    }

    fn cluster() -> TestCluster {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        cluster.set_max_age("db", AGE_MS);
        cluster.set_schedule("db", Some(Schedule::Generate(20)));
        cluster
    }

    fn created(cluster: &TestCluster) -> i64 {
        let secret = &cluster.state.secrets()[&id()];
        secret.versions[&secret.current.unwrap()].created_at_ms
    }

    fn when(cluster: &TestCluster) -> Option<i64> {
        due_at(&cluster.state, &cluster.state.secrets()[&id()], &LastRequests::new(), cluster.now_ms)
    }

    fn fail(cluster: &mut TestCluster, at_ms: i64) {
        cluster.now_ms = at_ms;
        cluster.apply(Command::NoteScheduleFailure { secret: id(), reason: "hook x ended with 1".into() });
    }

    #[test]
    fn a_secret_is_due_at_its_maximum_age() {
        let mut cluster = cluster();
        assert_eq!(when(&cluster), Some(created(&cluster) + AGE_MS));
        cluster.rotate("db");
        assert_eq!(when(&cluster), None, "a rotation runs");
        cluster.set_schedule("db", None);
        assert_eq!(when(&cluster), None, "nobody creates its next value");
    }

    #[test]
    fn after_a_restore_only_logins_and_hooks_are_not_due() {
        let mut cluster = cluster();
        let mut survivor = cluster.state.nodes().values().next().unwrap().clone();
        survivor.id = NodeId::new("m9");
        survivor.raft_id = 9;
        cluster.apply(Command::ForceNewCluster { node: survivor });
        let due = |cluster: &mut TestCluster, schedule| {
            cluster.set_schedule("db", Some(schedule));
            when(cluster).is_some()
        };
        let follow = |every_ms| Schedule::Follow { from: "pg:app".into(), every_ms };
        assert!(due(&mut cluster, Schedule::Generate(20)) && due(&mut cluster, follow(60_000)));
        assert!(!due(&mut cluster, follow(0)) && !due(&mut cluster, Schedule::Hook("rotate".into())));
        cluster.apply(Command::ConfirmOldClusterGone);
        assert!(due(&mut cluster, follow(0)));
    }

    #[test]
    fn a_source_is_asked_at_its_interval() {
        let mut cluster = cluster();
        let follow = |cluster: &mut TestCluster, every_ms| {
            cluster.set_schedule("db", Some(Schedule::Follow { from: "vault:db".into(), every_ms }));
        };
        follow(&mut cluster, 60_000);
        assert_eq!(when(&cluster), Some(created(&cluster) + 60_000));
        let asked = LastRequests::from([(id(), 7)]);
        let again = |cluster: &TestCluster| due_at(&cluster.state, &cluster.state.secrets()[&id()], &asked, 0);
        assert_eq!(again(&cluster), Some(60_007));
        // A shorter interval counts from the last request, not from the end of the longer interval.
        follow(&mut cluster, 10_000);
        assert_eq!(again(&cluster), Some(10_007));
        cluster.rotate("db");
        assert_eq!(again(&cluster), None, "a rotation runs");
    }

    #[test]
    fn failures_are_retried_with_growing_waits() {
        let mut cluster = cluster();
        let aged = created(&cluster) + AGE_MS;
        let mut at = aged;
        let mut waits = Vec::new();
        for _ in 0..9 {
            fail(&mut cluster, at);
            let next = when(&cluster).unwrap();
            waits.push((next - at) / 60_000);
            at = next;
        }
        assert_eq!(waits, [1, 1, 2, 4, 8, 16, 32, 60, 60], "in minutes");
    }

    fn roll_back(cluster: &mut TestCluster, cause: RotationCause) {
        let rotation = cluster.rotate_because("db", cause);
        cluster.apply(Command::AdvanceRotation {
            rotation,
            phase: RotationPhase::RollingBack,
            progress: Vec::new(),
            message: "unhealthy".into(),
        });
        let running = cluster.state.running_rotation(&id()).map(|rotation| rotation.id.clone());
        if let Some(rotation) = running {
            cluster.apply(Command::AdvanceRotation {
                rotation,
                phase: RotationPhase::RolledBack,
                progress: Vec::new(),
                message: String::new(),
            });
        }
    }

    #[test]
    fn after_a_rollback_the_wait_grows_up_to_the_maximum_age() {
        let mut cluster = cluster();
        cluster.now_ms = created(&cluster) + AGE_MS;
        let before = created(&cluster);
        roll_back(&mut cluster, RotationCause::Age);
        assert_eq!(created(&cluster), before, "the previous version is current again");
        let last = cluster.state.rotations_of(&id()).max_by_key(|rotation| rotation.to).unwrap();
        assert_eq!(last.phase, RotationPhase::RolledBack);
        let mut waits = Vec::new();
        for _ in 0..8 {
            let next_ms = when(&cluster).unwrap();
            waits.push((next_ms - cluster.now_ms + HOUR_MS / 2) / HOUR_MS);
            cluster.now_ms = next_ms;
            roll_back(&mut cluster, RotationCause::Age);
        }
        assert_eq!(waits, [1, 1, 2, 4, 8, 16, 24, 24], "in hours");
        // After an operator's own rotation failed, the old version is due by its own age.
        roll_back(&mut cluster, RotationCause::Operator);
        assert_eq!(when(&cluster), Some(before + AGE_MS));
    }

    const HOUR_MS: i64 = AGE_MS / 24;

    /// Makes the current value expire `lifetime_ms` after its creation, and returns that time.
    fn expire_after(cluster: &mut TestCluster, lifetime_ms: i64) -> i64 {
        let version = cluster.state.secrets()[&id()].versions[&1].id.clone();
        let at_ms = created(cluster) + lifetime_ms;
        cluster.apply(Command::SetValueExpiry {
            secret: id(),
            version,
            expiry: Some(ValueExpiry { at_ms, names: Vec::new() }),
        });
        at_ms
    }

    #[test]
    fn a_value_is_renewed_before_its_expiry_whatever_its_maximum_age() {
        let mut cluster = cluster();
        expire_after(&mut cluster, 2 * AGE_MS);
        assert_eq!(when(&cluster), Some(created(&cluster) + AGE_MS));
        cluster.set_max_age("db", 90 * AGE_MS);
        assert_eq!(when(&cluster), Some(created(&cluster) + 32 * HOUR_MS));
    }

    #[test]
    fn rollbacks_are_retried_with_growing_waits_that_fit_before_the_expiry() {
        let mut cluster = cluster();
        cluster.set_max_age("db", 10 * AGE_MS);
        let end_ms = expire_after(&mut cluster, 20 * AGE_MS);
        let mut waits = Vec::new();
        cluster.now_ms = when(&cluster).unwrap();
        while cluster.now_ms < end_ms {
            roll_back(&mut cluster, RotationCause::Age);
            let next_ms = when(&cluster).unwrap();
            waits.push((next_ms - cluster.now_ms + HOUR_MS / 2) / HOUR_MS);
            cluster.now_ms = next_ms;
        }
        assert_eq!(waits[..7], [1, 1, 2, 4, 8, 16, 24], "in hours");
        assert_eq!(waits.last(), Some(&1));
        assert!(waits.len() < 40, "{waits:?}");
    }

    #[test]
    fn a_rotation_waits_for_its_hours_unless_the_value_is_about_to_expire() {
        let mut cluster = cluster();
        let aged_ms = created(&cluster) + AGE_MS;
        let hour = (aged_ms / HOUR_MS + 20) % 24;
        cluster.apply(Command::SetRotateHours { secret: id(), hours: Some(format!("{hour}:00-{hour}:30")) });
        let begin_ms = (aged_ms / HOUR_MS + 20) * HOUR_MS;
        assert_eq!(when(&cluster), Some(begin_ms));
        cluster.now_ms = begin_ms + HOUR_MS;
        assert_eq!(when(&cluster), Some(begin_ms + AGE_MS), "the hours were missed");
        expire_after(&mut cluster, 2 * AGE_MS);
        assert_eq!(when(&cluster), Some(created(&cluster) + 32 * HOUR_MS));
    }
}
