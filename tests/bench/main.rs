//! Measures speed and memory, and prints each figure beside its goal and the limits of this machine.
//!
//! Usage: `cargo figures [PART...]` runs these parts, or all. `cargo figures --race [--quick]` compares wardroom with
//! Docker Swarm and etcd. No result depends on the measured times.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::cast_precision_loss)] // a panic ends the report

mod cluster;
mod comparison;
mod console;
mod etcd;
mod growth;
mod keys;
mod machine_limits;
mod race;
#[path = "../../agent/tests/simulated/mod.rs"]
#[allow(dead_code, unreachable_pub, unused_imports)] // other tests use the rest
mod simulated;
mod size;
mod stacks;
mod store;
mod supervisor;
mod swarm;
mod teams;
mod thousand_workers;
mod worker_group;
mod workloads;
mod writes;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// The name of a part, its title, and the function that runs it.
type Part = (&'static str, &'static str, fn());

const PARTS: [Part; 10] = [
    ("console", "console", console::report),
    ("cluster", "a cluster of daemons", cluster::report),
    ("writes", "writes", writes::report),
    ("keys", "unlock keys and DEKs", keys::report),
    ("stacks", "deployments", stacks::report),
    ("growth", "a manager that grows", growth::report),
    ("size", "many secrets", size::report),
    ("teams", "many teams", teams::report),
    ("thousand", "a thousand workers", thousand_workers::report),
    ("screens", "the console's answer to a key", || {
        size::report_screens();
        thousand_workers::report_screens();
    }),
];

fn binary() -> PathBuf {
    harness::process::binary(env!("CARGO_BIN_EXE_wardroom"))
}

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    if arguments.next_if(|first| first == worker_group::COMMAND).is_some() {
        worker_group::run(arguments);
        return ExitCode::SUCCESS;
    }
    let arguments: Vec<String> = arguments.collect();
    let has = |option: &str| arguments.iter().any(|argument| argument == option);
    // `cargo test --benches` and clippy only build this program.
    if has("--test") {
        return ExitCode::SUCCESS;
    }
    if !has(supervisor::OPTION) {
        return supervisor::run(&arguments);
    }
    supervisor::end_at_first_panic();
    if has(race::OPTION) {
        race::run(&arguments);
    } else {
        // Skip `--bench`, which Cargo adds.
        let names = arguments.iter().map(String::as_str).filter(|name| !name.starts_with('-'));
        report(&names.collect::<Vec<_>>());
    }
    ExitCode::SUCCESS
}

/// Runs these parts, or all if there are none.
fn report(names: &[&str]) {
    for name in names {
        let part_names = PARTS.map(|(part, ..)| part);
        assert!(part_names.contains(name), "there is no part {name}; choose from {}", part_names.join(", "));
    }
    println!("wardroom figures ({} cores)\n", std::thread::available_parallelism().map_or(0, usize::from));
    let anchors = machine_limits::measure();
    println!("-- limits of this machine, same run");
    row("rewrite of 4 KiB + fdatasync, p50", &ms(anchors.fdatasync), "");
    row("loopback TCP round trip, p50", &ms(anchors.round_trip), "");
    for (name, title, report) in PARTS {
        if names.is_empty() || names.contains(&name) {
            println!("\n-- {title}");
            report();
        }
    }
}

pub(crate) fn row(what: &str, figure: &str, comparison: &str) {
    println!("{what:<58} {figure:>12}  {comparison}");
}

pub(crate) fn ms(duration: Duration) -> String {
    format!("{:.2} ms", duration.as_secs_f64() * 1000.0)
}

/// The value below which this share of the samples lies.
pub(crate) fn percentile(samples: &mut [Duration], share: f64) -> Duration {
    samples.sort_unstable();
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // an index below the length
    let at = ((samples.len() - 1) as f64 * share).round() as usize;
    samples[at]
}
