//! A sorted map in pages. Copies share a page until one of them changes it, so a copy of the state takes little
//! time with many entries.

use std::borrow::Borrow;
use std::collections::{BTreeMap, btree_map};
use std::iter::{Chain, FlatMap};
use std::ops::Bound;
use std::sync::Arc;
use std::{fmt, slice};

/// A page with more entries is split.
const FULL: usize = 128;
/// The number of entries in a new page. One that is nearly full would be split soon.
const NEW_PAGE_ENTRIES: usize = 64;
/// The entries that a page reserves memory for when it grows. A vector would double its memory.
const SPARE: usize = 8;

type Page<K, V> = Vec<(K, V)>;

pub(crate) struct PagedMap<K, V> {
    /// By a key that is not above any in the page, but above all in the page before it.
    pages: BTreeMap<K, Arc<Page<K, V>>>,
    length: usize,
}

type Later<'a, K, V> = btree_map::Range<'a, K, Arc<Page<K, V>>>;
type PageOf<'a, K, V> = fn((&'a K, &'a Arc<Page<K, V>>)) -> &'a Page<K, V>;
pub(crate) type Entries<'a, K, V> =
    Chain<slice::Iter<'a, (K, V)>, FlatMap<Later<'a, K, V>, &'a Page<K, V>, PageOf<'a, K, V>>>;

fn entries<'a, K, V>(first: &'a [(K, V)], later: Later<'a, K, V>) -> Entries<'a, K, V> {
    first.iter().chain(later.flat_map((|(_, page)| &**page) as PageOf<'a, K, V>))
}

impl<K: Ord, V> PagedMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.length
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let (_, page) = self.page(key)?;
        page.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok().map(|place| &page[place])
    }

    pub(crate) fn iter(&self) -> Entries<'_, K, V> {
        entries(&[], self.pages.range::<K, _>(..))
    }

    /// The entries that begin with this key, or after it.
    pub(crate) fn starting_at<Q: Ord + ?Sized>(&self, key: Bound<&Q>) -> Entries<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (Bound::Included(start) | Bound::Excluded(start)) = key else { return self.iter() };
        let Some((first, page)) = self.page(start) else { return self.iter() };
        let is_before = |other: &Q| if matches!(key, Bound::Included(_)) { other < start } else { other <= start };
        let skipped = page.partition_point(|(other, _)| is_before(other.borrow()));
        entries(&page[skipped..], self.pages.range::<K, _>((Bound::Excluded(first), Bound::Unbounded)))
    }

    /// The page that has the key, or would have it.
    fn page<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &Arc<Page<K, V>>)>
    where
        K: Borrow<Q>,
    {
        self.pages.range((Bound::Unbounded, Bound::Included(key))).next_back().or_else(|| self.pages.first_key_value())
    }
}

impl<K: Ord + Clone, V: Clone> PagedMap<K, V> {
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
        if self.pages.first_key_value().is_some_and(|(first, _)| key < *first)
            && let Some((_, page)) = self.pages.pop_first()
        {
            self.pages.insert(key.clone(), page);
        }
        let Some((_, page)) = self.page_mut::<K>(&key) else {
            self.length = 1;
            self.pages.insert(key.clone(), Arc::new(vec![(key, value)]));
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
                    self.pages.insert(upper[0].0.clone(), Arc::new(upper));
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
            self.pages.remove::<K>(&first);
        }
        self.length -= 1;
        Some(value)
    }

    /// The page that has the key, or would have it, and the key of that page.
    fn page_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, &mut Page<K, V>)>
    where
        K: Borrow<Q>,
    {
        let first = self.page(key)?.0.clone();
        let page = Arc::make_mut(self.pages.get_mut::<K>(&first)?);
        Some((first, page))
    }
}

/// From entries that are sorted by their keys.
impl<K: Ord + Clone, V> FromIterator<(K, V)> for PagedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        let mut entries = entries.into_iter();
        loop {
            let mut page = Vec::with_capacity(NEW_PAGE_ENTRIES);
            page.extend(entries.by_ref().take(NEW_PAGE_ENTRIES));
            let Some((first, _)) = page.first() else { return map };
            map.length += page.len();
            map.pages.insert(first.clone(), Arc::new(page));
        }
    }
}

impl<K, V> Default for PagedMap<K, V> {
    fn default() -> Self {
        Self { pages: BTreeMap::new(), length: 0 }
    }
}

impl<K: Clone, V> Clone for PagedMap<K, V> {
    fn clone(&self) -> Self {
        Self { pages: self.pages.clone(), length: self.length }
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
            let mut map = PagedMap::default();
            let mut expected = BTreeMap::new();
            let mut copy = (map.clone(), expected.clone());
            for (number, (key, exists)) in changes.into_iter().enumerate() {
                if number == 1_000 {
                    copy = (map.clone(), expected.clone());
                }
                if exists || number % 3 == 0 {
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
}
