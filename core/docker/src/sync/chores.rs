//! Decides which cleanup a synced secret needs: moving services from an earlier version to the current one, removing
//! revoked versions from services, and deleting versions that are no longer needed. Nothing here does I/O.
//!
//! Docker need not keep earlier versions, because the wardroom cluster has them. Deleting them frees the secret's base
//! name for the current value, so that a stack file with that name always deploys the current value.

use std::collections::BTreeSet;

use super::copies::Copies;
use crate::deployments;
use crate::names::{VersionName, display_name};
use crate::objects::Service;
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, runs_once};

/// One change to the Swarm that cleans up a secret.
pub(super) enum Chore<'a> {
    /// Replaces the versions with the ids `from` in the service's files by the version `to`.
    Move { service: &'a Service, from: BTreeSet<String>, to: VersionName },
    /// Removes the files that use the versions with the ids `from` from the service.
    Remove { service: &'a Service, from: BTreeSet<String> },
    /// Overwrites the service's previous spec, so that no rollback can return to a version that is about to be deleted.
    DropPreviousSpec(&'a Service),
    /// Deletes the version from Docker's store.
    Delete(&'a Version),
}

/// Returns the chores that can be done now for `secret`, in the order in which to do them.
///
/// `current` is the version that the services should use, or `None` if the task has no value for the secret. While a
/// rotation is running, only revoked versions are cleaned up.
pub(super) fn plan<'a>(
    docker: &'a EngineObjects,
    secret: &'a VersionedSecret,
    current: Option<&Version>,
    copies: &Copies,
) -> Vec<Chore<'a>> {
    let is_rotating = secret.running_rotation().is_some();
    let is_fully_revoked = current.is_none() && secret.latest().is_some_and(|latest| copies.is_revoked(latest));
    let planner = Planner { docker, secret, current, copies, is_rotating, is_fully_revoked };

    let mut chores: Vec<Chore<'a>> =
        docker.services.iter().filter_map(|service| planner.service_chore(service)).collect();

    // The version with the base name is deleted last, so that this name is missing for as short a time as possible.
    let mut versions: Vec<&Version> = secret.stored_versions().collect();
    versions.sort_by_key(|version| planner.has_base_name(version));
    for version in versions {
        if planner.should_delete(version) {
            chores.extend(planner.deletion_chores(version));
        }
    }
    chores
}

/// The inputs from which the chores of one secret are decided.
struct Planner<'a, 'b> {
    docker: &'a EngineObjects,
    secret: &'a VersionedSecret,
    /// The version that the services should use, or `None` if the task has no value for the secret.
    current: Option<&'b Version>,
    copies: &'b Copies,
    is_rotating: bool,
    /// Whether the latest version is revoked and nothing replaces it. All versions then count as revoked, so that the
    /// next deployment fails instead of getting an earlier value.
    is_fully_revoked: bool,
}

impl<'a> Planner<'a, '_> {
    /// Returns the chore that takes revoked or outdated versions out of the service, if it needs one.
    fn service_chore(&self, service: &'a Service) -> Option<Chore<'a>> {
        let used_versions: Vec<&Version> =
            self.secret.stored_versions().filter(|version| service.spec.has_version(&version.docker.id)).collect();
        if used_versions.is_empty() || runs_once(self.docker, service) {
            return None;
        }

        let should_move_forward = self.lacks_current(&used_versions)
            && !self.is_rotating
            && deployments::find_obstacle(self.docker, service).is_none();
        let from: BTreeSet<String> = used_versions
            .iter()
            .filter(|version| should_move_forward || self.counts_as_revoked(version))
            .map(|version| version.docker.id.clone())
            .collect();
        if from.is_empty() {
            return None;
        }

        match self.current {
            Some(current) => Some(Chore::Move { service, from, to: current.name() }),
            None => Some(Chore::Remove { service, from }),
        }
    }

    /// Whether there is a current version, and a service with `used_versions` does not have it. A service that has an
    /// earlier version next to the current one needs both, for example to check older signatures.
    fn lacks_current(&self, used_versions: &[&Version]) -> bool {
        let Some(current) = self.current else { return false };
        used_versions.iter().all(|version| version.number != current.number)
    }

    /// Whether the version should be deleted from Docker as soon as no service depends on it.
    fn should_delete(&self, version: &Version) -> bool {
        if self.counts_as_revoked(version) {
            return !self.must_outlast_earlier_versions(version);
        }
        !self.is_rotating && self.is_obsolete(version)
    }

    /// Whether this is the revoked latest version, and Docker still has an earlier one that is not revoked itself. That
    /// earlier version would become current again if the latest one were deleted first.
    fn must_outlast_earlier_versions(&self, version: &Version) -> bool {
        if !self.is_fully_revoked || !self.is_latest(version) {
            return false;
        }
        self.secret.stored_versions().any(|other| other.number < version.number && !self.copies.is_revoked(other))
    }

    /// Whether Docker no longer needs to keep a version that is not revoked.
    fn is_obsolete(&self, version: &Version) -> bool {
        let Some(current) = self.current else {
            // The latest version stays, because Docker has its only copy after `wardroom secret rm`.
            return self.copies.is_destroyed(version) && !self.is_latest(version);
        };
        if version.number == current.number {
            return false;
        }
        // A value from before a take-over exists only in Docker. It is kept, unless it occupies the base name.
        let came_from_cluster = !self.copies.values_of(version).is_empty();
        came_from_cluster || self.has_base_name(version)
    }

    /// Returns the next steps towards deleting the version, or nothing while a service still needs it.
    fn deletion_chores(&self, version: &'a Version) -> Vec<Chore<'a>> {
        let docker = self.docker;
        let id = &version.docker.id;
        // Docker refuses to delete a version that a service's spec uses.
        if docker.services.iter().any(|service| service.spec.has_version(id)) {
            return Vec::new();
        }

        let previous_users: Vec<&Service> = docker
            .services
            .iter()
            .filter(|service| service.previous_spec_has_version(id) && !runs_once(docker, service))
            .collect();
        if previous_users.is_empty() {
            return vec![Chore::Delete(version)];
        }

        // An unfinished update may still need its previous spec for a rollback, unless that has a revoked value.
        if !self.counts_as_revoked(version)
            && previous_users.iter().any(|service| deployments::may_roll_back(docker, service))
        {
            return Vec::new();
        }
        previous_users.into_iter().map(Chore::DropPreviousSpec).collect()
    }

    fn counts_as_revoked(&self, version: &Version) -> bool {
        self.is_fully_revoked || self.copies.is_revoked(version)
    }

    fn is_latest(&self, version: &Version) -> bool {
        self.secret.latest().is_some_and(|latest| latest.number == version.number)
    }

    /// Whether Docker stores the version under the secret's own name, without a version suffix.
    fn has_base_name(&self, version: &Version) -> bool {
        version.docker.spec.name == display_name(&self.secret.name)
    }
}
