//! Remembers the last leader, and reports each change of leader. While there is no leader, the screen keeps showing the
//! last known status with its age.

use wardroom_api::ClusterView;
use wardroom_view::{managers, time};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node_id: String,
    pub term: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The last known leader. We keep it during an election, so that a message can say whom the next leader has
    /// replaced.
    pub last: Option<Leader>,
    /// When the leader was lost, by this machine's clock. `None` while there is a leader.
    pub gone_since_ms: Option<i64>,
}

impl Leadership {
    /// Records the current leader, or the time at which it was lost. If the leader has changed, returns a message that
    /// describes the change. The first leader that the console sees is not a change.
    pub fn observe(&mut self, view: &ClusterView, now_ms: i64) -> Option<String> {
        let Some(status) = view.leader() else {
            // A view without any manager's status says nothing about the leader.
            if !view.managers.is_empty() {
                self.gone_since_ms.get_or_insert(now_ms);
            }
            return None;
        };
        let leader = Leader { node_id: status.node_id.clone(), term: status.term };
        let gone_since_ms = self.gone_since_ms.take();
        if self.last.as_ref() == Some(&leader) {
            return None;
        }

        // Prefer the managers' own measurement of the time without a leader.
        let election = managers::elections(view).into_iter().rfind(|election| election.term == leader.term);
        let gap_ms = match (election, gone_since_ms) {
            (Some(election), _) => election.gap_ms,
            (None, Some(since_ms)) => u64::try_from(now_ms.saturating_sub(since_ms)).unwrap_or(0),
            (None, None) => 0,
        };
        let previous_leader = self.last.replace(leader.clone())?;
        Some(describe_change(view, &previous_leader, &leader, gap_ms))
    }
}

/// Returns a message such as `mgr-2 replaced mgr-1 as the leader, after 1.2s without a leader`.
fn describe_change(view: &ClusterView, previous: &Leader, current: &Leader, gap_ms: u64) -> String {
    let name = view.hostname(&current.node_id);
    let change = if previous.node_id == current.node_id {
        format!("{name} is the leader again")
    } else {
        format!("{name} replaced {} as the leader", view.hostname(&previous.node_id))
    };
    if gap_ms == 0 { change } else { format!("{change}, after {} without a leader", time::precise_duration(gap_ms)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wardroom_api::v1::{Election, ManagerStatus};

    fn view(leader: Option<(&str, u64)>) -> ClusterView {
        let mut view = ClusterView::default();
        for name in ["a", "b"] {
            let leads = leader.filter(|(node_id, _)| *node_id == name);
            let status = ManagerStatus {
                node_id: name.into(),
                role: if leads.is_some() { "leader" } else { "follower" }.into(),
                term: leads.map_or(1, |(_, term)| term),
                ..Default::default()
            };
            view.managers.insert(name.into(), status);
        }
        view
    }

    #[test]
    fn a_change_of_leader_is_reported_once_with_its_duration() {
        let mut leadership = Leadership::default();
        assert_eq!(leadership.observe(&view(Some(("a", 4))), 1000), None, "the first leader is not a change");
        assert_eq!(leadership.observe(&view(None), 2000), None);
        assert_eq!(leadership.observe(&view(None), 3000), None);
        assert_eq!(leadership.gone_since_ms, Some(2000));
        let message = leadership.observe(&view(Some(("b", 5))), 3500);
        assert_eq!(message.as_deref(), Some("b replaced a as the leader, after 1.5s without a leader"));
        assert_eq!(leadership.observe(&view(Some(("b", 5))), 3600), None);
        assert_eq!(leadership.gone_since_ms, None);
    }

    #[test]
    fn the_managers_measure_of_the_gap_is_preferred() {
        let mut leadership = Leadership::default();
        leadership.observe(&view(Some(("a", 4))), 1000);
        let mut next = view(Some(("a", 6)));
        if let Some(status) = next.managers.get_mut("a") {
            status.elections.push(Election { term: 6, leader: "a".into(), gap_ms: 85, ..Default::default() });
        }
        let message = leadership.observe(&next, 9000);
        assert_eq!(message.as_deref(), Some("a is the leader again, after 85ms without a leader"));
    }

    #[test]
    fn a_lost_connection_is_not_a_lost_leader() {
        let mut leadership = Leadership::default();
        assert_eq!(leadership.observe(&ClusterView::default(), 1000), None);
        assert_eq!(leadership, Leadership::default());
    }
}
