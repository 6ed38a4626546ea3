//! Stores the versions of a secret. Most secrets have one version, and a `BTreeMap` would reserve space for eleven.

use std::ops::Index;
use std::{fmt, mem, slice};

use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::model::secret::Version;

/// The versions by number, oldest first. The encoding is that of a map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions(Content);

#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "most secrets have one version, which then needs no memory of its own")]
enum Content {
    One(Version),
    Others(Vec<Version>),
}

impl Default for Content {
    fn default() -> Self {
        Self::Others(Vec::new())
    }
}

impl Versions {
    fn all(&self) -> &[Version] {
        match &self.0 {
            Content::One(version) => slice::from_ref(version),
            Content::Others(versions) => versions,
        }
    }

    fn all_mut(&mut self) -> &mut [Version] {
        match &mut self.0 {
            Content::One(version) => slice::from_mut(version),
            Content::Others(versions) => versions,
        }
    }

    fn place(&self, number: u32) -> Result<usize, usize> {
        self.all().binary_search_by_key(&number, |version| version.number)
    }

    pub fn get(&self, number: &u32) -> Option<&Version> {
        self.place(*number).ok().map(|place| &self.all()[place])
    }

    pub(crate) fn get_mut(&mut self, number: u32) -> Option<&mut Version> {
        self.place(number).ok().map(|place| &mut self.all_mut()[place])
    }

    pub fn contains_key(&self, number: &u32) -> bool {
        self.place(*number).is_ok()
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &u32> + ExactSizeIterator {
        self.all().iter().map(|version| &version.number)
    }

    pub fn values(&self) -> std::slice::Iter<'_, Version> {
        self.all().iter()
    }

    pub(crate) fn values_mut(&mut self) -> std::slice::IterMut<'_, Version> {
        self.all_mut().iter_mut()
    }

    pub fn last_key_value(&self) -> Option<(&u32, &Version)> {
        self.all().last().map(|version| (&version.number, version))
    }

    pub fn len(&self) -> usize {
        self.all().len()
    }

    pub fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&Version) -> bool) {
        let mut kept: Vec<Version> = self.all().iter().filter(|version| keep(version)).cloned().collect();
        self.0 = if kept.len() == 1 { Content::One(kept.remove(0)) } else { Content::Others(kept) };
    }

    /// Adds a version, or replaces the one with its number.
    pub(crate) fn insert(&mut self, version: Version) {
        let place = match self.place(version.number) {
            Ok(place) => {
                self.all_mut()[place] = version;
                return;
            }
            Err(place) => place,
        };
        let mut versions = match mem::take(&mut self.0) {
            Content::Others(versions) if versions.is_empty() => {
                self.0 = Content::One(version);
                return;
            }
            Content::One(first) => vec![first],
            Content::Others(versions) => versions,
        };
        // Otherwise the vector would reserve space for four.
        versions.reserve_exact(1);
        versions.insert(place, version);
        self.0 = Content::Others(versions);
    }
}

impl Index<&u32> for Versions {
    type Output = Version;

    fn index(&self, number: &u32) -> &Version {
        self.get(number).expect("the caller names an existing version")
    }
}

impl Serialize for Versions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.all().iter().map(|version| (version.number, version)))
    }
}

impl<'de> Deserialize<'de> for Versions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Entries;

        impl<'de> Visitor<'de> for Entries {
            type Value = Versions;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map of versions")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Versions, A::Error> {
                let mut versions = Versions::default();
                while let Some((number, version)) = map.next_entry::<u32, Version>()? {
                    if number != version.number {
                        return Err(A::Error::custom("a version is stored under another number"));
                    }
                    versions.insert(version);
                }
                Ok(versions)
            }
        }

        deserializer.deserialize_map(Entries)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::testing::{Script, create, rotate, secret};

    #[test]
    fn the_encoding_is_that_of_a_map() {
        let mut script = Script::new();
        script.play(create("db"));
        for number in 2..=3 {
            script.play(rotate("db", number));
        }
        let versions = &script.state.secrets()[&secret("db")].versions;
        let map: BTreeMap<u32, &Version> = versions.values().map(|version| (version.number, version)).collect();
        let encoded = postcard::to_allocvec(&map).unwrap();
        assert_eq!(postcard::to_allocvec(versions).unwrap(), encoded);
        let decoded = postcard::from_bytes::<Versions>(&encoded);
        assert_eq!(decoded.as_ref(), Ok(versions));
        let exact = matches!(decoded.unwrap().0, Content::Others(versions) if versions.capacity() == 3);
        assert!(exact, "memory for each secret");
        let misplaced: BTreeMap<u32, &Version> =
            versions.values().map(|version| (version.number + 1, version)).collect();
        assert!(postcard::from_bytes::<Versions>(&postcard::to_allocvec(&misplaced).unwrap()).is_err());
    }
}
