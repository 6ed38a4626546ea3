//! Destroys old secret versions that have been kept long enough and that nothing needs any more.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::{Rotation, RotationPhase};
use wardroom_state::model::secret::ExpiringVersion;

use crate::reconcile::decision::Decision;
use crate::worklist::Scope;

/// Returns the command that destroys the version that the rotation replaced, once every task has proven the new one.
fn replaced(state: &State, rotation: &Rotation) -> Option<Command> {
    let number = rotation.from.filter(|_| rotation.phase == RotationPhase::Done)?;
    let version = state.version(&rotation.secret, number)?;
    let is_free = version.is_old() && state.reason_to_keep(&rotation.secret, number).is_none();
    is_free.then(|| Command::DestroyVersions {
        secret: rotation.secret.clone(),
        versions: vec![number],
        why: format!("every task has proved v{}", rotation.to),
    })
}

/// Destroys versions whose retention time is over. If a version is still needed then, the change that ends the need
/// triggers the next decision.
pub(crate) fn decide(state: &State, scope: &Scope, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    let rotations = scope.secrets.iter().flat_map(|id| state.rotations_of(id));
    let erasing = rotations.filter(|rotation| state.erases_old(&rotation.id));
    decision.commands.extend(erasing.filter_map(|rotation| replaced(state, rotation)));
    let mut over: BTreeMap<&SecretId, BTreeSet<u32>> = BTreeMap::new();
    for &ExpiringVersion { end_ms, ref secret, version } in state.expiring_versions() {
        if end_ms > now_ms {
            decision.again_at(end_ms);
            break;
        }
        if state.reason_to_keep(secret, version).is_none() {
            over.entry(secret).or_default().insert(version);
        }
    }
    decision.commands.extend(over.into_iter().map(|(secret, versions)| Command::DestroyVersions {
        secret: secret.clone(),
        versions: versions.into_iter().collect(),
        why: "the retention time of old versions is over".to_owned(),
    }));
    decision
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::UpdateRetention;
    use wardroom_state::model::service::{Grant, Mode, OnChange};

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn decide(state: &State, now_ms: i64) -> Decision {
        super::decide(state, &Scope::everything(state), now_ms)
    }

    fn keep(cluster: &mut TestCluster, ms: u64) {
        cluster.apply(Command::UpdateRetention(UpdateRetention {
            secret: SecretId::new("db"),
            keep_ms: Some(ms),
            schedule: None,
            expected: None,
        }));
    }

    fn destroyed(decision: &Decision) -> Vec<u32> {
        let versions = decision.commands.iter().flat_map(|command| match command {
            Command::DestroyVersions { versions, .. } => versions.clone(),
            other => panic!("{other:?}"),
        });
        versions.collect()
    }

    #[test]
    fn a_version_is_destroyed_only_after_its_retention_time() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        cluster.rotate("db");
        cluster.rotate("db");
        assert_eq!(decide(&cluster.state, i64::MAX), Decision::default(), "there is no retention time");
        keep(&mut cluster, 60_000);
        let since = |number: u32| cluster.state.secrets()[&SecretId::new("db")].versions[&number].state_since_ms;
        let first = since(1) + 60_000;
        let early = decide(&cluster.state, first - 1);
        assert_eq!((destroyed(&early), early.again_at_ms), (vec![], Some(first)));
        // The running rotation would return to version 2.
        assert_eq!(destroyed(&decide(&cluster.state, since(2) + 60_000)), [1]);
        let late = decide(&cluster.state, since(2) + 60_000);
        cluster.carry_out(late);
        let after = decide(&cluster.state, i64::MAX);
        assert_eq!(after, Decision::default(), "the end of the rotation triggers the next decision");
    }

    #[test]
    fn a_replaced_version_is_destroyed_once_every_task_has_proven_the_new_one() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        cluster.rotate("db");
        let rotation = cluster.state.rotations().keys().next().expect("a rotation runs").clone();
        cluster.apply(Command::EraseOld { rotation: rotation.clone() });
        assert_eq!(decide(&cluster.state, 0), Decision::default(), "the rotation may still return to it");
        cluster.apply(Command::AdvanceRotation {
            rotation,
            phase: RotationPhase::Done,
            progress: Vec::new(),
            message: String::new(),
        });
        let decision = decide(&cluster.state, 0);
        assert_eq!(destroyed(&decision), [1]);
        cluster.carry_out(decision);
        assert_eq!(decide(&cluster.state, 0), Decision::default());
    }

    #[test]
    fn a_pinned_version_is_never_destroyed() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        let pinned = Grant { pinned: Some(1), ..TestCluster::grant("db", OnChange::Swap) };
        cluster.service("old", Mode::Replicated(1), vec![pinned]);
        cluster.rotate("db");
        keep(&mut cluster, 1);
        assert_eq!(decide(&cluster.state, i64::MAX), Decision::default());
    }
}
