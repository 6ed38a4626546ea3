//! Runs two seeds of the simulation with their drills and the seeds that once failed, and checks that it detects planted
//! bugs. `cargo sim` runs more; see `simulate.rs`.
#![allow(clippy::unwrap_used, clippy::print_stdout)] // a failed unwrap fails the test, and a long run prints its progress

use std::process::Command;

/// Runs the simulation. Returns whether it succeeded, and its output.
fn sim(arguments: &[&str]) -> (bool, String) {
    let run = Command::new(env!("CARGO_BIN_EXE_simulate")).args(arguments).output().unwrap();
    let text = String::from_utf8(run.stdout).unwrap() + &String::from_utf8(run.stderr).unwrap();
    println!("{text}");
    (run.status.success(), text)
}

#[test]
fn every_invariant_holds_and_changes_go_on_when_the_leaders_disk_is_full() {
    let (ok, _) = sim(&["--seed", "1", "--drill", "full-leader"]);
    assert!(ok, "the findings are in the output above");
}

#[test]
fn every_invariant_holds_and_changes_go_on_when_the_leader_crashes_and_all_disks_are_slow() {
    let (ok, _) = sim(&["--seed", "2", "--drill", "slow-disks"]);
    assert!(ok, "the findings are in the output above");
}

/// A change of the product changes what happens in a seed, so each cause also has a test of its own.
#[test]
fn every_invariant_holds_in_the_seeds_that_once_failed() {
    let a_file_outlasts_its_task = [58, 960];
    let a_snapshot_is_replaced_while_it_is_sent = [371, 441, 493, 761, 766, 1474, 1562, 1907, 1958];
    let seeds = a_file_outlasts_its_task.into_iter().chain(a_snapshot_is_replaced_while_it_is_sent);
    let failed: Vec<u64> = seeds.filter(|seed| !sim(&["--seed", &seed.to_string()]).0).collect();
    assert!(failed.is_empty(), "the findings of {failed:?} are in the output above");
}

/// `cargo sim --plant all` plants the other bugs, too.
#[test]
fn a_disk_that_lies_is_detected() {
    let (_, output) = sim(&["--seed", "1", "--plant", "lying-disk"]);
    assert!(output.lines().any(|line| line.starts_with("BROKEN I1") || line.starts_with("BROKEN I2")));
}

#[test]
fn a_worker_that_keeps_values_is_detected_with_the_same_trace_each_time() {
    let trace = || {
        let (_, output) = sim(&["--seed", "3", "--plant", "keeping-worker"]);
        assert!(output.lines().any(|line| line.starts_with("BROKEN I6")), "the bug was not detected");
        output.lines().rfind(|line| line.contains(": trace ")).unwrap().to_owned()
    };
    assert_eq!(trace(), trace(), "two runs of the same seed differ");
}
