//! Finds out which version of a secret has a given value.

use tonic::Status;
use wardroom_api::ValueCheck;
use wardroom_api::v1::{CheckLevel, PlanCheck};
use wardroom_engine::Engine;
use wardroom_keys::SecretBytes;

use crate::earlier_values::DEPLOYED_LABEL;
use crate::snapshot::versions::VersionedSecret;
use crate::stored_values::has_value;

/// Whether the secret's current version has this value.
pub(crate) async fn is_current(engine: &Engine, secret: &VersionedSecret, value: &SecretBytes) -> Result<bool, Status> {
    match secret.current() {
        Some(current) => has_value(engine, secret, current, value).await,
        None => Ok(false),
    }
}

/// Returns the number of the version whose value was last deployed from a stack's secret file, as opposed to being set
/// by a rotation. Returns 0 if the secret has no version.
pub(super) fn last_deployed_number(secret: &VersionedSecret) -> u32 {
    let Some(latest) = secret.latest() else { return 0 };
    if let Some(label) = latest.labels().get(DEPLOYED_LABEL)
        && let Ok(number) = label.parse()
    {
        return number;
    }
    // There is no label, so the number has to be inferred. Only a rotation gives a version a journal, so if the latest
    // version has none, it is the one that was deployed.
    let Some(journal) = &latest.journal else { return latest.number };

    // An earlier release of wardroom has rotated the secret without writing the label.
    let deployed_versions =
        secret.stored_versions().filter(|version| version.journal.is_none() && version.has_taken_effect());
    match deployed_versions.last() {
        Some(version) => version.number,
        None => journal.from_number,
    }
}

/// Returns a warning for a rotation's plan if `value` is not new, because an earlier or revoked version has it too.
///
/// Also warns if the version that a stack last deployed has been deleted, so that it cannot be compared with `value`.
pub(super) async fn reuse_warning(
    engine: &Engine,
    secret: &VersionedSecret,
    value: &SecretBytes,
) -> Result<Option<PlanCheck>, Status> {
    // Without a current version, every version counts as an earlier one.
    let current_number = match secret.current() {
        Some(current) => current.number,
        None => u32::MAX,
    };
    let deployed_number = last_deployed_number(secret);
    let mut changed_back_warning = None;
    for version in secret.stored_versions().filter(|version| version.number < current_number || version.is_revoked()) {
        if !has_value(engine, secret, version, value).await? {
            continue;
        }
        if version.number >= deployed_number || version.is_revoked() {
            return Ok(Some(warning(ValueCheck::UsedBefore { version: version.number })));
        }
        // This version is older than the one that was last deployed, so somebody has edited the stack's secret file
        // back to an old value. Keep looking, because a match with a later version takes precedence.
        changed_back_warning = Some(warning(ValueCheck::DeployedBefore { version: version.number }));
    }

    let has_deployed_version = deployed_number > 0;
    let is_deployed_version_deleted = has_deployed_version
        && !secret.stored_versions().any(|version| version.number == deployed_number && !version.is_tombstone());
    if is_deployed_version_deleted {
        return Ok(Some(warning(ValueCheck::NotComparable { version: deployed_number })));
    }
    Ok(changed_back_warning)
}

/// Returns a warning if a revoked version that Docker still stores has this value.
pub(super) async fn revoked_value_warning(
    engine: &Engine,
    secret: &VersionedSecret,
    value: &SecretBytes,
) -> Result<Option<PlanCheck>, Status> {
    for version in secret.stored_versions().filter(|version| version.is_revoked()) {
        if has_value(engine, secret, version, value).await? {
            return Ok(Some(warning(ValueCheck::UsedBefore { version: version.number })));
        }
    }
    Ok(None)
}

fn warning(check: ValueCheck<'_>) -> PlanCheck {
    PlanCheck { level: CheckLevel::Warn.into(), text: check.to_string() }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::names::{REVOKED_LABEL, VERSION_LABEL};
    use crate::rotation_journal::{Journal, Phase, ROTATION_LABEL};
    use crate::snapshot::versions::group;
    use crate::tests::{journal, list};

    /// A version that was created by a rotation from the version `from`, or else by `docker stack deploy`.
    fn version(number: u32, from: Option<u32>, label: Option<&str>) -> Value {
        let mut labels = json!({ "com.wardroom.secret": "db", VERSION_LABEL: number.to_string() });
        if let Some(from_number) = from {
            let journal = Journal { from_number, ..journal(Phase::Done) };
            labels[ROTATION_LABEL] = json!(journal.to_json());
        }
        if let Some(label) = label {
            labels[DEPLOYED_LABEL] = json!(label);
        }
        json!({ "ID": number.to_string(), "Spec": { "Name": format!("db_v{number}"), "Labels": labels } })
    }

    fn revoked(mut version: Value) -> Value {
        version["Spec"]["Labels"][REVOKED_LABEL] = json!("");
        version
    }

    #[test]
    fn no_earlier_version_takes_the_place_of_a_revoked_one() {
        let current = |versions: &[Value]| group(&list(versions), "")["db"].current().map(|version| version.number);
        assert_eq!(current(&[version(1, None, None), revoked(version(2, Some(1), None))]), None);
        assert_eq!(current(&[revoked(version(1, None, None)), version(2, Some(1), None)]), Some(2));
    }

    #[test]
    fn the_version_that_a_stack_has_deployed_is_known_after_rotations() {
        for (versions, expected) in [
            (vec![version(1, None, None)], 1),
            (vec![version(1, None, None), version(2, None, None)], 2),
            (vec![version(1, None, None), version(2, Some(1), Some("1")), version(3, Some(2), Some("1"))], 1),
            (vec![version(3, Some(2), Some("1"))], 1),
            (vec![revoked(version(2, Some(1), Some("1")))], 1),
            // An earlier release has rotated it.
            (vec![version(1, None, None), version(2, Some(1), None)], 1),
            (vec![version(2, Some(1), None)], 1),
        ] {
            let secret = &group(&list(&versions), "")["db"];
            assert_eq!(last_deployed_number(secret), expected, "{versions:?}");
        }
    }
}
