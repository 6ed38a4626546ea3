//! Runs the checks of a simulation: one file for each invariant of ARCHITECTURE.md, and here the times at which each of
//! them runs.

mod committed;
mod i1_acknowledged;
mod i1_durable;
mod i2_agreement;
mod i3_plaintext;
mod i4_assigned;
mod i5_file_records;
mod i6_erased;
mod i9_audit;
mod leaders;
mod said_erased;
mod secret_calls;
mod settled;
mod time;
mod values;
mod votes;

use std::collections::BTreeMap;
use std::sync::Arc;

use wardroom_manager::Applied;
use wardroom_state::State;

use crate::service_changes;
use crate::world::{RunningManager, World};
use values::Values;

pub(crate) use secret_calls::{SecretView, listed};
pub(crate) use settled::{describe, unsettled};

/// Violated invariants. Each text begins with the number of its invariant.
pub(crate) type Findings = Vec<String>;

/// The state that the checks keep during a run.
#[derive(Default)]
pub(crate) struct Checks {
    agreement: i2_agreement::Agreement,
    leaders: leaders::Leaders,
    committed: committed::Committed,
    votes: votes::Votes,
    clocks: time::ClocksAhead,
    assigned: i4_assigned::Assigned,
    said_erased: said_erased::SaidErased,
    values: Values,
    /// The index at which each manager's state was last checked, by the manager's number.
    looked_at: BTreeMap<usize, u64>,
}

impl Checks {
    /// Runs after each step, on the entries that a manager applied in it.
    pub(crate) fn applied(
        &mut self,
        who: &str,
        applied: &[Arc<Applied>],
        state: &State,
        world: &World,
        now_ms: u64,
    ) -> Findings {
        self.values.learn(applied, state, world);
        self.assigned.learn(applied, state);
        let mut findings = self.agreement.observe(who, applied);
        findings.extend(self.clocks.check(who, state, now_ms));
        findings
    }

    /// Runs after each step, on the clocks.
    pub(crate) fn clocks(&mut self, world: &World) {
        self.clocks.observe(world);
    }

    /// Runs after each step, on a manager's status if it has changed.
    pub(crate) fn status(&mut self, place: usize, world: &World) -> Findings {
        let changes = world.lives.borrow_mut().get_mut(&place).and_then(RunningManager::changes);
        let Some((leadership, status)) = changes else {
            return Vec::new();
        };
        let who = &world.cluster.managers[place].name;
        let mut findings = self.leaders.observe(who, &leadership, &status, world);
        findings.extend(self.committed.observe(who, &status));
        findings.extend(self.votes.observe(who, &status, world));
        findings
    }

    /// Runs when a manager's process has ended. After its restart, its state may begin further back.
    pub(crate) fn died(&mut self, place: usize, world: &World) {
        let who = &world.cluster.managers[place].name;
        self.committed.forget(who);
        self.leaders.forget(who);
        self.looked_at.remove(&place);
    }

    /// Runs when a manager's disk was put back to an earlier copy, which has an earlier vote.
    pub(crate) fn restored(&mut self, place: usize, world: &World) {
        self.votes.forget(world.cluster.managers[place].raft_id.get());
    }

    /// Runs after each step. Searches the files at once if an answer has said "erased" in it.
    pub(crate) fn answers(&mut self, world: &World) -> Findings {
        if self.said_erased.learn(world) { self.files(world) } else { Findings::new() }
    }

    /// Checks and compares the managers' whole states, at intervals.
    pub(crate) fn states(&mut self, world: &World) -> Findings {
        let mut findings = Findings::new();
        let lives = world.lives.borrow();
        for (place, life) in lives.iter() {
            let who = &world.cluster.managers[*place].name;
            life.manager.replica().read(|state| {
                if self.looked_at.insert(*place, state.index()) != Some(state.index()) {
                    findings.extend(state.check().into_iter().map(|broken| format!("I2 {who}: {broken}")));
                    findings.extend(self.agreement.compare(who, state));
                }
            });
        }
        findings
    }

    /// Searches the files of all workers, at intervals.
    pub(crate) fn files(&mut self, world: &World) -> Findings {
        let held = self.values.held(world);
        let mut findings = self.assigned.check(&held);
        let lives = world.lives.borrow();
        let newest = lives.values().max_by_key(|life| life.manager.replica().index());
        if let Some(life) = newest {
            findings.extend(life.manager.replica().read(|state| i6_erased::check(state, &held)));
        }
        findings.extend(self.said_erased.check(&held));
        findings
    }

    /// Runs when all faults are over and the cluster is stable.
    pub(crate) fn at_rest(&mut self, world: &World) -> Findings {
        let mut findings = self.states(world);
        findings.extend(self.files(world));
        let history = world.history.borrow();
        for (place, life) in world.lives.borrow().iter() {
            let who = &world.cluster.managers[*place].name;
            life.manager.replica().read(|state| {
                findings.extend(i1_acknowledged::check(who, &history, state, world));
                findings.extend(i5_file_records::check(who, state, world));
                findings.extend(i9_audit::check(who, &history, state));
                findings.extend(service_changes::check(who, state));
            });
        }
        findings.extend(i1_acknowledged::order(&history));
        findings.extend(secret_calls::check(&history));
        findings
    }
}

/// Checks the disks alone, after the last power failure.
pub(crate) fn on_disk(world: &World) -> Findings {
    let mut findings = i3_plaintext::check(world);
    findings.extend(i1_durable::check(world));
    findings
}
