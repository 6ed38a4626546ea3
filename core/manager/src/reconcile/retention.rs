//! Destroys old versions that nothing needs any more, either because their retention time is over, or because a
//! rotation was told to erase the value that it replaced.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::{Rotation, RotationPhase};
use wardroom_state::model::secret::{ExpiringVersion, Secret};

use crate::reconcile::decision::Decision;
use crate::stale_values::is_kept_by_unwatched_programs;
use crate::worklist::Scope;

/// Destroys the old versions of secrets that are due for destruction.
///
/// A version that is still in use is skipped. No timer is needed for it, because the change that ends its use triggers
/// another round.
pub(crate) fn decide(state: &State, scope: &Scope, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    let secrets = scope.secrets.iter().filter_map(|id| state.secrets().get(id));
    decision.commands.extend(secrets.filter_map(|secret| destroy_replaced_versions(state, secret)));
    destroy_expired_versions(state, now_ms, &mut decision);
    decision
}

/// Returns the command that destroys old versions of the secret after a rotation with `--erase-old`, or `None` if there
/// is nothing to destroy.
///
/// Nothing is destroyed until such a rotation has succeeded. Then the values that it and earlier such rotations
/// replaced are destroyed in every old version that has them, unless something still needs that version.
fn destroy_replaced_versions(state: &State, secret: &Secret) -> Option<Command> {
    let verified_version = erasing_rotations(state, secret)
        .filter(|rotation| rotation.phase == RotationPhase::Done)
        .map(|rotation| rotation.to)
        .max()?;

    let mut replaced_values = BTreeSet::new();
    for rotation in erasing_rotations(state, secret).filter(|rotation| rotation.to <= verified_version) {
        if let Some(from) = rotation.from
            && let Some(version) = secret.versions.get(&from)
        {
            replaced_values.insert(state.fingerprint_ignoring_trim(&secret.id, version));
        }
    }

    let mut versions = Vec::new();
    for version in secret.versions.values().filter(|version| version.number < verified_version && version.is_old()) {
        let is_replaced = replaced_values.contains(&state.fingerprint_ignoring_trim(&secret.id, version));
        if is_replaced
            && !is_needed(state, &secret.id, version.number)
            && !is_kept_by_unwatched_programs(state, &secret.id, version.number)
        {
            versions.push(version.number);
        }
    }
    if versions.is_empty() {
        return None;
    }

    let why = format!("every task has proved v{verified_version}");
    Some(Command::DestroyVersions { secret: secret.id.clone(), versions, why })
}

fn is_needed(state: &State, secret: &SecretId, version: u32) -> bool {
    state.reason_to_keep(secret, version).is_some()
}

/// The secret's rotations that were told to destroy the value that they replace.
fn erasing_rotations<'a>(state: &'a State, secret: &'a Secret) -> impl Iterator<Item = &'a Rotation> {
    state.rotations_of(&secret.id).filter(|rotation| state.erases_old(&rotation.id))
}

/// Destroys the unneeded versions whose retention time is over, and requests a wakeup for the next version to expire.
fn destroy_expired_versions(state: &State, now_ms: i64, decision: &mut Decision) {
    let mut expired_versions: BTreeMap<&SecretId, BTreeSet<u32>> = BTreeMap::new();
    // The versions are sorted by the end of their retention time, so the loop can stop at the first one that has not
    // expired.
    for &ExpiringVersion { expires_at_ms, ref secret, version } in state.expiring_versions() {
        if expires_at_ms > now_ms {
            decision.wake_at(expires_at_ms);
            break;
        }
        if !is_needed(state, secret, version) {
            expired_versions.entry(secret).or_default().insert(version);
        }
    }

    for (secret, versions) in expired_versions {
        decision.commands.push(Command::DestroyVersions {
            secret: secret.clone(),
            versions: versions.into_iter().collect(),
            why: "the retention time of old versions is over".to_owned(),
        });
    }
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
        assert_eq!((destroyed(&early), early.wake_at_ms), (vec![], Some(first)));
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
