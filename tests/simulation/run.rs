//! Runs one simulation. Faults strike, then everything is repaired and the cluster must become stable. Then all
//! managers lose power, their disks are compared, and the cluster must become stable again. The checks run after every
//! step.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use turmoil::{Builder, Sim};
use wardroom_manager::Applied;

use crate::checks::{Checks, Findings, check_disks, unsettled};
use crate::drill::Drill;
use crate::faults::Faults;
use crate::history::CallCounts;
use crate::hosts;
use crate::node_setup::create_cluster;
use crate::planted_bugs::PlantedBug;
use crate::random_choices::Dice;
use crate::scenario::Scenario;
use crate::schedule::FAULTS_UNTIL_MS;
use crate::spare_node;
use crate::trace::Trace;
use crate::world::World;

pub(crate) const WORKERS: usize = 2;
/// The simulated time of one step.
const STEP_MS: u64 = 2;
/// Clients keep sending calls for this long after the last fault.
const WORK_ON_MS: u64 = 300;
/// The time within which the cluster must become stable. The longest wait is a worker's back-off of 8 s after a call
/// that times out after 10 s.
const STABLE_WITHIN_MS: u64 = 25_000;
/// The cluster counts as stable only after it has been so for this long.
const STABLE_FOR_MS: u64 = 100;
/// The interval between two checks whether the cluster is stable.
const STABILITY_CHECK_EVERY_MS: u64 = 10;
/// The interval between two searches of the workers' files.
const SEARCH_EVERY_MS: u64 = 100;
/// The interval between two comparisons of the managers' whole states. The effects of each entry are always compared.
const COMPARE_EVERY_MS: u64 = 400;
/// The average interval between two calls of any clients. The calls, and what the cluster does after them, take most of
/// a run's CPU time.
const CALL_EVERY_MS: u64 = 50;

/// Everything that decides a run.
#[derive(Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) seed: u64,
    pub(crate) scenario: Scenario,
    pub(crate) plant: PlantedBug,
    pub(crate) drill: Option<Drill>,
}

/// The results of a run.
pub(crate) struct Report {
    pub(crate) trace: String,
    /// How often each kind of fault has taken effect.
    pub(crate) hits: BTreeMap<&'static str, u32>,
    pub(crate) calls: CallCounts,
    /// The number of answered lists.
    pub(crate) lists: usize,
    /// The numbers of confirmed changes to members, keys and services, by kind.
    pub(crate) confirmed_changes: BTreeMap<&'static str, u32>,
    pub(crate) simulated_ms: u64,
    /// The Raft index at the end.
    pub(crate) index: u64,
    pub(crate) findings: Findings,
}

/// A run in progress.
pub(crate) struct Run {
    pub(crate) sim: Sim<'static>,
    pub(crate) world: Rc<World>,
    pub(crate) dice: Dice,
    pub(crate) now_ms: u64,
    /// When each client sends its next call.
    turns_ms: Vec<u64>,
    trace: Trace,
    pub(crate) checks: Checks,
    findings: Findings,
}

/// Runs a seed to its end, or until an invariant is violated.
pub(crate) fn run(setup: Setup) -> Report {
    let mut run = Run::new(setup);
    let mut faults = Faults::new(setup.seed, setup.scenario);
    run.run_phases(&mut faults, setup.drill);
    run.report(faults)
}

impl Run {
    fn run_phases(&mut self, faults: &mut Faults, drill: Option<Drill>) -> Option<()> {
        self.strike_and_heal(faults)?;
        self.end_scenario(faults)?;
        if let Some(drill) = drill {
            self.drill(drill, faults)?;
        }
        self.cut_power_and_compare(faults)
    }

