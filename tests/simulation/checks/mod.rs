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
mod reported_erased;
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

pub(crate) use secret_calls::{SecretView, secret_views};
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
    reported_erased: reported_erased::ReportedErased,
    values: Values,
    /// The index at which each manager's state was last checked, by the manager's number.
    checked_indexes: BTreeMap<usize, u64>,
}

impl Checks {
    /// Runs after each step, on the entries that a manager applied in it.
    pub(crate) fn check_entries(
        &mut self,
        manager: &str,
        applied: &[Arc<Applied>],
        state: &State,
        world: &World,
        now_ms: u64,
    ) -> Findings {
        self.values.learn(applied, state, world);
        self.assigned.learn(applied, state);
        let mut findings = self.agreement.observe(manager, applied);
        findings.extend(self.clocks.check(manager, state, now_ms));
        findings
    }

    /// Runs after each step, on the clocks.
    pub(crate) fn observe_clocks(&mut self, world: &World) {
        self.clocks.observe(world);
    }

    /// Runs after each step, on a manager's status if it has changed.
    pub(crate) fn check_status(&mut self, number: usize, world: &World) -> Findings {
        let changes = world.running_managers.borrow_mut().get_mut(&number).and_then(RunningManager::changes);
        let Some((leadership, status)) = changes else {
            return Vec::new();
        };
        let manager = &world.cluster.managers[number].name;
        let mut findings = self.leaders.observe(manager, &leadership, &status, world);
        findings.extend(self.committed.observe(manager, &status));
        findings.extend(self.votes.observe(manager, &status, world));
        findings
    }

    /// Runs when a manager's process has ended. After its restart, its state may begin further back.
    pub(crate) fn forget_process(&mut self, number: usize, world: &World) {
        let manager = &world.cluster.managers[number].name;
        self.committed.forget(manager);
        self.leaders.forget(manager);
        self.checked_indexes.remove(&number);
    }

    /// Runs when a manager's disk was put back to an earlier copy, which has an earlier vote.
    pub(crate) fn forget_vote(&mut self, number: usize, world: &World) {
        self.votes.forget(world.cluster.managers[number].raft_id.get());
    }

    /// Runs after each step. Searches the files at once if an answer has said "erased" in it.
    pub(crate) fn check_answers(&mut self, world: &World) -> Findings {
        if self.reported_erased.learn(world) { self.check_files(world) } else { Findings::new() }
    }

    /// Checks and compares the managers' whole states, at intervals.
    pub(crate) fn check_states(&mut self, world: &World) -> Findings {
        let mut findings = Findings::new();
        let running_managers = world.running_managers.borrow();
        for (number, process) in running_managers.iter() {
            let manager = &world.cluster.managers[*number].name;
            process.manager.replica().read(|state| {
                if self.checked_indexes.insert(*number, state.index()) != Some(state.index()) {
                    findings.extend(
                        state.invariant_violations().into_iter().map(|broken| format!("I2 {manager}: {broken}")),
                    );
                    findings.extend(self.agreement.compare(manager, state));
                }
            });
        }
        findings
    }

    /// Searches the files of all workers, at intervals.
    pub(crate) fn check_files(&mut self, world: &World) -> Findings {
        let held = self.values.held(world);
        let mut findings = self.assigned.check(&held);
        let running_managers = world.running_managers.borrow();
        let newest = running_managers.values().max_by_key(|process| process.manager.replica().index());
        if let Some(process) = newest {
            findings.extend(process.manager.replica().read(|state| i6_erased::check(state, &held)));
        }
        findings.extend(self.reported_erased.check(&held));
        findings
    }

    /// Runs when all faults are over and the cluster is stable.
    pub(crate) fn check_stable_cluster(&mut self, world: &World) -> Findings {
        let mut findings = self.check_states(world);
        findings.extend(self.check_files(world));
        let history = world.history.borrow();
        for (number, process) in world.running_managers.borrow().iter() {
            let manager = &world.cluster.managers[*number].name;
            process.manager.replica().read(|state| {
                findings.extend(i1_acknowledged::check(manager, &history, state, world));
                findings.extend(i5_file_records::check(manager, state, world));
                findings.extend(i9_audit::check(manager, &history, state));
                findings.extend(service_changes::check(manager, state));
            });
        }
        findings.extend(i1_acknowledged::order(&history));
        findings.extend(secret_calls::check(&history));
        findings
    }
}

/// Checks the disks alone, after the last power failure.
pub(crate) fn check_disks(world: &World) -> Findings {
    let mut findings = i3_plaintext::check(world);
    findings.extend(i1_durable::check(world));
    findings
}
