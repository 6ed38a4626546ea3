//! Plans the cleanup steps ("chores") for a secret that is synced into a Docker Swarm. Nothing here does I/O.
//!
//! A chore moves a service from an earlier version to the current one, removes a revoked version from a service, or
//! deletes a version that is no longer needed.
//!
//! Docker need not keep earlier versions, because the wardroom cluster has them. Deleting them also frees the secret's
//! base name (`db` rather than `db_v2`) for the current value, so that a stack file with that name deploys the current
//! value.

use std::collections::BTreeSet;

use super::copies::Copies;
use crate::deployments;
use crate::names::{VersionName, display_name};
use crate::objects::Service;
use crate::snapshot::EngineObjects;
use crate::snapshot::jobs::{self, runs_once};
use crate::snapshot::versions::{Version, VersionedSecret};

/// One change to the Swarm that cleans up a secret.
pub(super) enum Chore<'a> {
    /// Updates the service, so that its files use the version `to` instead of the versions whose Docker ids are in
    /// `from`.
    Move { service: &'a Service, from: BTreeSet<String>, to: VersionName },
    /// Updates the service, so that it no longer has the files that use the versions whose Docker ids are in `from`.
    Remove { service: &'a Service, from: BTreeSet<String> },
    /// Overwrites the service's previous spec, so that no rollback can return to a version that is about to be deleted.
    DropPreviousSpec(&'a Service),
    /// Lets a parked job run.
    Unpark(&'a Service),
    /// Deletes the version from Docker's store.
    Delete(&'a Version),
}

/// Returns the cleanup steps ("chores") that can be done now for `secret`, in the order in which to do them: first
/// taking old or revoked versions out of the services, and then deleting those versions.
///
/// `current` is the version that the services should use, or `None` if the wardroom cluster no longer provides a value
/// for the secret. While a rotation is running, only revoked versions are cleaned up.
pub(super) fn plan<'a>(
    docker: &'a EngineObjects,
    secret: &'a VersionedSecret,
    current: Option<&Version>,
    copies: &Copies,
) -> Vec<Chore<'a>> {
    let is_rotating = secret.running_rotation().is_some();
    let are_all_versions_revoked = current.is_none() && secret.latest().is_some_and(|latest| copies.is_revoked(latest));
    let planner = ChorePlanner { docker, secret, current, copies, is_rotating, are_all_versions_revoked };

    let mut chores: Vec<Chore<'a>> =
        docker.services.iter().filter_map(|service| planner.service_chore(service)).collect();

    // Delete the version with the base name (`db` rather than `db_v2`) last. Stack files refer to that name, so it
    // should be missing for as short a time as possible before it is created again.
    let mut versions: Vec<&Version> = secret.stored_versions().collect();
    versions.sort_by_key(|version| planner.has_base_name(version));
    for version in versions {
        if planner.should_delete(version) {
            chores.extend(planner.deletion_chores(version));
        }
    }
    chores
}

/// Everything that is needed to decide which cleanup steps one synced secret needs.
struct ChorePlanner<'a, 'b> {
    docker: &'a EngineObjects,
    secret: &'a VersionedSecret,
    /// The version that the services should use, or `None` if the wardroom cluster no longer provides a value for the
    /// secret.
    current: Option<&'b Version>,
    copies: &'b Copies,
    is_rotating: bool,
    /// Whether the latest version is revoked and no new value replaces it. All versions are then treated as revoked, so
    /// that the next stack deployment fails instead of getting an earlier value.
    are_all_versions_revoked: bool,
}

impl<'a> ChorePlanner<'a, '_> {
    /// Returns the chore that takes revoked or outdated versions out of the service, if it needs one.
    ///
    /// Revoked versions are taken out at once. Outdated ones are replaced only when that disturbs neither a rotation
    /// nor a deployment. A job is changed only after it has finished.
    fn service_chore(&self, service: &'a Service) -> Option<Chore<'a>> {
        let used_versions: Vec<&Version> =
            self.secret.stored_versions().filter(|version| service.spec.has_version(&version.docker.id)).collect();
        if used_versions.is_empty() || jobs::is_at_work(self.docker, service) {
            return None;
        }
        if deployments::should_unpark(service) && !used_versions.iter().any(|version| self.counts_as_revoked(version)) {
            return Some(Chore::Unpark(service));
        }

        let should_move_forward = self.lacks_current_version(&used_versions)
            && !self.is_rotating
            && (runs_once(self.docker, service) || deployments::find_obstacle(self.docker, service).is_none());
        let replaced_ids: BTreeSet<String> = used_versions
            .iter()
            .filter(|version| should_move_forward || self.counts_as_revoked(version))
            .map(|version| version.docker.id.clone())
            .collect();
        if replaced_ids.is_empty() {
            return None;
        }

        match self.current {
            Some(current) => Some(Chore::Move { service, from: replaced_ids, to: current.name() }),
            None => Some(Chore::Remove { service, from: replaced_ids }),
        }
    }

    /// Whether a service that mounts `used_versions` is missing the current version. False if there is no current
    /// version.
    ///
    /// A service that mounts an earlier version next to the current one is not behind. It needs both, for example to
    /// check older signatures.
    fn lacks_current_version(&self, used_versions: &[&Version]) -> bool {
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

    /// Whether the deletion of `version` has to wait until the earlier versions are gone.
    ///
    /// That applies to a revoked latest version while Docker still has an earlier one that is not revoked. If the
    /// latest version were deleted first, the earlier one would become current again.
    fn must_outlast_earlier_versions(&self, version: &Version) -> bool {
        if !self.are_all_versions_revoked || !self.is_latest(version) {
            return false;
        }
        self.secret.stored_versions().any(|other| other.number < version.number && !self.copies.is_revoked(other))
    }

    /// Whether Docker no longer needs to keep a version that is not revoked.
    fn is_obsolete(&self, version: &Version) -> bool {
        let Some(current) = self.current else {
            // Delete only what the cluster has destroyed. Even then the latest version stays: after
            // `wardroom secret rm`, Docker has the only copy of the value.
            return self.copies.is_destroyed(version) && !self.is_latest(version);
        };
        if version.number == current.number {
            return false;
        }
        // A version from the wardroom cluster can go, since the cluster has its value too. A version that was in the
        // Swarm before syncing began exists nowhere else. It is kept, unless it occupies the secret's base name, which
        // the current value needs.
        let came_from_cluster = !self.copies.values_of(version).is_empty();
        let has_value_of_base_name = version.journal.as_ref().is_some_and(|journal| journal.base_id.is_some());
        came_from_cluster || self.has_base_name(version) || has_value_of_base_name
    }

    /// Returns the cleanup step (chore) that deletes the version from Docker. If services could still roll back to the
    /// version, returns steps that drop their previous specs instead, so that it can be deleted later. Returns nothing
    /// while a service still needs the version.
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
            .filter(|service| service.previous_spec_has_version(id) && !jobs::would_run_again(docker, service))
            .collect();
        if previous_users.is_empty() {
            return vec![Chore::Delete(version)];
        }

        // Some services have the version in their previous spec. If one of them is being updated, it may need that spec
        // for a rollback, so wait. A revoked value is removed regardless.
        if !self.counts_as_revoked(version)
            && previous_users.iter().any(|service| deployments::may_roll_back(docker, service))
        {
            return Vec::new();
        }
        previous_users.into_iter().map(Chore::DropPreviousSpec).collect()
    }

    fn counts_as_revoked(&self, version: &Version) -> bool {
        self.are_all_versions_revoked || self.copies.is_revoked(version)
    }

    fn is_latest(&self, version: &Version) -> bool {
        self.secret.latest().is_some_and(|latest| latest.number == version.number)
    }

    /// Whether Docker stores the version under the secret's own name, without a version suffix.
    fn has_base_name(&self, version: &Version) -> bool {
        version.docker.spec.name == display_name(&self.secret.name)
    }
}