    fn new(Setup { seed, scenario, plant, .. }: Setup) -> Self {
        let world = Rc::new(World::new(seed, create_cluster(seed, scenario, plant)));
        let mut sim = Builder::new()
            .rng_seed(seed)
            .simulation_duration(Duration::from_secs(600))
            .tick_duration(Duration::from_millis(STEP_MS))
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(crate::faults::LATENCY)
            .tcp_capacity(65_536)
            .build();
        for (number, machine) in world.cluster.managers.iter().enumerate() {
            let world = Rc::clone(&world);
            if number < scenario.initial_managers() {
                sim.host(machine.name.as_str(), move || hosts::manager(number, Rc::clone(&world)));
            } else {
                sim.host(machine.name.as_str(), move || spare_node::run(number, Rc::clone(&world)));
            }
        }
        for (number, machine) in world.cluster.workers.iter().enumerate() {
            let world = Rc::clone(&world);
            sim.host(machine.name.as_str(), move || hosts::worker(number, Rc::clone(&world)));
        }
        Self {
            sim,
            world,
            dice: Dice::new(seed, "run"),
            now_ms: 0,
            turns_ms: vec![0; scenario.initial_managers()],
            trace: Trace::new(),
            checks: Checks::default(),
            findings: Findings::new(),
        }
    }

    /// Checks that the cluster stays correct under faults, and becomes stable after them. Returns `None` if a check
    /// failed.
    fn strike_and_heal(&mut self, faults: &mut Faults) -> Option<()> {
        while self.now_ms < FAULTS_UNTIL_MS {
            faults.strike(self);
            self.step()?;
        }
        faults.strike(self); // those that became due during the last step
        faults.heal(self);
        self.world.work_until_ms.set(self.now_ms + WORK_ON_MS);
        while self.now_ms < self.world.work_until_ms.get() {
            faults.strike(self);
            self.step()?;
        }
        self.run_until_stable(faults)
    }

    /// Cuts the power of all managers, checks their disks, and starts everything again.
    fn cut_power_and_compare(&mut self, faults: &mut Faults) -> Option<()> {
        faults.cut_power(self);
        let findings = check_disks(&self.world);
        self.record_findings(findings)?;
        faults.heal(self);
        self.run_until_stable(faults)
    }

    /// Runs until the cluster has been stable for a while, and then checks it. Returns `None` if a check failed.
    pub(crate) fn run_until_stable(&mut self, faults: &mut Faults) -> Option<()> {
        let deadline_ms = self.now_ms + STABLE_WITHIN_MS;
        let mut stable_since_ms = None;
        let mut noted = None;
        loop {
            faults.strike(self);
            self.step()?;
            if !self.now_ms.is_multiple_of(STABILITY_CHECK_EVERY_MS) {
                continue;
            }
            let unsettled_part = unsettled(&self.world);
            if unsettled_part != noted {
                self.note("all", unsettled_part.as_deref().unwrap_or("at rest"));
                noted.clone_from(&unsettled_part);
            }
            if unsettled_part.is_some() {
                stable_since_ms = None;
            } else {
                let since_ms = *stable_since_ms.get_or_insert(self.now_ms);
                if self.now_ms - since_ms >= STABLE_FOR_MS {
                    break;
                }
            }
            if self.now_ms > deadline_ms {
                let why = unsettled_part.unwrap_or_default();
                return self.record_findings(vec![format!("C not stable within {STABLE_WITHIN_MS} ms: {why}")]);
            }
        }
        let findings = self.checks.check_stable_cluster(&self.world);
        self.record_findings(findings)
    }

    /// Advances the simulation by a step and runs the checks.
    pub(crate) fn step(&mut self) -> Option<()> {
        self.give_turns();
        if let Err(error) = self.sim.step() {
            return self.record_findings(vec![format!("N a host exited: {error}")]);
        }
        self.now_ms += STEP_MS;
        self.checks.observe_clocks(&self.world);
        let mut findings: Findings = self.world.host_findings.borrow_mut().drain(..).collect();
        findings.extend(self.world.overlaps.take());
        for number in self.world.shut_down.borrow_mut().drain(..) {
            self.checks.forget_process(number, &self.world);
        }
        for number in self.manager_numbers() {
            findings.extend(self.observe(number));
            findings.extend(self.checks.check_status(number, &self.world));
        }
        findings.extend(self.checks.check_answers(&self.world));
        if self.now_ms.is_multiple_of(SEARCH_EVERY_MS) {
            findings.extend(self.checks.check_files(&self.world));
        }
        if self.now_ms.is_multiple_of(COMPARE_EVERY_MS) {
            findings.extend(self.checks.check_states(&self.world));
        }
        self.record_findings(findings)
    }

