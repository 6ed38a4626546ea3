//! Keeps systemd from starting a unit whose file is revoked. Only an operator may, because it may have no password.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use super::dependents::stop_with_sockets;
use super::judge::{Observation, Phase, Program};
use super::observe::Observer;
use super::stopped_units::StopCause;
use super::unit_state::UnitState;

fn is_held(Observer { job, stopped, .. }: &Observer, unit: &str) -> bool {
    matches!(stopped.get(job, unit), Some(StopCause::Revocation(_)))
}

/// Waits until a held unit has started. That needs polling, because it may have no file left to read.
pub(super) async fn wait_for_start(observer: &Observer, last: &Observation) {
    let mut links = Vec::new();
    for (program, sample) in &last.programs {
        if let Program::Unit(unit) = program
            && sample.phase == Phase::Stopped
            && is_held(observer, unit)
            && let Some(state) = UnitState::of(unit).await
        {
            links.push(format!("/run/systemd/units/invocation:{}", state.get("Id")));
        }
    }
    if links.is_empty() {
        return std::future::pending().await;
    }
    while !links.iter().any(|link| Path::new(link).is_symlink()) {
        sleep(Duration::from_millis(500)).await;
    }
}

/// Stops the units that another one has pulled in, or that have crashed while they still had the value. Updates `now`,
/// and describes one of them.
pub(super) async fn stop_unasked_starts(
    observer: &Observer,
    last: &Observation,
    now: &mut Observation,
    had_value: bool,
) -> Option<String> {
    let Observer { job, stopped, .. } = observer;
    let mut report = None;
    for (program, sample) in now.programs.iter_mut().filter(|(_, sample)| sample.phase != Phase::Stopped) {
        let Program::Unit(unit) = program else { continue };
        let before = last.programs.get(program).cloned().unwrap_or_default();
        let cause = if had_value && (sample.restarts > before.restarts || matches!(sample.phase, Phase::Failed(_))) {
            // The next change says which files are still missing.
            stopped.set(job, unit, StopCause::Revocation(BTreeSet::new()));
            "has crashed".to_owned()
        } else if before.phase == Phase::Stopped
            && is_held(observer, unit)
            && let Some(other) = UnitState::of(unit).await?.pulled_in_by().await
        {
            format!("was started by {other}")
        } else {
            continue;
        };
        report = Some(match stop_with_sockets(job, unit, stopped).await {
            Ok(()) => {
                sample.phase = Phase::Stopped;
                format!("{program} {cause}, and was stopped because it lacks a revoked file")
            }
            Err(error) => format!("{program} {cause}, and may run without its revoked file: {error}"),
        });
    }
    report
}
