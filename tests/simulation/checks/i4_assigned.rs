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
    /// The id of each version, by its secret and number.
    versions: BTreeMap<(SecretId, u32), String>,
}

impl Assigned {
    pub(crate) fn learn(&mut self, applied: &[Arc<Applied>], state: &State) {
        let keys: Vec<_> = applied.iter().flat_map(|applied| &applied.events).map(Event::key).collect();
        for key in &keys {
            if let ObjectKey::Secret(id) = key
                && let Some(secret) = state.secrets().get(id)
            {
                for version in secret.versions.values() {
                    self.versions.insert((id.clone(), version.number), version.id.to_string());
                }
            }
        }
        // Each assignment has a file record, and the events name it even if the state does not have it any more.
        for key in &keys {
            if let ObjectKey::FileRecord(key) = key
                && let Some(version) = self.versions.get(&(key.secret.clone(), key.version))
            {
                self.files.insert((key.node.to_string(), version.clone()));
            }
        }
        if applied.iter().any(|applied| applied.replaced) {
            for task in state.tasks().values() {
                let Some(node) = &task.node else { continue };
                self.files.extend(task.files.iter().map(|file| (node.to_string(), file.version_id.to_string())));
            }
        }
    }

    pub(crate) fn check(&self, held: &Held) -> Findings {
        let mut findings = Findings::new();
        for (node, versions) in held {
            for version in versions {
                if !self.files.contains(&(node.clone(), version.clone())) {
                    findings.push(format!("I4 worker {node} has version {version} without a task that uses it"));
                }
            }
        }
        findings
    }
}
