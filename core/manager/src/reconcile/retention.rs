//! Destroys old secret versions that have been kept long enough and that nothing needs any more.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::RotationPhase;
use wardroom_state::model::secret::{ExpiringVersion, Secret};

use crate::reconcile::decision::Decision;
use crate::worklist::Scope;

/// Returns the command that destroys the old values of the secret, once every task has proven the new one. Those are
/// the values that this rotation and earlier ones with the order to erase have replaced, in all their versions.
fn replaced(state: &State, secret: &Secret) -> Option<Command> {
    let erasing = || state.rotations_of(&secret.id).filter(|rotation| state.erases_old(&rotation.id));
    let verified =
        erasing().filter(|rotation| rotation.phase == RotationPhase::Done).map(|rotation| rotation.to).max()?;
    let replaced = erasing().filter(|rotation| rotation.to <= verified).filter_map(|rotation| rotation.from);
    let values: BTreeSet<_> =
        replaced.filter_map(|from| Some(state.value_identity(&secret.id, secret.versions.get(&from)?))).collect();
    let old = secret
        .versions
        .values()
        .filter(|it| it.number < verified && it.is_old() && values.contains(&state.value_identity(&secret.id, it)));
    let is_free = |number: &u32| state.reason_to_keep(&secret.id, *number).is_none();
    let versions: Vec<u32> = old.map(|version| version.number).filter(is_free).collect();
    if versions.is_empty() {
        return None;
    }
    Some(Command::DestroyVersions {
        secret: secret.id.clone(),
        versions,
        why: format!("every task has proved v{verified}"),
    })
}

/// Destroys versions whose retention time is over. If a version is still needed then, the change that ends the need
/// triggers the next decision.
pub(crate) fn decide(state: &State, scope: &Scope, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    let secrets = scope.secrets.iter().filter_map(|id| state.secrets().get(id));
    decision.commands.extend(secrets.filter_map(|secret| replaced(state, secret)));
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
    use wardroom_state::model::rotation::RotationCause;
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
    fn a_replaced_version_is_destroyed_once_every_task_has_verified_the_new_one() {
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
    fn erasing_destroys_every_version_with_the_value_and_what_an_overtaken_rotation_has_left() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        cluster.rotate("db");
        let Command::RotateSecret(mut rollback) = TestCluster::rotation("db", 3, RotationCause::Operator) else {
            unreachable!("it is a rotation")
        };
        rollback.version.fingerprint = cluster.state.secrets()[&SecretId::new("db")].versions[&1].fingerprint;
        cluster.apply(Command::RotateSecret(rollback));
        let overtaken = cluster.rotate("db");
        cluster.apply(Command::EraseOld { rotation: overtaken });
        let rotation = cluster.rotate("db");
        cluster.apply(Command::EraseOld { rotation: rotation.clone() });
        let phase = RotationPhase::Done;
        cluster.apply(Command::AdvanceRotation { rotation, phase, progress: Vec::new(), message: String::new() });
        assert_eq!(destroyed(&decide(&cluster.state, 0)), [1, 3, 4], "nobody has asked to erase v2");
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
