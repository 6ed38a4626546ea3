//! Creates the list of a run's faults and their times from the seed. The list exists before the run, so that it can be
//! printed.

use std::fmt;

use crate::random_choices::Dice;
use crate::run::WORKERS;
use crate::scenario::Scenario;

/// The cluster starts without faults until this time.
const FAULTS_FROM_MS: u64 = 500;
/// The time of the last fault, in simulated milliseconds. Then everything is repaired, and the cluster must become
/// stable.
pub(crate) const FAULTS_UNTIL_MS: u64 = 2_800;

/// The longest sync of a slow disk.
pub(crate) const SYNC_MS_MAX: u64 = 300;
const SECOND_MS: u64 = 1_000;
/// The largest jumps of a clock: a minute, an hour, and 100 days. All but the first are longer than the leader's
/// timeouts, and the last one is longer than the lifetime of a certificate.
const JUMPS_MS: [u64; 4] = [60 * SECOND_MS, 60 * SECOND_MS, 3_600 * SECOND_MS, 100 * 86_400 * SECOND_MS];
/// How far a clock can be ahead at a start: two hours, or longer than the lifetime of a certificate.
const AHEAD_AT_START_MS: [i64; 3] = [2 * 3_600_000, 100 * 86_400_000, 400 * 86_400_000];
/// About the number of reads in a manager's start.
const READS_IN_START: u64 = 30;

/// A fault. Managers and workers are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The manager's machine crashes, and unsynced data is lost or torn. It starts again later.
    Crash { manager: usize, down_ms: u64 },
    /// All managers crash at once, as in a power failure.
    PowerCut { down_ms: u64 },
    /// A manager is disconnected from all other hosts.
    Isolate { manager: usize, for_ms: u64 },
    /// One manager's messages to another are lost. The opposite direction works.
    OneWay { from: usize, to: usize, for_ms: u64 },
    /// A worker is disconnected from all other hosts.
    CutWorker { worker: usize, for_ms: u64 },
    /// A worker's process crashes. Its files stay until it starts again, as on a tmpfs.
    CrashWorker { worker: usize, down_ms: u64 },
    /// The manager's next fsync fails. The manager must stop, and is started again.
    FailedSync { manager: usize, down_ms: u64 },
    /// Messages to and from the manager take up to this long.
    Slow { manager: usize, latency_ms: u64, for_ms: u64 },
    /// The worker's tmpfs is full, so this many writes fail.
    FullWorker { worker: usize, times: u32 },
    /// This many erasures fail on the worker.
    StuckWorker { worker: usize, times: u32 },
    /// The manager's wall clock jumps.
    ClockJump { manager: usize, by_ms: i64 },
    /// The wall clocks of all managers jump together, as after a wrong answer of their time server.
    ClocksJump { by_ms: i64 },
    /// Each sync of the manager's disk takes this long.
    SlowDisk { manager: usize, sync_ms: u64, for_ms: u64 },
    /// No file on the manager's disk can grow.
    FullDisk { manager: usize, for_ms: u64 },
    /// After this many others, a read of the manager's disk fails, even if the manager has restarted in between.
    FailedRead { manager: usize, after: u64 },
    /// Two managers are disconnected from each other.
    CutLink { one: usize, other: usize, for_ms: u64 },
    /// The manager's disk and keyring are copied, to be put back later.
    CopyDisk { manager: usize },
    /// The wall clocks of all managers are set right.
    ClocksSetRight,
    /// A client removes the worker by force, and revokes a secret that the worker has.
    RemoveWorker { worker: usize },
}