    /// Lets each client whose turn has come send its next call.
    fn give_turns(&mut self) {
        let turn_ms = CALL_EVERY_MS * self.turns_ms.len() as u64;
        for (number, at_ms) in self.turns_ms.iter_mut().enumerate() {
            if *at_ms <= self.now_ms {
                self.world.give_turn(number);
                *at_ms = self.now_ms + self.dice.between(1, 2 * turn_ms);
            }
        }
    }

    /// Checks the entries that a manager has applied since the last step.
    pub(crate) fn observe(&mut self, number: usize) -> Findings {
        let world = Rc::clone(&self.world);
        let mut running_managers = world.running_managers.borrow_mut();
        let Some(process) = running_managers.get_mut(&number) else {
            return Findings::new();
        };
        let manager = &world.cluster.managers[number].name;
        let mut applied: Vec<Arc<Applied>> = Vec::new();
        loop {
            use tokio::sync::broadcast::error::TryRecvError;
            match process.applied.try_recv() {
                Ok(entry) => applied.push(entry),
                Err(TryRecvError::Lagged(_)) => {}
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        if applied.is_empty() {
            return Findings::new();
        }
        for entry in &applied {
            self.trace.note(self.now_ms, manager, &format!("{} {:?}", entry.index, entry.events));
        }
        process.manager.replica().read(|state| self.checks.check_entries(manager, &applied, state, &world, self.now_ms))
    }

    /// Records that a manager's process has ended.
    pub(crate) fn forget(&mut self, number: usize) {
        let findings = self.observe(number);
        self.findings.extend(findings);
        self.world.remove_manager(number);
        self.checks.forget_process(number, &self.world);
    }

    /// The numbers of the nodes that are managers or may become one.
    pub(crate) fn manager_numbers(&self) -> Range<usize> {
        0..self.world.cluster.managers.len()
    }

    /// Disconnects two managers from each other.
    pub(crate) fn cut_link(&mut self, one: usize, other: usize) {
        let managers = &self.world.cluster.managers;
        self.sim.partition(managers[one].name.as_str(), managers[other].name.as_str());
    }

    pub(crate) fn note(&mut self, host: &str, what: &str) {
        self.trace.note(self.now_ms, host, what);
    }

    /// Records findings. Returns `None` if there are any, which ends the run.
    pub(crate) fn record_findings(&mut self, findings: Findings) -> Option<()> {
        self.findings.extend(findings);
        self.findings.is_empty().then_some(())
    }

    pub(crate) fn add_finding(&mut self, finding: String) {
        self.findings.push(finding);
    }

    fn report(mut self, mut faults: Faults) -> Report {
        let failed_reads: u32 = self.world.cluster.managers.iter().map(|machine| machine.disk.failed_reads()).sum();
        if failed_reads > 0 {
            faults.hits.insert("failed-read", failed_reads);
        }
        let running_managers = self.world.running_managers.borrow();
        let index = running_managers.values().map(|process| process.manager.replica().index()).max().unwrap_or(0);
        drop(running_managers);
        // Drop all managers before the runtimes of their hosts, because they cannot exist without them.
        self.world.remove_all_managers();
        let (calls, lists) = {
            let history = self.world.history.borrow();
            (history.counts(), history.lists.len())
        };
        Report {
            trace: self.trace.hash(),
            hits: faults.hits,
            calls,
            lists,
            confirmed_changes: self.world.confirmed_changes.borrow().clone(),
            simulated_ms: self.now_ms,
            index,
            findings: self.findings,
        }
    }
}
