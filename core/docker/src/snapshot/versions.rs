//! Presents several Docker secrets, such as `db` and `db_v2`, as the versions of one wardroom secret.
//!
//! Only wardroom's labels decide which Docker secrets belong together, because secrets with similar names may belong to
//! different programs. A Docker secret without these labels counts as a secret of its own, with one version.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::audit::Event;
use wardroom_api::v1::AuditRecord;
use wardroom_engine::objects::Labels;

use super::EngineObjects;
use crate::names::{
    CONFIG_PREFIX, REVOKED_LABEL, SECRET_LABEL, STACK_LABEL, TOMBSTONE_LABEL, VERSION_LABEL, VersionName, collection,
    display_name, id_from_name, is_internal_label,
};
use crate::objects::{Secret, ServiceSpec};
use crate::owner::{OWNER_LABEL, Owner, OwnerLabel};
use crate::rotation_journal::{Journal, ROTATION_LABEL};

/// One Docker secret or config, as a version of a wardroom secret.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) docker: Secret,
    pub(crate) number: u32,
    /// The stored progress of the rotation that created this version. `None` if no rotation has created it.
    pub(crate) journal: Option<Journal>,
    /// Whether the version must not be given to services. That is the case if it is revoked, or if the stored progress
    /// of its rotation is in a format that this release cannot read.
    pub(crate) is_revoked_or_unreadable: bool,
}

impl Version {
    fn new(docker: &Secret) -> Self {
        let labels = &docker.spec.labels;
        let journal = Journal::from_labels(labels);
        let has_unreadable_journal = labels.contains_key(ROTATION_LABEL) && journal.is_none();
        let is_revoked_or_unreadable = labels.contains_key(REVOKED_LABEL) || has_unreadable_journal;
        Self { docker: docker.clone(), number: version_number(docker), journal, is_revoked_or_unreadable }
    }

    pub(crate) fn name(&self) -> VersionName {
        VersionName { id: self.docker.id.clone(), name: self.docker.spec.name.clone() }
    }

    pub(crate) fn labels(&self) -> &Labels {
        &self.docker.spec.labels
    }

    /// The labels that the next version gets. With the stack's label, `docker stack rm` would delete a value that no
    /// stack file has.
    pub(crate) fn inherited_labels(&self) -> Labels {
        let mut labels = self.labels().clone();
        labels.retain(|label, _| !is_internal_label(label) && label != STACK_LABEL);
        labels
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.labels().contains_key(REVOKED_LABEL)
    }

    /// Whether Docker has only the labels of this revoked version.
    pub(crate) fn is_tombstone(&self) -> bool {
        self.labels().contains_key(TOMBSTONE_LABEL)
    }

    /// Whether a stack has created this version after one of the same name was revoked and deleted. The stack's file
    /// probably still had the revoked value, but nothing is left to compare it with.
    pub(crate) fn may_be_revoked(&self, secret: &str, records: &[AuditRecord]) -> bool {
        if !self.labels().contains_key(STACK_LABEL) || self.is_revoked() {
            return false;
        }
        let newest_first = records.iter().rev().filter(|record| record.object == secret);
        let mut since_last_value =
            newest_first.take_while(|record| !["secret.create", "secret.rotate"].contains(&record.action.as_str()));
        since_last_value.any(|record| match record.event() {
            Some(Event::RevokedOnSwarm { versions, .. }) => {
                versions.iter().any(|(name, id)| *name == self.docker.spec.name && *id != self.docker.id)
            }
            _ => false,
        })
    }

    /// Whether a driver plugin provides the value, so that Docker does not store it.
    pub(crate) fn has_driver(&self) -> bool {
        !self.docker.spec.driver.name.is_empty()
    }

    /// Whether this version has replaced the one before it.
    ///
    /// It has not if its rotation was rolled back. If the rotation's journal cannot be read, the outcome is unknown,
    /// and the answer is no unless the version is revoked. A version without a journal has always taken effect.
    pub(crate) fn has_taken_effect(&self) -> bool {
        if let Some(journal) = &self.journal {
            return !journal.is_rollback();
        }
        let has_unreadable_journal = self.labels().contains_key(ROTATION_LABEL);
        !has_unreadable_journal || self.is_revoked()
    }
}

/// A secret or config with all its versions, oldest first.
#[derive(Clone)]
pub(crate) struct VersionedSecret {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) versions: Vec<Version>,
}

