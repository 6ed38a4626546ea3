//! I6: checks that a destroyed version is erased everywhere. A version is destroyed when its last receipt has arrived.
//! From then on, no worker may hold its value. A removed worker sends no receipt, so [`super::reported_erased`] covers
//! it.

use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::secret::VersionState;

use super::Findings;
use super::values::Held;

pub(crate) fn check(state: &State, held: &Held) -> Findings {
    let versions = state.secrets().values().flat_map(|secret| secret.versions.values());
    let destroyed = versions.filter(|version| version.state == VersionState::Destroyed);
    let mut findings = Findings::new();
    for version in destroyed {
        for (node, versions) in held {
            let is_member = state.nodes().contains_key(&NodeId::new(node));
            if is_member && versions.contains(version.id.as_str()) {
                findings.push(format!("I6 {} is destroyed but worker {node} still has it", version.name));
            }
        }
    }
    findings
}
