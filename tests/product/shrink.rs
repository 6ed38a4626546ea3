//! Leaves out steps of a scenario for as long as the same check fails.

use std::time::{Duration, Instant};

use crate::run::{Violation, run};
use crate::scenario::Scenario;

/// Tries to drop large groups of steps first, then smaller ones. Starts no run after `limit`.
pub(crate) fn shrink(scenario: &Scenario, violation: &Violation, limit: Duration) -> (Scenario, Violation) {
    let started = Instant::now();
    let (mut short, mut violation) = (scenario.clone(), violation.clone());
    short.steps.truncate(violation.step + 1);
    let mut group = short.steps.len() / 2;
    while group > 0 {
        // Start at the end, because later steps need the objects of earlier ones. The last step always stays.
        let mut end = short.steps.len() - 1;
        while end > 0 && started.elapsed() < limit {
            let start = end.saturating_sub(group);
            let mut shorter = short.clone();
            shorter.steps.drain(start..end);
            if let Some(repeated) = run(&shorter).into_iter().find(|other| other.check == violation.check) {
                shorter.steps.truncate(repeated.step + 1);
                (short, violation) = (shorter, repeated);
            }
            end = start.min(short.steps.len() - 1);
        }
        group /= 2;
    }
    (short, violation)
}
