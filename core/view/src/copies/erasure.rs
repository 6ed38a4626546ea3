//! Decides whether a value is erased, for every command, finding and screen. A value is erased once the managers store
//! it in no version, and no copy of such a version is known or suspected. The parent module states the full contract.

use std::collections::BTreeSet;

use wardroom_api::v1::{Rotation, Secret};
use wardroom_api::{ClusterView, VersionScope};

use super::{Copies, is_machine_removed, locations};
use crate::secrets;

/// What remains of a value that should be erased.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ErasureStatus {
    /// The versions that the managers still store or that still have copies.
    pub remaining_versions: BTreeSet<u32>,
    /// The numbers of the versions under which the managers still store the value that should be erased.
    pub stored_versions: BTreeSet<u32>,
    /// The places that may still have the value, such as `web.1 on worker-1`, and that can still confirm its erasure.
    pub pending_locations: BTreeSet<String>,
    /// The locations of copies for which no machine can confirm the erasure. They keep the erasure incomplete until an
    /// admin writes them off, that is, decides to stop waiting for a confirmation.
    pub lost_locations: BTreeSet<String>,
}

impl ErasureStatus {
    /// Finds what remains after `version` was revoked. Other versions with the same value, which a rollback creates,
    /// count too.
    pub fn after_revoke(view: &ClusterView, secret_id: &str, version: VersionScope) -> Self {
        let mut erasure = Self::default();
        // The revocation has deleted the stored value of `version`, so only its copies can remain. The other versions
        // below may still be stored.
        erasure.add_copies(view, &Copies::find(view, secret_id, version), version, version);

        if let VersionScope::One(revoked) = version
            && let Some(secret) = view.secrets.get(secret_id)
        {
            for other_version in versions_with_same_value(secret, revoked).filter(|number| *number != revoked) {
                erasure.add_version(view, secret_id, other_version, version);
            }
        }
        erasure
    }

    /// Finds what remains of the old value after a rotation that should erase it.
    ///
    /// Leftovers of earlier rotations are included. Otherwise a user could rotate a second time and be told that
    /// everything is erased, while the first value still exists.
    pub fn after_rotation(view: &ClusterView, rotation: &Rotation) -> Self {
        let Some(secret) = view.secrets.get(&rotation.secret_id) else {
            // The secret has been removed since the rotation, so none of its values may remain.
            return Self::after_revoke(view, &rotation.secret_id, VersionScope::All);
        };

        let mut erasure = Self::default();
        let replaced = VersionScope::One(rotation.from);
        let versions_to_erase = versions_to_erase(view, secret, rotation);
        for number in secret.versions.iter().map(|version| version.number).filter(|number| *number <= rotation.to) {
            if versions_to_erase.contains(&number) {
                erasure.add_version(view, &secret.id, number, replaced);
            } else if number < rotation.to {
                // This version has a different value, which the managers may keep for a rollback. So we count only the
                // copies that should not exist, and ignore machines that are merely suspected of having one.
                let copies = Copies { suspect_machines: Vec::new(), ..unwanted_copies(view, &secret.id, number) };
                erasure.add_copies(view, &copies, VersionScope::One(number), replaced);
            }
        }

        // A Docker Swarm stops listing a version once it has removed it, but copies of that version may remain.
        let has_replaced_a_version = rotation.from > 0;
        if has_replaced_a_version && secret.version(rotation.from).is_none() {
            erasure.add_version(view, &secret.id, rotation.from, replaced);
        }
        erasure
    }

    /// Finds what remains of all values of the secret other than the current one.
    pub fn of_earlier_values(view: &ClusterView, secret: &Secret) -> Self {
        let mut erasure = Self::default();
        let with_current_value: BTreeSet<u32> = versions_with_same_value(secret, secret.current).collect();
        for version in secret.versions.iter().filter(|version| !with_current_value.contains(&version.number)) {
            // No single version is implied, so the location of every file names its version.
            erasure.add_version(view, &secret.id, version.number, VersionScope::All);
        }
        erasure
    }

