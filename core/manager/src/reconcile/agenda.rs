//! Remembers what the leader's loops have to look at: what a change concerns, and what is due. So a round costs as much
//! as the change, however large the cluster is.

use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{ServiceId, TaskId};

use crate::placement::{STACK_DEPLOY_MS, Usage, may_await_stack};
use crate::reconcile::decision::Decision;
use crate::reconcile::loops;
use crate::replica::Changes;
use crate::worklist::{Scope, Timetable};

/// What the loops of [`loops`] look at next.
#[derive(Debug, Default)]
pub(crate) struct Agenda {
    scope: Scope,
    usage: Usage,
    /// When to look at a service again although nothing changes.
    later: Timetable<ServiceId>,
}

impl Agenda {
    /// Adds what has changed and what is due.
    pub(crate) fn add(&mut self, state: &State, changes: &Changes, now_ms: i64) {
        self.scope.add(state, changes);
        self.usage.follow(state, changes);
        if changes.may_make_room() {
            self.scope.services.extend(self.usage.services_to_move().cloned());
        }
        if changes.touches(|key| matches!(key, ObjectKey::Service(_) | ObjectKey::Node(_) | ObjectKey::Teams)) {
            let soon = self.later.due(now_ms.saturating_add(STACK_DEPLOY_MS));
            self.scope.services.extend(soon.filter(|id| may_await_stack(state, id, now_ms)).cloned());
        }
        self.scope.services.extend(self.later.due(now_ms).cloned());
    }

    /// The number of objects that the next round looks at, roughly. Each round looks at all running rotations.
    pub(crate) fn objects(&self, state: &State) -> usize {
        let rotations = state.running_rotations().map(|rotation| 1 + state.tasks_with(&rotation.secret).count());
        self.scope.objects(state) + rotations.sum::<usize>()
    }

    /// Runs one round. As long as it has commands, the next round looks at the same objects again.
    pub(crate) fn round(&mut self, state: &State, now_ms: i64, new_id: &mut dyn FnMut() -> TaskId) -> Decision {
        let mut decision = loops(state, &self.scope, &self.usage, now_ms, new_id);
        if decision.commands.is_empty() {
            debug_assert_eq!(missed(state, now_ms, new_id), [], "the scope of a change was too small");
            for service in std::mem::take(&mut self.scope).services {
                self.later.set(&service, None);
            }
            for (service, at_ms) in std::mem::take(&mut decision.services_again_at_ms) {
                // A rotation may have set an earlier time for a service outside the scope.
                let at_ms = self.later.get(&service).map_or(at_ms, |before| before.min(at_ms));
                self.later.set(&service, Some(at_ms));
            }
            if let Some(at_ms) = self.later.next_ms(i64::MIN) {
                decision.again_at(at_ms);
            }
        }
        decision
    }
}

/// Runs one round over everything.
pub(crate) fn decide_all(state: &State, now_ms: i64, new_id: &mut dyn FnMut() -> TaskId) -> Decision {
    loops(state, &Scope::everything(state), &Usage::of(state), now_ms, new_id)
}

/// The commands that a round over everything would propose. Only for small clusters, so that tests stay quick.
fn missed(state: &State, now_ms: i64, new_id: &mut dyn FnMut() -> TaskId) -> Vec<Command> {
    const OBJECTS: usize = 200;
    let is_small = state.secrets().len() + state.tasks().len() < OBJECTS;
    if is_small { decide_all(state, now_ms, new_id).commands } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use wardroom_state::event::Event;
    use wardroom_state::model::rotation::RotationCause;
    use wardroom_state::model::service::OnChange;

    use wardroom_state::model::ids::SecretId;
    use wardroom_state::model::service::Mode;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    /// The number of objects that a round looks at after each of some changes, in a cluster with that many secrets.
    fn objects_after_changes(secrets: u32) -> BTreeMap<&'static str, usize> {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("db", OnChange::Swap)]);
        cluster.settle_in_time();
        for number in 0..secrets {
            cluster.apply_unchecked(TestCluster::creation(&format!("other{number}")));
        }
        let changes = [
            ("create", TestCluster::creation("new")),
            ("rotate unused", TestCluster::rotation("new", 2, RotationCause::Operator)),
            ("rotate", TestCluster::rotation("db", 2, RotationCause::Operator)),
            ("revoke", Command::RevokeSecret { secret: SecretId::new("db"), version: None, expected: None }),
        ];
        let objects = changes.map(|(name, command)| {
            let keys = cluster.apply_unchecked(command).iter().map(Event::key).cloned().collect();
            let mut scope = Scope::default();
            scope.add(&cluster.state, &Changes { everything: false, keys });
            (name, scope.objects(&cluster.state))
        });
        objects.into()
    }

    #[test]
    fn the_tasks_of_a_running_rotation_count_in_every_round() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("db", OnChange::Swap)]);
        cluster.settle_in_time();
        assert_eq!(Agenda::default().objects(&cluster.state), 0);
        cluster.rotate("db");
        assert_eq!(Agenda::default().objects(&cluster.state), 3);
    }

    #[test]
    fn the_cost_of_a_round_does_not_depend_on_the_number_of_secrets() {
        let few = objects_after_changes(100);
        assert_eq!(few["create"], 1);
        assert!(few["rotate"] > few["rotate unused"], "{few:?}");
        assert_eq!(few, objects_after_changes(10_000));
    }
}
