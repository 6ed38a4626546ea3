//! Deletes revoked values from Docker, so that no deployment can hand them out again.
//!
//! A *tombstone* takes the place of each: a Docker secret named `revoked-ID`, with the labels of the version but not
//! its value. It keeps an earlier version from becoming current, and lets a rotation give the secret a new value.
//!
//! A stack would create a deleted base name again from its `file`, so that tombstone is named `DB` for `db`. Docker's
//! store ignores case, and refuses another value under that name. Its client does not, and finds no `external` secret.

use wardroom_engine::{Engine, EngineError};
use wardroom_keys::{OsRandom, password};

use crate::names::{REVOKED_LABEL, STACK_LABEL, TOMBSTONE_LABEL, version_labels};
use crate::objects::Service;
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, jobs};
use crate::{deployments, stored_values};

/// The versions among `revoked_ids` whose values a revocation deletes.
///
/// A stack's secret keeps them while it has a current version, because `wardroom stack deploy` compares its `file` with
/// them.
pub(crate) fn deletable<'a>(
    docker: &EngineObjects,
    secret: &'a VersionedSecret,
    revoked_ids: &[String],
) -> Vec<&'a Version> {
    let is_from_file = secret.stored_versions().any(|version| version.labels().contains_key(STACK_LABEL));
    let keeps_current = secret.current().is_some_and(|current| !revoked_ids.contains(&current.docker.id));
    if secret.is_config() || (is_from_file && keeps_current) {
        return Vec::new();
    }
    let needs = |service: &Service, id: &str| {
        if service.spec.has_any_version(revoked_ids) {
            service.spec.has_version(id) && jobs::is_at_work(docker, service)
        } else {
            service.previous_spec_has_version(id) && deployments::may_roll_back(docker, service)
        }
    };
    let revoked = secret.stored_versions().filter(|version| revoked_ids.contains(&version.docker.id));
    revoked
        .filter(|version| !version.is_tombstone() && !version.has_driver())
        .filter(|version| !docker.services.iter().any(|service| needs(service, &version.docker.id)))
        .collect()
}

/// Replaces versions that no service uses any more with tombstones.
pub(crate) async fn replace(
    engine: &Engine,
    docker: &EngineObjects,
    secret: &VersionedSecret,
    revoked_ids: &[String],
) -> Result<(), EngineError> {
    let versions = deletable(docker, secret, revoked_ids);
    for service in docker.services.iter().filter(|service| !jobs::would_run_again(docker, service)) {
        if versions.iter().any(|version| service.previous_spec_has_version(&version.docker.id)) {
            deployments::drop_previous_spec(engine, service).await?;
        }
    }
    for version in versions {
        let original = &version.docker;
        let mut labels = version.labels().clone();
        labels.extend(version_labels(&secret.name, version.number));
        labels.remove(STACK_LABEL);
        labels.entry(REVOKED_LABEL.to_owned()).or_default();
        let identity = format!("{} {} {}", original.id, original.spec.name, original.created_at.unix_ms);
        labels.insert(TOMBSTONE_LABEL.to_owned(), identity);

        let filler = password(&OsRandom, 32);
        let create = async |name: &str| {
            let templating = &original.spec.templating;
            match stored_values::create(engine, &secret.name, name, &filler, labels.clone(), templating).await {
                // An interrupted revocation or a deployment may have created it.
                Err(error) if error.mentions("already exists") => Ok(false),
                result => result.map(|_| true),
            }
        };
        // The base name is not free until the version is deleted, and an interruption must leave a tombstone.
        let name = format!("revoked-{}", original.id);
        create(&name).await?;
        engine.delete(&format!("/{}", secret.path_of(version))).await?;
        let swapped: String = secret.name.chars().map(swap_case).collect();
        if original.spec.name == secret.name && swapped != secret.name && create(&swapped).await? {
            engine.delete(&format!("/secrets/{name}")).await?;
        }
    }
    Ok(())
}

fn swap_case(letter: char) -> char {
    if letter.is_ascii_lowercase() { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() }
}
