//! Finds the version of a secret that has a given value. Docker never returns a value, and this crate stores no digests
//! of them. But Docker compares values: it accepts an update of a secret with the same data, and refuses any other.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tonic::Status;
use wardroom_api::ValueCheck;
use wardroom_api::v1::{CheckLevel, PlanCheck};
use wardroom_engine::Engine;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::earlier_values::DEPLOYED;
use crate::names::CONFIG;
use crate::snapshot::versions::{Version, VersionedSecret};

/// Whether the current version has this value.
pub(crate) async fn is_current(engine: &Engine, secret: &VersionedSecret, value: &SecretBytes) -> Result<bool, Status> {
    match secret.current() {
        Some(current) => has_value(engine, secret, current, value).await,
        None => Ok(false),
    }
}

async fn has_value(
    engine: &Engine,
    secret: &VersionedSecret,
    version: &Version,
    value: &SecretBytes,
) -> Result<bool, Status> {
    let data = Zeroizing::new(STANDARD.encode(value.expose()));
    if secret.name.starts_with(CONFIG) {
        return Ok(version.docker.spec.config_data == *data);
    }
    let object = format!("secrets/{}", version.docker.id);
    let compared = engine.edit(&object, |spec| {
        spec["Data"] = json!(*data);
        true
    });
    match compared.await {
        Ok(_) => Ok(true),
        Err(error) if error.mentions("only updates to Labels are allowed") => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The number of the version that got its value from the stack's file last.
pub(super) fn deployed(secret: &VersionedSecret) -> u32 {
    let Some(current) = secret.latest() else { return 0 };
    let label = current.labels().get(DEPLOYED).and_then(|number| number.parse().ok());
    // Only a rotation writes a journal. The journals of earlier releases came without this label.
    let journal = current.journal.as_ref();
    let is_deployed = |version: &&Version| version.journal.is_none() && (!version.is_unusable || version.is_revoked());
    let before = || secret.stored_versions().filter(is_deployed).last();
    match (label, journal) {
        (Some(number), _) => number,
        (None, None) => current.number,
        (None, Some(journal)) => before().map_or(journal.from_number, |version| version.number),
    }
}

/// A warning if the value is that of an earlier or revoked version, or if that cannot be determined.
pub(super) async fn check(
    engine: &Engine,
    secret: &VersionedSecret,
    value: &SecretBytes,
) -> Result<Option<PlanCheck>, Status> {
    let current = secret.current().map_or(u32::MAX, |current| current.number);
    let deployed = deployed(secret);
    let mut changed_back = None;
    for version in secret.stored_versions().filter(|version| version.number < current || version.is_revoked()) {
        if !has_value(engine, secret, version, value).await? {
            continue;
        }
        if version.number >= deployed || version.is_revoked() {
            return Ok(Some(warning(ValueCheck::UsedBefore { version: version.number })));
        }
        changed_back = Some(warning(ValueCheck::DeployedBefore { version: version.number }));
    }
    let is_known = deployed == 0 || secret.stored_versions().any(|version| version.number == deployed);
    Ok(if is_known { changed_back } else { Some(warning(ValueCheck::NotComparable { version: deployed })) })
}

fn warning(check: ValueCheck<'_>) -> PlanCheck {
    PlanCheck { level: CheckLevel::Warn.into(), text: check.to_string() }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::names::{REVOKED_LABEL, VERSION_LABEL};
    use crate::rotation_journal::{Journal, Phase, ROTATION_LABEL};
    use crate::snapshot::versions::group;
    use crate::tests::{journal, list};

    /// A version that a rotation from `from` has created, or `docker stack deploy`.
    fn version(number: u32, from: Option<u32>, label: Option<&str>) -> Value {
        let mut labels = json!({ "com.wardroom.secret": "db", VERSION_LABEL: number.to_string() });
        if let Some(from_number) = from {
            let journal = Journal { from_number, ..journal(Phase::Done) };
            labels[ROTATION_LABEL] = json!(journal.to_json());
        }
        if let Some(label) = label {
            labels[DEPLOYED] = json!(label);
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
            assert_eq!(deployed(secret), expected, "{versions:?}");
        }
    }
}
