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

use crate::checks::{Checks, Findings, on_disk, unsettled};
use crate::drill::Drill;
use crate::faults::Faults;
use crate::hosts;
use crate::node_setup::found;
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
const REST_WITHIN_MS: u64 = 25_000;
/// The cluster counts as stable only after it has been so for this long.
const REST_FOR_MS: u64 = 100;
/// The interval between two checks whether the cluster is stable.
const REST_EVERY_MS: u64 = 10;
/// The interval between two searches of the workers' files.
const SEARCH_EVERY_MS: u64 = 100;
/// The interval between two comparisons of the managers' whole states. The effects of each entry are always compared.
const COMPARE_EVERY_MS: u64 = 400;
/// The average interval between two calls of any clients. The calls, and what the cluster does after them, take most of
/// a run's processor time.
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
    pub(crate) hits: BTreeMap<&'static str, u32>,
    /// The numbers of confirmed, refused and unknown calls.
    pub(crate) calls: (usize, usize, usize),
    /// The number of answered lists.
    pub(crate) lists: usize,
    /// The numbers of confirmed changes to members, keys and services, by kind.
    pub(crate) moves: BTreeMap<&'static str, u32>,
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
    run.all(&mut faults, setup.drill);
    run.report(faults)
}

impl Run {
    fn all(&mut self, faults: &mut Faults, drill: Option<Drill>) -> Option<()> {
        self.strike_and_heal(faults)?;
        self.end_scenario(faults)?;
        if let Some(drill) = drill {
            self.drill(drill, faults)?;
        }
        self.cut_power_and_compare(faults)
    }

