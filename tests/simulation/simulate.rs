//! Simulates a cluster under random faults, and checks its invariants. One seed is three or five managers, two workers
//! and a node that changes its role, all in one thread with simulated time. `tests/simulation/README.md` describes the
//! options.
//!
//! Each seed runs in a process of its own, because mad-turmoil replaces the clock and the randomness of the whole
//! process, and its seed can be set only once.
#![allow(clippy::print_stdout, clippy::print_stderr)] // the output is the purpose of this program

mod campaign;
mod checks;
mod clock;
mod disk;
mod drill;
mod faults;
mod history;
mod hosts;
mod key_changes;
mod linearizable;
mod log;
mod manager_changes;
mod net;
mod node_setup;
mod ordered_calls;
mod own_certificate;
mod planted_bugs;
mod programs;
mod random_choices;
mod run;
mod scenario;
mod scenario_endings;
mod schedule;
mod service_changes;
#[path = "../../agent/tests/simulated/mod.rs"]
#[allow(dead_code, unreachable_pub, unused_imports)] // other tests use the rest
mod simulated;
mod spare_node;
mod summary;
mod trace;
mod watcher;
mod workload;
mod world;

use std::backtrace::Backtrace;
use std::num::NonZeroUsize;
use std::panic::PanicHookInfo;
use std::process::ExitCode;

use rand::SeedableRng;
use rand::rngs::StdRng;

use drill::Drill;
use planted_bugs::PlantedBug;
use run::{Setup, run};
use scenario::Scenario;

/// The number of findings to print. Later ones usually follow from the first.
const FINDINGS_PRINTED: usize = 12;

/// The number of seeds that run without `--seeds`.
const DEFAULT_SEED_COUNT: u64 = 12;

const USAGE: &str = "\
usage: cargo sim [--seeds COUNT] [--from SEED] [--scenario SCENARIO] [--jobs COUNT]
       cargo sim --seed SEED [--scenario SCENARIO] [--drill DRILL] [--plant BUG]
       cargo sim --seeds once-failed [--jobs COUNT]
       cargo sim --plant all [--jobs COUNT]
tests/simulation/README.md lists the scenarios, drills and bugs.";

/// What the command line asks for.
enum Task {
    Campaign { seeds: Vec<u64>, scenario: Option<Scenario>, jobs: usize },
    One(Setup),
    PlantAll { jobs: usize },
}

fn main() -> ExitCode {
    if !cfg!(tokio_unstable) {
        eprintln!("seeds cannot be repeated without `--cfg tokio_unstable`; run `cargo sim` without RUSTFLAGS");
        return ExitCode::from(2);
    }
    let done = match parse(std::env::args().skip(1)) {
        Some(Task::One(setup)) => return simulate(setup),
        Some(Task::Campaign { seeds, scenario, jobs }) => campaign::run(&seeds, scenario, jobs),
        Some(Task::PlantAll { jobs }) => campaign::plant_all(jobs),
        None => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    done.unwrap_or_else(|error| {
        eprintln!("cannot run the simulation: {error}");
        ExitCode::from(2)
    })
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Option<Task> {
    let mut options = Options::default();
    while let Some(option) = arguments.next() {
        let value = arguments.next()?;
        match option.as_str() {
            "--seeds" => options.seeds = Some(value),
            "--from" => options.first = Some(value.parse().ok()?),
            "--seed" => options.seed = Some(value.parse().ok()?),
            "--scenario" => options.scenario = Some(Scenario::named(&value)?),
            "--plant" => options.plant = Some(value),
            "--drill" => options.drill = Some(Drill::named(&value)?),
            "--jobs" => options.jobs = Some(value.parse::<NonZeroUsize>().ok()?.get()),
            _ => return None,
        }
    }
    options.task()
}

#[derive(Default)]
struct Options {
    seeds: Option<String>,
    first: Option<u64>,
    seed: Option<u64>,
    scenario: Option<Scenario>,
    plant: Option<String>,
    drill: Option<Drill>,
    jobs: Option<usize>,
}

impl Options {
    /// Returns `None` if the options do not fit together.
    fn task(self) -> Option<Task> {
        let Self { seeds, first, seed, scenario, plant, drill, jobs } = self;
        let jobs = jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from));
        match (seeds.as_deref(), first, seed, plant.as_deref(), drill) {
            (None, None, None, Some("all"), None) if scenario.is_none() => Some(Task::PlantAll { jobs }),
            (Some("once-failed"), None, None, None, None) => {
                let seeds = scenario::ONCE_FAILED.iter().flat_map(|(_, seeds)| seeds.iter().copied());
                Some(Task::Campaign { seeds: seeds.collect(), scenario, jobs })
            }
            (None, None, Some(seed), None, None) => {
                let scenario = scenario.unwrap_or_else(|| Scenario::of(seed));
                Some(Task::One(Setup { seed, scenario, plant: PlantedBug::NothingPlanted, drill }))
            }
            (None, None, Some(seed), plant, drill) => {
                let plant = match plant {
                    Some(name) => PlantedBug::named(name)?,
                    None => PlantedBug::NothingPlanted,
                };
                let scenario = scenario.unwrap_or(plant.scenario());
                Some(Task::One(Setup { seed, scenario, plant, drill: drill.or(plant.drill()) }))
            }
            (count, first, None, None, None) => {
                let count = match count {
                    Some(text) => text.parse().ok()?,
                    None => DEFAULT_SEED_COUNT,
                };
                let first = match first {
                    Some(first) => first,
                    None => campaign::unused_seed()?,
                };
                Some(Task::Campaign { seeds: (first..first.saturating_add(count)).collect(), scenario, jobs })
            }
            _ => None,
        }
    }
}

/// Simulates one seed, and prints its faults, findings and summary. Fails if an invariant was violated.
fn simulate(setup: Setup) -> ExitCode {
    let Setup { seed, scenario, plant, .. } = setup;
    // Set the seed before any library uses randomness, because it decides the order of hash maps.
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    std::panic::set_hook(Box::new(panicked));
    let _clocks = mad_turmoil::time::SimClocksGuard::init();

    #[cfg(debug_assertions)]
    let _failpoint = plant.arm_failpoint();
    log::begin();
    println!("seed {seed}, scenario {}, {plant:?}", scenario.name());
    for (at_ms, fault) in schedule::schedule(seed, scenario) {
        println!("  {at_ms:>5} ms {fault}");
    }
    let report = run(setup);
    for finding in report.findings.iter().take(FINDINGS_PRINTED) {
        println!("BROKEN {finding}");
    }
    println!("{}", summary::line(seed, &report));
    if report.findings.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Ends the process at the first panic, because unwinding through the simulation would only cause further panics.
fn panicked(panic: &PanicHookInfo<'_>) {
    println!("BROKEN N {}", panic.to_string().replace('\n', " "));
    println!("{}", Backtrace::capture()); // with RUST_BACKTRACE=1
    std::process::exit(1);
}
