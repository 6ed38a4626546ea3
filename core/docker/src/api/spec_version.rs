//! Gives services and secrets the `Version.Index` that clients send back with a change. The cluster's own index also
//! rises while an update or a rotation goes on, which would refuse the change of a client that has read the current
//! spec. So this process remembers the index at which it first saw each spec. Where it does not, a client is refused as
//! it would be by Docker, and reads the object again.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;
use sha2::{Digest, Sha256};

/// The most objects that are remembered.
const OBJECTS_MAX: usize = 20_000;

/// By the ids of the objects, which differ between clusters.
static SEEN: Mutex<BTreeMap<String, SeenSpec>> = Mutex::new(BTreeMap::new());

struct SeenSpec {
    digest: [u8; 32],
    first_index: u64,
}

/// The indexes at which the object is known to have had this spec. `index` is that of its last change. Clients get the
/// first one, and may send any.
pub(super) fn indexes(id: &str, spec: &Value, index: u64) -> RangeInclusive<u64> {
    let digest = Sha256::digest(spec.to_string()).into();
    let mut seen = SEEN.lock().unwrap_or_else(PoisonError::into_inner);
    match seen.get(id) {
        // A slow request has read the object before another one.
        Some(known) if known.first_index > index => index..=index,
        Some(known) if known.digest == digest => known.first_index..=index,
        known => {
            if known.is_none() && seen.len() >= OBJECTS_MAX {
                seen.pop_first();
            }
            seen.insert(id.to_owned(), SeenSpec { digest, first_index: index });
            index..=index
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_rises_with_each_change_of_the_spec_alone() {
        for (spec, index, expected) in [
            ("a", 7, 7..=7),
            ("a", 9, 7..=9),
            ("b", 12, 12..=12),
            ("a", 9, 9..=9),
            ("b", 13, 12..=13),
            ("a", 20, 20..=20),
        ] {
            assert_eq!(indexes("rising", &spec.into(), index), expected, "{spec} at {index}");
        }
    }
}
