//! I2: checks that all managers have the same state at the same index, also after a restart and while they replay their
//! log.

use std::collections::BTreeMap;
use std::sync::Arc;

use wardroom_manager::Applied;
use wardroom_state::State;

use super::Findings;

/// The first manager that reported a digest or events at an index, and what it reported.
#[derive(Default)]
pub(crate) struct Agreement {
    digests: BTreeMap<u64, (String, [u8; 32])>,
    events: BTreeMap<u64, (String, String)>,
}

impl Agreement {
    /// Compares the effects of single entries.
    pub(crate) fn observe(&mut self, manager: &str, applied: &[Arc<Applied>]) -> Findings {
        let mut findings = Findings::new();
        for applied in applied.iter().filter(|applied| !applied.replaced) {
            let events = format!("{:?}", applied.events);
            let (first, expected) =
                self.events.entry(applied.index).or_insert_with(|| (manager.to_owned(), events.clone()));
            if *expected != events {
                findings.push(format!("I2 {manager} and {first} applied different entries at {}", applied.index));
            }
        }
        findings
    }

    /// Compares the whole state. That takes much longer than applying an entry, so it is not done for each.
    pub(crate) fn compare(&mut self, manager: &str, state: &State) -> Findings {
        let index = state.index();
        let digest = state.digest();
        let (first, expected) = self.digests.entry(index).or_insert_with(|| (manager.to_owned(), digest));
        if *expected == digest {
            return Findings::new();
        }
        vec![format!("I2 {manager} and {first} have different states at {index}")]
    }
}
