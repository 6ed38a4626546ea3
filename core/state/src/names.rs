//! Finds objects by their names. Each name shares its object with the map by id, because ids are random: a list in the order
//! of the names would otherwise search another part of the memory for each object.

use std::borrow::Borrow;
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use compact_str::CompactString;

use crate::ids::ShortText;
use crate::objects::Objects;
use crate::paged_map::PagedMap;

/// Objects by their lower-case names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Names<V>(pub(crate) PagedMap<CompactString, Named<V>>);

#[derive(Clone, Debug)]
pub(crate) struct Named<V> {
    pub(crate) id: ShortText,
    /// A snapshot has only the id. Each change of the object replaces the whole entry.
    object: OnceLock<Arc<V>>,
}

impl<V> Named<V> {
    pub(crate) fn unread(id: ShortText) -> Self {
        Self { id, object: OnceLock::new() }
    }

    fn object<I: Ord + Borrow<str>>(&self, objects: &Objects<I, V>) -> &V {
        self.object.get_or_init(|| Arc::clone(objects.shared(&*self.id).expect("a name belongs to an object")))
    }
}

/// An object that was not needed yet is that of the id.
impl<V: PartialEq> PartialEq for Named<V> {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.object.get().zip(other.object.get()).is_none_or(|(own, other)| own == other)
    }
}

impl<V: Eq> Eq for Named<V> {}

impl<V> Default for Names<V> {
    fn default() -> Self {
        Self(PagedMap::default())
    }
}

impl<V: Clone> Names<V> {
    /// Adds a name, which only one object has, or removes it.
    pub(crate) fn set(&mut self, name: &str, id: &str, object: &Arc<V>, is_there: bool) {
        if is_there {
            self.0.insert(name.into(), Named { id: id.into(), object: Arc::clone(object).into() });
        } else {
            self.0.remove(name);
        }
    }

    pub(crate) fn get<I: Ord + Borrow<str>>(&self, objects: &Objects<I, V>, name: &str) -> Option<&V> {
        Some(self.0.get(name)?.1.object(objects))
    }

    /// The objects whose names begin with `prefix` and come after `after`, sorted by their names.
    pub(crate) fn list<'a, I: Ord + Borrow<str>>(
        &'a self,
        objects: &'a Objects<I, V>,
        prefix: &'a str,
        after: &str,
    ) -> impl Iterator<Item = &'a V> + use<'a, I, V> {
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let names = self.0.starting_at::<str>(from).take_while(move |(name, _)| name.starts_with(prefix));
        names.map(|(_, named)| named.object(objects))
    }
}
