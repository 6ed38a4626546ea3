//! Looks after the units that systemd stops together with a hook's unit. A later start does not bring them back.

use std::collections::BTreeMap;

use wardroom_api::host_files::short_unit_name;

use super::observe::hook_units;
use super::stopped_units::StoppedUnits;
use super::unit_state::{MonotonicTime, UnitState, is_trigger};
use crate::executor::reload::ReloadError;
use crate::executor::{Job, unit};

const RELATIONS: [&str; 5] = ["RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo"];

/// The direct and indirect dependents of `unit`, by name.
async fn of(unit: &str) -> BTreeMap<String, UnitState> {
    let names = |state: &UnitState| Vec::from_iter(RELATIONS.iter().flat_map(|relation| state.units(relation)));
    let mut found = BTreeMap::new();
    let mut to_visit = UnitState::of(unit).await.as_ref().map_or_default(names);
    while let Some(name) = to_visit.pop() {
        if !found.contains_key(&name)
            && let Some(state) = UnitState::of(&name).await
        {
            to_visit.extend(names(&state));
            found.insert(name, state);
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

/// Stops a unit together with its triggers, which would start it again with each request.
pub(super) async fn stop_with_triggers(job: &Job, unit: &str, stopped: &StoppedUnits) -> Result<(), ReloadError> {
    for trigger in UnitState::of(unit).await.iter().flat_map(UnitState::triggers) {
        if UnitState::of(&trigger).await.is_some_and(|state| state.is_up()) {
            stopped.add_dependent(job, unit, &trigger);
            unit::stop(&trigger, job).await?;
        }
    }
    unit::stop(unit, job).await
}

/// The triggers that are down through no operator's will. systemd refuses to start a socket after its unit.
pub(super) async fn triggers_to_start(job: &Job, units: &[String], stopped: &StoppedUnits) -> Vec<String> {
    let mut triggers = Vec::new();
    for unit in units {
        if let Some(state) = UnitState::of(unit).await {
            triggers.extend(state.failed_triggers().await);
        }
        for trigger in stopped.dependents(job, unit).into_iter().filter(|name| is_trigger(name)) {
            if UnitState::of(&trigger).await.is_some_and(|state| !state.is_up()) {
                triggers.push(trigger);
            }
        }
    }
    triggers
}

/// A failure is left to the trial. If the hook failed instead, each of its retries would restart `units`.
pub(super) async fn start(job: &Job, units: &[String], stopped: &StoppedUnits) {
    start_unless_revoked(job, units.iter().flat_map(|unit| stopped.dependents(job, unit)).collect(), stopped).await;
}

pub(super) fn files_unit(job: &Job) -> String {
    format!("wardroom-files@{}.service", job.service.name)
}

/// Keeps the enabled units that wait for the files from starting, until [`release_bound_units`].
pub(super) async fn hold_bound_units(job: &Job, stopped: &StoppedUnits) -> Result<(), ReloadError> {
    let files_unit = files_unit(job);
    for (name, _) in of(&files_unit).await.iter().filter(|(_, state)| state.is_enabled() && !state.is_up()) {
        stopped.add_dependent(job, &files_unit, name);
        unit::stop(name, job).await?;
    }
    Ok(())
}

pub(super) async fn release_bound_units(job: &Job, stopped: &StoppedUnits) {
    let files_unit = files_unit(job);
    start(job, std::slice::from_ref(&files_unit), stopped).await;
    for name in stopped.dependents(job, &files_unit) {
        stopped.forget_dependent(job, &files_unit, &name);
    }
}

/// A daemon that stops takes down `wardroom-files@` and all that depends on it. Brings back what a boot would start.
pub(super) async fn restore_bound_units(job: &Job, stopped: &StoppedUnits, files_since: MonotonicTime) {
    let (files_unit, named) = (files_unit(job), hook_units(job));
    // A socket or a timer may have made it wait for the files, and so it may be active again already.
    let has_stopped = UnitState::of(&files_unit).await.is_some_and(|state| !state.has_been_active_since(files_since));
    // A dependent would start the unit that is to stay stopped.
    let is_held = !stopped.dependents(job, &files_unit).is_empty();
    if !has_stopped || is_held || named.iter().any(|unit| stopped.stays_stopped(job, unit)) {
        return;
    }
    let mut units = of(&files_unit).await;
    units.retain(|name, state| {
        let is_named = named.iter().any(|unit| short_unit_name(unit) == short_unit_name(name));
        state.is_enabled() && !state.runs_once() && !is_named
    });
    match named.first() {
        // They follow the hook's units, which would otherwise start twice.
        Some(unit) => units.keys().for_each(|name| stopped.add_dependent(job, unit, name)),
        None => start_unless_revoked(job, units.into_keys().collect(), stopped).await,
    }
}

async fn start_unless_revoked(job: &Job, mut names: Vec<String>, stopped: &StoppedUnits) {
    names.retain(|name| !stopped.is_revoked(name));
    if !names.is_empty()
        && let Err(error) = unit::start("start", &names, job).await
    {
        tracing::warn!(%error, service = job.service.name, "a dependent unit has not started again");
    }
}