    fn new(Setup { seed, scenario, plant, .. }: Setup) -> Self {
        let world = Rc::new(World::new(seed, found(seed, scenario, plant)));
        let mut sim = Builder::new()
            .rng_seed(seed)
            .simulation_duration(Duration::from_secs(600))
            .tick_duration(Duration::from_millis(STEP_MS))
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(crate::faults::LATENCY)
            .tcp_capacity(65_536)
            .build();
        for (place, machine) in world.cluster.managers.iter().enumerate() {
            let world = Rc::clone(&world);
            if place < scenario.founders() {
                sim.host(machine.name.as_str(), move || hosts::manager(place, Rc::clone(&world)));
            } else {
                sim.host(machine.name.as_str(), move || spare_node::run(place, Rc::clone(&world)));
            }
        }
        for (place, machine) in world.cluster.workers.iter().enumerate() {
            let world = Rc::clone(&world);
            sim.host(machine.name.as_str(), move || hosts::worker(place, Rc::clone(&world)));
        }
        Self {
            sim,
            world,
            dice: Dice::new(seed, "run"),
            now_ms: 0,
            turns_ms: vec![0; scenario.founders()],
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
        self.rest(faults)
    }

    /// Cuts the power of all managers, checks their disks, and starts everything again.
    fn cut_power_and_compare(&mut self, faults: &mut Faults) -> Option<()> {
        faults.cut_power(self);
        let findings = on_disk(&self.world);
        self.found(findings)?;
        faults.heal(self);
        self.rest(faults)
    }

    pub(crate) fn rest(&mut self, faults: &mut Faults) -> Option<()> {
        let until = self.now_ms + REST_WITHIN_MS;
        let mut since = None;
        let mut noted = None;
        loop {
            faults.strike(self);
            self.step()?;
            if !self.now_ms.is_multiple_of(REST_EVERY_MS) {
                continue;
            }
            let unsettled_part = unsettled(&self.world);
            if unsettled_part != noted {
                self.note("all", unsettled_part.as_deref().unwrap_or("at rest"));
                noted.clone_from(&unsettled_part);
            }
            match (&unsettled_part, since) {
                (None, Some(since)) if self.now_ms - since >= REST_FOR_MS => break,
                (None, _) => since = since.or(Some(self.now_ms)),
                (Some(_), _) => since = None,
            }
            if self.now_ms > until {
                let why = unsettled_part.unwrap_or_default();
                return self.found(vec![format!("C not stable within {REST_WITHIN_MS} ms: {why}")]);
            }
        }
        let findings = self.checks.at_rest(&self.world);
        self.found(findings)
    }

    /// Advances the simulation by a step and runs the checks.
    pub(crate) fn step(&mut self) -> Option<()> {
        self.give_turns();
        if let Err(error) = self.sim.step() {
            return self.found(vec![format!("N a host exited: {error}")]);
        }
        self.now_ms += STEP_MS;
        self.checks.clocks(&self.world);
        let mut findings: Findings = self.world.host_findings.borrow_mut().drain(..).collect();
        findings.extend(self.world.overlaps.take());
        for place in self.world.left.borrow_mut().drain(..) {
            self.checks.died(place, &self.world);
        }
        for place in self.places() {
            findings.extend(self.observe(place));
            findings.extend(self.checks.status(place, &self.world));
        }
        findings.extend(self.checks.answers(&self.world));
        if self.now_ms.is_multiple_of(SEARCH_EVERY_MS) {
            findings.extend(self.checks.files(&self.world));
        }
        if self.now_ms.is_multiple_of(COMPARE_EVERY_MS) {
            findings.extend(self.checks.states(&self.world));
        }
        self.found(findings)
    }

    /// Lets the clients send their next call whose turn has come.
    fn give_turns(&mut self) {
        let turn_ms = CALL_EVERY_MS * self.turns_ms.len() as u64;
        for (place, at_ms) in self.turns_ms.iter_mut().enumerate() {
            if *at_ms <= self.now_ms {
                self.world.give_turn(place);
                *at_ms = self.now_ms + self.dice.between(1, 2 * turn_ms);
            }
        }
    }

    /// Checks the entries that a manager has applied since the last step.
    pub(crate) fn observe(&mut self, place: usize) -> Findings {
        let world = Rc::clone(&self.world);
        let mut lives = world.lives.borrow_mut();
        let Some(life) = lives.get_mut(&place) else {
            return Findings::new();
        };
        let who = &world.cluster.managers[place].name;
        let mut applied: Vec<Arc<Applied>> = Vec::new();
        loop {
            use tokio::sync::broadcast::error::TryRecvError;
            match life.applied.try_recv() {
                Ok(entry) => applied.push(entry),
                Err(TryRecvError::Lagged(_)) => {}
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        if applied.is_empty() {
            return Findings::new();
        }
        for entry in &applied {
            self.trace.note(self.now_ms, who, &format!("{} {:?}", entry.index, entry.events));
        }
        life.manager.replica().read(|state| self.checks.applied(who, &applied, state, &world, self.now_ms))
    }

    /// Records that a manager's process has ended.
    pub(crate) fn forget(&mut self, place: usize) {
        let findings = self.observe(place);
        self.findings.extend(findings);
        self.world.ends(place);
        self.checks.died(place, &self.world);
    }

    /// The numbers of the nodes that are managers or may become one.
    pub(crate) fn places(&self) -> Range<usize> {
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
    pub(crate) fn found(&mut self, findings: Findings) -> Option<()> {
        self.findings.extend(findings);
        self.findings.is_empty().then_some(())
    }

    pub(crate) fn add_finding(&mut self, finding: String) {
        self.findings.push(finding);
    }

    fn report(mut self, mut faults: Faults) -> Report {
        let failed_reads: u32 = self.world.cluster.managers.iter().map(|machine| machine.disk.failed_reads()).sum();
        faults.hits.extend((failed_reads > 0).then_some(("failed-read", failed_reads)));
        let lives = self.world.lives.borrow();
        let index = lives.values().map(|life| life.manager.replica().index()).max().unwrap_or(0);
        drop(lives);
        // Drop all managers before the runtimes of their hosts, because they cannot exist without them.
        self.world.all_end();
        let (calls, lists) = {
            let history = self.world.history.borrow();
            (history.counts(), history.lists.len())
        };
        Report {
            trace: self.trace.hash(),
            hits: faults.hits,
            calls,
            lists,
            moves: self.world.moves.borrow().clone(),
            simulated_ms: self.now_ms,
            index,
            findings: self.findings,
        }
    }
}
