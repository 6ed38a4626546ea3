//! Keeps systemd from starting a unit without its files, because its program may then ask for no password.
//!
//! `Restart=`, another unit's `Wants=` and a package upgrade all start a unit without asking the worker. So the unit
//! gets a drop-in under `/run`, which is also the only record: an operator who deletes it may run the unit as it is.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use super::observe::hook_units;
use super::unit_state::UnitState;
use super::{dependents, only_reloads};
use crate::executor::Job;
use crate::executor::reload::{ReloadError, run_command};
use crate::files::Target;

const RUNTIME_UNITS: &str = "/run/systemd/system";
const ASSERTION: &str = "AssertPathExists=";
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// With `Restart=no`, a crash stays a failure, and does not depend on systemd checking the assertions again.
const REVOKED_PREFIX: &str = "# wardroom removes this file when the revoked secret is replaced. If the unit is safe
# without it, delete this file and run `systemctl daemon-reload`.\n[Service]\nRestart=no\n[Unit]\n";
const LEFT_PREFIX: &str = "# Added by wardroom, until the next boot. If the unit no longer needs these files,
# delete this file and run `systemctl daemon-reload`.\n[Unit]\n";

/// Guards the hook's units against the loss of `targets`, which are files in `dir`.
pub(super) async fn add(job: &Job, dir: &Path, targets: &BTreeSet<String>) -> Result<(), ReloadError> {
    let targets = targets.iter().filter_map(|target| Target::parse(target).ok());
    let paths: Vec<PathBuf> = targets.map(|target| dir.join(target.as_str())).collect();
    if paths.is_empty() {
        return Ok(());
    }
    let drop_ins = units(job).await.into_iter().map(|unit| drop_in(job, &drop_in_dir(&unit)));
    edit(job, drop_ins.collect(), REVOKED_PREFIX, |guarded| guarded.extend(paths.clone())).await
}

/// Forgets the files that are back.
pub(super) async fn release(job: &Job) {
    let forget = |guarded: &mut BTreeSet<PathBuf>| guarded.retain(|path| !path.exists());
    log_failure(edit(job, existing_drop_ins(job), REVOKED_PREFIX, forget).await);
}

/// Replaces the guards of a task that ends with one for the service's path `dir`. `wardroom-files@` stays active
/// without that path, and so holds back no unit. The new guard can stay, because it fits every later task too.
pub(super) async fn leave(job: &Job, dir: &Path) {
    let drop_ins = bound_units(job).await.into_iter().map(|unit| drop_in_dir(&unit).join("wardroom-files.conf"));
    log_failure(edit(job, drop_ins.collect(), LEFT_PREFIX, |guarded| guarded.extend([dir.to_owned()])).await);
    log_failure(edit(job, existing_drop_ins(job), REVOKED_PREFIX, BTreeSet::clear).await);
}

pub(super) async fn reload_systemd(job: &Job) -> Result<(), ReloadError> {
    let command = ["systemctl", "daemon-reload"].map(str::to_owned);
    run_command(&command, job, RELOAD_TIMEOUT, drop).await.map_err(ReloadError::DaemonReload)
}

/// The services that depend directly on the files.
async fn bound_units(job: &Job) -> BTreeSet<String> {
    let Some(state) = UnitState::of(&dependents::files_unit(job)).await else { return BTreeSet::new() };
    ["BoundBy", "RequiredBy"].into_iter().flat_map(|relation| services(&state, relation)).collect()
}

fn services(state: &UnitState, property: &str) -> impl Iterator<Item = String> {
    state.units(property).filter(|name| name.ends_with(".service"))
}

/// The full names of the units whose programs use the files.
async fn units(job: &Job) -> BTreeSet<String> {
    // A pidfile does not tell which unit is its own.
    if hook_units(job).is_empty() && only_reloads(job) {
        return bound_units(job).await;
    }
    let mut names = BTreeSet::new();
    for unit in hook_units(job) {
        if let Some(state) = UnitState::of(unit).await {
            // A part starts even if the unit that it is `PartOf=` cannot.
            names.extend(services(&state, "Id").chain(services(&state, "ConsistsOf")));
        }
    }
    names
}

fn drop_in_dir(unit: &str) -> PathBuf {
    Path::new(RUNTIME_UNITS).join(format!("{unit}.d"))
}

fn drop_in(job: &Job, dir: &Path) -> PathBuf {
    dir.join(format!("wardroom-{}.conf", job.task))
}

fn existing_drop_ins(job: &Job) -> Vec<PathBuf> {
    let entries = fs::read_dir(RUNTIME_UNITS).into_iter().flatten().flatten();
    entries.map(|entry| drop_in(job, &entry.path())).filter(|path| path.exists()).collect()
}

/// Changes the paths that the drop-ins assert. `prefix` is the text before their assertions.
async fn edit(
    job: &Job,
    drop_ins: Vec<PathBuf>,
    prefix: &str,
    change: impl Fn(&mut BTreeSet<PathBuf>),
) -> Result<(), ReloadError> {
    let (mut has_changed, mut saved) = (false, Ok(()));
    for drop_in in drop_ins {
        let old = parse(&fs::read_to_string(&drop_in).unwrap_or_default());
        let mut new = old.clone();
        change(&mut new);
        if new != old {
            has_changed = true;
            let path = drop_in.display().to_string();
            // One failure must not leave the other units unguarded.
            saved = saved.and(save(&drop_in, prefix, &new).map_err(|source| ReloadError::DropIn { path, source }));
        }
    }
    saved.and(if has_changed { reload_systemd(job).await } else { Ok(()) })
}

fn parse(text: &str) -> BTreeSet<PathBuf> {
    text.lines().filter_map(|line| Some(line.strip_prefix(ASSERTION)?.replace("%%", "%").into())).collect()
}

fn assertion(path: &Path) -> String {
    format!("{ASSERTION}{}\n", path.to_string_lossy().replace('%', "%%"))
}

fn save(drop_in: &Path, prefix: &str, paths: &BTreeSet<PathBuf>) -> io::Result<()> {
    if paths.is_empty() {
        return fs::remove_file(drop_in);
    }
    let assertions: String = paths.iter().map(|path| assertion(path)).collect();
    fs::create_dir_all(drop_in.parent().unwrap_or(drop_in))?;
    fs::write(drop_in, format!("{prefix}{assertions}"))
}

fn log_failure(result: Result<(), ReloadError>) {
    if let Err(error) = result {
        tracing::error!(%error, "cannot change whether a unit may start without its files");
    }
}
