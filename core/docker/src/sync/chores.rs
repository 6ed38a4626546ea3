//! Decides what has to be done about a synced secret between its rotations: services with an earlier version are moved
//! forward, revoked versions are taken from the services, and Docker stores only the values that the cluster stores.

use std::collections::BTreeSet;

use super::copies::Copies;
use crate::names::VersionName;
use crate::objects::Service;
use crate::snapshot::SwarmSnapshot;
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::swarm::plan::runs_once;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Chore {
    /// Gives the files of a service that have one of the versions `from` another version.
    Move {
        service: String,
        from: BTreeSet<String>,
        to: VersionName,
    },
    /// Removes those files from the service.
    Remove {
        service: String,
        from: BTreeSet<String>,
    },
    /// Writes a service's spec again, because a rollback would return to a version that is about to be deleted.
    Rewrite {
        service: String,
    },
    Delete {
        path: String,
        name: String,
    },
}

/// `current` is the version with the value of the task's file, if the task has one and the Swarm has accepted it.
pub(super) fn of(
    snapshot: &SwarmSnapshot,
    secret: &VersionedSecret,
    current: Option<&Version>,
    copies: &Copies,
) -> Vec<Chore> {
    let is_revoked_id = |id: &str| secret.stored().find(|it| it.docker.id == id).is_none_or(|it| copies.is_revoked(it));
    let running = secret.journals().find(|journal| !journal.is_over() && !journal.is_stuck());
    // No earlier version takes the place of a revoked one, so that the next deployment fails.
    let is_all_revoked = current.is_none()
        && secret.latest().is_some_and(|latest| copies.is_revoked(latest))
        && running.is_none_or(|journal| is_revoked_id(&journal.from.id));
    if running.is_some() && !is_all_revoked {
        return Vec::new();
    }
    let is_revoked = |version: &Version| is_all_revoked || copies.is_revoked(version);

    let mut chores = Vec::new();
    for service in snapshot.docker.services.iter().filter(|service| !runs_once(snapshot, service)) {
        let used: Vec<&Version> = secret.stored().filter(|it| service.spec.has_version(&it.docker.id)).collect();
        // An earlier version beside the current one is meant, for example to check older signatures.
        let is_behind = current.is_some_and(|current| used.iter().all(|version| version.number != current.number));
        let from = used.iter().filter(|version| is_behind || is_revoked(version));
        let from: BTreeSet<String> = from.map(|version| version.docker.id.clone()).collect();
        if !from.is_empty() {
            let service = service.id.clone();
            chores.push(match current {
                Some(current) => Chore::Move { service, from, to: current.name() },
                None => Chore::Remove { service, from },
            });
        }
    }

    let latest = secret.latest().map(|latest| latest.number);
    for version in secret.stored() {
        // The newest value stays unless it is revoked: after `secret rm`, Docker has the only copy.
        let is_unwanted = is_revoked(version) || (copies.is_destroyed(version) && Some(version.number) != latest);
        // It is what makes the earlier versions revoked, so it goes last.
        let is_pending = |other: &Version| other.number < version.number && !copies.is_revoked(other);
        let must_wait = is_all_revoked && Some(version.number) == latest && secret.stored().any(is_pending);
        if !is_unwanted || must_wait || is_used(snapshot, version) {
            continue;
        }
        let id = &version.docker.id;
        let had_it = |service: &&Service| service.previous_spec.as_ref().is_some_and(|spec| spec.has_version(id));
        let rolled: Vec<&Service> = snapshot.docker.services.iter().filter(had_it).collect();
        if !is_revoked(version) && rolled.iter().any(|service| service.update_status.state == "updating") {
            // Docker may still roll that update back.
            continue;
        }
        let rewritten = rolled.into_iter().filter(|service| !runs_once(snapshot, service));
        chores.extend(rewritten.map(|service| Chore::Rewrite { service: service.id.clone() }));
        chores.push(Chore::Delete { path: secret.path_of(version), name: version.docker.spec.name.clone() });
    }
    chores
}

/// Docker refuses to delete a version that a service names.
fn is_used(snapshot: &SwarmSnapshot, version: &Version) -> bool {
    snapshot.docker.services.iter().any(|service| service.spec.has_version(&version.docker.id))
}
