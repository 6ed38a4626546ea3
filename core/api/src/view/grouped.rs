//! Stores objects by id, and finds those that belong to the same other object, such as the tasks of a service.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use crate::v1::{FileRecord, Rotation, Secret, Task};

/// An object that belongs to another one for its whole life.
pub trait Part {
    /// The id of the other object.
    fn owner(&self) -> String;
}

impl Part for Task {
    fn owner(&self) -> String {
        self.service_id.clone()
    }
}

impl Part for Rotation {
    fn owner(&self) -> String {
        self.secret_id.clone()
    }
}

impl Part for FileRecord {
    fn owner(&self) -> String {
        self.secret_id.clone()
    }
}

/// A secret belongs to its name, in any case.
impl Part for Secret {
    fn owner(&self) -> String {
        self.name.to_ascii_lowercase()
    }
}

/// A map whose entries are also found by their owner. To read, use it like a map.
#[derive(Clone, Debug, PartialEq)]
pub struct Grouped<T> {
    by_id: BTreeMap<String, T>,
    /// The id of the owner, then that of the object.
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

impl<T: Part> Grouped<T> {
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

    /// The owner must stay the same.
    pub fn get_mut(&mut self, id: &str) -> Option<&mut T> {
        self.by_id.get_mut(id)
    }

    /// Their owners must stay the same.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.by_id.values_mut()
    }

    /// The objects that belong to this one, by id.
    pub fn of(&self, owner: &str) -> impl Iterator<Item = &T> {
        let from = self.by_owner.range((owner.to_owned(), String::new())..);
        from.take_while(move |(of, _)| of == owner).filter_map(|(_, id)| self.by_id.get(id))
    }
}

impl<T: Part> FromIterator<(String, T)> for Grouped<T> {
    fn from_iter<I: IntoIterator<Item = (String, T)>>(objects: I) -> Self {
        let mut all = Self::default();
        objects.into_iter().for_each(|(id, object)| all.insert(id, object));
        all
    }
}

impl<T: Part, const N: usize> From<[(String, T); N]> for Grouped<T> {
    fn from(objects: [(String, T); N]) -> Self {
        Self::from_iter(objects)
    }
}
