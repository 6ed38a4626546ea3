//! Decides what has to be done about a synced secret apart from its rotations: services with an earlier version are
//! moved forward, revoked versions are taken from the services, and earlier versions are deleted.
//!
//! Docker keeps no earlier version, because the cluster has them. That frees the secret's first name for the current
//! value, so that a stack file with this name always deploys it.

use std::collections::BTreeSet;

use super::copies::Copies;
use crate::deployments;
use crate::names::{VersionName, shown};
use crate::objects::Service;
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, runs_once};

pub(super) enum Chore<'a> {
    /// Gives the files of a service that have one of the versions `from` another version.
    Move {
        service: &'a Service,
        from: BTreeSet<String>,
        to: VersionName,
    },
    /// Removes those files from the service.
    Remove {
        service: &'a Service,
        from: BTreeSet<String>,
    },
    /// Prevents a rollback to a version that is about to be deleted.
    DropPreviousSpec(&'a Service),
    Delete(&'a Version),
}

/// `current` is the version that the services should have, if there is one. During a rotation, only revoked versions
/// have chores.
pub(super) fn of<'a>(
    docker: &'a EngineObjects,
    secret: &'a VersionedSecret,
    current: Option<&Version>,
    copies: &Copies,
) -> Vec<Chore<'a>> {
    let is_rotating = secret.running_rotation().is_some();
    // No earlier version takes the place of a revoked one, so that the next deployment fails.
    let is_all_revoked = current.is_none() && secret.latest().is_some_and(|latest| copies.is_revoked(latest));
    let is_revoked = |version: &Version| is_all_revoked || copies.is_revoked(version);

    let mut chores = Vec::new();
    for service in &docker.services {
        let used: Vec<&Version> =
            secret.stored_versions().filter(|it| service.spec.has_version(&it.docker.id)).collect();
        if used.is_empty() || runs_once(docker, service) {
            continue;
        }
        // An earlier version beside the current one is meant, for example to check older signatures.
        let is_behind = current.is_some_and(|current| used.iter().all(|version| version.number != current.number));
        let is_due = is_behind && !is_rotating && deployments::find_obstacle(docker, service).is_none();
        let from = used.iter().filter(|version| is_due || is_revoked(version));
        let from: BTreeSet<String> = from.map(|version| version.docker.id.clone()).collect();
        if !from.is_empty() {
            chores.push(match current {
                Some(current) => Chore::Move { service, from, to: current.name() },
                None => Chore::Remove { service, from },
            });
        }
    }

    let latest = secret.latest().map(|latest| latest.number);
    // The first name goes last, so that it is missing for as short a time as possible.
    let mut versions: Vec<&Version> = secret.stored_versions().collect();
    versions.sort_by_key(|version| version.docker.spec.name == shown(&secret.name));
    for version in versions {
        let is_unwanted = is_revoked(version) || (!is_rotating && is_obsolete(secret, version, current, copies));
        // It is what makes the earlier versions revoked, so it goes last.
        let is_pending = |other: &Version| other.number < version.number && !copies.is_revoked(other);
        let must_wait = is_all_revoked && Some(version.number) == latest && secret.stored_versions().any(is_pending);
        if is_unwanted && !must_wait {
            chores.extend(deletion(docker, version, is_revoked(version)));
        }
    }
    chores
}

/// Whether Docker need not keep a version that is not revoked.
fn is_obsolete(secret: &VersionedSecret, version: &Version, current: Option<&Version>, copies: &Copies) -> bool {
    match current {
        Some(current) if version.number == current.number => false,
        // A value from before a take-over exists only in Docker, so it goes only if it has the first name.
        Some(_) => !copies.values_of(version).is_empty() || version.docker.spec.name == shown(&secret.name),
        // The newest value stays: after `secret rm`, Docker has the only copy.
        None => copies.is_destroyed(version) && secret.latest().is_none_or(|latest| latest.number != version.number),
    }
}

/// The next steps towards the deletion of a version.
fn deletion<'a>(docker: &'a EngineObjects, version: &'a Version, is_revoked: bool) -> Vec<Chore<'a>> {
    let id = &version.docker.id;
    // Docker refuses to delete a version that a service names.
    if docker.services.iter().any(|service| service.spec.has_version(id)) {
        return Vec::new();
    }
    let had_it =
        docker.services.iter().filter(|service| service.previous_spec_has_version(id) && !runs_once(docker, service));
    let had_it: Vec<&Service> = had_it.collect();
    if had_it.is_empty() {
        return vec![Chore::Delete(version)];
    }
    if !is_revoked && had_it.iter().any(|service| deployments::may_roll_back(docker, service)) {
        return Vec::new();
    }
    had_it.into_iter().map(Chore::DropPreviousSpec).collect()
}
