//! Decrypts all values of a run, so that the checks can find their plaintext. In a cluster, only workers receive
//! plaintext.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wardroom_keys::ValueContext;
use wardroom_manager::Applied;
use wardroom_state::State;
use wardroom_state::event::{Event, ObjectKey};
use wardroom_state::model::secret::{Secret, Version};

use crate::world::World;

/// The ids of the versions whose plaintext each worker holds, by node id.
pub(crate) type Held = BTreeMap<String, BTreeSet<String>>;

/// Every value that any state has contained so far, by version id.
#[derive(Default)]
pub(crate) struct Values(BTreeMap<String, Vec<u8>>);

impl Values {
    pub(crate) fn learn(&mut self, applied: &[Arc<Applied>], state: &State, world: &World) {
        let changed = applied.iter().flat_map(|applied| &applied.events).filter_map(|event| match event {
            Event::Put(ObjectKey::Secret(id)) => state.secrets().get(id),
            _ => None,
        });
        for secret in changed {
            for version in secret.versions.values() {
                if !self.0.contains_key(version.id.as_str())
                    && let Some(value) = decrypt(world, secret, version)
                {
                    self.0.insert(version.id.to_string(), value);
                }
            }
        }
    }

    /// Finds the versions whose plaintext is in each worker's files.
    pub(crate) fn held(&self, world: &World) -> Held {
        let mut held = Held::new();
        for machine in &world.cluster.workers {
            let versions = self.0.iter().filter(|(_, value)| machine.files.contains(value));
            held.insert(machine.node_id.clone(), versions.map(|(version, _)| version.clone()).collect());
        }
        held
    }
}

/// The plaintext of a version, or `None` if its encrypted value was deleted or cannot be decrypted.
pub(crate) fn decrypt(world: &World, secret: &Secret, version: &Version) -> Option<Vec<u8>> {
    let encrypted = version.encrypted.as_ref()?;
    let context =
        ValueContext { cluster: &world.cluster.cluster_id, secret: secret.id.as_str(), version: version.id.as_str() };
    let decrypted = world.cluster.master_key.decrypt(&context, encrypted.wrapped_key(), encrypted.ciphertext()).ok()?;
    Some(decrypted.value.expose().to_vec())
}
