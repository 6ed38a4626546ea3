//! E: checks that no answer says "erased" while a worker has the value, even a worker that was removed.

use std::collections::BTreeMap;

use super::Findings;
use super::values::Held;
use crate::world::World;

/// The names of the versions that any answer has shown as erased, by their ids.
#[derive(Default)]
pub(crate) struct ReportedErased(BTreeMap<String, String>);

impl ReportedErased {
    /// Takes the answers of the last step. Returns whether they have added a version.
    pub(crate) fn learn(&mut self, world: &World) -> bool {
        let before = self.0.len();
        self.0.extend(world.reported_erased.borrow_mut().drain(..));
        self.0.len() > before
    }

    pub(crate) fn check(&self, held: &Held) -> Findings {
        let mut findings = Findings::new();
        for (node, versions) in held {
            for name in versions.iter().filter_map(|version| self.0.get(version)) {
                findings.push(format!("E an answer says that {name} is erased, but {node} has it"));
            }
        }
        findings
    }
}
