//! Tells whether a value that is sent again was replaced in the meantime. The file of a stack is often deployed without
//! a change, and must not restore a value that somebody has rotated, for example because it leaked.

use wardroom_api::ValueCheck;
use wardroom_api::v1::{Plan, Secret, VersionState};

/// The label with the number of the version that got its value from the stack's file last. A rotation passes it on.
pub const DEPLOYED: &str = "com.wardroom.stack.version";

/// Why a file that is deployed again must not give its value to the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// The file still has the value of this version, which was replaced since the last deployment.
    Since(u32),
    /// The last value from the file was that of this deleted version, so it is unknown whether the file has changed.
    Unknown(u32),
}

/// `plan` is that of a rotation to the file's value, which is not the current one.
pub fn replaced(secret: &Secret, plan: &Plan) -> Option<Replaced> {
    // With an earlier value than the last one, the file was changed back.
    let since = used_before(secret, plan).filter(|number| *number >= last_deployed(secret));
    if let Some(version) = since {
        return Some(Replaced::Since(version));
    }
    for check in value_checks(plan) {
        if let ValueCheck::NotComparable { version } = check {
            return Some(Replaced::Unknown(version));
        }
    }
    forgotten(secret).map(Replaced::Unknown)
}

/// The version with the file's last value, if a wardroom cluster has dropped it from the list, as it does with the
/// oldest destroyed ones. The secrets of a Docker Swarm have no index, and their plans tell it.
fn forgotten(secret: &Secret) -> Option<u32> {
    let number = last_deployed(secret).max(1);
    (secret.version_index > 0 && secret.version(number).is_none()).then_some(number)
}

/// The earlier version whose value becomes current again, because the file was changed back to it.
pub fn restored(secret: &Secret, plan: &Plan) -> Option<u32> {
    if let Some(version) = used_before(secret, plan)
        && version < last_deployed(secret)
    {
        return Some(version);
    }
    value_checks(plan).find_map(|check| match check {
        ValueCheck::DeployedBefore { version } => Some(version),
        _ => None,
    })
}

/// Ignores a version that was rolled back, so that its deployment can be tried again.
fn used_before(secret: &Secret, plan: &Plan) -> Option<u32> {
    let number = value_checks(plan).find_map(|check| match check {
        ValueCheck::UsedBefore { version } => Some(version),
        _ => None,
    })?;
    let mut versions = secret.versions.iter();
    let has_failed = versions.any(|version| version.number == number && version.state() == VersionState::Failed);
    (!has_failed).then_some(number)
}

fn value_checks(plan: &Plan) -> impl Iterator<Item = ValueCheck<'_>> {
    plan.checks.iter().filter_map(|check| ValueCheck::parse(&check.text))
}

/// The number in the label of a wardroom cluster's secret, or 0.
pub fn last_deployed(secret: &Secret) -> u32 {
    secret.labels.get(DEPLOYED).and_then(|number| number.parse().ok()).unwrap_or(0)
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
            labels: [(DEPLOYED.to_owned(), deployed.to_owned())].into(),
            ..Secret::default()
        };
        let of = |deployed: &str, text: &str| {
            let check = PlanCheck { level: CheckLevel::Warn.into(), text: text.to_owned() };
            replaced(&secret(deployed), &Plan { checks: vec![check], ..Plan::default() })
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
        assert_eq!(restored(&secret("2"), &plan), Some(1));
        assert_eq!(restored(&secret("1"), &plan), None, "the file has not changed");

        let mut shortened = Secret { version_index: 9, ..secret("") };
        assert_eq!(replaced(&shortened, &Plan::default()), None);
        shortened.versions.remove(0);
        assert_eq!(replaced(&shortened, &Plan::default()), Some(Replaced::Unknown(1)));
    }
}