impl VersionedSecret {
    /// Returns the current version, which a service gets when it is given this secret.
    ///
    /// Returns `None` if the latest version is revoked. An earlier version must not take its place, because that one
    /// was replaced for a reason.
    pub(crate) fn current(&self) -> Option<&Version> {
        let latest = self.latest()?;
        (!latest.is_revoked_or_unreadable).then_some(latest)
    }

    /// Returns the number of the current version, or 0 if there is none.
    pub(crate) fn current_number(&self) -> u32 {
        self.current().map_or_default(|current| current.number)
    }

    /// Returns the newest stored version whose rotation was not rolled back, even if it is revoked.
    pub(crate) fn latest(&self) -> Option<&Version> {
        self.stored_versions().filter(|version| version.has_taken_effect()).last()
    }

    /// Returns the versions that Docker has not deleted.
    pub(crate) fn stored_versions(&self) -> impl Iterator<Item = &Version> {
        self.versions.iter().filter(|version| !version.docker.is_removed())
    }

    /// Returns the version with this Docker id, unless Docker has deleted it.
    pub(crate) fn stored_version(&self, id: &str) -> Option<&Version> {
        self.stored_versions().find(|version| version.docker.id == id)
    }

    /// Whether Docker still stores any version of this secret. A fully deleted secret is still listed as long as
    /// containers have its files.
    pub(crate) fn has_stored_version(&self) -> bool {
        self.stored_versions().next().is_some()
    }

    pub(crate) fn is_config(&self) -> bool {
        self.name.starts_with(CONFIG_PREFIX)
    }

    /// Returns Docker's ids of all versions.
    pub(crate) fn version_ids(&self) -> Vec<String> {
        self.versions.iter().map(|version| version.docker.id.clone()).collect()
    }

    /// Returns the journals of all rotations of this secret, including finished ones.
    pub(crate) fn journals(&self) -> impl Iterator<Item = &Journal> {
        self.versions.iter().filter_map(|version| version.journal.as_ref())
    }

    /// Returns the new version and the journal of the secret's running rotation, if there is one.
    pub(crate) fn running_rotation(&self) -> Option<(&Version, &Journal)> {
        for version in self.stored_versions() {
            if let Some(journal) = &version.journal
                && journal.is_running()
            {
                return Some((version, journal));
            }
        }
        None
    }

    /// Returns the service's secret files that a rotation has to switch to the new version. Each file name maps to the
    /// version that the file has now.
    ///
    /// The rotation goes from the version `from_number` to the Docker object `new_id`, which is `None` until that
    /// object has been created. If the service uses one of these two, only its files with `from_number` are switched.
    /// Any even older version that it also mounts is left alone, since the service may need it, for example to check
    /// old signatures. If the service uses neither of the two, all its files with this secret are switched.
    pub(crate) fn files_to_rotate(
        &self,
        spec: &ServiceSpec,
        from_number: u32,
        new_id: Option<&str>,
    ) -> BTreeMap<String, VersionName> {
        let from_versions = self.versions.iter().filter(|version| version.number == from_number);
        let from_ids: Vec<String> = from_versions.map(|version| version.docker.id.clone()).collect();
        let files = spec.files_using(&from_ids);
        if !files.is_empty() || new_id.is_some_and(|new_id| spec.has_version(new_id)) {
            return files;
        }
        spec.files_using(&self.version_ids())
    }

    /// Returns the path of a version in Docker's API, such as `secrets/ID`.
    pub(crate) fn path_of(&self, version: &Version) -> String {
        format!("{}/{}", collection(&self.name), version.docker.tombstone_id.as_ref().unwrap_or(&version.docker.id))
    }

    /// Returns the service of a wardroom cluster that copies this secret into the Swarm and keeps it up to date.
    /// Returns `None` for a secret that is managed in the Swarm itself.
    pub(crate) fn owner(&self) -> Option<Owner> {
        let label = self.stored_versions().find_map(|version| OwnerLabel::from_labels(version.labels()))?;
        Some(label.owner)
    }

    pub(crate) fn next_number(&self) -> u32 {
        match self.versions.last() {
            Some(newest) => newest.number + 1,
            None => 1,
        }
    }

    /// Returns Docker's name for the version `number`. Version 3 is `db_v3`, whether the secret is `db` or `db_v1`.
    pub(crate) fn docker_name_for(&self, number: u32) -> String {
        let name = display_name(&self.name);
        let base_name = match split_version_suffix(name) {
            Some((base_name, _)) => base_name,
            None => name,
        };
        format!("{base_name}_v{number}")
    }
}

