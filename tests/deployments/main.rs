//! Checks that wardroom is a good guest on a Docker Swarm that other people use. From a seed, it deploys, rolls back
//! and scales services, and changes nodes, between and during rotations of their secrets.
//!
//! Every command goes to two stacks: wardroom rotates the secrets of `shop`, with a sync service or through a context.
//! `twin` shows what Docker does without wardroom.
//!
//! - [`site`] has the machines, and [`docker`] reads the Swarm.
//! - [`steps`] draws and runs the commands, and compares the stacks.
//! - [`health`] watches the tasks all the time, and [`values`] checks what they have in the end.
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod docker;
mod health;
#[path = "../simulation/random_choices.rs"]
#[expect(dead_code, reason = "the simulation uses the rest")]
mod random_choices;
mod site;
mod steps;
mod values;

use std::io::Write;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use harness::own_engine::own_engine_or_skip;
use harness::until::StopOnDrop;

use crate::health::Health;
use crate::site::{Setup, Site};
use crate::steps::Team;

/// The error says which promise is broken.
type Verdict<T = ()> = Result<T, String>;

#[test]
fn fixed_seeds_keep_every_promise() {
    run_seeds(1..4, 8, 3);
}

/// `tests/README.md` has the variables.
#[test]
#[ignore = "takes an hour"]
fn campaign() {
    let number = |name, default| std::env::var(name).map_or(default, |text: String| text.parse().unwrap());
    let first = number("FIRST_SEED", 1);
    run_seeds(first..first + number("SEEDS", 50), number("STEPS", 8), number("JOBS", 4));
}

fn run_seeds(seeds: Range<u64>, steps: u64, jobs: u64) {
    if !own_engine_or_skip("deployments on a synced Docker Swarm") {
        return;
    }
    let seeds = Mutex::new(seeds);
    let next_seed = || seeds.lock().unwrap().next();
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    if !passes(seed, steps) {
                        failed.lock().unwrap().push(seed);
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "these seeds break a promise: {failed:?}; their commands are above");
}

fn passes(seed: u64, steps: u64) -> bool {
    let Some(site) = Site::or_skip(Setup::draw(seed)) else { return true };
    let health = Health::default();
    let is_over = AtomicBool::new(false);
    let verdict = std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_over);
        let swarm = site.swarm();
        let (health, is_over) = (&health, &is_over);
        scope.spawn(move || health.watch(&swarm, is_over));
        Team::new(&site, health, seed).work(steps)
    });
    let report = match &verdict {
        Ok(counts) if std::env::var_os("TRACE").is_some() => {
            format!("seed {seed}: ok, {counts:?}\n{}\n", site.history())
        }
        Ok(counts) => format!("seed {seed}: ok, {counts:?}\n"),
        Err(broken) => format!("seed {seed}: {broken}\n{}\n{}\n", site.history(), site.describe()),
    };
    // Unlike `eprintln!`, this shows while a campaign runs.
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    verdict.is_ok()
}
