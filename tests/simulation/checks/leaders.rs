//! Checks that no manager returns to an earlier leader. Raft orders votes by term, and within a term by Raft id, so a
//! candidate with a higher id may replace the leader in the same term. A leader is therefore identified by term and id,
//! and a manager must only follow later ones.

use std::collections::BTreeMap;

use wardroom_api::v1::ManagerStatus;
use wardroom_manager::Leadership;

use super::Findings;
use crate::world::World;

#[derive(Default)]
pub(crate) struct Leaders {
    /// The term and Raft id of the leader that each manager follows, by the manager's name.
    followed: BTreeMap<String, (u64, u64)>,
    /// The Raft id with which a node has led, by term and node id. The node may have another one by now.
    raft_ids: BTreeMap<(u64, String), u64>,
}

impl Leaders {
    pub(crate) fn observe(
        &mut self,
        manager: &str,
        leadership: &Leadership,
        status: &ManagerStatus,
        world: &World,
    ) -> Findings {
        let recorded = status.elections.iter().filter(|election| !election.leader.is_empty());
        let recorded: Vec<_> = recorded.map(|election| self.leader(election.term, &election.leader, world)).collect();
        let mut findings = Findings::new();
        if !recorded.is_sorted() {
            findings.push(format!("O {manager} recorded leaders out of order: {recorded:?} (term, raft id)"));
        }
        if let Some(leader) = &leadership.leader {
            let now = self.leader(leadership.term, &leader.node_id, world);
            let before = self.followed.insert(manager.to_owned(), now).unwrap_or_default();
            if now < before {
                findings.push(format!("O {manager} followed {before:?} and now follows {now:?} (term, raft id)"));
            }
        }
        findings
    }

    /// The term and Raft id of a leader.
    fn leader(&mut self, term: u64, node_id: &str, world: &World) -> (u64, u64) {
        (term, *self.raft_ids.entry((term, node_id.to_owned())).or_insert_with(|| world.raft_id(node_id)))
    }

    /// Forgets the manager's leader, because a restart may begin with a state from before the crash.
    pub(crate) fn forget(&mut self, manager: &str) {
        self.followed.remove(manager);
    }
}
