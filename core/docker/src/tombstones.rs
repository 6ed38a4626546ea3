//! Deletes revoked values from Docker, so that no deployment can hand them out again.
//!
//! A *tombstone* takes the place of each: a Docker secret named `revoked-ID`, with the labels of the version but not
//! its value. It keeps an earlier version from becoming current, and lets a rotation give the secret a new value.

use wardroom_engine::{Engine, EngineError};
use wardroom_keys::{OsRandom, password};

use crate::names::{REVOKED_LABEL, STACK_LABEL, TOMBSTONE_LABEL, tombstone_name, version_labels};
use crate::objects::Service;
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, jobs};
use crate::{deployments, stored_values};

/// The versions among `revoked_ids` whose values a revocation deletes.
///
/// A stack would create a deleted secret again from its `file`. Such a secret stays, so that the file is recognized.
pub(crate) fn deletable<'a>(
    docker: &EngineObjects,
    secret: &'a VersionedSecret,
    revoked_ids: &[String],
) -> Vec<&'a Version> {
    if secret.is_config() || secret.stored_versions().any(|version| version.labels().contains_key(STACK_LABEL)) {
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
        labels.entry(REVOKED_LABEL.to_owned()).or_default();
        let identity = format!("{} {} {}", original.id, original.spec.name, original.created_at.unix_ms);
        labels.insert(TOMBSTONE_LABEL.to_owned(), identity);

        let (name, filler) = (tombstone_name(&original.id), password(&OsRandom, 32));
        match stored_values::create(engine, &secret.name, &name, &filler, labels, &original.spec.templating).await {
            // An interrupted revocation may have created it.
            Err(error) if !error.mentions("already exists") => return Err(error),
            _ => engine.delete(&format!("/{}", secret.path_of(version))).await?,
        }
    }
    Ok(())
}
