//! Decides for every command, finding and screen whether a value is erased. It is once the managers store it in no
//! version, and no copy of such a version is known or suspected.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Rotation, Secret};

use super::Copies;
use crate::secrets;

/// What is left of a value that should be gone.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Erasure {
    /// The versions of which something is left.
    pub versions: BTreeSet<u32>,
    /// The versions in which the managers still store it.
    pub stored: BTreeSet<u32>,
    /// The places on nodes of the cluster whose erasure is not confirmed yet.
    pub pending: BTreeSet<String>,
    /// The places where nobody will confirm the erasure. They stay until an admin writes them off.
    pub lost: BTreeSet<String>,
}

impl Erasure {
    /// After the revoke of a version, or of all with 0. After a rollback, other versions have its value, too.
    pub fn after_revoke(view: &ClusterView, secret_id: &str, version: u32) -> Self {
        let mut left = Self::default();
        left.add_copies(view, &Copies::of(view, secret_id, version), version, version);
        if let Some(secret) = view.secrets.get(secret_id) {
            for other in with_value_of(secret, version).filter(|other| *other != version) {
                left.add_version(view, secret_id, other, version);
            }
        }
        left
    }

    /// After a rotation with the order to erase the old value. What earlier ones have left counts too, so that a
    /// repeated command does not hide it.
    pub fn after_rotation(view: &ClusterView, rotation: &Rotation) -> Self {
        let mut left = Self::default();
        let Some(secret) = view.secrets.get(&rotation.secret_id) else {
            return Self::after_revoke(view, &rotation.secret_id, 0);
        };
        let earlier = view.rotations.of(&secret.id).filter(|other| other.erases_old && other.to < rotation.to);
        let replaced = earlier.map(|other| other.from).chain([rotation.from]);
        let old: BTreeSet<u32> = replaced.flat_map(|from| with_value_of(secret, from)).collect();
        for number in secret.versions.iter().map(|version| version.number).filter(|number| *number <= rotation.to) {
            if old.contains(&number) {
                left.add_version(view, &secret.id, number, rotation.from);
            } else if number < rotation.to {
                // Another value may be kept for a rollback, but not where it should be gone.
                let copies = Copies { machines: Vec::new(), ..unwanted(view, &secret.id, number) };
                left.add_copies(view, &copies, number, rotation.from);
            }
        }
        // A Docker Swarm no longer lists a version that it has erased.
        if rotation.from > 0 && secret.version(rotation.from).is_none() {
            left.add_version(view, &secret.id, rotation.from, rotation.from);
        }
        left
    }

    /// Of all values but the current one.
    pub fn of_earlier_values(view: &ClusterView, secret: &Secret) -> Self {
        let mut left = Self::default();
        let current: BTreeSet<u32> = with_value_of(secret, secret.current).collect();
        for version in secret.versions.iter().filter(|version| !current.contains(&version.number)) {
            left.add_version(view, &secret.id, version.number, 0);
        }
        left
    }

    pub fn is_complete(&self) -> bool {
        self.versions.is_empty()
    }

    /// `v1 and v3`: the versions of which something is left.
    pub fn version_names(&self) -> String {
        secrets::version_names(self.versions.iter().copied())
    }

    fn add_version(&mut self, view: &ClusterView, secret_id: &str, number: u32, named: u32) {
        if !secrets::is_encrypted(view, secret_id, number) {
            return self.add_copies(view, &Copies::of(view, secret_id, number), number, named);
        }
        self.stored.insert(number);
        self.versions.insert(number);
        self.add_copies(view, &unwanted(view, secret_id, number), number, named);
    }

    /// A place says which version it has, unless that is the `named` one.
    fn add_copies(&mut self, view: &ClusterView, copies: &Copies<'_>, number: u32, named: u32) {
        if copies.is_empty() {
            return;
        }
        self.versions.insert(number);
        let is_machine = |place: &str| copies.machines.iter().any(|machine| machine.place == place);
        let with_version = |place: String| {
            if number == named || is_machine(&place) { place } else { format!("{place} (v{number})") }
        };
        self.pending.extend(copies.pending_places(view).into_iter().map(with_version));
        self.lost.extend(copies.lost_places(view).into_iter().map(with_version));
    }
}

/// The copies of a version without those that stay for as long as it is stored: granted, rendered and synced files.
fn unwanted<'a>(view: &'a ClusterView, secret_id: &str, number: u32) -> Copies<'a> {
    let mut copies = Copies::of(view, secret_id, number);
    if secrets::is_encrypted(view, secret_id, number) {
        copies.awaited.retain(|file| file.erasure_pending);
        copies.lost.retain(|copy| !super::is_intended(copy));
    }
    copies
}

/// The numbers of the versions that have the value of this one.
fn with_value_of(secret: &Secret, number: u32) -> impl Iterator<Item = u32> {
    let same = secret.version(number).into_iter().flat_map(|version| secret.versions_with_value_of(version));
    same.map(|version| version.number)
}
