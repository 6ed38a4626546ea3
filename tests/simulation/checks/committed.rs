//! Checks that the committed and applied indexes of a manager never decrease while its process runs.

use std::collections::BTreeMap;

use wardroom_api::v1::ManagerStatus;

use super::Findings;

/// The committed and applied index of each manager.
#[derive(Default)]
pub(crate) struct Committed(BTreeMap<String, (u64, u64)>);

impl Committed {
    pub(crate) fn observe(&mut self, manager: &str, status: &ManagerStatus) -> Findings {
        let Some((committed, applied)) = self.0.insert(manager.to_owned(), (status.committed, status.applied)) else {
            return Findings::new();
        };
        if status.committed >= committed && status.applied >= applied {
            return Findings::new();
        }
        let (before, now) = ((committed, applied), (status.committed, status.applied));
        vec![format!("O {manager} went back from {before:?} to {now:?} (committed, applied)")]
    }

    pub(crate) fn forget(&mut self, manager: &str) {
        self.0.remove(manager);
    }
}
