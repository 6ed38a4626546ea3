//! Implements a sorted map that is divided into pages. Clones share a page until one of them changes it, so cloning is
//! fast even with many entries.

use std::borrow::Borrow;
use std::collections::{BTreeMap, btree_map};
use std::iter::{Chain, FlatMap};
use std::ops::Bound;
use std::sync::Arc;
use std::{fmt, slice};

/// The maximum number of entries in one page of the map. A page that grows beyond it is split in two.
const PAGE_ENTRIES_MAX: usize = 128;
/// How many entries a page gets when the map is built. Pages that start nearly full would soon have to be split.
const NEW_PAGE_ENTRIES: usize = 64;
/// For how many more entries a page reserves memory when it grows. By default, a vector would double its capacity.
const PAGE_GROWTH: usize = 8;

type Page<K, V> = Vec<(K, V)>;

pub(crate) struct PagedMap<K, V> {
    /// The pages of entries. Each page is stored under a key that is less than or equal to all of its own keys, and
    /// greater than all keys of the previous page.
    pages: BTreeMap<K, Arc<Page<K, V>>>,
    length: usize,
}

type Pages<'a, K, V> = btree_map::Range<'a, K, Arc<Page<K, V>>>;
type PageEntries<'a, K, V> = fn((&'a K, &'a Arc<Page<K, V>>)) -> &'a Page<K, V>;
pub(crate) type Entries<'a, K, V> =
    Chain<slice::Iter<'a, (K, V)>, FlatMap<Pages<'a, K, V>, &'a Page<K, V>, PageEntries<'a, K, V>>>;

/// Iterates over `first`, and then over the entries of `later_pages`.
fn entries<'a, K, V>(first: &'a [(K, V)], later_pages: Pages<'a, K, V>) -> Entries<'a, K, V> {
    let page_entries: PageEntries<'a, K, V> = |(_, page)| &**page;
    first.iter().chain(later_pages.flat_map(page_entries))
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
        let position = page.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok()?;
        Some(&page[position])
    }

    pub(crate) fn iter(&self) -> Entries<'_, K, V> {
        entries(&[], self.pages.range::<K, _>(..))
    }

    /// The entries from this lower bound on, sorted by key.
    pub(crate) fn starting_at<Q: Ord + ?Sized>(&self, bound: Bound<&Q>) -> Entries<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (Bound::Included(start) | Bound::Excluded(start)) = bound else { return self.iter() };
        let Some((page_key, page)) = self.page(start) else { return self.iter() };
        let first_position = if matches!(bound, Bound::Included(_)) {
            page.partition_point(|(key, _)| key.borrow() < start)
        } else {
            page.partition_point(|(key, _)| key.borrow() <= start)
        };
        let later_pages = self.pages.range::<K, _>((Bound::Excluded(page_key), Bound::Unbounded));
        entries(&page[first_position..], later_pages)
    }

    /// The page that contains the key or would contain it, together with that page's own key. A key that is smaller
    /// than all others belongs in the first page. `None` if the map is empty.
    fn page<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &Arc<Page<K, V>>)>
    where
        K: Borrow<Q>,
    {
        match self.pages.range((Bound::Unbounded, Bound::Included(key))).next_back() {
            Some(page) => Some(page),
            None => self.pages.first_key_value(),
        }
    }
}

impl<K: Ord + Clone, V: Clone> PagedMap<K, V> {
    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (_, page) = self.page_mut(key)?;
        let position = page.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok()?;
        let (_, value) = &mut page[position];
        Some(value)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        // If the key is smaller than every key so far, it goes into the first page. That page must then be stored under
        // the new key, so that its key stays a lower bound of its entries.
        if self.pages.first_key_value().is_some_and(|(page_key, _)| key < *page_key)
            && let Some((_, page)) = self.pages.pop_first()
        {
            self.pages.insert(key.clone(), page);
        }
        let Some((_, page)) = self.page_mut::<K>(&key) else {
            // The map is empty.
            self.length = 1;
            self.pages.insert(key.clone(), Arc::new(vec![(key, value)]));
            return;
        };

        let position = match page.binary_search_by(|(other, _)| other.cmp(&key)) {
            Ok(position) => {
                let (_, old_value) = &mut page[position];
                *old_value = value;
                return;
            }
            Err(position) => position,
        };
        if page.len() == page.capacity() {
            page.reserve_exact(PAGE_GROWTH);
        }
        page.insert(position, (key, value));

        if page.len() > PAGE_ENTRIES_MAX {
            let upper_half = page.split_off(PAGE_ENTRIES_MAX / 2);
            page.shrink_to_fit();
            let (upper_key, _) = &upper_half[0];
            self.pages.insert(upper_key.clone(), Arc::new(upper_half));
        }
        self.length += 1;
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (page_key, page) = self.page_mut(key)?;
        let position = page.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok()?;
        let (_, value) = page.remove(position);
        if page.is_empty() {
            self.pages.remove::<K>(&page_key);
        }
        self.length -= 1;
        Some(value)
    }

    /// Like [`Self::page`], but for writing. The page is copied first if a clone of the map shares it.
    fn page_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, &mut Page<K, V>)>
    where
        K: Borrow<Q>,
    {
        let (page_key, _) = self.page(key)?;
        let page_key = page_key.clone();
        let page = Arc::make_mut(self.pages.get_mut::<K>(&page_key)?);
        Some((page_key, page))
    }
}

/// Builds a map from entries that must already be sorted by key.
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