impl Fault {
    /// The name under which the fault is counted.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Crash { .. } => "crash",
            Self::PowerCut { .. } => "power-cut",
            Self::Isolate { .. } => "isolate",
            Self::OneWay { .. } => "one-way",
            Self::CutWorker { .. } => "cut-worker",
            Self::CrashWorker { .. } => "crash-worker",
            Self::FailedSync { .. } => "failed-sync",
            Self::Slow { .. } => "slow",
            Self::FullWorker { .. } => "full-worker",
            Self::StuckWorker { .. } => "stuck-worker",
            Self::ClockJump { .. } => "clock-jump",
            Self::ClocksJump { .. } => "clocks-jump",
            Self::SlowDisk { .. } => "slow-disk",
            Self::FullDisk { .. } => "full-disk",
            Self::FailedRead { .. } => "failed-read",
            Self::CutLink { .. } => "cut-link",
            Self::CopyDisk { .. } => "copy-disk",
            Self::ClocksSetRight => "clocks-set-right",
            Self::RemoveWorker { .. } => "remove-worker",
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// The faults with their times, in order. They may overlap. No disk is lost permanently.
pub(crate) fn schedule(seed: u64, scenario: Scenario) -> Vec<(u64, Fault)> {
    let dice = Dice::new(seed, "schedule");
    let mut faults = Vec::new();
    let mut at = FAULTS_FROM_MS + dice.below(FAULTS_FROM_MS / 3);
    while at < FAULTS_UNTIL_MS {
        faults.push((at, random_fault(&dice, scenario.managers(), WORKERS)));
        at += dice.between(120, 600);
    }
    let dice = Dice::new(seed, "scenario's faults");
    let initial_managers = scenario.initial_managers();
    faults.extend(match scenario {
        Scenario::Plain => Vec::new(),
        Scenario::FailedReads => (0..5).flat_map(|_| failed_read(&dice, scenario.managers())).collect(),
        Scenario::FiveManagers => (0..6).map(|_| (any_time(&dice), cut_link(&dice, initial_managers))).collect(),
        Scenario::RestoredDisk => vec![(any_time(&dice), Fault::CopyDisk { manager: dice.index(initial_managers) })],
        Scenario::ClockAhead => start_ahead(&dice, initial_managers),
        Scenario::ForcedRemoval => forced_removal(&dice),
    });
    faults.sort_by_key(|(at, _)| *at);
    faults
}

fn any_time(dice: &Dice) -> u64 {
    dice.between(FAULTS_FROM_MS, FAULTS_UNTIL_MS)
}

/// A failing read, sometimes right after a restart. A manager reads most at its start; while it runs, it reads only to
/// take or send a snapshot, or to change a segment.
fn failed_read(dice: &Dice, managers: usize) -> Vec<(u64, Fault)> {
    let at = any_time(dice);
    let manager = dice.index(managers);
    if dice.one_in(3) {
        let crash = Fault::Crash { manager, down_ms: dice.between(50, 300) };
        vec![(at, crash), (at, Fault::FailedRead { manager, after: dice.below(READS_IN_START) })]
    } else {
        vec![(at, Fault::FailedRead { manager, after: dice.below(12) })]
    }
}

fn cut_link(dice: &Dice, managers: usize) -> Fault {
    let one = dice.index(managers);
    let other = (one + 1 + dice.index(managers - 1)) % managers;
    Fault::CutLink { one, other, for_ms: dice.between(300, 1_500) }
}

/// One manager or all of them start with a clock that is ahead. It is set right a little later.
fn start_ahead(dice: &Dice, managers: usize) -> Vec<(u64, Fault)> {
    let at = dice.between(FAULTS_FROM_MS, FAULTS_UNTIL_MS - 600);
    let down_ms = dice.between(50, 300);
    let by_ms = *dice.pick(&AHEAD_AT_START_MS);
    let manager = dice.index(managers);
    if dice.one_in(2) {
        // It stays ahead until the faults end. Else its last reading and a later jump of another clock could be two
        // wrong clocks to a leader, although there never were two at once.
        return vec![(at, Fault::Crash { manager, down_ms }), (at, Fault::ClockJump { manager, by_ms })];
    }
    let set_right_at = at + down_ms + dice.between(100, 900);
    vec![(at, Fault::PowerCut { down_ms }), (at, Fault::ClocksJump { by_ms }), (set_right_at, Fault::ClocksSetRight)]
}

/// The worker is removed once it has had time to get values. Mostly it cannot hear of that until the faults end.
fn forced_removal(dice: &Dice) -> Vec<(u64, Fault)> {
    let at = dice.between(FAULTS_UNTIL_MS / 2, FAULTS_UNTIL_MS - 400);
    let worker = dice.index(WORKERS);
    let absence = match dice.below(4) {
        0 => None,
        1 => Some(Fault::CrashWorker { worker, down_ms: FAULTS_UNTIL_MS }),
        _ => Some(Fault::CutWorker { worker, for_ms: FAULTS_UNTIL_MS }),
    };
    let mut faults = Vec::new();
    if let Some(absence) = absence {
        faults.push((at, absence));
    }
    faults.push((at, Fault::RemoveWorker { worker }));
    faults
}

fn random_fault(dice: &Dice, managers: usize, workers: usize) -> Fault {
    let manager = dice.index(managers);
    let worker = dice.index(workers);
    let other = (manager + 1 + dice.index(managers - 1)) % managers;
    let for_ms = dice.between(75, 900);
    match dice.below(28) {
        0..=4 => Fault::Crash { manager, down_ms: for_ms },
        5..=6 => Fault::PowerCut { down_ms: dice.between(50, 600) },
        7..=9 => Fault::Isolate { manager, for_ms },
        10..=11 => Fault::OneWay { from: manager, to: other, for_ms },
        12 => Fault::CutWorker { worker, for_ms },
        13..=14 => Fault::CrashWorker { worker, down_ms: for_ms },
        15..=16 => Fault::FailedSync { manager, down_ms: dice.between(50, 800) },
        17..=18 => Fault::Slow { manager, latency_ms: dice.between(20, 200), for_ms },
        19 => Fault::FullWorker { worker, times: one_to_three(dice) },
        20 => Fault::StuckWorker { worker, times: one_to_three(dice) },
        21 => Fault::ClocksJump { by_ms: random_jump_ms(dice) },
        22..=23 => Fault::FullDisk { manager, for_ms },
        24..=25 => Fault::SlowDisk { manager, sync_ms: dice.between(20, SYNC_MS_MAX), for_ms },
        _ => Fault::ClockJump { manager, by_ms: random_jump_ms(dice) },
    }
}

/// A jump of at least a second, forwards or backwards.
fn random_jump_ms(dice: &Dice) -> i64 {
    let by_ms = dice.between(SECOND_MS, *dice.pick(&JUMPS_MS));
    let by_ms = i64::try_from(by_ms).expect("100 days in milliseconds fit");
    if dice.below(2) == 0 { by_ms } else { -by_ms }
}

fn one_to_three(dice: &Dice) -> u32 {
    u32::try_from(dice.between(1, 4)).expect("three at most")
}
