//! A sorted map in pages. Copies share a page until one of them changes it, and a page of a snapshot is read when it is
//! first needed. So neither a copy of the state nor a start of a manager takes long with many entries.

use std::borrow::Borrow;
use std::collections::{BTreeMap, btree_map};
use std::iter::{Chain, FlatMap};
use std::ops::Bound;
use std::sync::Arc;
use std::{fmt, slice};

use crate::encoding::DecodeError;
use crate::lazy::Lazy;

/// A page with more entries is split.
const FULL: usize = 128;
/// The number of entries in a new page. One that is nearly full would be split soon.
const USUAL: usize = 64;
/// The entries that a page reserves memory for when it grows. A vector would double its memory.
const SPARE: usize = 8;

type Page<K, V> = Vec<(K, V)>;
type Slot<K, V> = Lazy<Page<K, V>>;

pub(crate) struct PagedMap<K, V> {
    /// By a key that is not above any in the page, but above all in the page before it.
    slots: BTreeMap<K, Arc<Slot<K, V>>>,
    length: usize,
}

type Later<'a, K, V> = btree_map::Range<'a, K, Arc<Slot<K, V>>>;
type PageOf<'a, K, V> = fn((&'a K, &'a Arc<Slot<K, V>>)) -> &'a Page<K, V>;
pub(crate) type Entries<'a, K, V> =
    Chain<slice::Iter<'a, (K, V)>, FlatMap<Later<'a, K, V>, &'a Page<K, V>, PageOf<'a, K, V>>>;

fn entries<'a, K, V>(first: &'a [(K, V)], later: Later<'a, K, V>) -> Entries<'a, K, V> {
    first.iter().chain(later.flat_map((|(_, slot)| slot.get()) as PageOf<'a, K, V>))
}

impl<K: Ord, V> PagedMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.length
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        self.try_get(key).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Fails if the key's page of a snapshot is damaged.
    pub(crate) fn try_get<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Option<&(K, V)>, DecodeError>
    where
        K: Borrow<Q>,
    {
        let Some((_, slot)) = self.slot(key) else { return Ok(None) };
        let page = slot.read()?;
        Ok(page.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok().map(|place| &page[place]))
    }

    pub(crate) fn iter(&self) -> Entries<'_, K, V> {
        entries(&[], self.slots.range::<K, _>(..))
    }

    /// The entries that begin with this key, or after it.
    pub(crate) fn starting_at<Q: Ord + ?Sized>(&self, key: Bound<&Q>) -> Entries<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (Bound::Included(start) | Bound::Excluded(start)) = key else { return self.iter() };
        let Some((first, slot)) = self.slot(start) else { return self.iter() };
        let is_before = |other: &Q| if matches!(key, Bound::Included(_)) { other < start } else { other <= start };
        let page = slot.get();
        let skipped = page.partition_point(|(other, _)| is_before(other.borrow()));
        entries(&page[skipped..], self.slots.range::<K, _>((Bound::Excluded(first), Bound::Unbounded)))
    }

    /// The page that has the key, or would have it.
    fn slot<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &Arc<Slot<K, V>>)>
    where
        K: Borrow<Q>,
    {
        self.slots.range((Bound::Unbounded, Bound::Included(key))).next_back().or_else(|| self.slots.first_key_value())
    }

    /// Reads all pages that were not needed yet.
    pub(crate) fn read(&self) -> Result<(), DecodeError> {
        self.slots.values().try_for_each(|slot| slot.read().map(drop))
    }
}

impl<K: Ord + Clone, V: Clone> PagedMap<K, V> {
    /// A map with that many entries, whose pages are read later. Each comes with its first key.
    pub(crate) fn unread(pages: impl Iterator<Item = (K, Lazy<Page<K, V>>)>, length: usize) -> Self {
        Self { slots: pages.map(|(first, page)| (first, Arc::new(page))).collect(), length }
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (_, page) = self.page_mut(key)?;
        let place = page.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok()?;
        Some(&mut page[place].1)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        // The first page takes a key below all others.
        if self.slots.first_key_value().is_some_and(|(first, _)| key < *first)
            && let Some((_, slot)) = self.slots.pop_first()
        {
            self.slots.insert(key.clone(), slot);
        }
        let Some((_, page)) = self.page_mut::<K>(&key) else {
            self.length = 1;
            self.slots.insert(key.clone(), Arc::new(Lazy::new(vec![(key, value)])));
            return;
        };
        match page.binary_search_by(|(other, _)| other.cmp(&key)) {
            Ok(place) => page[place].1 = value,
            Err(place) => {
                if page.len() == page.capacity() {
                    page.reserve_exact(SPARE);
                }
                page.insert(place, (key, value));
                let upper = (page.len() > FULL).then(|| page.split_off(FULL / 2));
                if let Some(upper) = upper {
                    page.shrink_to_fit();
                    self.slots.insert(upper[0].0.clone(), Arc::new(Lazy::new(upper)));
                }
                self.length += 1;
            }
        }
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (first, page) = self.page_mut(key)?;
        let place = page.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok()?;
        let (_, value) = page.remove(place);
        if page.is_empty() {
            self.slots.remove::<K>(&first);
        }
        self.length -= 1;
        Some(value)
    }

