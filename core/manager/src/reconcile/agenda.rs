//! Tracks which services and secrets the next run of the reconcile loops has to examine: those that a change affects,
//! and those whose timer is due. A run's cost thus depends on the size of the change, not of the cluster.

use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{ServiceId, TaskId};

use crate::placement::{STACK_DEPLOY_MS, Usage, may_await_stack};
use crate::reconcile::decision::Decision;
use crate::reconcile::run_loops;
use crate::replica::Changes;
use crate::worklist::{Scope, Timetable};

/// The to-do list of the reconcile loops: which objects [`run_loops`] has to examine in the next round, and which
/// services it has to come back to later.
#[derive(Debug, Default)]
pub(crate) struct Agenda {
    scope: Scope,
    usage: Usage,
    /// When each service has to be examined again, even if nothing changes.
    wakeups: Timetable<ServiceId>,
}

impl Agenda {
    /// Schedules for the next round the objects that `changes` may affect, and the services whose wake-up time has
    /// come.
    pub(crate) fn add(&mut self, state: &State, changes: &Changes, now_ms: i64) {
        self.scope.add(state, changes);
        self.usage.apply_changes(state, changes);
        if changes.may_free_capacity() {
            self.scope.services.extend(self.usage.services_with_unreachable_tasks().cloned());
        }

        // In a stack (a group of services that are deployed together), a new service holds back its replicas for a few
        // seconds, until the others exist. A change to a service, a node or a team can end that wait early.
        if changes.touches(|key| matches!(key, ObjectKey::Service(_) | ObjectKey::Node(_) | ObjectKey::Teams)) {
            let due_soon = self.wakeups.due(now_ms.saturating_add(STACK_DEPLOY_MS));
            self.scope.services.extend(due_soon.filter(|id| may_await_stack(state, id, now_ms)).cloned());
        }

        self.scope.services.extend(self.wakeups.due(now_ms).cloned());
    }

    /// Estimates how many services, tasks, secrets and rotations the next run of the reconcile loops examines. Every
    /// run examines all running rotations.
    pub(crate) fn count_objects(&self, state: &State) -> usize {
        let rotations = state.running_rotations().map(|rotation| 1 + state.tasks_with(&rotation.secret).count());
        self.scope.count_objects(state) + rotations.sum::<usize>()
    }

    /// Runs the reconcile loops once over the services and secrets that are queued for examination.
    ///
    /// If the loops return commands, the queue is kept, so that the next run can continue with it. Otherwise the queue
    /// is cleared, and the result says when the next run is due.
    pub(crate) fn run_round(&mut self, state: &State, now_ms: i64, new_id: &mut dyn FnMut() -> TaskId) -> Decision {
        let mut decision = run_loops(state, &self.scope, &self.usage, now_ms, new_id);
        if !decision.commands.is_empty() {
            return decision;
        }
        debug_assert_eq!(missed_commands(state, now_ms, new_id), [], "the scope of a change was too small");

        // The examined services get new wake-up times, so remove their old ones.
        for service in std::mem::take(&mut self.scope).services {
            self.wakeups.set(&service, None);
        }
        for (service, at_ms) in std::mem::take(&mut decision.service_wakeups) {
            // A rotation can request a wake-up for a service that this round did not examine. That service may already
            // have an earlier wake-up, which must be kept.
            let existing_ms = self.wakeups.get(&service).unwrap_or(at_ms);
            self.wakeups.set(&service, Some(existing_ms.min(at_ms)));
        }

        let earliest_wakeup_ms = self.wakeups.next_after_ms(i64::MIN);
        if let Some(at_ms) = earliest_wakeup_ms {
            decision.wake_at(at_ms);
        }
        decision
    }
}

/// Runs the reconcile loops once over the whole cluster state, and not only over what has changed.
pub(crate) fn decide_all(state: &State, now_ms: i64, new_id: &mut dyn FnMut() -> TaskId) -> Decision {
    run_loops(state, &Scope::everything(state), &Usage::from_state(state), now_ms, new_id)
}

/// Returns the commands that a round over all objects would propose. Debug builds use this to assert that the normal,
/// incremental round has missed nothing. For a large cluster it returns nothing, to keep the tests fast.
fn missed_commands(state: &State, now_ms: i64, new_id: &mut dyn FnMut() -> TaskId) -> Vec<Command> {
    const OBJECTS_MAX: usize = 200;
    let is_small = state.secrets().len() + state.tasks().len() < OBJECTS_MAX;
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

    /// Counts the objects that a round examines after each of four changes, in a cluster with `secrets` unused secrets.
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
            (name, scope.count_objects(&cluster.state))
        });
        objects.into()
    }

    #[test]
    fn the_tasks_of_a_running_rotation_count_in_every_round() {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("db", OnChange::Swap)]);
        cluster.settle_in_time();
        assert_eq!(Agenda::default().count_objects(&cluster.state), 0);
        cluster.rotate("db");
        assert_eq!(Agenda::default().count_objects(&cluster.state), 3);
    }

    #[test]
    fn the_cost_of_a_round_does_not_depend_on_the_number_of_secrets() {
        let few = objects_after_changes(100);
        assert_eq!(few["create"], 1);
        assert!(few["rotate"] > few["rotate unused"], "{few:?}");
        assert_eq!(few, objects_after_changes(10_000));
    }
}
