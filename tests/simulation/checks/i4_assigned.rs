//! I4: checks that a worker holds only versions that its tasks were assigned. Searches each worker's files for every
//! value of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wardroom_manager::Applied;
use wardroom_state::State;
use wardroom_state::event::{Event, ObjectKey};
use wardroom_state::model::ids::SecretId;

use super::Findings;
use super::values::Held;

#[derive(Default)]
pub(crate) struct Assigned {
    /// Node and version of every file that any task was assigned.
    files: BTreeSet<(String, String)>,
    versions: BTreeMap<(SecretId, u32), String>,
}

impl Assigned {
    pub(crate) fn learn(&mut self, applied: &[Arc<Applied>], state: &State) {
        let keys = || applied.iter().flat_map(|applied| &applied.events).map(Event::key);
        for key in keys() {
            let ObjectKey::Secret(id) = key else { continue };
            let versions = state.secrets().get(id).into_iter().flat_map(|secret| secret.versions.values());
            self.versions.extend(versions.map(|version| ((id.clone(), version.number), version.id.to_string())));
        }
        // Each assignment has a holding, and the events name it even if the state does not have it any more.
        for key in keys() {
            let ObjectKey::FileRecord(key) = key else { continue };
            let version = self.versions.get(&(key.secret.clone(), key.version));
            self.files.extend(version.map(|version| (key.node.to_string(), version.clone())));
        }
        if applied.iter().any(|applied| applied.replaced) {
            for task in state.tasks().values() {
                let Some(node) = &task.node else { continue };
                self.files.extend(task.files.iter().map(|file| (node.to_string(), file.version_id.to_string())));
            }
        }
    }

    pub(crate) fn check(&self, held: &Held) -> Findings {
        let pairs = held.iter().flat_map(|(node, versions)| versions.iter().map(move |version| (node, version)));
        let strangers = pairs.filter(|(node, version)| !self.files.contains(&((*node).clone(), (*version).clone())));
        strangers
            .map(|(node, version)| format!("I4 worker {node} has version {version} without a task that uses it"))
            .collect()
    }
}
