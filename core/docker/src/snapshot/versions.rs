//! Groups Docker secrets into versions of one secret, by wardroom's labels and never by name. Secrets with similar
//! names may belong to different programs, so a secret without these labels has one version.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::audit::Event;
use wardroom_engine::objects::Labels;

use super::EngineObjects;
use crate::names::{
    REMOVED_LABEL, REVOKED_LABEL, SECRET_LABEL, VERSION_LABEL, VersionName, collection, id_from_name, shown,
};
use crate::objects::{Secret, ServiceSpec};
use crate::owner::{Owner, OwnerLabel};
use crate::rotation_journal::{Journal, ROTATION_LABEL};

/// One of Docker's secrets or configs.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) docker: Secret,
    pub(crate) number: u32,
    pub(crate) journal: Option<Journal>,
    /// Whether the version is revoked, or has a journal in a newer, unknown format.
    pub(crate) is_unusable: bool,
}

impl Version {
    pub(crate) fn name(&self) -> VersionName {
        VersionName { id: self.docker.id.clone(), name: self.docker.spec.name.clone() }
    }

    pub(crate) fn labels(&self) -> &Labels {
        &self.docker.spec.labels
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.labels().contains_key(REVOKED_LABEL)
    }
}

/// All versions of one secret, oldest first.
#[derive(Clone)]
pub(crate) struct VersionedSecret {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) versions: Vec<Version>,
}

impl VersionedSecret {
    /// The version that new grants get. There is none if the latest one is revoked, because an earlier one was replaced
    /// for a reason.
    pub(crate) fn current(&self) -> Option<&Version> {
        self.latest().filter(|latest| !latest.is_unusable)
    }

    /// The newest stored version whose rotation was not rolled back, even if it is revoked.
    pub(crate) fn latest(&self) -> Option<&Version> {
        let is_candidate = |version: &&Version| match &version.journal {
            Some(journal) => !journal.is_rollback(),
            None => !version.is_unusable || version.is_revoked(),
        };
        self.stored_versions().filter(is_candidate).last()
    }

    /// The versions that Docker still has.
    pub(crate) fn stored_versions(&self) -> impl Iterator<Item = &Version> {
        self.versions.iter().filter(|version| !version.labels().contains_key(REMOVED_LABEL))
    }

    pub(crate) fn version_ids(&self) -> Vec<String> {
        self.versions.iter().map(|version| version.docker.id.clone()).collect()
    }

    /// The journals of the rotations to its versions.
    pub(crate) fn journals(&self) -> impl Iterator<Item = &Journal> {
        self.versions.iter().filter_map(|version| version.journal.as_ref())
    }

    /// The version to which a rotation is under way, with its journal.
    pub(crate) fn running_rotation(&self) -> Option<(&Version, &Journal)> {
        let mut journals = self.stored_versions().filter_map(|version| Some((version, version.journal.as_ref()?)));
        journals.find(|(_, journal)| !journal.is_over() && !journal.is_stuck())
    }

    /// The files of a spec that a rotation from version `from` to the Docker object `new` replaces. An earlier version
    /// beside one of those two stays, for example to check older signatures.
    pub(crate) fn files_to_rotate(
        &self,
        spec: &ServiceSpec,
        from: u32,
        new: Option<&str>,
    ) -> BTreeMap<String, VersionName> {
        let previous = self.versions.iter().filter(|version| version.number == from);
        let files = spec.files_using(&previous.map(|version| version.docker.id.clone()).collect::<Vec<_>>());
        if !files.is_empty() || new.is_some_and(|new| spec.has_version(new)) {
            return files;
        }
        spec.files_using(&self.version_ids())
    }

    /// The path of its versions in Docker's API.
    pub(crate) fn path_of(&self, version: &Version) -> String {
        format!("{}/{}", collection(&self.name), version.docker.id)
    }

    /// The service that syncs the secret from a wardroom cluster.
    pub(crate) fn owner(&self) -> Option<Owner> {
        self.stored_versions().find_map(|version| Some(OwnerLabel::from_labels(version.labels())?.owner))
    }

    pub(crate) fn next_number(&self) -> u32 {
        self.versions.last().map_or(1, |newest| newest.number + 1)
    }

    /// Docker's name for another version: `db_v3` for `db` and for `db_v1`.
    pub(crate) fn docker_name_for(&self, number: u32) -> String {
        format!("{}_v{number}", split(shown(&self.name)).0)
    }
}

/// Marks the versions that the audit records list as revoked, because `docker stack deploy` replaces their labels.
pub(crate) fn restore_revocations(docker: &mut EngineObjects) {
    let mut revoked = BTreeSet::new();
    for record in &docker.audit_records {
        if let Some(Event::RevokedOnSwarm { versions, .. }) = record.event() {
            revoked.extend(versions.into_iter().map(|(_, id)| id));
        }
    }
    for version in docker.secrets.iter_mut().chain(&mut docker.configs) {
        if revoked.contains(version.id.as_str()) {
            version.spec.labels.insert(REVOKED_LABEL.to_owned(), String::new());
        }
    }
}

/// Splits `db_v2` into `db` and 2.
fn split(name: &str) -> (&str, Option<u32>) {
    let numbered = name.rsplit_once("_v").and_then(|(base, number)| Some((base, number.parse().ok()?)));
    numbered.map_or((name, None), |(base, number)| (base, Some(number)))
}

/// Groups objects into secrets, by name. Names of configs get the `prefix`.
pub(crate) fn group(objects: &[Secret], prefix: &str) -> BTreeMap<String, VersionedSecret> {
    let mut secrets: BTreeMap<String, VersionedSecret> = BTreeMap::new();
    for docker in objects {
        let labels = &docker.spec.labels;
        let name = format!("{prefix}{}", labels.get(SECRET_LABEL).unwrap_or(&docker.spec.name));
        let number = labels.get(VERSION_LABEL).and_then(|number| number.parse().ok());
        let journal = Journal::from_labels(labels);
        let version = Version {
            docker: docker.clone(),
            number: number.or(split(&docker.spec.name).1).unwrap_or(1),
            is_unusable: labels.contains_key(REVOKED_LABEL)
                || (labels.contains_key(ROTATION_LABEL) && journal.is_none()),
            journal,
        };
        let new = || VersionedSecret { id: id_from_name(&name), name: name.clone(), versions: Vec::new() };
        secrets.entry(name.clone()).or_insert_with(new).versions.push(version);
    }
    for secret in secrets.values_mut() {
        // A synced secret can have its current version a second time, under its first name.
        secret.versions.sort_by_key(|version| (version.number, version.journal.is_some()));
    }
    secrets
}
