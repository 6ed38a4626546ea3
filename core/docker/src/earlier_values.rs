//! Prevents the deployment of a stack from undoing the rotation of a secret.
//!
//! A stack file can take a secret's value from a local file, and is often deployed again while that file is unchanged.
//! If somebody has rotated the secret in the meantime, for example because the value leaked, the deployment must not
//! bring the old value back.

use wardroom_api::ValueCheck;
use wardroom_api::v1::{Plan, Secret, VersionState};

/// The label on a secret that holds the number of the version which a stack last deployed from a local file. Rotating
/// the secret leaves the label as it is.
pub const DEPLOYED_LABEL: &str = "com.wardroom.stack.version";

/// Why deploying a stack must skip a secret that the stack reads from a local file: the file's value might undo a
/// rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// The stack's local secret file still holds the value of the version with this number, but the secret has been
    /// rotated to another value since the stack was last deployed.
    Since(u32),
    /// The secret version with this number was the last one deployed from the stack's local file, but has been deleted.
    /// There is nothing to compare the file with, so it is unknown whether the file has changed.
    Unknown(u32),
}

/// Checks whether deploying the value in a stack's secret file could undo a rotation. Returns the reason if so, and
/// `None` if the value may be deployed.
///
/// `plan` is the result of a dry run of rotating the secret to the file's value, which differs from the current value.
pub fn reason_to_skip_deployment(secret: &Secret, plan: &Plan) -> Option<Replaced> {
    // Only a match with the last deployed version or a later one counts. If the file matches an even older version,
    // somebody must have edited the file back to that value on purpose.
    if let Some(version) = version_with_same_value(secret, plan)
        && version >= last_deployed_version(secret)
    {
        return Some(Replaced::Since(version));
    }
    for check in value_checks(plan) {
        if let ValueCheck::NotComparable { version } = check {
            return Some(Replaced::Unknown(version));
        }
    }
    unlisted_deployed_version(secret).map(Replaced::Unknown)
}

/// Returns the number of the version that was last deployed from the stack's secret file, if that version is missing
/// from the secret's list of versions. That happens because a wardroom cluster forgets its oldest destroyed versions.
fn unlisted_deployed_version(secret: &Secret) -> Option<u32> {
    // This check is only for wardroom clusters. On a Docker Swarm, where `version_index` is always 0, the rotation's
    // plan reports a deleted version instead.
    let is_in_wardroom_cluster = secret.version_index > 0;
    // Without a label, the deployed version is the one with which the secret was created.
    let number = last_deployed_version(secret).max(1);
    (is_in_wardroom_cluster && secret.version(number).is_none()).then_some(number)
}

/// Checks whether somebody has edited a stack's secret file back to a value that the secret had before the last
/// deployment. If so, returns the number of the version that had this value.
pub fn restored_version(secret: &Secret, plan: &Plan) -> Option<u32> {
    if let Some(version) = version_with_same_value(secret, plan)
        && version < last_deployed_version(secret)
    {
        return Some(version);
    }
    // On a Docker Swarm, the plan itself says whether the matching version is older than the last deployment.
    value_checks(plan).find_map(|check| match check {
        ValueCheck::DeployedBefore { version } => Some(version),
        _ => None,
    })
}

/// Returns the number of an earlier version that has the value which `plan` would rotate to. A version whose rotation
/// failed and was rolled back does not count, so that the user can try to deploy that value again.
fn version_with_same_value(secret: &Secret, plan: &Plan) -> Option<u32> {
    let number = value_checks(plan).find_map(|check| match check {
        ValueCheck::UsedBefore { version } => Some(version),
        _ => None,
    })?;
    let was_rolled_back =
        secret.versions.iter().any(|version| version.number == number && version.state() == VersionState::Failed);
    (!was_rolled_back).then_some(number)
}

/// Returns what a rotation's `plan` has found by comparing the new value with the secret's earlier values.
fn value_checks(plan: &Plan) -> impl Iterator<Item = ValueCheck<'_>> {
    plan.checks.iter().filter_map(|check| ValueCheck::parse(&check.text))
}

/// Returns the number of the version that a stack last deployed from its secret file, or 0 if the secret has no label
/// that records this.
pub fn last_deployed_version(secret: &Secret) -> u32 {
    let Some(label) = secret.labels.get(DEPLOYED_LABEL) else { return 0 };
    label.parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{self, CheckLevel, PlanCheck};

    use super::*;

    #[test]
    fn a_replaced_value_stays_replaced_until_the_file_changes() {
        let version = |number, state: VersionState| v1::Version { number, state: state.into(), ..Default::default() };
        let secret = |deployed: &str| Secret {
            versions: vec![
                version(1, VersionState::Destroyed),
                version(2, VersionState::Superseded),
                version(3, VersionState::Current),
                version(4, VersionState::Failed),
            ],
            labels: [(DEPLOYED_LABEL.to_owned(), deployed.to_owned())].into(),
            ..Secret::default()
        };
        let of = |deployed: &str, text: &str| {
            let check = PlanCheck { level: CheckLevel::Warn.into(), text: text.to_owned() };
            reason_to_skip_deployment(&secret(deployed), &Plan { checks: vec![check], ..Plan::default() })
        };
        assert_eq!(of("1", "the value was used before, in version 1"), Some(Replaced::Since(1)));
        assert_eq!(of("", "the value was used before, in version 2"), Some(Replaced::Since(2)));
        assert_eq!(of("2", "the value was used before, in version 1"), None, "the file was changed back");
        assert_eq!(of("4", "the value was used before, in version 4"), None, "it had failed");
        assert_eq!(of("1", "no health check"), None);
        let deleted = "the value cannot be compared with the deleted version 1";
        assert_eq!(of("", deleted), Some(Replaced::Unknown(1)));

        let checks =
            vec![PlanCheck { level: CheckLevel::Warn.into(), text: ValueCheck::UsedBefore { version: 1 }.to_string() }];
        let plan = Plan { checks, ..Plan::default() };
        assert_eq!(restored_version(&secret("2"), &plan), Some(1));
        assert_eq!(restored_version(&secret("1"), &plan), None, "the file has not changed");

        let mut shortened = Secret { version_index: 9, ..secret("") };
        assert_eq!(reason_to_skip_deployment(&shortened, &Plan::default()), None);
        shortened.versions.remove(0);
        assert_eq!(reason_to_skip_deployment(&shortened, &Plan::default()), Some(Replaced::Unknown(1)));
    }
}
