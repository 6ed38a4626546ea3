//! Decides when a retire hook runs, and runs it. The waits after its failures follow from the state, so a new leader
//! continues them.

use wardroom_state::State;
use wardroom_state::command::{Command, RetireChange};
use wardroom_state::model::ids::SecretId;

use crate::context::Context;
use crate::hooks::OldValue;
use crate::secret_values;

/// The wait doubles with each failure.
const FIRST_WAIT_MS: i64 = 5_000;
const LONGEST_WAIT_MS: i64 = 3_600_000;

/// When the secret's hook runs next, and for which version. `None` as long as only a change of the state can allow it.
pub(super) fn next(state: &State, id: &SecretId) -> Option<(i64, u32)> {
    let due_ms = |version| match state.retire_attempt(id, version) {
        // A failure is in the future once the state's time has been set back.
        Some(attempt) if !attempt.is_running && attempt.failed_at_ms <= state.at_ms() => {
            let wait_ms = FIRST_WAIT_MS.saturating_mul(2_i64.saturating_pow(attempt.failures.saturating_sub(1)));
            attempt.failed_at_ms.saturating_add(wait_ms.min(LONGEST_WAIT_MS))
        }
        _ => 0,
    };
    let ready = state.unretired(id).into_iter().filter(|version| state.may_retire(id, *version));
    ready.map(|version| (due_ms(version), version)).min()
}

/// Runs the hook for one version. Returns whether its outcome is recorded.
pub(super) async fn run(context: &Context, id: &SecretId, version: u32) -> bool {
    let record = async |change| {
        let recorded = context.proposer.propose_as_system(Command::Retire { secret: id.clone(), change }).await;
        recorded.inspect_err(|error| tracing::debug!(%error, "a run of a retire hook was not recorded")).is_ok()
    };
    if !record(RetireChange::Begin { version }).await {
        return false;
    }
    let found = context.replica.read(|state| {
        let old = state.version(id, version)?;
        let names = (state.retire_hooks().get(id)?.name.clone(), state.secrets().get(id)?.name.to_string());
        Some((names, old.id.clone(), old.sealed.clone()?))
    });
    // The version was revoked meanwhile.
    let Some(((hook, secret), version_id, sealed)) = found else { return true };
    let error = match secret_values::open(context, id, &version_id, &sealed) {
        Ok(bytes) => {
            let retired = context.hooks.retire(&hook, OldValue { secret: &secret, version, bytes: &bytes }).await;
            retired.err().map(|error| error.to_string())
        }
        Err(failure) => Some(failure.to_string()),
    };
    if let Some(error) = &error {
        tracing::warn!(secret, version, hook, error, "cannot retire an old value yet");
    }
    record(RetireChange::End { version, error }).await
}

#[cfg(test)]
mod tests {
    use wardroom_state::model::node::NodeState;
    use wardroom_state::model::rotation::{RotationPhase, RotationSteer};
    use wardroom_state::model::service::{Mode, OnChange};

    use super::*;
    use crate::reconcile::cluster_fixture::{Programs, TestCluster};

    fn retire(cluster: &mut TestCluster, change: RetireChange) {
        cluster.apply(Command::Retire { secret: SecretId::new("db"), change });
    }

    /// Two workers, each with a task that has read `db`.
    fn cluster(change: OnChange) -> TestCluster {
        let mut cluster = TestCluster::with_workers(2);
        cluster.apply(Command::RaiseFormat { format: 7 });
        cluster.programs = Programs::ReadAtStart;
        cluster.secret("db");
        retire(&mut cluster, RetireChange::SetHook(Some("drop".into())));
        cluster.service("web", Mode::Global, vec![TestCluster::grant("db", change)]);
        cluster.settle_in_time();
        cluster.wait_ms(1_000);
        cluster
    }

    fn next(cluster: &TestCluster) -> Option<(i64, u32)> {
        super::next(&cluster.state, &SecretId::new("db"))
    }

    #[test]
    fn the_hook_waits_for_programs_that_have_not_read_the_new_value() {
        let mut cluster = cluster(OnChange::Swap);
        let rotation = cluster.rotate("db");
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&rotation), next(&cluster)), (RotationPhase::Done, None));
        cluster.programs = Programs::ReadAgain;
        cluster.settle_in_time();
        assert_eq!(next(&cluster), Some((0, 1)));
    }

    #[test]
    fn the_hook_waits_for_a_node_that_is_down() {
        let mut cluster = cluster(OnChange::Restart);
        cluster.node_state("w2", NodeState::Down);
        let rotation = cluster.rotate("db");
        cluster.settle_in_time();
        assert_eq!((cluster.phase(&rotation), next(&cluster)), (RotationPhase::Done, None));
        cluster.node_state("w2", NodeState::Ready);
        cluster.settle_in_time();
        assert_eq!(next(&cluster), Some((0, 1)));
    }

    #[test]
    fn a_cancelled_version_is_retried_with_growing_waits() {
        let mut cluster = cluster(OnChange::Restart);
        let rotation = cluster.rotate("db");
        cluster.apply(Command::SteerRotation { rotation, steer: RotationSteer::Cancel });
        assert_eq!(next(&cluster), None, "the rollback is not finished");
        cluster.settle_in_time();
        let mut waits = Vec::new();
        for _ in 0..12 {
            retire(&mut cluster, RetireChange::Begin { version: 2 });
            assert_eq!(next(&cluster), Some((0, 2)), "a new leader repeats the run at once");
            retire(&mut cluster, RetireChange::End { version: 2, error: Some("503".into()) });
            waits.extend(next(&cluster).map(|(at_ms, _)| (at_ms - cluster.state.at_ms()) / 1_000));
        }
        assert_eq!(waits, [5, 10, 20, 40, 80, 160, 320, 640, 1_280, 2_560, 3_600, 3_600]);
        retire(&mut cluster, RetireChange::SetHook(Some("drop".into())));
        assert_eq!(next(&cluster), Some((0, 2)), "setting the hook again ends the wait");
    }
}
