//! Stores objects by id, with an index that finds all objects of one owner, such as the tasks of a service.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use crate::v1::{FileRecord, Rotation, Secret, Task};

/// An object that belongs to the same owner for its whole lifetime.
pub trait HasOwner {
    /// Returns the id of the owner.
    fn owner(&self) -> String;
}

impl HasOwner for Task {
    fn owner(&self) -> String {
        self.service_id.clone()
    }
}

impl HasOwner for Rotation {
    fn owner(&self) -> String {
        self.secret_id.clone()
    }
}

impl HasOwner for FileRecord {
    fn owner(&self) -> String {
        self.secret_id.clone()
    }
}

/// A secret has no real owner. We use its lower-case name instead, so that the index by owner doubles as an index by
/// name.
impl HasOwner for Secret {
    fn owner(&self) -> String {
        self.name.to_ascii_lowercase()
    }
}

/// A map from ids to objects that can also find the objects of an owner. It dereferences to the map for reading.
#[derive(Clone, Debug, PartialEq)]
pub struct Grouped<T> {
    by_id: BTreeMap<String, T>,
    /// The index by owner. Each entry is the id of an owner and the id of one of its objects.
    by_owner: BTreeSet<(String, String)>,
}

impl<T> Default for Grouped<T> {
    fn default() -> Self {
        Self { by_id: BTreeMap::new(), by_owner: BTreeSet::new() }
    }
}

impl<T> Deref for Grouped<T> {
    type Target = BTreeMap<String, T>;

    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl<T: HasOwner> Grouped<T> {
    /// Adds or replaces an object.
    pub fn insert(&mut self, id: String, object: T) {
        self.by_owner.insert((object.owner(), id.clone()));
        self.by_id.insert(id, object);
    }

    pub fn remove(&mut self, id: &str) {
        if let Some((id, object)) = self.by_id.remove_entry(id) {
            self.by_owner.remove(&(object.owner(), id));
        }
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns an object for editing. The caller must not change its owner, because the index would not be updated.
    pub fn get_mut(&mut self, id: &str) -> Option<&mut T> {
        self.by_id.get_mut(id)
    }

    /// Returns all objects for editing. The caller must not change any owner, because the index would not be updated.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.by_id.values_mut()
    }

    /// Returns the objects that belong to `owner`, ordered by id.
    pub fn owned_by(&self, owner: &str) -> impl Iterator<Item = &T> {
        let first_entry = (owner.to_owned(), String::new());
        let entries = self.by_owner.range(first_entry..).take_while(move |(entry_owner, _)| entry_owner == owner);
        entries.filter_map(|(_, id)| self.by_id.get(id))
    }
}

impl<T: HasOwner> FromIterator<(String, T)> for Grouped<T> {
    fn from_iter<I: IntoIterator<Item = (String, T)>>(objects: I) -> Self {
        let mut grouped = Self::default();
        for (id, object) in objects {
            grouped.insert(id, object);
        }
        grouped
    }
}

impl<T: HasOwner, const N: usize> From<[(String, T); N]> for Grouped<T> {
    fn from(objects: [(String, T); N]) -> Self {
        Self::from_iter(objects)
    }
}
