//! Checks that no manager forgets a vote in a restart. With a forgotten vote, it could vote for two leaders in one
//! term.

use std::collections::BTreeMap;

use wardroom_api::v1::ManagerStatus;

use super::Findings;
use crate::world::World;

/// The latest vote of each manager, by its Raft id: the term, and the Raft id of the candidate.
#[derive(Default)]
pub(crate) struct Votes(BTreeMap<u64, (u64, u64)>);

impl Votes {
    pub(crate) fn observe(&mut self, who: &str, status: &ManagerStatus, world: &World) -> Findings {
        // The candidate is 0 if it is no longer a member.
        let term = status.term;
        let candidate = world.raft_id(&status.voted_for);
        let before = self.0.insert(status.raft_id, (term, candidate)).unwrap_or_default();
        let back = term < before.0 || (term == before.0 && candidate > 0 && candidate < before.1);
        let finding = || format!("O {who} voted {before:?} and now {:?} (term, raft id)", (term, candidate));
        back.then(finding).into_iter().collect()
    }

    pub(crate) fn forget(&mut self, raft_id: u64) {
        self.0.remove(&raft_id);
    }
}