    /// Whether nothing remains of the value, so that it may be reported as erased.
    pub fn is_complete(&self) -> bool {
        self.remaining_versions.is_empty() && self.pending_locations.is_empty() && self.lost_locations.is_empty()
    }

    /// Lists the versions of which something remains, such as `v1 and v3`.
    pub fn version_names(&self) -> String {
        secrets::version_names(self.remaining_versions.iter().copied())
    }

    /// Adds what remains of version `number`: its stored value, if the managers still have it, and its copies.
    /// While the value is stored, only the copies that should have been erased count. The locations name their version,
    /// unless it is `implied_version`.
    fn add_version(&mut self, view: &ClusterView, secret_id: &str, number: u32, implied_version: VersionScope) {
        let copies = if secrets::is_value_stored(view, secret_id, number) {
            self.stored_versions.insert(number);
            self.remaining_versions.insert(number);
            unwanted_copies(view, secret_id, number)
        } else {
            Copies::find(view, secret_id, VersionScope::One(number))
        };
        self.add_copies(view, &copies, VersionScope::One(number), implied_version);
    }

    /// If there are `copies` of `version`, marks that version as remaining and adds their locations.
    ///
    /// `implied_version` is the version that the message to the user already names. The location of a file with any
    /// other version gets a suffix such as ` (v2)`.
    fn add_copies(
        &mut self,
        view: &ClusterView,
        copies: &Copies<'_>,
        version: VersionScope,
        implied_version: VersionScope,
    ) {
        if copies.is_empty() {
            return;
        }
        let files = copies.pending.iter().chain(&copies.lost);
        self.remaining_versions.extend(files.map(|file| file.version).chain(version.number()));

        let suffix = match version {
            VersionScope::One(number) if version != implied_version => format!(" (v{number})"),
            _ => String::new(),
        };
        for location in copies.pending_file_locations(view) {
            self.pending_locations.insert(location + &suffix);
        }
        for location in locations(view, copies.lost.iter().copied()) {
            self.lost_locations.insert(location + &suffix);
        }
        // A machine that is only suspected of having copies gets no suffix. It would otherwise be listed once per
        // version.
        for machine in &copies.suspect_machines {
            if is_machine_removed(view, machine) {
                self.lost_locations.insert(machine.location.clone());
            } else {
                self.pending_locations.insert(machine.location.clone());
            }
        }
    }
}

/// The versions whose value was replaced by `rotation`, or by an earlier rotation that should have erased it.
fn versions_to_erase(view: &ClusterView, secret: &Secret, rotation: &Rotation) -> BTreeSet<u32> {
    let earlier_rotations =
        view.rotations.owned_by(&secret.id).filter(|other| other.erases_old && other.to < rotation.to);
    let replaced_versions = earlier_rotations.map(|earlier| earlier.from).chain([rotation.from]);
    replaced_versions.flat_map(|number| versions_with_same_value(secret, number)).collect()
}

/// Finds the copies of a version that should not exist. As long as the managers store the version, this leaves out the
/// files that nobody was asked to erase: those that tasks still use, rendered files, and copies in Docker Swarms.
fn unwanted_copies<'a>(view: &'a ClusterView, secret_id: &str, number: u32) -> Copies<'a> {
    let mut copies = Copies::find(view, secret_id, VersionScope::One(number));
    if secrets::is_value_stored(view, secret_id, number) {
        copies.pending.retain(|file| file.erasure_pending);
        copies.lost.retain(|copy| !super::is_rendered_or_synced(copy));
    }
    copies
}

/// The numbers of the versions that have the same value as version `number`, including that version. The result is
/// empty if the secret does not list it.
fn versions_with_same_value(secret: &Secret, number: u32) -> impl Iterator<Item = u32> {
    let versions = secret.version(number).map(|version| secret.versions_with_value_of(version));
    versions.into_iter().flatten().map(|version| version.number)
}
