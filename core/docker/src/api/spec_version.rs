//! Computes the `Version.Index` of services and secrets.
//!
//! Docker's clients use it for optimistic locking: they send back the index that they have read, and their change is
//! refused if the object has changed since.
//!
//! The cluster's own index of an object will not do, because it also increases when only the status changes, as during
//! an update. Clients would get conflicts although the spec is the same. This process therefore remembers the index at
//! which it first saw each spec, and accepts any index since then. If it has forgotten a spec, the client gets Docker's
//! usual conflict error, and reads the object again.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;
use sha2::{Digest, Sha256};

/// The maximum number of services and secrets in `SEEN_SPECS`. When it is full, a new entry replaces an existing one.
const OBJECTS_MAX: usize = 20_000;

/// The most recently seen spec of each service and secret, by the object's id. One process may serve several clusters,
/// but their ids do not collide, so one map is enough.
static SEEN_SPECS: Mutex<BTreeMap<String, SeenSpec>> = Mutex::new(BTreeMap::new());

struct SeenSpec {
    digest: [u8; 32],
    /// The index at which this process first saw the spec.
    first_index: u64,
}

/// Returns the values of `Version.Index` that a client may send with a change of the object `id`. There can be several,
/// because the index also increases when only the object's status changes, which must not cause a conflict.
///
/// The range starts at the index at which this process first saw `spec`, which is also what clients are shown. It ends
/// at `index`, the cluster's index of the object's last change. If `spec` is new, it is remembered for later calls.
pub(super) fn accepted_indexes(id: &str, spec: &Value, index: u64) -> RangeInclusive<u64> {
    let digest = Sha256::digest(spec.to_string()).into();
    let mut seen_specs = SEEN_SPECS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(seen_spec) = seen_specs.get(id) {
        // A slow request may bring an older state of the object, which must not replace the newer one.
        if seen_spec.first_index > index {
            return index..=index;
        }
        if seen_spec.digest == digest {
            return seen_spec.first_index..=index;
        }
    } else if seen_specs.len() >= OBJECTS_MAX {
        seen_specs.pop_first();
    }
    seen_specs.insert(id.to_owned(), SeenSpec { digest, first_index: index });
    index..=index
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
            assert_eq!(accepted_indexes("rising", &spec.into(), index), expected, "{spec} at {index}");
        }
    }
}
