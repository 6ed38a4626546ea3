//! Applies the scheduled faults to the simulation as crashes, cut links and delays, and repairs them later.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use wardroom_manager::LostEntries;

use crate::node_setup::{DiskCopy, ManagerMachine};
use crate::ordered_calls::OrderedCall;
use crate::planted_bugs::change_disk;
use crate::run::{Run, WORKERS};
use crate::scenario::Scenario;
use crate::schedule::{Fault, schedule};
use crate::world::RunningManager;

/// The maximum latency of a message on a healthy link.
pub(crate) const LATENCY: Duration = Duration::from_millis(6);
/// A manager must stop within this time after a failed sync.
const STOPS_WITHIN_MS: u64 = 1_000;
/// The pause before a manager is started again that has stopped after a failed read.
const RESTART_MS: u64 = 100;
/// A clock that is wrong by more than this is corrected with the other repairs, because its manager would refuse the
/// others' certificates.
const CLOCK_REPAIRED_MS: u64 = 3_000_000;

/// A scheduled event.
#[derive(Clone, Copy, Debug)]
enum Event {
    Strike(Fault),
    StartManager(usize),
    StartWorker(usize),
    Rejoin(Host, Host),
    RestoreLatency(usize),
    FreeDisk(usize),
    RestoreSyncTime(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Host {
    Manager(usize),
    Worker(usize),
}

impl Host {
    fn all(run: &Run) -> Vec<Self> {
        run.manager_numbers().map(Self::Manager).chain((0..WORKERS).map(Self::Worker)).collect()
    }

    fn name(self) -> String {
        match self {
            Self::Manager(number) => format!("m{}", number + 1),
            Self::Worker(number) => format!("w{}", number + 1),
        }
    }
}

/// The faults of one run.
pub(crate) struct Faults {
    agenda: BTreeMap<u64, Vec<Event>>,
    /// How often each kind of fault has taken effect.
    pub(crate) hits: BTreeMap<&'static str, u32>,
    down: BTreeSet<String>,
    /// Managers whose next sync will fail, or has failed.
    failing: BTreeMap<usize, Failing>,
    /// The copy of a disk, with the number of its manager.
    pub(crate) copy: Option<(usize, DiskCopy)>,
    /// The manager that runs on an earlier copy of its disk. It may stop for that reason.
    pub(crate) restored: Option<usize>,
}

struct Failing {
    /// The disk's number of failed syncs before this fault.
    earlier_failed_syncs: u64,
    failed_at_ms: Option<u64>,
    down_ms: u64,
}

impl Faults {
    pub(crate) fn new(seed: u64, scenario: Scenario) -> Self {
        let mut agenda: BTreeMap<u64, Vec<Event>> = BTreeMap::new();
        for (at_ms, fault) in schedule(seed, scenario) {
            agenda.entry(at_ms).or_default().push(Event::Strike(fault));
        }
        Self {
            agenda,
            hits: BTreeMap::new(),
            down: BTreeSet::new(),
            failing: BTreeMap::new(),
            copy: None,
            restored: None,
        }
    }

    /// Applies the events that are due, and handles managers with failed disks.
    pub(crate) fn strike(&mut self, run: &mut Run) {
        self.watch_disks(run);
        while let Some(entry) = self.agenda.first_entry()
            && *entry.key() <= run.now_ms
        {
            for event in entry.remove() {
                self.apply_event(run, event);
            }
        }
    }

    /// Repairs all links, machines and disks.
    pub(crate) fn heal(&mut self, run: &mut Run) {
        self.watch_disks(run);
        self.agenda.clear();
        for (one, other) in pairs(run) {
            run.sim.repair(one.name(), other.name());
        }
        for number in run.manager_numbers() {
            restore_latency(run, number);
        }
        for machine in &run.world.cluster.managers {
            set_full(machine, false);
            machine.disk.set_sync_time(0);
            machine.disk.cancel_read_failure();
            // A certificate that was issued by one wrong clock may not be valid yet by another one.
            let issues_certificates = run.world.cluster.scenario == Scenario::ClockAhead;
            if issues_certificates || machine.clock.ahead_ms().unsigned_abs() > CLOCK_REPAIRED_MS {
                machine.clock.set_right();
            }
        }
        for machine in &run.world.cluster.workers {
            machine.files.fail_publish(0);
            machine.files.fail_erase(0);
        }
        for number in run.manager_numbers() {
            self.start_manager(run, number);
        }
        for number in 0..WORKERS {
            self.start(run, Host::Worker(number));
        }
        run.note("all", "healed");
    }

    pub(crate) fn cut_power(&mut self, run: &mut Run) {
        for number in run.manager_numbers() {
            self.kill_manager(run, number);
        }
    }

    fn apply_event(&mut self, run: &mut Run, event: Event) {
        match event {
            Event::Strike(fault) => {
                run.note("all", &fault.to_string());
                if self.apply_fault(run, fault) {
                    self.count(fault.kind());
                }
            }
            Event::StartManager(number) => self.start_manager(run, number),
            Event::StartWorker(number) => self.start(run, Host::Worker(number)),
            Event::Rejoin(one, other) => run.sim.repair(one.name(), other.name()),
            Event::RestoreLatency(number) => restore_latency(run, number),
            Event::RestoreSyncTime(number) => run.world.cluster.managers[number].disk.set_sync_time(0),
            Event::FreeDisk(number) => {
                set_full(&run.world.cluster.managers[number], false);
            }
        }
    }

    /// Applies a fault. Returns whether it took effect: a host that is down cannot crash.
    fn apply_fault(&mut self, run: &mut Run, fault: Fault) -> bool {
        match fault {
            Fault::Crash { manager, down_ms } => {
                self.schedule_after(run, down_ms, Event::StartManager(manager));
                self.kill_manager(run, manager)
            }
            Fault::PowerCut { down_ms } => {
                for number in run.manager_numbers() {
                    self.schedule_after(run, down_ms, Event::StartManager(number));
                }
                self.cut_power(run);
                true
            }
            Fault::Isolate { manager, for_ms } => self.isolate(run, Host::Manager(manager), for_ms),
            Fault::CutWorker { worker, for_ms } => self.isolate(run, Host::Worker(worker), for_ms),
            Fault::OneWay { from, to, for_ms } => {
                let from = Host::Manager(from);
                let to = Host::Manager(to);
                run.sim.partition_oneway(from.name(), to.name());
                self.schedule_after(run, for_ms, Event::Rejoin(from, to));
                true
            }
            Fault::CrashWorker { worker, down_ms } => {
                self.schedule_after(run, down_ms, Event::StartWorker(worker));
                self.kill_worker(run, worker)
            }
            Fault::FailedSync { manager, down_ms } => {
                self.fail_sync(run, manager, down_ms);
                false // counted when the sync fails
            }
            Fault::Slow { manager, latency_ms, for_ms } => {
                for (one, other) in pairs_of(run, Host::Manager(manager)) {
                    let latency = Duration::from_millis(latency_ms);
                    run.sim.set_link_max_message_latency(one.name(), other.name(), latency);
                }
                self.schedule_after(run, for_ms, Event::RestoreLatency(manager));
                true
            }
            Fault::FullWorker { worker, times } => {
                run.world.cluster.workers[worker].files.fail_publish(times);
                true
            }
            Fault::StuckWorker { worker, times } => {
                run.world.cluster.workers[worker].files.fail_erase(times);
                true
            }
            Fault::ClockJump { manager, by_ms } => {
                run.world.cluster.managers[manager].clock.jump(by_ms);
                true
            }
            Fault::ClocksJump { by_ms } => {
                run.world.cluster.managers.iter().for_each(|machine| machine.clock.jump(by_ms));
                true
            }
            Fault::SlowDisk { manager, sync_ms, for_ms } => {
                self.schedule_after(run, for_ms, Event::RestoreSyncTime(manager));
                run.world.cluster.managers[manager].disk.set_sync_time(sync_ms);
                true
            }
            Fault::FullDisk { manager, for_ms } => {
                self.schedule_after(run, for_ms, Event::FreeDisk(manager));
                set_full(&run.world.cluster.managers[manager], true)
            }
            Fault::FailedRead { manager, after } => {
                run.world.cluster.managers[manager].disk.fail_read(after);
                false // the disk counts it
            }
            Fault::CutLink { one, other, for_ms } => {
                run.cut_link(one, other);
                self.schedule_after(run, for_ms, Event::Rejoin(Host::Manager(one), Host::Manager(other)));
                true
            }
            Fault::CopyDisk { manager } => {
                self.copy = Some((manager, run.world.cluster.managers[manager].copy_disk()));
                true
            }
            Fault::ClocksSetRight => {
                run.world.cluster.managers.iter().for_each(|machine| machine.clock.set_right());
                true
            }
            Fault::RemoveWorker { worker } => {
                run.world.order(OrderedCall::RemoveWorker(worker));
                false // the client counts it
            }
        }
    }

    /// Counts a fault that has taken effect.
    pub(crate) fn count(&mut self, kind: &'static str) {
        *self.hits.entry(kind).or_default() += 1;
    }

    fn schedule_after(&mut self, run: &Run, after_ms: u64, event: Event) {
        self.agenda.entry(run.now_ms + after_ms).or_default().push(event);
    }

    fn isolate(&mut self, run: &mut Run, host: Host, for_ms: u64) -> bool {
        for (one, other) in pairs_of(run, host) {
            run.sim.partition(one.name(), other.name());
            self.schedule_after(run, for_ms, Event::Rejoin(one, other));
        }
        true
    }

    /// Cuts off all workers until everything is repaired.
    pub(crate) fn isolate_workers(run: &mut Run) {
        for worker in 0..WORKERS {
            for (one, other) in pairs_of(run, Host::Worker(worker)) {
                run.sim.partition(one.name(), other.name());
            }
        }
    }

    /// Cuts the power of a manager's machine. Returns `false` if the machine was already off.
    pub(crate) fn kill_manager(&mut self, run: &mut Run, number: usize) -> bool {
        let name = Host::Manager(number).name();
        if !self.down.insert(name.clone()) {
            return false;
        }
        self.failing.remove(&number);
        run.world.refused_starts.borrow_mut().remove(&number);
        run.forget(number);
        run.sim.crash(name.as_str());
        let seed = run.dice.seed();
        let machine = &run.world.cluster.managers[number];
        machine.disk.crash(seed);
        change_disk(run.world.cluster.plant, machine, seed);
        run.note(&name, "down");
        true
    }

    /// Kills a worker's process, which leaves its files. Returns `false` if it was not running.
    pub(crate) fn kill_worker(&mut self, run: &mut Run, number: usize) -> bool {
        let name = Host::Worker(number).name();
        let was_running = self.down.insert(name.clone());
        if was_running {
            run.sim.crash(name);
        }
        was_running
    }

    /// Starts a manager's machine if it is off, unless the node was removed.
    pub(crate) fn start_manager(&mut self, run: &mut Run, number: usize) {
        if !run.world.cluster.managers[number].is_removed.get() {
            self.start(run, Host::Manager(number));
        }
    }

    fn start(&mut self, run: &mut Run, host: Host) {
        if self.down.remove(&host.name()) {
            run.note(&host.name(), "up");
            run.sim.bounce(host.name());
        }
    }

    fn fail_sync(&mut self, run: &mut Run, number: usize, down_ms: u64) {
        // A node that is down or is not a manager now does not sync anything.
        if !run.world.running_managers.borrow().contains_key(&number) {
            return;
        }
        let disk = &run.world.cluster.managers[number].disk;
        disk.fail_next_sync();
        self.failing.insert(number, Failing { earlier_failed_syncs: disk.failed_syncs(), failed_at_ms: None, down_ms });
    }

    /// Restarts a manager that has exited after a failed read, as a supervisor does. Its disk must then be undamaged.
    fn restart_after_failed_read(&mut self, run: &mut Run, number: usize) {
        self.count("ended-by-read");
        run.note(&Host::Manager(number).name(), "ended after a failed read");
        self.kill_manager(run, number);
        self.schedule_after(run, RESTART_MS, Event::StartManager(number));
    }

    /// Whether the manager has a disk that was put back, and rightly gives that as its reason to end.
    fn is_lost_entries(&self, number: usize, reason: &str) -> bool {
        self.restored == Some(number) && reason == LostEntries::EarlierCopy.to_string()
    }

    /// Checks that a disk opens again after a crash. A refusal would mean that data is lost.
    fn watch_start(&mut self, run: &mut Run, number: usize) {
        let Some(reason) = run.world.refused_starts.borrow().get(&number).cloned() else { return };
        if run.world.cluster.managers[number].disk.has_failed_read() {
            self.restart_after_failed_read(run, number);
        } else if !self.is_lost_entries(number, &reason) {
            run.add_finding(format!("I1 {} did not start: {reason}", Host::Manager(number).name()));
        }
    }

    /// Checks that a manager stops after a failed sync. It may stop after a failed read or with lost entries, and for
    /// no other reason.
    fn watch_disks(&mut self, run: &mut Run) {
        for number in run.manager_numbers() {
            self.watch_start(run, number);
            let failure = run.world.running_managers.borrow().get(&number).and_then(RunningManager::failure);
            let stop_reason = match failure {
                Some(reason) if self.is_lost_entries(number, &reason) => None,
                failure => failure,
            };
            let failed_syncs = run.world.cluster.managers[number].disk.failed_syncs();
            let failed_sync = match self.failing.get_mut(&number) {
                Some(failing) if failed_syncs > failing.earlier_failed_syncs => Some(failing),
                _ => None,
            };
            match (stop_reason, failed_sync) {
                (Some(_), Some(failing)) => {
                    let down_ms = failing.down_ms;
                    self.count("failed-sync");
                    run.note(&Host::Manager(number).name(), "stopped after a failed sync");
                    self.kill_manager(run, number);
                    self.schedule_after(run, down_ms, Event::StartManager(number));
                }
                (Some(_), None) if run.world.cluster.managers[number].disk.has_failed_read() => {
                    self.restart_after_failed_read(run, number);
                }
                (Some(reason), None) => {
                    run.add_finding(format!("N {} stopped by itself: {reason}", Host::Manager(number).name()));
                }
                (None, Some(failing)) => {
                    let since = *failing.failed_at_ms.get_or_insert(run.now_ms);
                    if run.now_ms - since > STOPS_WITHIN_MS {
                        run.add_finding(format!(
                            "I1 {} keeps running after a failed sync",
                            Host::Manager(number).name()
                        ));
                    }
                }
                (None, None) => {}
            }
        }
    }
}

/// Returns whether the disk could be filled or freed. One without files cannot.
fn set_full(machine: &ManagerMachine, full: bool) -> bool {
    machine.disk.set_full(full).is_ok()
}

fn restore_latency(run: &mut Run, number: usize) {
    for (one, other) in pairs_of(run, Host::Manager(number)) {
        run.sim.set_link_max_message_latency(one.name(), other.name(), LATENCY);
    }
}

/// The links from a host to every other host.
fn pairs_of(run: &Run, host: Host) -> Vec<(Host, Host)> {
    Host::all(run).into_iter().filter(|other| *other != host).map(|other| (host, other)).collect()
}

/// Every link between two hosts, each once.
fn pairs(run: &Run) -> Vec<(Host, Host)> {
    let links = Host::all(run).into_iter().flat_map(|host| pairs_of(run, host));
    links.filter(|(one, other)| one.name() < other.name()).collect()
}
