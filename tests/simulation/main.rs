//! Runs one seed of the simulation, and checks that a planted bug is detected in the same way each time.
//! `.ci/simulation` and `cargo sim` run more; see `simulate.rs`.
#![allow(clippy::unwrap_used)] // a failed unwrap fails the test
#![allow(clippy::print_stdout)] // a long run prints its progress

use std::process::Command;

/// Runs the simulation. Returns whether it succeeded, and its output.
fn sim(arguments: &[&str]) -> (bool, String) {
    let run = Command::new(env!("CARGO_BIN_EXE_simulate")).args(arguments).output().unwrap();
    let text = String::from_utf8(run.stdout).unwrap() + &String::from_utf8(run.stderr).unwrap();
    println!("{text}");
    (run.status.success(), text)
}

#[test]
#[cfg_attr(not(tokio_unstable), ignore = "run it with `cargo test-sim`")]
fn every_invariant_holds_and_changes_go_on_when_the_leaders_disk_is_full() {
    let (ok, _) = sim(&["--seed", "1", "--drill", "full-leader"]);
    assert!(ok, "the findings are in the output above");
}

#[test]
#[cfg_attr(not(tokio_unstable), ignore = "run it with `cargo test-sim`")]
fn a_worker_that_keeps_values_is_detected_with_the_same_trace_each_time() {
    let trace = || {
        let (_, output) = sim(&["--seed", "3", "--plant", "keeping-worker"]);
        // Whether the seed revokes a value that the worker has depends on every random choice of the managers.
        let is_found = |line: &str| line.starts_with("BROKEN I5") || line.starts_with("BROKEN I6");
        assert!(output.lines().any(is_found), "the bug was not detected");
        output.lines().rfind(|line| line.contains(": trace ")).unwrap().to_owned()
    };
    assert_eq!(trace(), trace(), "two runs of the same seed differ");
}
