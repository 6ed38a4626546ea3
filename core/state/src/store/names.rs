//! Finds objects by their names. Each name shares its object with the map by id, because ids are random: a list in the
//! order of the names would otherwise search another part of the memory for each object.

use std::ops::Bound;
use std::sync::Arc;

use compact_str::CompactString;

use crate::store::paged_map::PagedMap;

/// Objects by their lower-case names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Names<V>(PagedMap<CompactString, Arc<V>>);

impl<V> Default for Names<V> {
    fn default() -> Self {
        Self(PagedMap::default())
    }
}

impl<V> Names<V> {
    /// Adds a name, which only one object has, or removes it.
    pub(crate) fn set(&mut self, name: &str, object: &Arc<V>, exists: bool) {
        if exists {
            self.0.insert(name.into(), Arc::clone(object));
        } else {
            self.0.remove(name);
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&V> {
        self.0.get(name).map(|(_, object)| &**object)
    }

    /// The objects whose names begin with `prefix` and come after `after`, sorted by their names.
    pub(crate) fn list<'a>(&'a self, prefix: &'a str, after: &str) -> impl Iterator<Item = &'a V> + use<'a, V> {
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let names = self.0.starting_at::<str>(from).take_while(move |(name, _)| name.starts_with(prefix));
        names.map(|(_, object)| &**object)
    }
}