/// Adds the "revoked" label to each version that the audit log lists as revoked. This changes only the in-memory copy.
///
/// The label may be missing in Docker, because `docker stack deploy` replaces all labels of a secret.
pub(crate) fn restore_revocations(docker: &mut EngineObjects) {
    let mut revoked_ids = BTreeSet::new();
    for record in &docker.audit_records {
        if let Some(Event::RevokedOnSwarm { versions, .. }) = record.event() {
            revoked_ids.extend(versions.into_iter().map(|(_name, id)| id));
        }
    }
    for version in docker.secrets.iter_mut().chain(&mut docker.configs) {
        if revoked_ids.contains(version.id.as_str()) {
            version.spec.labels.insert(REVOKED_LABEL.to_owned(), String::new());
        }
    }
}

/// Gives each tombstone the identity of its version, by which tasks and journals refer to it. Leaves it out if Docker
/// still has that version, or another tombstone of it. This changes only the in-memory copy.
pub(crate) fn resolve_tombstones(docker: &mut EngineObjects) {
    let mut stored_ids: BTreeSet<String> = docker.secrets.iter().map(|secret| secret.id.clone()).collect();
    docker.secrets.retain_mut(|secret| {
        let identity = secret.spec.labels.get(TOMBSTONE_LABEL).map_or("", String::as_str);
        let [id, name, created_ms] = identity.split(' ').collect::<Vec<_>>()[..] else { return true };
        secret.tombstone_id = Some(std::mem::replace(&mut secret.id, id.to_owned()));
        name.clone_into(&mut secret.spec.name);
        secret.created_at.unix_ms = created_ms.parse().unwrap_or_default();
        stored_ids.insert(id.to_owned())
    });
}

/// Splits `db_v2` into `db` and 2. Returns `None` for a name without such a suffix.
fn split_version_suffix(name: &str) -> Option<(&str, u32)> {
    let (base_name, number) = name.rsplit_once("_v")?;
    Some((base_name, number.parse().ok()?))
}

/// Returns the version number of a Docker object: from its label, or else from the suffix of its name, or else 1.
fn version_number(object: &Secret) -> u32 {
    if let Some(label) = object.spec.labels.get(VERSION_LABEL)
        && let Ok(number) = label.parse()
    {
        return number;
    }
    match split_version_suffix(&object.spec.name) {
        Some((_, number)) => number,
        None => 1,
    }
}

/// Groups Docker's secrets or configs into versioned secrets, by name. `prefix` is put before each name.
pub(crate) fn group(objects: &[Secret], prefix: &str) -> BTreeMap<String, VersionedSecret> {
    let mut secrets: BTreeMap<String, VersionedSecret> = BTreeMap::new();
    for object in objects {
        let name = format!("{prefix}{}", object.spec.labels.get(SECRET_LABEL).unwrap_or(&object.spec.name));
        let secret = secrets.entry(name.clone()).or_insert_with(|| VersionedSecret {
            id: id_from_name(&name),
            name,
            versions: Vec::new(),
        });
        secret.versions.push(Version::new(object));
    }

    for secret in secrets.values_mut() {
        if let Some((position, number)) = number_of_recreated_base(secret) {
            secret.versions[position].number = number;
        }
        // A secret can have its current version twice, for example as both `db_v3` and `db`.
        // The copy named `db` has no journal. Sort it first, so that the copy with the journal counts as latest.
        secret.versions.sort_by_key(|version| (version.number, version.journal.is_some()));
    }
    secrets
}

/// Finds the position and the number of the version with the base name, if it has no labels and is not the first one.
/// It is either a rotation's copy whose labels a deployment has replaced, or a value that somebody has stored since.
fn number_of_recreated_base(secret: &VersionedSecret) -> Option<(usize, u32)> {
    let position = secret
        .versions
        .iter()
        .position(|version| !version.docker.is_removed() && !version.labels().contains_key(SECRET_LABEL))?;
    let base = &secret.versions[position].docker;
    let earlier =
        secret.stored_versions().filter(|version| version.docker.created_at.unix_ms < base.created_at.unix_ms);
    let previous = earlier.max_by_key(|version| version.number)?;
    match &previous.journal {
        Some(journal) if journal.base_id.as_ref() == Some(&base.id) => Some((position, previous.number)),
        // A running rotation or a sync service replaces that value.
        Some(journal) if journal.is_running() || journal.ended_ms > base.created_at.unix_ms => None,
        _ => (secret.owner().is_none() || base.spec.labels.contains_key(OWNER_LABEL))
            .then_some((position, previous.number + 1)),
    }
}