    /// The page that has the key, or would have it, and the key of that page.
    fn page_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, &mut Page<K, V>)>
    where
        K: Borrow<Q>,
    {
        let first = self.slot(key)?.0.clone();
        let slot = Arc::make_mut(self.slots.get_mut::<K>(&first)?);
        Some((first, slot.get_mut()))
    }
}

/// From entries that are sorted by their keys.
impl<K: Ord + Clone, V> FromIterator<(K, V)> for PagedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let (mut map, mut entries) = (Self::default(), entries.into_iter());
        loop {
            let mut page = Vec::with_capacity(USUAL);
            page.extend(entries.by_ref().take(USUAL));
            let Some((first, _)) = page.first() else { return map };
            map.length += page.len();
            map.slots.insert(first.clone(), Arc::new(Lazy::new(page)));
        }
    }
}

impl<K, V> Default for PagedMap<K, V> {
    fn default() -> Self {
        Self { slots: BTreeMap::new(), length: 0 }
    }
}

impl<K: Clone, V> Clone for PagedMap<K, V> {
    fn clone(&self) -> Self {
        Self { slots: self.slots.clone(), length: self.length }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for PagedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.length == other.length && self.iter().eq(other.iter())
    }
}

impl<K: Ord, V: Eq> Eq for PagedMap<K, V> {}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for PagedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|(key, value)| (key, value))).finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_works_like_a_btree_map(changes in prop::collection::vec((0_u16..2_000, any::<bool>()), 0..4_000)) {
            let (mut map, mut expected) = (PagedMap::default(), BTreeMap::new());
            let mut copy = (map.clone(), expected.clone());
            for (number, (key, is_there)) in changes.into_iter().enumerate() {
                if number == 1_000 {
                    copy = (map.clone(), expected.clone());
                }
                if is_there || number % 3 == 0 {
                    map.insert(key, number);
                    expected.insert(key, number);
                } else {
                    prop_assert_eq!(map.remove(&key), expected.remove(&key));
                }
                prop_assert_eq!(map.get(&key).map(|(_, value)| value), expected.get(&key));
            }
            for (map, expected) in [(map, expected), copy] {
                prop_assert_eq!(map.len(), expected.len());
                prop_assert!(map.iter().map(|(key, value)| (key, value)).eq(&expected));
                prop_assert!(map.iter().rev().map(|(key, _)| key).eq(expected.keys().rev()));
                for start in [Bound::Included(&700), Bound::Excluded(&700), Bound::Excluded(&5_000), Bound::Unbounded] {
                    let later = expected.range((start, Bound::Unbounded));
                    prop_assert!(map.starting_at(start).map(|(key, value)| (key, value)).eq(later));
                }
                prop_assert_eq!(map.iter().copied().collect::<PagedMap<_, _>>(), map);
            }
        }
    }

    #[test]
    fn a_page_is_read_when_it_is_needed() {
        let pages = Lazy::unread(3, |number| match number {
            0 => Ok((10..15).map(|key| (key, key)).collect()),
            1 => Err(DecodeError::Empty { what: "page" }),
            _ => Ok(vec![(30, 30), (31, 31)]),
        });
        let mut map = PagedMap::unread([10, 20, 30].into_iter().zip(pages), 12);
        assert_eq!((map.len(), map.get(&12), map.get(&9), map.get(&31)), (12, Some(&(12, 12)), None, Some(&(31, 31))));
        map.insert(11, 7);
        assert_eq!(map.remove(&11), Some(7));
        assert_eq!(map.read(), Err(DecodeError::Empty { what: "page" }));
    }
}
