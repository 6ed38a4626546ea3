//! Plans the pruning of a secret's old versions.

use wardroom_api::v1::PlanAction;
use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Secret, Version};

use crate::control::plan::{Health, Plan, secret_fingerprint_inputs, unconfirmed_copies};
use crate::wire::error::Failure;

/// The versions of one secret that a prune destroys.
#[derive(Debug, PartialEq)]
pub(crate) struct Pruned {
    pub(crate) secret: SecretId,
    /// Number and name of each version, oldest first.
    pub(crate) versions: Vec<(u32, String)>,
}

/// Which old versions a prune keeps, in addition to those that are in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionRule {
    /// How many of the newest old versions stay.
    pub(crate) keep_newest: u32,
    /// Old versions of the secret are not pruned if they were replaced at this time or later, in Unix milliseconds.
    pub(crate) keep_replaced_since_ms: i64,
}

/// Plans the pruning of old versions. Also returns the versions to destroy, for each secret that has any.
pub(crate) fn pruning(
    state: &State,
    secrets: &[SecretId],
    rule: RetentionRule,
    health: &Health,
) -> Result<(Plan, Vec<Pruned>), Failure> {
    let mut plan = Plan::new(state, health);
    let mut pruned = Vec::new();
    // The plan's fingerprint is computed from these texts. If they change, the user has to confirm a new plan.
    let mut inputs = Vec::new();
    for id in secrets {
        let secret = state.find_secret(id.as_str())?;
        let mut to_destroy = Vec::new();
        for (version, reason_to_keep) in apply_retention_rule(state, secret, rule) {
            let subject = format!("{} (version {} of {})", version.name, version.number, secret.name);
            if let Some(reason) = reason_to_keep {
                plan.add_step(PlanAction::Keep, subject, reason);
            } else {
                let detail = "its encrypted value is deleted and cannot be restored";
                plan.add_step(PlanAction::Destroy, subject, detail);
                to_destroy.push((version.number, version.name.to_string()));
            }
        }

        let numbers: Vec<u32> = to_destroy.iter().map(|(number, _)| *number).collect();
        unconfirmed_copies::warn_about_lost_copies(&mut plan, state, id, |number| numbers.contains(&number));
        inputs.push(format!("{numbers:?}"));
        inputs.extend(secret_fingerprint_inputs(state, secret));
        if !to_destroy.is_empty() {
            pruned.push(Pruned { secret: id.clone(), versions: to_destroy });
        }
    }
    if plan.proto.steps.is_empty() {
        plan.add_step(PlanAction::Keep, "secrets", "none of the secrets has old versions");
    }
    Ok((plan.finish_with_fingerprint("prune", inputs), pruned))
}

/// Returns the old versions that still have a value, oldest first, each with the reason to keep it, if there is one.
fn apply_retention_rule<'a>(
    state: &State,
    secret: &'a Secret,
    rule: RetentionRule,
) -> Vec<(&'a Version, Option<String>)> {
    let keep_count = usize::try_from(rule.keep_newest).unwrap_or(usize::MAX);
    let newest_first = secret.versions.values().rev().filter(|version| version.is_old());
    let mut versions = Vec::new();
    for (position, version) in newest_first.enumerate() {
        let reason_to_keep = if position < keep_count {
            Some(format!("one of the newest {keep_count} versions"))
        } else if version.state_since_ms >= rule.keep_replaced_since_ms {
            Some("not old enough".to_owned())
        } else {
            state.reason_to_keep(&secret.id, version.number)
        };
        versions.push((version, reason_to_keep));
    }
    versions.reverse();
    versions
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1;
    use wardroom_state::command::Command;
    use wardroom_state::model::rotation::RotationPhase;
    use wardroom_state::model::service::{Grant, Mode, OnChange};

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn prune(cluster: &TestCluster, newest: u32, since_ms: i64) -> (v1::Plan, Vec<Pruned>) {
        let rule = RetentionRule { keep_newest: newest, keep_replaced_since_ms: since_ms };
        let ids = [SecretId::new("db")];
        let (plan, pruned) = pruning(&cluster.state, &ids, rule, &Health::default()).unwrap();
        (plan.proto, pruned)
    }

    /// Version 1 is pinned, versions 2 and 3 are unused, version 4 is current.
    fn cluster() -> TestCluster {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        let pinned = Grant { pinned: Some(1), ..TestCluster::grant("db", OnChange::Swap) };
        cluster.service("old", Mode::Replicated(1), vec![pinned]);
        cluster.rotate("db");
        cluster.rotate("db");
        let last = cluster.rotate("db");
        cluster.apply(Command::AdvanceRotation {
            rotation: last,
            phase: RotationPhase::Done,
            progress: Vec::new(),
            message: String::new(),
        });
        cluster
    }

    fn numbers(pruned: &[Pruned]) -> Vec<u32> {
        let versions = pruned.iter().flat_map(|pruned| &pruned.versions);
        versions.map(|(number, _)| *number).collect()
    }

    #[test]
    fn every_old_version_is_destroyed_or_has_a_reason_to_stay() {
        let cluster = cluster();
        let (plan, pruned) = prune(&cluster, 0, i64::MAX);
        assert_eq!(numbers(&pruned), [2, 3]);
        let steps: Vec<_> = plan.steps.iter().map(|step| (step.action(), step.detail.as_str())).collect();
        assert_eq!(steps[0], (PlanAction::Keep, "service old pins it"));
        assert_eq!(steps[1].0, PlanAction::Destroy);
        assert_eq!(steps.len(), 3);
    }

    #[test]
    fn the_newest_and_the_most_recently_replaced_versions_stay() {
        let cluster = cluster();
        assert_eq!(numbers(&prune(&cluster, 1, i64::MAX).1), [2]);
        assert_eq!(numbers(&prune(&cluster, 0, 0).1), [0_u32; 0]);
        let wider = prune(&cluster, 1, i64::MAX).0.basis;
        assert_ne!(prune(&cluster, 0, i64::MAX).0.basis, wider, "the basis differs for another set of versions");
        assert_eq!(prune(&cluster, 1, i64::MAX).0.basis, wider);
    }
}
