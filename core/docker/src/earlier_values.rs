//! Detects whether a value that a stack deploys again has been replaced in the meantime.
//!
//! A stack is often deployed with unchanged secret files. Such a file must not restore a value that somebody has
//! rotated since, for example because it leaked.

use wardroom_api::ValueCheck;
use wardroom_api::v1::{Plan, Secret, VersionState};

/// The label that records which version last got its value from the stack's file. A rotation keeps this label.
pub const DEPLOYED_LABEL: &str = "com.wardroom.stack.version";

/// Why the value in a stack's file must not become the secret's current value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// The file still has the value of this version, which was replaced since the last deployment.
    Since(u32),
    /// This version got the file's last deployed value, but was deleted. So it is unknown whether the file has changed.
    Unknown(u32),
}

/// Checks whether deploying a stack's file could undo a rotation. `plan` is the plan of a rotation to the file's value,
/// which differs from the current value.
pub fn check_replaced(secret: &Secret, plan: &Plan) -> Option<Replaced> {
    // A value from before the last deployment is accepted, because somebody has changed the file back on purpose.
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

/// Returns the version that was last deployed from the file, if a wardroom cluster no longer lists it. A cluster drops
/// the oldest destroyed versions from its list.
fn unlisted_deployed_version(secret: &Secret) -> Option<u32> {
    // The secrets of a Docker Swarm have no index. For them, the plan reports a deleted version.
    let is_in_wardroom_cluster = secret.version_index > 0;
    let number = last_deployed_version(secret).max(1);
    if is_in_wardroom_cluster && secret.version(number).is_none() { Some(number) } else { None }
}

/// If the stack's file was changed back to the value of a version from before the last deployment, returns that
/// version.
pub fn restored_version(secret: &Secret, plan: &Plan) -> Option<u32> {
    if let Some(version) = version_with_same_value(secret, plan)
        && version < last_deployed_version(secret)
    {
        return Some(version);
    }
    value_checks(plan).find_map(|check| match check {
        ValueCheck::DeployedBefore { version } => Some(version),
        _ => None,
    })
}

/// Returns the earlier version that has the same value as the planned rotation. A version that was rolled back is
/// ignored, so that its deployment can be tried again.
fn version_with_same_value(secret: &Secret, plan: &Plan) -> Option<u32> {
    let number = value_checks(plan).find_map(|check| match check {
        ValueCheck::UsedBefore { version } => Some(version),
        _ => None,
    })?;
    let was_rolled_back =
        secret.versions.iter().any(|version| version.number == number && version.state() == VersionState::Failed);
    if was_rolled_back { None } else { Some(number) }
}

/// Returns the plan's checks that compare the new value with earlier values.
fn value_checks(plan: &Plan) -> impl Iterator<Item = ValueCheck<'_>> {
    plan.checks.iter().filter_map(|check| ValueCheck::parse(&check.text))
}

/// Returns the version that last got its value from the stack's file, or 0 if the secret has no label that says so.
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
            check_replaced(&secret(deployed), &Plan { checks: vec![check], ..Plan::default() })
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
        assert_eq!(check_replaced(&shortened, &Plan::default()), None);
        shortened.versions.remove(0);
        assert_eq!(check_replaced(&shortened, &Plan::default()), Some(Replaced::Unknown(1)));
    }
}
