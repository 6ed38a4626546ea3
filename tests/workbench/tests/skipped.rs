//! Prints the tests that this run of cargo has skipped, grouped by what they need.
#![expect(clippy::print_stdout, reason = "the list is this program's result")]

use std::collections::{BTreeMap, BTreeSet};

use wardroom_workbench::skip::LIST;

fn main() {
    // Other test runners ask for the names of the tests first.
    if std::env::args().any(|argument| argument == "--list") {
        return;
    }
    let Some(path) = std::env::var_os(LIST) else { return };
    let Ok(list) = std::fs::read_to_string(&path) else { return println!("No test was skipped.") };
    let mut tests_by_need = BTreeMap::<_, BTreeSet<_>>::new();
    for (needs, test) in list.lines().filter_map(|line| line.split_once('\t')) {
        tests_by_need.entry(needs).or_default().insert(test);
    }
    for (needs, tests) in tests_by_need {
        println!("Skipped without {needs}:");
        for test in tests {
            println!("  {test}");
        }
    }
    std::fs::remove_file(path).expect("the list can be removed");
}
