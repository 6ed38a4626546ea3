//! Decides when a secret is due for a new value, by its age or its source. A secret with a maximum age is due
//! when its current version reaches that age. A secret that follows a source is due when the source should be asked
//! again. No secret is due while its rotation runs.
//!
//! Failures are retried with growing waits. The wait after a failure is as long as the secret has been due, from a
//! minute to an hour, so the waits double. They are computed from the state alone, so a new leader continues them.
//! After a rollback the secret is due again only after another full maximum age.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::{Rotation, RotationCause, RotationPhase};
use wardroom_state::model::secret::{Schedule, Secret};

const SHORTEST_WAIT_MS: i64 = 60_000;
const LONGEST_WAIT_MS: i64 = 3_600_000;
/// Longest wait before a source is asked again after a failure.
const RETRY_MS: u64 = 60_000;

/// When this leader last asked the source of each secret, in Unix milliseconds.
pub(crate) type LastRequests = BTreeMap<SecretId, i64>;

/// When the secret is due, in Unix milliseconds; `None` if only a change of the state can make it due. A revoked secret
/// is never due, because an operator has to rotate it.
pub(crate) fn due_at(state: &State, secret: &Secret, requests: &LastRequests) -> Option<i64> {
    if state.held_since_ms(secret.schedule.as_deref()?).is_some() {
        return None;
    }
    if let Schedule::Follow { every_ms: every_ms @ 1.., .. } = secret.schedule.as_deref()? {
        let created_ms = secret.versions.get(&secret.current?)?.created_at_ms;
        // A new leader does not know when the source was last asked, and counts from the creation of the current
        // version.
        let asked_ms = requests.get(&secret.id).copied().unwrap_or(created_ms);
        let wait_ms = match &secret.schedule_failure {
            Some(_) => RETRY_MS.min(*every_ms),
            None => *every_ms,
        };
        let is_idle = state.running_rotation(&secret.id).is_none();
        return is_idle.then(|| asked_ms.saturating_add_unsigned(wait_ms));
    }
    let age_ms = i64::try_from(secret.max_age_ms).ok().filter(|age_ms| *age_ms > 0)?;
    let current = secret.versions.get(&secret.current?)?;
    if state.running_rotation(&secret.id).is_some() {
        return None;
    }
    let last = state.rotations_of(&secret.id).max_by_key(|rotation| (rotation.started_at_ms, rotation.to));
    let failed = last.filter(|rotation| is_failed_by_age(rotation));
    let from_ms = failed.map_or(current.created_at_ms, |rotation| rotation.finished_at_ms.max(current.created_at_ms));
    let due_ms = from_ms.saturating_add(age_ms);
    let Some((failed_at_ms, _)) = secret.schedule_failure.as_deref() else {
        return Some(due_ms);
    };
    let wait_ms = failed_at_ms.saturating_sub(due_ms).clamp(SHORTEST_WAIT_MS, LONGEST_WAIT_MS);
    Some(due_ms.max(failed_at_ms.saturating_add(wait_ms)))
}

fn is_failed_by_age(rotation: &Rotation) -> bool {
    rotation.cause == RotationCause::Age && matches!(rotation.phase, RotationPhase::RolledBack | RotationPhase::Failed)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use wardroom_state::command::Command;
    use wardroom_state::model::ids::NodeId;
    use wardroom_state::model::secret::Schedule;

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
        due_at(&cluster.state, &cluster.state.secrets()[&id()], &LastRequests::new())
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
        let again = |cluster: &TestCluster| due_at(&cluster.state, &cluster.state.secrets()[&id()], &asked);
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

    #[test]
    fn after_a_rollback_the_next_value_waits_for_another_maximum_age() {
        let mut cluster = cluster();
        let finish = |cluster: &mut TestCluster, cause| {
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
        };
        cluster.now_ms = created(&cluster) + AGE_MS;
        let before = created(&cluster);
        finish(&mut cluster, RotationCause::Age);
        assert_eq!(created(&cluster), before, "the previous version is current again");
        let last = cluster.state.rotations_of(&id()).max_by_key(|rotation| rotation.to).unwrap();
        assert_eq!(last.phase, RotationPhase::RolledBack);
        assert_eq!(when(&cluster), Some(last.finished_at_ms + AGE_MS), "another full maximum age");
        // After an operator's own rotation failed, the old version is due by its own age.
        finish(&mut cluster, RotationCause::Operator);
        assert_eq!(when(&cluster), Some(before + AGE_MS));
    }
}
