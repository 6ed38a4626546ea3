//! Stores all objects of one kind by id. Clones of the map share each object until one of them changes it, so cloning
//! the state takes little time and memory.

use std::fmt;
use std::iter::Map;
use std::marker::PhantomData;
use std::ops::{Bound, Index};
use std::sync::Arc;

use serde::de::{Error, MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::store::paged_map::{self, PagedMap};

/// A sorted map of objects. It is encoded like a `BTreeMap`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Objects<K: Ord, V>(PagedMap<K, Arc<V>>);

impl<K: Ord, V> Default for Objects<K, V> {
    fn default() -> Self {
        Self(PagedMap::default())
    }
}

pub(crate) type Entries<'a, K, V> = Map<paged_map::Entries<'a, K, Arc<V>>, fn(&'a (K, Arc<V>)) -> (&'a K, &'a V)>;

fn borrow_entry<K, V>((id, object): &(K, Arc<V>)) -> (&K, &V) {
    (id, object)
}

impl<K: Ord, V> Objects<K, V> {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn contains_key(&self, id: &K) -> bool {
        self.0.get(id).is_some()
    }

    pub fn get(&self, id: &K) -> Option<&V> {
        self.get_key_value(id).map(|(_, object)| object)
    }

    /// The reference-counted object, which can be cloned without copying it.
    pub(crate) fn get_arc(&self, id: &K) -> Option<&Arc<V>> {
        self.0.get(id).map(|(_, object)| object)
    }

    pub(crate) fn get_key_value(&self, id: &K) -> Option<(&K, &V)> {
        self.0.get(id).map(borrow_entry)
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.0.iter().map(|(id, _)| id)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + Clone {
        self.iter_arcs().map(|(_, object)| &**object)
    }

    pub(crate) fn iter_arcs(&self) -> impl DoubleEndedIterator<Item = (&K, &Arc<V>)> + Clone {
        self.0.iter().map(|(id, object)| (id, object))
    }

    pub fn iter(&self) -> <&Self as IntoIterator>::IntoIter {
        self.into_iter()
    }

    /// The objects from this lower bound on, sorted by id.
    pub fn starting_at(&self, id: Bound<&K>) -> Entries<'_, K, V> {
        self.0.starting_at(id).map(borrow_entry as fn(_) -> _)
    }
}

impl<K: Ord + Clone, V: Clone> Objects<K, V> {
    pub(crate) fn insert(&mut self, id: K, object: impl Into<Arc<V>>) {
        self.0.insert(id, object.into());
    }

    pub(crate) fn get_arc_mut(&mut self, id: &K) -> Option<&mut Arc<V>> {
        self.0.get_mut(id)
    }

    #[cfg(test)]
    pub(crate) fn get_mut(&mut self, id: &K) -> Option<&mut V> {
        self.get_arc_mut(id).map(Arc::make_mut)
    }

    #[cfg(test)]
    pub(crate) fn change_all(&mut self, change: impl Fn(&mut V)) {
        let ids: Vec<K> = self.keys().cloned().collect();
        for id in &ids {
            change(self.get_mut(id).unwrap());
        }
    }

    pub(crate) fn remove(&mut self, id: &K) -> Option<Arc<V>> {
        self.0.remove(id)
    }
}

impl<K: Ord, V> Index<&K> for Objects<K, V> {
    type Output = V;

    fn index(&self, id: &K) -> &V {
        self.get(id).expect("the caller names an existing object")
    }
}

impl<'a, K: Ord, V> IntoIterator for &'a Objects<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Entries<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter().map(borrow_entry as fn(_) -> _)
    }
}

impl<K: Ord + Serialize, V: Serialize> Serialize for Objects<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len()))?;
        for (id, object) in self {
            map.serialize_entry(id, object)?;
        }
        map.end()
    }
}

impl<'de, K: Ord + Clone + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for Objects<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Decoded<K, V>(PhantomData<(K, V)>);

        impl<'de, K: Ord + Clone + Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for Decoded<K, V> {
            type Value = Objects<K, V>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut entries = Vec::new();
                while let Some((id, object)) = map.next_entry::<K, V>()? {
                    entries.push((id, Arc::new(object)));
                }
                if !entries.is_sorted_by(|(one, _), (next, _)| one < next) {
                    return Err(A::Error::custom("the objects are not sorted"));
                }
                Ok(Objects(entries.into_iter().collect()))
            }
        }

        deserializer.deserialize_map(Decoded(PhantomData))
    }
}
