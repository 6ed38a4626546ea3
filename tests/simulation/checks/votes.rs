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
    pub(crate) fn observe(&mut self, manager: &str, status: &ManagerStatus, world: &World) -> Findings {
        // The candidate is 0 if it is no longer a member.
        let term = status.term;
        let candidate = world.raft_id(&status.voted_for);
        let Some(before) = self.0.insert(status.raft_id, (term, candidate)) else { return Findings::new() };
        let (earlier_term, earlier_candidate) = before;
        let went_back = term < earlier_term || (term == earlier_term && candidate > 0 && candidate < earlier_candidate);
        if !went_back {
            return Findings::new();
        }
        vec![format!("O {manager} voted {before:?} and now {:?} (term, raft id)", (term, candidate))]
    }

    pub(crate) fn forget(&mut self, raft_id: u64) {
        self.0.remove(&raft_id);
    }
}
