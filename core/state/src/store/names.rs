//! Finds objects by their names.
//!
//! The index points directly to each object instead of storing its id.
//!
//! With ids, listing the objects by name would need a second lookup for each one. Ids are random, so those lookups
//! would jump all over memory.

use std::ops::Bound;
use std::sync::Arc;

use compact_str::CompactString;

use crate::store::indexes::IndexChange;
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
    /// Adds an object under a name, or removes the name. Names must be unique.
    pub(crate) fn update(&mut self, name: &str, object: &Arc<V>, change: IndexChange) {
        match change {
            IndexChange::Add => self.0.insert(name.into(), Arc::clone(object)),
            IndexChange::Remove => drop(self.0.remove(name)),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&V> {
        self.0.get(name).map(|(_, object)| &**object)
    }

    /// The objects whose names begin with `prefix` and come after `after`, sorted by their names.
    pub(crate) fn list<'a>(&'a self, prefix: &'a str, after: &str) -> impl Iterator<Item = &'a V> + use<'a, V> {
        // Start at whichever of the two comes later.
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let names = self.0.starting_at::<str>(from).take_while(move |(name, _)| name.starts_with(prefix));
        names.map(|(_, object)| &**object)
    }
}
