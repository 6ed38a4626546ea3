//! Stores the versions of a secret compactly. A `BTreeMap` would waste memory, because it allocates space for eleven
//! entries at once, and most secrets have only one version.

use std::ops::Index;
use std::{fmt, mem, slice};

use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::model::secret::Version;

/// The versions of a secret, sorted by number. They are encoded like a map from the number to the version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions(Content);

#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "most secrets have one version, which then needs no memory of its own")]
enum Content {
    One(Version),
    /// No version, or more than one.
    Many(Vec<Version>),
}

impl Default for Content {
    fn default() -> Self {
        Self::Many(Vec::new())
    }
}

impl Versions {
    fn as_slice(&self) -> &[Version] {
        match &self.0 {
            Content::One(version) => slice::from_ref(version),
            Content::Many(versions) => versions,
        }
    }

    fn as_mut_slice(&mut self) -> &mut [Version] {
        match &mut self.0 {
            Content::One(version) => slice::from_mut(version),
            Content::Many(versions) => versions,
        }
    }

    /// The position of the version with this number, or else the position at which it would be inserted.
    fn search(&self, number: u32) -> Result<usize, usize> {
        self.as_slice().binary_search_by_key(&number, |version| version.number)
    }

    pub fn get(&self, number: &u32) -> Option<&Version> {
        let position = self.search(*number).ok()?;
        Some(&self.as_slice()[position])
    }

    pub(crate) fn get_mut(&mut self, number: u32) -> Option<&mut Version> {
        let position = self.search(number).ok()?;
        Some(&mut self.as_mut_slice()[position])
    }

    pub fn contains_key(&self, number: &u32) -> bool {
        self.search(*number).is_ok()
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &u32> + ExactSizeIterator {
        self.as_slice().iter().map(|version| &version.number)
    }

    pub fn values(&self) -> std::slice::Iter<'_, Version> {
        self.as_slice().iter()
    }

    pub(crate) fn values_mut(&mut self) -> std::slice::IterMut<'_, Version> {
        self.as_mut_slice().iter_mut()
    }

    pub fn last_key_value(&self) -> Option<(&u32, &Version)> {
        self.as_slice().last().map(|version| (&version.number, version))
    }

    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    pub fn is_empty(&self) -> bool {
        self.as_slice().is_empty()
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&Version) -> bool) {
        let mut versions: Vec<Version> = self.values().filter(|version| keep(version)).cloned().collect();
        self.0 = if versions.len() == 1 { Content::One(versions.remove(0)) } else { Content::Many(versions) };
    }

    /// Adds a version, or replaces the one with its number.
    pub(crate) fn insert(&mut self, version: Version) {
        let position = match self.search(version.number) {
            Ok(position) => {
                self.as_mut_slice()[position] = version;
                return;
            }
            Err(position) => position,
        };
        let mut versions = match mem::take(&mut self.0) {
            Content::Many(versions) if versions.is_empty() => {
                self.0 = Content::One(version);
                return;
            }
            Content::One(first) => vec![first],
            Content::Many(versions) => versions,
        };
        // Grow by exactly one element. By default, the vector would reserve space for more versions than most secrets
        // ever get.
        versions.reserve_exact(1);
        versions.insert(position, version);
        self.0 = Content::Many(versions);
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
        serializer.collect_map(self.as_slice().iter().map(|version| (version.number, version)))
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
        let exact = matches!(decoded.unwrap().0, Content::Many(versions) if versions.capacity() == 3);
        assert!(exact, "memory for each secret");
        let misplaced: BTreeMap<u32, &Version> =
            versions.values().map(|version| (version.number + 1, version)).collect();
        assert!(postcard::from_bytes::<Versions>(&postcard::to_allocvec(&misplaced).unwrap()).is_err());
    }
}
