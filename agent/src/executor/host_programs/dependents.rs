//! Looks after the units that systemd stops together with a hook's unit. A later start does not bring them back.

use std::collections::BTreeMap;

use super::stopped_units::StoppedUnits;
use super::unit_state::UnitState;
use crate::executor::{Job, unit};

const RELATIONS: [&str; 5] = ["RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo"];

/// The direct and indirect dependents of `unit`, by name.
async fn of(unit: &str) -> BTreeMap<String, UnitState> {
    let names = |state: &UnitState| RELATIONS.map(|relation| state.get(relation)).join(" ");
    let mut found = BTreeMap::new();
    let mut to_visit = Vec::from_iter(UnitState::of(unit).await.as_ref().map(names));
    while let Some(list) = to_visit.pop() {
        for name in list.split_whitespace() {
            if !found.contains_key(name)
                && let Some(state) = UnitState::of(name).await
            {
                to_visit.push(names(&state));
                found.insert(name.to_owned(), state);
            }
        }
    }
    found
}

/// Names a job that a restart of `units` would interrupt.
pub(super) async fn job_at_work(units: &[String]) -> Option<String> {
    for unit in units {
        let itself = UnitState::of(unit).await.map(|state| (unit.clone(), state));
        if let Some((name, _)) = itself.into_iter().chain(of(unit).await).find(|(_, state)| state.is_job_at_work()) {
            return Some(name);
        }
    }
    None
}

/// Remembers the dependents that are up, so that [`start`] brings them back.
pub(super) async fn note_running(job: &Job, unit: &str, stopped: &StoppedUnits) {
    for (name, _) in of(unit).await.iter().filter(|(_, state)| state.is_up() && !state.runs_once()) {
        stopped.add_dependent(job, unit, name);
    }
}

/// A failure is left to the trial. If the hook failed instead, each of its retries would restart `units`.
pub(super) async fn start(job: &Job, units: &[String], stopped: &StoppedUnits) {
    let mut names: Vec<String> = units.iter().flat_map(|unit| stopped.dependents(job, unit)).collect();
    names.retain(|name| !stopped.is_revoked(name));
    if !names.is_empty()
        && let Err(error) = unit::start("start", &names, job).await
    {
        tracing::warn!(%error, service = job.service.name, "a dependent unit has not started again");
    }
}
